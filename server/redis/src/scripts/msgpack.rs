//! `cmsgpack`: values as MessagePack, with texts of any bytes.

use std::sync::Arc;

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

use super::budget::{Budget, VALUES_MAX, Work, create_string};

/// Deepest table that is packed or read; what lies below is nil.
const DEPTH_MAX: usize = 16;

/// A length or number behind a byte that says how long it is; `kinds` are for 1, 2, 4 and 8 bytes.
fn put(out: &mut Vec<u8>, number: u64, kinds: [Option<u8>; 4]) {
    let bytes = number.to_be_bytes();
    for (kind, len) in kinds.into_iter().zip([1, 2, 4, 8]) {
        if let Some(kind) = kind
            && bytes[..8 - len].iter().all(|&byte| byte == 0)
        {
            out.push(kind);
            out.extend(&bytes[8 - len..]);
            return;
        }
    }
}

/// A length that fits the first byte, or [`put`].
fn put_len(out: &mut Vec<u8>, len: usize, short: (u8, u8), kinds: [Option<u8>; 4]) {
    match u8::try_from(len) {
        Ok(len) if len < short.1 => out.push(short.0 | len),
        _ => put(out, len as u64, kinds),
    }
}

fn pack_integer(out: &mut Vec<u8>, number: i64) {
    match number {
        0..128 => put_len(out, number.unsigned_abs().try_into().unwrap_or(0), (0, 128), [None; 4]),
        128.. => put(out, number.unsigned_abs(), [0xcc, 0xcd, 0xce, 0xcf].map(Some)),
        -32..0 => out.push(number.to_be_bytes()[7]),
        _ => {
            let all = [(0xd0, 1), (0xd1, 2), (0xd2, 4), (0xd3, 8)];
            // The first that keeps the sign.
            let fits = |len: usize| number >> (8 * len - 1) == -1;
            let found = all.into_iter().find(|&(_, len)| fits(len));
            let (kind, len) = found.unwrap_or((0xd3, 8));
            out.push(kind);
            out.extend(&number.to_be_bytes()[8 - len..]);
        }
    }
}

fn pack_number(out: &mut Vec<u8>, number: f64) {
    #[allow(clippy::cast_possible_truncation, reason = "compared with the number itself")]
    let (whole, short) = (number as i64, number as f32);
    #[allow(clippy::cast_precision_loss, reason = "compared with the number itself")]
    if (whole as f64).total_cmp(&number).is_eq() {
        pack_integer(out, whole);
    } else if f64::from(short).total_cmp(&number).is_eq() {
        out.push(0xca);
        out.extend(short.to_be_bytes());
    } else {
        out.push(0xcb);
        out.extend(number.to_be_bytes());
    }
}

fn pack(out: &mut Vec<u8>, value: &Value, depth: usize, work: &mut Work<'_>) -> Result<()> {
    // The same table may stand in many places.
    work.add_to(out, 10)?;
    match value {
        Value::Boolean(truth) => out.push(0xc2 | u8::from(*truth)),
        Value::Integer(number) => pack_integer(out, *number),
        Value::Number(number) => pack_number(out, *number),
        Value::String(text) => {
            let text = text.as_bytes();
            put_len(out, text.len(), (0xa0, 32), [Some(0xd9), Some(0xda), Some(0xdb), None]);
            out.extend_from_slice(&text);
        }
        Value::Table(table) if depth < DEPTH_MAX => {
            // The items of a long table are never held together: Lua has no room for that.
            let (len, mut all) = (table.raw_len(), 0);
            table.for_each(|_: Value, _: Value| {
                all += 1;
                work.add(10)
            })?;
            if all == len {
                put_len(out, len, (0x90, 16), [None, Some(0xdc), Some(0xdd), None]);
                for index in 1..=len {
                    pack(out, &table.raw_get(index)?, depth + 1, work)?;
                }
            } else {
                put_len(out, all, (0x80, 16), [None, Some(0xde), Some(0xdf), None]);
                table.for_each(|name: Value, value: Value| {
                    pack(out, &name, depth + 1, work)?;
                    pack(out, &value, depth + 1, work)
                })?;
            }
        }
        _ => out.push(0xc0),
    }
    Ok(())
}

fn take<'a>(from: &mut &'a [u8], len: usize) -> Result<&'a [u8]> {
    let (taken, rest) =
        from.split_at_checked(len).ok_or_else(|| Error::runtime("Missing bytes in input."))?;
    *from = rest;
    Ok(taken)
}

/// An unsigned integer of the given length in bytes.
fn number(from: &mut &[u8], len: usize) -> Result<u64> {
    Ok(take(from, len)?.iter().fold(0, |sum, &byte| sum << 8 | u64::from(byte)))
}

/// Length of the text, list or map that begins with a byte. Short ones have it in that byte.
fn read_len(from: &mut &[u8], kind: u8) -> Result<usize> {
    let bytes = match kind {
        0x80..0xa0 => return Ok(usize::from(kind & 0xf)),
        0xa0..0xc0 => return Ok(usize::from(kind & 0x1f)),
        0xc4..=0xc6 => 1 << (kind - 0xc4),
        0xd9..=0xdb => 1 << (kind - 0xd9),
        0xdc | 0xde => 2,
        _ => 4,
    };
    Ok(usize::try_from(number(from, bytes)?).unwrap_or(usize::MAX))
}

fn unpack(lua: &Lua, from: &mut &[u8], depth: usize, work: &mut Work<'_>) -> Result<Value> {
    work.add(10)?;
    if depth > DEPTH_MAX {
        return Err(Error::runtime("Bad data format in input."));
    }
    let kind = take(from, 1)?[0];
    #[allow(clippy::cast_precision_loss, reason = "Lua has no other numbers")]
    Ok(match kind {
        0..0x80 => Value::Number(kind.into()),
        0x80..0x90 | 0xde | 0xdf => {
            let len = read_len(from, kind)?;
            map(lua, from, len, depth, work)?
        }
        0x90..0xa0 | 0xdc | 0xdd => {
            let len = read_len(from, kind)?;
            list(lua, from, len, depth, work)?
        }
        0xa0..0xc0 | 0xc4..=0xc6 | 0xd9..=0xdb => {
            let len = read_len(from, kind)?;
            Value::String(create_string(lua, take(from, len)?)?)
        }
        0xc0 => Value::Nil,
        0xc2 | 0xc3 => Value::Boolean(kind == 0xc3),
        0xca => Value::Number(f32::from_bits(u32::try_from(number(from, 4)?).unwrap_or(0)).into()),
        0xcb => Value::Number(f64::from_bits(number(from, 8)?)),
        0xcc..=0xcf => Value::Number(number(from, 1 << (kind - 0xcc))? as f64),
        0xd0..=0xd3 => {
            let len = 1_u32 << (kind - 0xd0);
            let (bits, shift) = (number(from, 1 << (kind - 0xd0))?, 64 - 8 * len);
            Value::Number(((bits << shift).cast_signed() >> shift) as f64)
        }
        0xe0.. => Value::Number(kind.cast_signed().into()),
        _ => return Err(Error::runtime("Bad data format in input.")),
    })
}

fn list(
    lua: &Lua,
    from: &mut &[u8],
    len: usize,
    depth: usize,
    work: &mut Work<'_>,
) -> Result<Value> {
    let table = lua.create_table()?;
    for index in 1..=len {
        table.raw_set(index, unpack(lua, from, depth + 1, work)?)?;
    }
    Ok(Value::Table(table))
}

fn map(
    lua: &Lua,
    from: &mut &[u8],
    len: usize,
    depth: usize,
    work: &mut Work<'_>,
) -> Result<Value> {
    let table = lua.create_table()?;
    for _ in 0..len {
        let name = unpack(lua, from, depth + 1, work)?;
        table.raw_set(name, unpack(lua, from, depth + 1, work)?)?;
    }
    Ok(Value::Table(table))
}

/// Decodes a limited number of values from an offset. The offset of the next value comes first: -1 at the end.
fn some(
    lua: &Lua,
    budget: &Budget,
    packed: &LuaString,
    most: usize,
    from: usize,
) -> Result<MultiValue> {
    let packed = packed.as_bytes();
    let mut rest = packed
        .get(from..)
        .ok_or_else(|| Error::runtime("Start offset greater than input length."))?;
    let (mut values, mut work) = (MultiValue::new(), budget.work());
    while !rest.is_empty() && values.len() < most {
        if values.len() == VALUES_MAX {
            return Err(Error::runtime("too many values: unpack some at a time"));
        }
        values.push_back(unpack(lua, &mut rest, 0, &mut work)?);
    }
    let next =
        if rest.is_empty() { -1 } else { i64::try_from(packed.len() - rest.len()).unwrap_or(-1) };
    values.push_front(Value::Integer(next));
    Ok(values)
}

pub(super) fn library(lua: &Lua, budget: &Arc<Budget>) -> Result<Table> {
    let library = lua.create_table()?;
    let own = Arc::clone(budget);
    let pack = lua.create_function(move |lua, values: MultiValue| {
        if values.is_empty() {
            return Err(Error::runtime("MessagePack pack needs input."));
        }
        let (mut out, mut work) = (Vec::new(), own.work());
        values.iter().try_for_each(|value| pack(&mut out, value, 0, &mut work))?;
        create_string(lua, out)
    })?;
    library.set("pack", pack)?;
    let own = Arc::clone(budget);
    let whole = lua.create_function(move |lua, packed: LuaString| {
        let mut values = some(lua, &own, &packed, usize::MAX, 0)?;
        values.pop_front();
        Ok(values)
    })?;
    library.set("unpack", whole)?;
    let own = Arc::clone(budget);
    let one = move |lua: &Lua, (packed, from): (LuaString, Option<usize>)| {
        some(lua, &own, &packed, 1, from.unwrap_or(0))
    };
    library.set("unpack_one", lua.create_function(one)?)?;
    let own = Arc::clone(budget);
    let limited = move |lua: &Lua, (packed, most, from): (LuaString, usize, Option<usize>)| {
        some(lua, &own, &packed, most, from.unwrap_or(0))
    };
    library.set("unpack_limit", lua.create_function(limited)?)?;
    Ok(library)
}
