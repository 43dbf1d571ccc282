//! Commands on strings, and on numbers in strings.

use core::ops::Range;

use bytes::Bytes;

use super::call::{Call, Outcome, ReplyLen, index_range};
use super::encoding::TEXT_LEN_MAX;
use super::ranges::NOT_A_FLOAT;
use super::value::{Value, bytes_of};
use super::write::Change;
use super::write_set::KeyWrite;
use crate::commands::wrong_number;
use crate::expiry::{self, SetOptions};
use crate::float::{self, SumError};
use crate::reply::{Fault, OK, Reply};
use crate::words::{NO_NUMBER, WHOLE_LEN_MAX, number, whole};

pub(super) fn check_len(len: usize) -> Result<(), Fault> {
    if len > TEXT_LEN_MAX {
        return Err("string exceeds maximum allowed size (proto-max-bulk-len)".into());
    }
    Ok(())
}

fn old_value(call: &Call<'_>, key: &Bytes) -> Outcome {
    Ok(Reply::maybe(call.text(key)?.map(bytes_of)))
}

pub(super) fn get(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    old_value(call, &words[1])
}

pub(super) fn mget(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let mut len = ReplyLen::default();
    let value = |key: &Bytes| {
        let value = call.text(key).ok().flatten();
        len.add(value.map_or(0, Value::text_len))?;
        Ok(Reply::maybe(value.map(bytes_of)))
    };
    Ok(Reply::List(words[1..].iter().map(value).collect::<Result<_, Fault>>()?))
}

pub(super) fn strlen(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::count(call.text(&words[1])?.map_or(0, Value::text_len)))
}

pub(super) fn set(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, options) = (&words[1], SetOptions::read(&words[3..], true)?);
    let end = options.end(&words[0], call.now())?;
    let before = if options.wants_old { Some(old_value(call, key)?) } else { None };
    let needs_key = options.only_if_there.is_some() || options.keeps_end;
    let found = needs_key.then(|| call.find_key(key)).flatten();
    if options.only_if_there.is_some_and(|is_there| is_there != found.is_some()) {
        return Ok(before.unwrap_or(Reply::Nothing));
    }
    let kept = found.map(|(_, expires_at)| expires_at).filter(|_| options.keeps_end);
    call.set_text(key, words[2].clone(), end.or(kept));
    Ok(before.unwrap_or(OK))
}

pub(super) fn setnx(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let is_new = call.find_key(&words[1]).is_none();
    if is_new {
        call.set_text(&words[1], words[2].clone(), None);
    }
    Ok(Reply::Number(is_new.into()))
}

pub(super) fn setex(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let unit = if words[0].eq_ignore_ascii_case(b"setex") { "EX" } else { "PX" };
    let end = expiry::read(unit, &words[2], &words[0], call.now())?;
    call.set_text(&words[1], words[3].clone(), Some(end));
    Ok(OK)
}

pub(super) fn getset(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let before = old_value(call, &words[1])?;
    call.set_text(&words[1], words[2].clone(), None);
    Ok(before)
}

pub(super) fn getdel(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let before = old_value(call, &words[1])?;
    call.delete(&words[1]);
    Ok(before)
}

pub(super) fn getex(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, options) = (&words[1], SetOptions::read(&words[2..], false)?);
    let before = old_value(call, key)?;
    let Some(expires_at) = call.entry(key).map(|entry| entry.expires_at) else { return Ok(before) };
    match options.end(&words[0], call.now())? {
        Some(end) if end <= call.now_ms() => drop(call.delete(key)),
        Some(end) => call.set_expiry(key, Some(end)),
        None if options.is_for_good && expires_at != 0 => call.set_expiry(key, None),
        None => {}
    }
    Ok(before)
}

pub(super) fn mset(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (pairs, rest) = words[1..].as_chunks::<2>();
    let only_new = words[0].eq_ignore_ascii_case(b"msetnx");
    if !rest.is_empty() {
        return Err(wrong_number(if only_new { "msetnx" } else { "mset" }));
    }
    if only_new && pairs.iter().any(|[key, _]| call.find_key(key).is_some()) {
        return Ok(Reply::Number(0));
    }
    for [key, value] in pairs {
        call.set_text(key, value.clone(), None);
    }
    Ok(if only_new { Reply::Number(1) } else { OK })
}

// ── Ranges ───────────────────────────────────────────────────────────────────────────────────────

pub(super) fn append(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, more) = (&words[1], &words[2]);
    let old = call.text(key)?;
    let len = old.map_or(0, Value::text_len);
    check_len(len + more.len())?;
    if old.is_none() || !more.is_empty() {
        call.change(key, Change::Patch { at: len as u64, bytes: more.clone() });
    }
    Ok(Reply::count(len + more.len()))
}

/// Converts the bounds of a range of bytes or bits, both included, to indices below `len`. As in Redis, an end before
/// the start of the string means the first byte, unless both bounds are reversed.
pub(super) fn byte_range(from: i64, to: i64, len: usize) -> Range<usize> {
    if from < 0 && to < 0 && from > to {
        return 0..0;
    }
    let ends_before_start = to < 0 && to.unsigned_abs() > len as u64;
    index_range(from, if ends_before_start { 0 } else { to }, len)
}

pub(super) fn getrange(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (from, to) = (number(&words[2])?, number(&words[3])?);
    let Some(value) = call.text(&words[1])? else { return Ok(Reply::word("")) };
    let range = byte_range(from, to, value.text_len());
    Ok(Reply::Bytes(value.parts(range.start, range.end).collect::<Vec<_>>().concat().into()))
}

pub(super) fn setrange(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, more) = (&words[1], &words[3]);
    let at = usize::try_from(number(&words[2])?).map_err(|_| "offset is out of range")?;
    let len = call.text(key)?.map_or(0, Value::text_len);
    if more.is_empty() {
        return Ok(Reply::count(len));
    }
    check_len(at.saturating_add(more.len()))?;
    call.check_growth(len, at + more.len())?;
    call.change(key, Change::Patch { at: at as u64, bytes: more.clone() });
    Ok(Reply::count(len.max(at + more.len())))
}

// ── Numbers ─────────────────────────────────────────────────────────────────────────────────────

pub(super) fn incr(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    add(call, &words[1], 1)
}

pub(super) fn decr(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    add(call, &words[1], -1)
}

pub(super) fn incrby(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    add(call, &words[1], number(&words[2])?)
}

pub(super) fn decrby(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let increment = number(&words[2])?.checked_neg().ok_or("decrement would overflow")?;
    add(call, &words[1], increment)
}

fn add(call: &mut Call<'_>, key: &Bytes, increment: i64) -> Outcome {
    // A long value cannot be a number, so there is no need to copy and parse all of it.
    let read = |value: &Value| (value.text_len() <= WHOLE_LEN_MAX).then(|| bytes_of(value));
    let before = call.text(key)?.map_or(Some(0), |value| whole(&read(value)?));
    let sum = before.ok_or(NO_NUMBER)?.checked_add(increment);
    let sum = sum.ok_or("increment or decrement would overflow")?;
    call.change_with_intent(key, Change::Put(sum.to_string().into()), KeyWrite::Add(increment));
    Ok(Reply::Number(sum))
}

pub(super) fn incrbyfloat(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let before = call.text(&words[1])?;
    if before.is_some_and(|value| value.text_len() > float::LEN_MAX) {
        return Err(NOT_A_FLOAT.into());
    }
    let before = before.map_or_else(|| Bytes::from_static(b"0"), bytes_of);
    let sum = float::add(&before, &words[2]).map_err(|no| match no {
        SumError::First | SumError::Second => Fault::from(NOT_A_FLOAT),
        SumError::Infinite => "increment would produce NaN or Infinity".into(),
    })?;
    call.change(&words[1], Change::Put(sum.clone().into()));
    Ok(Reply::text(sum))
}
