//! The Lua library `struct`, which converts numbers and strings to bytes and back by a format such as `>I2c4s`.

use std::sync::Arc;

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

use super::budget::{Budget, VALUES_MAX, create_string};

/// One item of a format.
#[derive(Clone, Copy, Debug, PartialEq)]
enum FormatItem {
    /// Integer of `len` bytes.
    Integer {
        len: usize,
        is_signed: bool,
        is_big_endian: bool,
    },
    Float {
        is_double: bool,
        is_big_endian: bool,
    },
    /// String of this many bytes. For 0, the preceding number is the length.
    Text(usize),
    /// String that ends with a zero byte.
    CString,
    /// One byte of padding.
    Padding,
}

impl FormatItem {
    /// Length in bytes, if the format determines it.
    const fn len(self) -> Option<usize> {
        match self {
            Self::Padding => Some(1),
            Self::Float { is_double, .. } => Some(if is_double { 8 } else { 4 }),
            Self::Integer { len, .. } | Self::Text(len @ 1..) => Some(len),
            Self::Text(0) | Self::CString => None,
        }
    }
}

/// Iterates over the items of a format, which may be long.
struct FormatItems<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
}

const fn parse_format(format: &[u8]) -> FormatItems<'_> {
    FormatItems { rest: format, is_big_endian: false }
}

impl Iterator for FormatItems<'_> {
    type Item = Result<FormatItem>;

    fn next(&mut self) -> Option<Result<FormatItem>> {
        loop {
            let (&letter, after) = self.rest.split_first()?;
            let digits = after.iter().take_while(|byte| byte.is_ascii_digit()).count();
            let (number, rest) = after.split_at(if b"iIc!".contains(&letter) { digits } else { 0 });
            let number = core::str::from_utf8(number).ok().filter(|digits| !digits.is_empty());
            self.rest = rest;
            match letter {
                b'>' => self.is_big_endian = true,
                b'<' | b'=' => self.is_big_endian = false,
                b' ' | b'!' => {}
                _ => {
                    let number = number.map(|digits| digits.parse().unwrap_or(usize::MAX));
                    return Some(self.item(letter, number));
                }
            }
        }
    }
}

impl FormatItems<'_> {
    fn item(&self, letter: u8, number: Option<usize>) -> Result<FormatItem> {
        let is_big_endian = self.is_big_endian;
        let integer = |len, is_signed| FormatItem::Integer { len, is_signed, is_big_endian };
        Ok(match letter {
            b'b' => integer(1, true),
            b'B' => integer(1, false),
            b'h' => integer(2, true),
            b'H' => integer(2, false),
            b'l' => integer(8, true),
            b'L' | b'T' => integer(8, false),
            b'i' | b'I' => {
                let len = number.unwrap_or(4);
                if !(1..=8).contains(&len) {
                    return Err(Error::runtime(format!(
                        "integral size {len} is larger than limit of 8"
                    )));
                }
                integer(len, letter == b'i')
            }
            b'f' => FormatItem::Float { is_double: false, is_big_endian },
            b'd' => FormatItem::Float { is_double: true, is_big_endian },
            b'c' => FormatItem::Text(number.unwrap_or(1)),
            b's' => FormatItem::CString,
            b'x' => FormatItem::Padding,
            other => {
                return Err(Error::runtime(format!(
                    "invalid format option '{}'",
                    char::from(other)
                )));
            }
        })
    }
}

fn write_value(
    out: &mut Vec<u8>,
    item: FormatItem,
    values: &mut impl Iterator<Item = Value>,
    lua: &Lua,
) -> Result<()> {
    let mut next = || values.next().ok_or_else(|| Error::runtime("too few values for this format"));
    match item {
        FormatItem::Padding => out.push(0),
        FormatItem::Integer { len, is_big_endian, .. } => {
            let number =
                lua.coerce_number(next()?)?.ok_or_else(|| Error::runtime("number expected"))?;
            #[allow(clippy::cast_possible_truncation, reason = "the fraction is left out")]
            let bytes = (number as i128).to_le_bytes();
            let mut bytes = bytes[..len].to_vec();
            if is_big_endian {
                bytes.reverse();
            }
            out.extend(bytes);
        }
        FormatItem::Float { is_double, is_big_endian } => {
            let number =
                lua.coerce_number(next()?)?.ok_or_else(|| Error::runtime("number expected"))?;
            #[allow(clippy::cast_possible_truncation, reason = "the format says so")]
            let mut bytes = if is_double {
                number.to_le_bytes().to_vec()
            } else {
                (number as f32).to_le_bytes().to_vec()
            };
            if is_big_endian {
                bytes.reverse();
            }
            out.extend(bytes);
        }
        FormatItem::Text(_) | FormatItem::CString => {
            let text =
                lua.coerce_string(next()?)?.ok_or_else(|| Error::runtime("string expected"))?;
            let text = text.as_bytes();
            let len = if let FormatItem::Text(len @ 1..) = item { len } else { text.len() };
            out.extend(text.get(..len).ok_or_else(|| Error::runtime("string too short"))?);
            if item == FormatItem::CString {
                out.push(0);
            }
        }
    }
    Ok(())
}

/// Reads one value from the start of the data.
fn read_value(
    from: &mut &[u8],
    item: FormatItem,
    before: Option<&Value>,
    lua: &Lua,
) -> Result<Option<Value>> {
    let len = match item.len() {
        Some(len) => len,
        None if item == FormatItem::CString => from
            .iter()
            .position(|&byte| byte == 0)
            .ok_or_else(|| Error::runtime("unfinished string in data"))?,
        None => before
            .and_then(Value::as_usize)
            .ok_or_else(|| Error::runtime("format 'c0' needs a previous size"))?,
    };
    let (bytes, rest) =
        from.split_at_checked(len).ok_or_else(|| Error::runtime("data string too short"))?;
    *from = rest;
    let ordered = |is_big_endian: bool| {
        let mut bytes = bytes.to_vec();
        if is_big_endian {
            bytes.reverse();
        }
        bytes
    };
    Ok(match item {
        FormatItem::Padding => None,
        FormatItem::Integer { is_signed, is_big_endian, .. } => {
            let bytes = ordered(is_big_endian);
            let is_below = is_signed && bytes.last().is_some_and(|last| *last >= 0x80);
            let mut all = [if is_below { 0xff } else { 0 }; 16];
            all[..len].copy_from_slice(&bytes);
            #[allow(clippy::cast_precision_loss, reason = "Lua has no other numbers")]
            Some(Value::Number(i128::from_le_bytes(all) as f64))
        }
        FormatItem::Float { is_big_endian, .. } => {
            Some(Value::Number(match ordered(is_big_endian)[..] {
                [a, b, c, d] => f32::from_le_bytes([a, b, c, d]).into(),
                [a, b, c, d, e, f, g, h] => f64::from_le_bytes([a, b, c, d, e, f, g, h]),
                _ => 0.0,
            }))
        }
        FormatItem::Text(_) => Some(Value::String(create_string(lua, bytes)?)),
        FormatItem::CString => {
            *from = &from[1..];
            Some(Value::String(create_string(lua, bytes)?))
        }
    })
}

fn pack(lua: &Lua, budget: &Budget, format: &[u8], values: MultiValue) -> Result<LuaString> {
    let (mut out, mut values, mut work) = (Vec::new(), values.into_iter(), budget.work());
    for item in parse_format(format) {
        work.add_to(&out, 10)?;
        write_value(&mut out, item?, &mut values, lua)?;
    }
    create_string(lua, out)
}

fn unpack(
    lua: &Lua,
    budget: &Budget,
    format: &[u8],
    text: &[u8],
    from: Option<usize>,
) -> Result<MultiValue> {
    let mut rest = text.get(from.unwrap_or(1).saturating_sub(1)..).unwrap_or_default();
    let (mut values, mut work): (Vec<Value>, _) = (Vec::new(), budget.work());
    for item in parse_format(format) {
        work.add(10)?;
        if values.len() == VALUES_MAX {
            return Err(Error::runtime("too many results"));
        }
        let item = item?;
        let value = read_value(&mut rest, item, values.last(), lua)?;
        if item == FormatItem::Text(0) {
            // The length is not part of the result.
            values.pop();
        }
        values.extend(value);
    }
    values.push(Value::Integer(i64::try_from(text.len() - rest.len() + 1).unwrap_or(0)));
    Ok(MultiValue::from_vec(values))
}

fn size(budget: &Budget, format: &[u8]) -> Result<usize> {
    let mut work = budget.work();
    parse_format(format).try_fold(0_usize, |sum, item| {
        work.add(1)?;
        let len = item?.len();
        let len = len.ok_or_else(|| Error::runtime("variable-size format for size"))?;
        sum.checked_add(len).ok_or_else(|| Error::runtime("format is too long"))
    })
}

pub(super) fn library(lua: &Lua, budget: &Arc<Budget>) -> Result<Table> {
    let library = lua.create_table()?;
    let own = Arc::clone(budget);
    library.set(
        "pack",
        lua.create_function(move |lua, (format, values): (LuaString, MultiValue)| {
            pack(lua, &own, &format.as_bytes(), values)
        })?,
    )?;
    let own = Arc::clone(budget);
    library.set(
        "unpack",
        lua.create_function(
            move |lua, (format, text, from): (LuaString, LuaString, Option<usize>)| {
                unpack(lua, &own, &format.as_bytes(), &text.as_bytes(), from)
            },
        )?,
    )?;
    let own = Arc::clone(budget);
    library.set(
        "size",
        lua.create_function(move |_, format: LuaString| size(&own, &format.as_bytes()))?,
    )?;
    Ok(library)
}
