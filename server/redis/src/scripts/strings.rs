//! The functions of Lua's `string` library that search, and `string.rep`. `library.lua` installs them in place of the
//! originals.

use core::ops::Range;
use std::sync::Arc;

use mlua::{Lua, LuaString, MultiValue, Result, Table, Value};

use super::budget::{Budget, MEMORY_MAX, create_string, no_memory};
use super::current_line;
use super::patterns::{CaptureValue, Search, find_plain};

/// Characters with a special meaning in patterns. A pattern without them is searched as plain text.
const SPECIALS: &[u8] = b"^$*+?.([%-";

/// Arguments of a call. Errors about them have Lua's wording.
struct Arguments<'a> {
    lua: &'a Lua,
    function: &'a str,
    values: MultiValue,
    /// Number of the last argument that was read.
    number: usize,
}

impl<'a> Arguments<'a> {
    const fn new(lua: &'a Lua, function: &'a str, values: MultiValue) -> Self {
        Self { lua, function, values, number: 0 }
    }

    fn next(&mut self) -> Option<Value> {
        self.number += 1;
        self.values.pop_front()
    }

    fn refuse<T>(&self, wanted: &str, value: Option<&Value>) -> Result<T> {
        let got = value.map_or("no value", Value::type_name);
        let (number, function) = (self.number, self.function);
        let line = format!("bad argument #{number} to '{function}' ({wanted} expected, got {got})");
        script_error(self.lua, &line)
    }

    fn text(&mut self) -> Result<LuaString> {
        match self.next() {
            Some(Value::String(text)) => Ok(text),
            Some(number @ (Value::Integer(_) | Value::Number(_))) => {
                self.lua.coerce_string(number)?.map_or_else(|| self.refuse("string", None), Ok)
            }
            other => self.refuse("string", other.as_ref()),
        }
    }

    fn number(&mut self) -> Result<Option<i64>> {
        let Some(value) = self.next().filter(|value| !value.is_nil()) else { return Ok(None) };
        #[allow(clippy::cast_possible_truncation, reason = "the fraction is left out, as in Lua")]
        match self.lua.coerce_number(value.clone())? {
            Some(number) => Ok(Some(number as i64)),
            None => self.refuse("number", Some(&value)),
        }
    }
}

/// Returns an error that names the current line of the script.
fn script_error<T>(lua: &Lua, line: &str) -> Result<T> {
    Err(mlua::Error::runtime(match current_line(lua) {
        (Some(source), Some(number)) => {
            format!("{}:{number}: {line}", source.trim_start_matches('@'))
        }
        _ => line.to_owned(),
    }))
}

/// Converts Lua's start argument, which counts from 1 or, if negative, from the end, to an index.
fn start_index(number: i64, len: usize) -> usize {
    let len = i64::try_from(len).unwrap_or(i64::MAX);
    let from = if number < 0 { number.saturating_add(len) } else { number - 1 };
    usize::try_from(from.clamp(0, len)).unwrap_or(0)
}

fn index(at: usize) -> Value {
    Value::Integer(i64::try_from(at).unwrap_or(i64::MAX))
}

/// Appends the captures of a match to `values`.
fn push_captures(
    lua: &Lua,
    text: &[u8],
    search: &Search<'_>,
    found: &Range<usize>,
    count: usize,
    values: &mut MultiValue,
) -> Result<()> {
    for number in 0..count {
        values.push_back(match search.captured(number, found)? {
            CaptureValue::Index(at) => index(at),
            CaptureValue::Text(range) => Value::String(create_string(lua, &text[range])?),
        });
    }
    Ok(())
}

/// Implements `string.find` and `string.match`.
fn find(lua: &Lua, budget: &Budget, values: MultiValue, is_find: bool) -> Result<MultiValue> {
    let mut arguments = Arguments::new(lua, if is_find { "find" } else { "match" }, values);
    let (text, pattern) = (arguments.text()?, arguments.text()?);
    let (text, pattern) = (&*text.as_bytes(), &*pattern.as_bytes());
    let from = start_index(arguments.number()?.unwrap_or(1), text.len());
    let is_plain = is_find && {
        let wants_plain =
            arguments.next().is_some_and(|it| !matches!(it, Value::Nil | Value::Boolean(false)));
        let mut rules = pattern.iter().take_while(|&&byte| byte != 0);
        wants_plain || !rules.any(|byte| SPECIALS.contains(byte))
    };
    let mut found = MultiValue::new();
    if is_plain {
        if let Some(at) = find_plain(text, pattern, from, &mut budget.work())? {
            found.extend([index(at + 1), index(at + pattern.len())]);
        }
    } else {
        let mut search = Search::new(text, pattern, budget.work());
        if let Some(range) = search.find(from, pattern.first() == Some(&b'^'))? {
            let mut count = search.captures();
            if is_find {
                found.extend([index(range.start + 1), index(range.end)]);
            } else {
                count = count.max(1);
            }
            push_captures(lua, text, &search, &range, count, &mut found)?;
        }
    }
    if found.is_empty() {
        found.push_back(Value::Nil);
    }
    Ok(found)
}

/// Finds the next match for `gmatch` and `gsub`: returns the position and the captures. Arguments: name of the calling
/// function, text, pattern, start index. Only in `gsub` does `^` anchor the pattern.
fn next_match(lua: &Lua, budget: &Budget, mut values: MultiValue) -> Result<MultiValue> {
    let is_gsub = matches!(values.pop_front(), Some(Value::String(name)) if name == "gsub");
    let mut arguments = Arguments::new(lua, if is_gsub { "gsub" } else { "gmatch" }, values);
    let (text, pattern) = (arguments.text()?, arguments.text()?);
    let (text, pattern) = (&*text.as_bytes(), &*pattern.as_bytes());
    let from = usize::try_from(arguments.number()?.unwrap_or(1) - 1).unwrap_or(0);
    let anchored = is_gsub && pattern.first() == Some(&b'^');
    let mut found = MultiValue::new();
    if from > text.len() || (anchored && from > 0) {
        return Ok(found);
    }
    let mut search = Search::new(text, pattern, budget.work());
    if let Some(range) = search.find(from, anchored)? {
        found.extend([index(range.start + 1), index(range.end)]);
        push_captures(lua, text, &search, &range, search.captures().max(1), &mut found)?;
    }
    Ok(found)
}

/// Appends the replacement of a match, with its references to captures.
fn replace(
    out: &mut Vec<u8>,
    text: &[u8],
    with: &[u8],
    search: &Search<'_>,
    found: &Range<usize>,
) -> Result<()> {
    let mut rest = with.iter();
    while let Some(&byte) = rest.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        match rest.next().copied().unwrap_or(0) {
            b'0' => out.extend(&text[found.clone()]),
            number @ b'1'..=b'9' => match search.captured(usize::from(number - b'1'), found)? {
                CaptureValue::Index(at) => out.extend(at.to_string().bytes()),
                CaptureValue::Text(range) => out.extend(&text[range]),
            },
            other => out.push(other),
        }
    }
    Ok(())
}

/// Implements `string.gsub` with a string as the replacement.
fn gsub(lua: &Lua, budget: &Budget, values: MultiValue) -> Result<(LuaString, usize)> {
    let mut arguments = Arguments::new(lua, "gsub", values);
    let (text, pattern) = (arguments.text()?, arguments.text()?);
    let (text, pattern) = (&*text.as_bytes(), &*pattern.as_bytes());
    let with = match arguments.next() {
        Some(value @ (Value::String(_) | Value::Integer(_) | Value::Number(_))) => {
            lua.coerce_string(value)?
        }
        _ => None,
    };
    let Some(with) = with else {
        let line = "bad argument #3 to 'gsub' (string/function/table expected)";
        return script_error(lua, line);
    };
    let with = &*with.as_bytes();
    let most = arguments.number()?.unwrap_or(i64::MAX);
    let anchored = pattern.first() == Some(&b'^');
    let mut search = Search::new(text, pattern, budget.work());
    let (mut out, mut count, mut from) = (Vec::new(), 0, 0);
    while i64::try_from(count).is_ok_and(|count| count < most) && from <= text.len() {
        let Some(found) = search.find(from, anchored)? else { break };
        count += 1;
        out.extend(&text[from..found.start]);
        replace(&mut out, text, with, &search, &found)?;
        search.work().add_to(&out, 1 + with.len() / 4)?;
        from = found.end;
        if found.is_empty() {
            // After an empty match, the next character is copied.
            out.extend(text.get(from));
            from += 1;
        }
        if anchored {
            break;
        }
    }
    out.extend(text.get(from..).unwrap_or_default());
    Ok((create_string(lua, out)?, count))
}

/// Implements `string.rep`. The original fills memory before it fails, and repeats an empty string for seconds.
fn rep(lua: &Lua, values: MultiValue) -> Result<LuaString> {
    let mut arguments = Arguments::new(lua, "rep", values);
    let text = arguments.text()?;
    let Some(count) = arguments.number()? else { return arguments.refuse("number", None) };
    let (text, count) = (text.as_bytes(), usize::try_from(count).unwrap_or(0));
    let room = MEMORY_MAX.saturating_sub(lua.used_memory());
    if text.len().saturating_mul(count) > room {
        return Err(no_memory());
    }
    create_string(lua, if text.is_empty() { Vec::new() } else { text.repeat(count) })
}

pub(super) fn library(lua: &Lua, budget: &Arc<Budget>) -> Result<Table> {
    let library = lua.create_table()?;
    let with = |run: fn(&Lua, &Budget, MultiValue) -> Result<MultiValue>| {
        let budget = Arc::clone(budget);
        lua.create_function(move |lua, values| run(lua, &budget, values))
    };
    library.set("find", with(|lua, budget, values| find(lua, budget, values, true))?)?;
    library.set("match", with(|lua, budget, values| find(lua, budget, values, false))?)?;
    library.set("search", with(next_match)?)?;
    let budget = Arc::clone(budget);
    library.set("gsub", lua.create_function(move |lua, values| gsub(lua, &budget, values))?)?;
    library.set("rep", lua.create_function(rep)?)?;
    Ok(library)
}
