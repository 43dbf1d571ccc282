//! Conversion between Lua values and commands or replies.

use bytes::Bytes;
use mlua::{IntoLua as _, Lua, LuaString, MultiValue, Table, Value};

use super::budget::{Work, create_string};
use crate::float::show;
use crate::reply::{Fault, Protocol, Reply};

/// Maximum nesting depth of a script's reply.
const DEPTH_MAX: usize = 64;
/// Maximum length of a reply in bytes. Each value counts [`VALUE_LEN`] in addition.
const REPLY_LEN_MAX: usize = 64 << 20;
const VALUE_LEN: usize = 32;
/// Smallest positive number that does not fit into an `i64`.
const INTEGER_END: f64 = 9_223_372_036_854_775_808.0;

/// Converts the arguments of `redis.call` to the words of a command.
pub(super) fn command_words(words: &MultiValue) -> Result<Vec<Bytes>, Fault> {
    if words.is_empty() {
        return Err("Please specify at least one argument for this redis lib call".into());
    }
    let word = |word: &Value| match word {
        Value::String(text) => Ok(Bytes::copy_from_slice(&text.as_bytes())),
        Value::Integer(number) => Ok(number.to_string().into()),
        Value::Number(number) => Ok(show(*number).into()),
        _ => Err("Lua redis lib command arguments must be strings or integers".into()),
    };
    words.iter().map(word).collect()
}

/// Parses the text of an error from a script, which may start with a code.
pub(super) fn parse_fault(text: &str) -> Fault {
    let text = text.strip_prefix('-').unwrap_or(text);
    let (code, line) = text.split_once(' ').unwrap_or(("ERR", text));
    Fault::new(code.to_owned(), line)
}

/// Converts a reply to a Lua value.
pub(super) fn to_lua(
    lua: &Lua,
    reply: &Reply,
    protocol: Protocol,
    work: &mut Work<'_>,
) -> mlua::Result<Value> {
    work.add(10)?;
    let is_new = protocol == Protocol::Resp3;
    let one = |name: &str, value: Value| -> mlua::Result<Value> {
        let table = lua.create_table()?;
        table.raw_set(name, value)?;
        Ok(Value::Table(table))
    };
    // No list of all items is built first: the memory limit leaves no space for a second copy of a long list.
    let mut list = |items: &mut dyn Iterator<Item = &Reply>| {
        let table = lua.create_table()?;
        for (index, item) in (1_i64..).zip(items) {
            table.raw_set(index, to_lua(lua, item, protocol, work)?)?;
        }
        Ok(Value::Table(table))
    };
    let mut twos = |pairs: &[(Reply, Reply)]| {
        let table = lua.create_table()?;
        for (index, (first, second)) in (1_i64..).zip(pairs) {
            table.raw_set(index, list(&mut [first, second].into_iter())?)?;
        }
        Ok(Value::Table(table))
    };
    match reply {
        Reply::Word(word) => one("ok", word.into_lua(lua)?),
        Reply::Line(line) => one("ok", line.as_str().into_lua(lua)?),
        Reply::Fault(fault) => one("err", fault.text().into_lua(lua)?),
        Reply::Truth(truth) => Ok(Value::Boolean(*truth)),
        Reply::Number(number) => {
            #[allow(clippy::cast_precision_loss, reason = "Lua has no other numbers")]
            let number = *number as f64;
            Ok(Value::Number(number))
        }
        Reply::Float(number) if is_new => one("double", Value::Number(*number)),
        Reply::Float(number) => show(*number).into_lua(lua),
        Reply::Bytes(bytes) => Ok(Value::String(create_string(lua, bytes)?)),
        Reply::Decimal(digits) if is_new => {
            one("double", Value::Number(digits.parse().unwrap_or(0.0)))
        }
        Reply::Decimal(text) | Reply::Page(text) => text.as_str().into_lua(lua),
        Reply::Nothing | Reply::NoList if is_new => Ok(Value::Nil),
        Reply::Nothing | Reply::NoList => Ok(Value::Boolean(false)),
        Reply::Set(items) if is_new => {
            let set = lua.create_table()?;
            for item in items {
                set.raw_set(to_lua(lua, item, protocol, work)?, true)?;
            }
            one("set", Value::Table(set))
        }
        Reply::Map(pairs) | Reply::Lists(pairs) if is_new => {
            let map = lua.create_table()?;
            for (name, found) in pairs {
                let name = to_lua(lua, name, protocol, work)?;
                map.raw_set(name, to_lua(lua, found, protocol, work)?)?;
            }
            one("map", Value::Table(map))
        }
        Reply::Lists(pairs) => twos(pairs),
        Reply::Pairs(pairs) if is_new => twos(pairs),
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            list(&mut pairs.iter().flat_map(|(first, second)| [first, second]))
        }
        Reply::List(items) | Reply::Set(items) | Reply::Push(items) | Reply::Several(items) => {
            list(&mut items.iter())
        }
    }
}

/// Converts the return value of a script to a reply.
///
/// # Errors
///
/// If the script's time is over.
pub(super) fn from_lua(value: &Value, protocol: Protocol, work: Work<'_>) -> mlua::Result<Reply> {
    let mut builder = ReplyBuilder { protocol, work, remaining: REPLY_LEN_MAX };
    let reply = builder.reply(value, 0)?;
    let is_whole = builder.remaining > 0;
    Ok(if is_whole { reply } else { Reply::Fault("the answer is too long".into()) })
}

/// Builds a reply from a Lua value. The same table may occur in it many times, so the result can be much larger than
/// the script's memory.
struct ReplyBuilder<'a> {
    protocol: Protocol,
    work: Work<'a>,
    /// Remaining length in bytes. At 0, the rest of the value is skipped.
    remaining: usize,
}

impl ReplyBuilder<'_> {
    fn text(&mut self, text: &LuaString) -> Bytes {
        let text = text.as_bytes();
        self.remaining = self.remaining.saturating_sub(text.len());
        if self.remaining == 0 { Bytes::new() } else { Bytes::copy_from_slice(&text) }
    }

    fn line(&mut self, text: &LuaString) -> String {
        String::from_utf8_lossy(&self.text(text)).into_owned()
    }

    fn reply(&mut self, value: &Value, depth: usize) -> mlua::Result<Reply> {
        self.work.add(10)?;
        self.remaining = self.remaining.saturating_sub(VALUE_LEN);
        Ok(match value {
            _ if self.remaining == 0 => Reply::Nothing,
            _ if depth > DEPTH_MAX => Reply::Fault("reached lua stack limit".into()),
            Value::String(found) => Reply::Bytes(self.text(found)),
            Value::Boolean(truth) if self.protocol == Protocol::Resp3 => Reply::Truth(*truth),
            Value::Boolean(true) => Reply::Number(1),
            Value::Integer(number) => Reply::Number(*number),
            // Like the conversion on x86-64, for which Redis is usually built: numbers out of range become the smallest
            // integer.
            #[allow(clippy::cast_possible_truncation, reason = "it is in range")]
            Value::Number(number) if (-INTEGER_END..INTEGER_END).contains(number) => {
                Reply::Number(*number as i64)
            }
            Value::Number(_) => Reply::Number(i64::MIN),
            Value::Table(table) => self.table(table, depth + 1)?,
            _ => Reply::Nothing,
        })
    }

    fn table(&mut self, table: &Table, depth: usize) -> mlua::Result<Reply> {
        let named = |name: &str| table.raw_get::<Value>(name).unwrap_or(Value::Nil);
        Ok(match (named("err"), named("ok"), named("double"), named("map"), named("set")) {
            (Value::String(line), ..) => Reply::Fault(parse_fault(&self.line(&line))),
            (_, Value::String(line), ..) => Reply::Line(self.line(&line)),
            (_, _, Value::Number(number), ..) => Reply::Float(number),
            #[allow(clippy::cast_precision_loss, reason = "it was a number of Lua")]
            (_, _, Value::Integer(number), ..) => Reply::Float(number as f64),
            (_, _, _, Value::Table(map), _) => {
                let mut pairs = Vec::new();
                for (name, value) in map.pairs::<Value, Value>().flatten() {
                    pairs.push((self.reply(&name, depth)?, self.reply(&value, depth)?));
                }
                Reply::Map(pairs)
            }
            (.., Value::Table(set)) => {
                let mut members = Vec::new();
                for (member, _) in set.pairs::<Value, Value>().flatten() {
                    members.push(self.reply(&member, depth)?);
                }
                Reply::Set(members)
            }
            _ => {
                let mut items = Vec::new();
                for index in 1_i64.. {
                    let item = table.raw_get::<Value>(index).unwrap_or(Value::Nil);
                    if item.is_nil() || self.remaining == 0 {
                        break;
                    }
                    items.push(self.reply(&item, depth)?);
                }
                Reply::List(items)
            }
        })
    }
}
