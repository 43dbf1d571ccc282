//! Libraries for scripts, as in Redis: `cjson`, `cmsgpack`, `bit`, `struct`.

use std::sync::Arc;

use mlua::{Error, Lua, LuaString, Result, Table};

use super::budget::Budget;
use super::{json, msgpack, pack, sha1hex};
use crate::reply::Protocol;

pub(super) fn all(lua: &Lua, budget: &Arc<Budget>) -> Result<Table> {
    let all = lua.create_table()?;
    all.set("cjson", json::library(lua, budget)?)?;
    all.set("cmsgpack", msgpack::library(lua, budget)?)?;
    all.set("bit", bit(lua)?)?;
    all.set("struct", pack::library(lua, budget)?)?;
    let redis = lua.create_table()?;
    redis
        .set("sha1hex", lua.create_function(|_, text: LuaString| Ok(sha1hex(&text.as_bytes())))?)?;
    redis.set(
        "setresp",
        lua.create_function(|lua, version: i64| {
            let protocol = match version {
                2 => Protocol::Resp2,
                3 => Protocol::Resp3,
                _ => return Err(Error::runtime("RESP version must be 2 or 3.")),
            };
            lua.set_app_data(protocol);
            Ok(())
        })?,
    )?;
    all.set("redis", redis)?;
    Ok(all)
}

/// The lowest 32 bits of a number.
fn bits(number: f64) -> i32 {
    let wrapped = number.round_ties_even().rem_euclid(4_294_967_296.0);
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it has 32 bits now"
    )]
    let bits = wrapped as u32;
    bits.cast_signed()
}

fn bit(lua: &Lua) -> Result<Table> {
    let bit = lua.create_table()?;
    let fold = |with: fn(i32, i32) -> i32| {
        lua.create_function(move |_, (first, others): (f64, mlua::Variadic<f64>)| {
            Ok(others.iter().fold(bits(first), |sum, other| with(sum, bits(*other))))
        })
    };
    bit.set("band", fold(|a, b| a & b)?)?;
    bit.set("bor", fold(|a, b| a | b)?)?;
    bit.set("bxor", fold(|a, b| a ^ b)?)?;
    let shift = |with: fn(u32, u32) -> u32| {
        lua.create_function(move |_, (number, by): (f64, f64)| {
            Ok(with(bits(number).cast_unsigned(), bits(by).cast_unsigned() % 32).cast_signed())
        })
    };
    bit.set("lshift", shift(|number, by| number << by)?)?;
    bit.set("rshift", shift(|number, by| number >> by)?)?;
    bit.set("arshift", shift(|number, by| (number.cast_signed() >> by).cast_unsigned())?)?;
    bit.set("rol", shift(u32::rotate_left)?)?;
    bit.set("ror", shift(u32::rotate_right)?)?;
    bit.set("tobit", lua.create_function(|_, number: f64| Ok(bits(number)))?)?;
    bit.set("bnot", lua.create_function(|_, number: f64| Ok(!bits(number)))?)?;
    bit.set("bswap", lua.create_function(|_, number: f64| Ok(bits(number).swap_bytes()))?)?;
    bit.set(
        "tohex",
        lua.create_function(|_, (number, digits): (f64, Option<i32>)| {
            let digits = digits.unwrap_or(8);
            let text = format!("{:08x}", bits(number));
            let text = &text[8 - usize::try_from(digits.unsigned_abs().min(8)).unwrap_or(8)..];
            Ok(if digits < 0 { text.to_uppercase() } else { text.to_owned() })
        })?,
    )?;
    Ok(bit)
}
