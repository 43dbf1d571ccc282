//! The Lua library `cjson`.

use core::cell::{Cell, RefCell};
use core::fmt;
use core::result::Result as StdResult;
use std::io;
use std::sync::Arc;

use mlua::{
    Error, IntoLua as _, Lua, LuaSerdeExt as _, LuaString, MultiValue, Result, Table, Value,
};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::budget::{Budget, Work, create_string};
use crate::float::show_digits;

/// Maximum nesting depth that can be set, as in Redis.
const DEPTH_MAX: usize = 0x7fff_ffff;
/// Maximum nesting depth of encoded values, whatever is set: each level takes a call on the stack.
const ENCODED_DEPTH_MAX: usize = 1_000;

/// Settings that a script can change. They last until the script ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    /// Maximum nesting depth of encoded values, and of decoded ones.
    encode_depth: usize,
    decode_depth: usize,
    digits: usize,
    invalid_numbers: InvalidNumbers,
    sparse: Sparse,
}

/// Encoding of numbers that JSON cannot represent (NaN and infinity).
#[derive(Clone, Copy, Debug)]
enum InvalidNumbers {
    Refused,
    Named,
    Null,
}

/// Treatment of sparse arrays, which are refused or encoded as objects.
#[derive(Clone, Copy, Debug)]
struct Sparse {
    is_object: bool,
    /// Maximum ratio of an array's length to its number of items; 0 for no limit.
    ratio: usize,
    /// Arrays up to this length are never sparse.
    short: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            encode_depth: 1_000,
            decode_depth: 1_000,
            digits: 14,
            invalid_numbers: InvalidNumbers::Refused,
            sparse: Sparse { is_object: false, ratio: 2, short: 10 },
        }
    }
}

fn settings(lua: &Lua) -> Settings {
    lua.app_data_ref::<Settings>().map_or_else(Settings::default, |settings| *settings)
}

fn write_text(out: &mut Vec<u8>, text: &[u8], work: &mut Work<'_>) -> Result<()> {
    out.push(b'"');
    for part in text.chunks(4_096) {
        work.add_to(out, part.len() / 4)?;
        for &byte in part {
            match byte {
                b'"' | b'\\' | b'/' => out.extend([b'\\', byte]),
                8 => out.extend(b"\\b"),
                9 => out.extend(b"\\t"),
                10 => out.extend(b"\\n"),
                12 => out.extend(b"\\f"),
                13 => out.extend(b"\\r"),
                0..32 | 127 => out.extend(format!("\\u{byte:04x}").bytes()),
                _ => out.push(byte),
            }
        }
    }
    out.push(b'"');
    Ok(())
}

fn number(number: f64, settings: &Settings) -> Result<String> {
    match settings.invalid_numbers {
        _ if number.is_finite() => {
            Ok(show_digits(number, i32::try_from(settings.digits).unwrap_or(14)))
        }
        InvalidNumbers::Refused => {
            Err(Error::runtime("Cannot serialise number: must not be NaN or Inf"))
        }
        InvalidNumbers::Named if number.is_nan() => Ok("nan".to_owned()),
        InvalidNumbers::Named => Ok(number.to_string()),
        InvalidNumbers::Null => Ok("null".to_owned()),
    }
}

/// Length of a table whose keys are all positive integers; 0 if there are other keys.
fn list_len(table: &Table, sparse: Sparse, work: &mut Work<'_>) -> Result<usize> {
    let (mut last, mut count) = (0, 0_usize);
    for pair in table.pairs::<Value, Value>() {
        work.add(10)?;
        let place = pair?.0.as_usize().filter(|&place| place > 0);
        let Some(place) = place else { return Ok(0) };
        (last, count) = (last.max(place), count + 1);
    }
    if sparse.ratio > 0 && last > sparse.short && last > count.saturating_mul(sparse.ratio) {
        if sparse.is_object {
            return Ok(0);
        }
        return Err(Error::runtime("Cannot serialise table: excessively sparse array"));
    }
    Ok(last)
}

fn encode(
    out: &mut Vec<u8>,
    value: &Value,
    settings: &Settings,
    depth: usize,
    work: &mut Work<'_>,
) -> Result<()> {
    let number = |found| number(found, settings);
    // The same table may occur in many places.
    work.add_to(out, 10)?;
    match value {
        Value::Nil => out.extend(b"null"),
        value if value.is_null() => out.extend(b"null"),
        Value::Boolean(truth) => out.extend(truth.to_string().bytes()),
        #[allow(clippy::cast_precision_loss, reason = "it was a number of Lua")]
        Value::Integer(whole) => out.extend(number(*whole as f64)?.bytes()),
        Value::Number(found) => out.extend(number(*found)?.bytes()),
        Value::String(found) => write_text(out, &found.as_bytes(), work)?,
        Value::Table(_) if depth == settings.encode_depth.min(ENCODED_DEPTH_MAX) => {
            let line = format!("Cannot serialise, excessive nesting ({})", depth + 1);
            return Err(Error::runtime(line));
        }
        Value::Table(table) => match list_len(table, settings.sparse, work)? {
            0 => {
                out.push(b'{');
                for (count, pair) in table.pairs::<Value, Value>().enumerate() {
                    let (name, value) = pair?;
                    if count > 0 {
                        out.push(b',');
                    }
                    match &name {
                        Value::String(name) => write_text(out, &name.as_bytes(), work)?,
                        #[allow(clippy::cast_precision_loss, reason = "it was a number of Lua")]
                        Value::Integer(name) => {
                            write_text(out, number(*name as f64)?.as_bytes(), work)?;
                        }
                        Value::Number(name) => write_text(out, number(*name)?.as_bytes(), work)?,
                        _ => {
                            let line =
                                "Cannot serialise table: table key must be a number or string";
                            return Err(Error::runtime(line));
                        }
                    }
                    out.push(b':');
                    encode(out, &value, settings, depth + 1, work)?;
                }
                out.push(b'}');
            }
            len => {
                out.push(b'[');
                for place in 1..=len {
                    if place > 1 {
                        out.push(b',');
                    }
                    encode(out, &table.raw_get(place)?, settings, depth + 1, work)?;
                }
                out.push(b']');
            }
        },
        other => {
            let line = format!("Cannot serialise {}: type not supported", other.type_name());
            return Err(Error::runtime(line));
        }
    }
    Ok(())
}

/// State shared by all decoders of one text.
struct DecodeContext<'a> {
    lua: &'a Lua,
    depth_max: usize,
    work: RefCell<Work<'a>>,
    /// The error that ended the decoding, if the text itself was not the cause.
    fault: Cell<Option<Error>>,
    text: &'a [u8],
    /// Number of bytes that the parser has read, if it reads them one by one from this context.
    position: Option<Cell<usize>>,
}

impl DecodeContext<'_> {
    /// Returns whether the next value is a string that must be taken as raw bytes. The parser accepts invalid UTF-8 and
    /// control characters only if it is told beforehand that a string follows.
    fn is_at_raw_string(&self) -> bool {
        let Some(position) = &self.position else { return false };
        let rest = match self.text.split_at(position.get()) {
            ([] | [.., b':'], rest) => rest.trim_ascii_start(),
            // In an array or before a key, the parser has looked at the next byte to find the end.
            ([.., last], _) => core::slice::from_ref(last),
        };
        rest.starts_with(b"\"")
    }
}

impl io::Read for &DecodeContext<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let (Some(position), Some(out)) = (&self.position, out.first_mut()) else { return Ok(0) };
        let Some(&byte) = self.text.get(position.get()) else { return Ok(0) };
        if let Err(error) = self.work.borrow_mut().add(1) {
            self.fault.set(Some(error));
            return Err(io::ErrorKind::Other.into());
        }
        *out = byte;
        position.set(position.get() + 1);
        Ok(1)
    }
}

/// Creates Lua values directly while parsing: an intermediate tree would take many times the text's memory.
#[derive(Clone, Copy)]
struct Decoder<'a> {
    context: &'a DecodeContext<'a>,
    /// Number of tables around this value.
    depth: usize,
}

impl<'a> Decoder<'a> {
    const fn lua(self) -> &'a Lua {
        self.context.lua
    }

    fn check<T, E: de::Error>(self, done: Result<T>) -> StdResult<T, E> {
        done.map_err(|error| {
            self.context.fault.set(Some(error));
            E::custom("ended")
        })
    }

    fn decode_all<'de>(
        self,
        mut from: serde_json::Deserializer<impl serde_json::de::Read<'de>>,
    ) -> serde_json::Result<Value> {
        let value = self.deserialize(&mut from)?;
        from.end().map(|()| value)
    }

    /// Returns the decoder for the items of a table at this position.
    fn inner<E: de::Error>(self) -> StdResult<Self, E> {
        let (depth, most) = (self.depth + 1, self.context.depth_max);
        let line = || format!("Found too many nested data structures ({depth})");
        self.check(if depth > most { Err(Error::runtime(line())) } else { Ok(()) })?;
        Ok(Self { depth, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for Decoder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> StdResult<Value, D::Error> {
        self.check(self.context.work.borrow_mut().add(20))?;
        if self.context.is_at_raw_string() {
            from.deserialize_bytes(self)
        } else {
            from.deserialize_any(self)
        }
    }
}

impl<'de> Visitor<'de> for Decoder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> StdResult<Value, E> {
        Ok(self.lua().null())
    }

    fn visit_bool<E>(self, truth: bool) -> StdResult<Value, E> {
        Ok(Value::Boolean(truth))
    }

    #[allow(clippy::cast_precision_loss, reason = "Lua has no other numbers")]
    fn visit_i64<E>(self, number: i64) -> StdResult<Value, E> {
        Ok(Value::Number(number as f64))
    }

    #[allow(clippy::cast_precision_loss, reason = "Lua has no other numbers")]
    fn visit_u64<E>(self, number: u64) -> StdResult<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_f64<E>(self, number: f64) -> StdResult<Value, E> {
        Ok(Value::Number(number))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> StdResult<Value, E> {
        self.visit_bytes(text.as_bytes())
    }

    fn visit_bytes<E: de::Error>(self, text: &[u8]) -> StdResult<Value, E> {
        self.check(create_string(self.lua(), text).map(Value::String))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> StdResult<Value, A::Error> {
        let (inner, table) = (self.inner()?, self.check(self.lua().create_table())?);
        let mut index = 0_i64;
        while let Some(item) = items.next_element_seed(inner)? {
            index += 1;
            self.check(table.raw_set(index, item))?;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> StdResult<Value, A::Error> {
        let (inner, table) = (self.inner()?, self.check(self.lua().create_table())?);
        while let Some((name, value)) = fields.next_entry_seed(inner, inner)? {
            self.check(table.raw_set(name, value))?;
        }
        Ok(Value::Table(table))
    }
}

fn decode(lua: &Lua, budget: &Budget, text: &[u8]) -> Result<Value> {
    let depth_max = settings(lua).decode_depth;
    let (work, fault) = (RefCell::new(budget.work()), Cell::new(None));
    // Reading byte by byte is slower, and only necessary for strings that are not valid JSON.
    let is_plain = str::from_utf8(text).is_ok() && text.iter().all(|&byte| byte >= b' ');
    let position = (!is_plain).then(|| Cell::new(0));
    let context = DecodeContext { lua, depth_max, work, fault, text, position };
    let decoder = Decoder { context: &context, depth: 0 };
    let decoded = if is_plain {
        decoder.decode_all(serde_json::Deserializer::from_slice(text))
    } else {
        decoder.decode_all(serde_json::Deserializer::from_reader(&context))
    };
    context.fault.take().map_or_else(|| decoded.map_err(Error::external), Err)
}

pub(super) fn library(lua: &Lua, budget: &Arc<Budget>) -> Result<Table> {
    let library = lua.create_table()?;
    library.set("null", lua.null())?;
    let own = Arc::clone(budget);
    let encode = lua.create_function(move |lua, value: Value| {
        let mut out = Vec::new();
        encode(&mut out, &value, &settings(lua), 0, &mut own.work())?;
        create_string(lua, out)
    })?;
    library.set("encode", encode)?;
    let own = Arc::clone(budget);
    let decode =
        lua.create_function(move |lua, text: LuaString| decode(lua, &own, &text.as_bytes()))?;
    library.set("decode", decode)?;
    add_settings(lua, &library)?;
    Ok(library)
}

/// Arguments of `encode_sparse_array`: the fields of [`Sparse`].
type SparseArguments = (Option<bool>, Option<usize>, Option<usize>);

/// Adds the functions that change settings, each of which returns the present value.
fn add_settings(lua: &Lua, library: &Table) -> Result<()> {
    let limit = |most: usize, of: fn(&mut Settings) -> &mut usize| {
        lua.create_function(move |lua, wanted: Option<usize>| {
            let mut settings = settings(lua);
            if let Some(wanted) = wanted {
                if !(1..=most).contains(&wanted) {
                    return Err(Error::runtime(format!("expected integer between 1 and {most}")));
                }
                *of(&mut settings) = wanted;
                lua.set_app_data(settings);
            }
            Ok(*of(&mut settings))
        })
    };
    library.set("encode_max_depth", limit(DEPTH_MAX, |settings| &mut settings.encode_depth)?)?;
    library.set("decode_max_depth", limit(DEPTH_MAX, |settings| &mut settings.decode_depth)?)?;
    library.set("encode_number_precision", limit(14, |settings| &mut settings.digits)?)?;
    let invalid_numbers = lua.create_function(|lua, wanted: Value| {
        let mut settings = settings(lua);
        settings.invalid_numbers = match &wanted {
            Value::Nil => settings.invalid_numbers,
            Value::Boolean(false) => InvalidNumbers::Refused,
            Value::Boolean(true) => InvalidNumbers::Named,
            Value::String(word) if word == "null" => InvalidNumbers::Null,
            _ => return Err(Error::runtime("expected true, false or 'null'")),
        };
        lua.set_app_data(settings);
        match settings.invalid_numbers {
            InvalidNumbers::Refused => Ok(Value::Boolean(false)),
            InvalidNumbers::Named => Ok(Value::Boolean(true)),
            InvalidNumbers::Null => "null".into_lua(lua),
        }
    })?;
    library.set("encode_invalid_numbers", invalid_numbers)?;
    let sparse = lua.create_function(|lua, (is_object, ratio, short): SparseArguments| {
        let mut settings = settings(lua);
        let Sparse { is_object: was_object, ratio: last_ratio, short: last_short } =
            settings.sparse;
        settings.sparse = Sparse {
            is_object: is_object.unwrap_or(was_object),
            ratio: ratio.unwrap_or(last_ratio),
            short: short.unwrap_or(last_short),
        };
        lua.set_app_data(settings);
        Ok((settings.sparse.is_object, settings.sparse.ratio, settings.sparse.short))
    })?;
    library.set("encode_sparse_array", sparse)?;
    // Accepted without effect.
    for name in ["decode_invalid_numbers", "encode_keep_buffer"] {
        library.set(name, lua.create_function(|_, settings: MultiValue| Ok(settings))?)?;
    }
    Ok(())
}
