//! Commands on keys of any type, and on databases.

use bytes::Bytes;

use super::call::{Call, Outcome};
use super::collection::{Collection, ElementValue};
use super::dataset::KeyEntry;
use super::hashes::text_reply;
use super::tree::Item as _;
use super::value::{Type, Value, bytes_of};
use super::write::{Change, DATABASES, Write};
use crate::commands::wrong_number;
use crate::expiry::{self, Conditions};
use crate::glob;
use crate::reply::{Fault, OK, Reply};
use crate::words::{SYNTAX, number, option, small_number, whole};

pub(super) fn del(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::count(words[1..].iter().filter(|key| call.delete(key)).count()))
}

pub(super) fn exists(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::count(words[1..].iter().filter(|key| call.find_key(key).is_some()).count()))
}

pub(super) fn kind(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::Word(call.find_key(&words[1]).map_or("none", |(kind, _)| kind.name())))
}

pub(super) fn dbsize(call: &mut Call<'_>, _: &[Bytes]) -> Outcome {
    Ok(Reply::count(call.db().keys.len() - call.db().count_expired(call.now_ms())))
}

pub(super) fn keys(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    visible_keys(call, words, &|_| true)
}

pub(super) fn visible_keys(
    call: &Call<'_>,
    words: &[Bytes],
    is_visible: &dyn Fn(&[u8]) -> bool,
) -> Outcome {
    glob::check(&words[1])?;
    let found = call.db().keys.iter().filter(|entry| {
        !entry.is_expired(call.now_ms())
            && is_visible(&entry.key)
            && glob::matches(&words[1], &entry.key)
    });
    Ok(Reply::List(found.map(|entry| text_reply(&entry.key)).collect()))
}

pub(super) fn randomkey(call: &mut Call<'_>, _: &[Bytes]) -> Outcome {
    Ok(random_visible_key(call, &|_| true))
}

pub(super) fn random_visible_key(call: &mut Call<'_>, is_visible: &dyn Fn(&[u8]) -> bool) -> Reply {
    let start = call.random_below(call.db().keys.len());
    let all = &call.db().keys;
    let mut found = all.range(start..).chain(all.range(..start));
    let found = found.find(|entry| !entry.is_expired(call.now_ms()) && is_visible(&entry.key));
    found.map_or(Reply::Nothing, |entry| text_reply(&entry.key))
}

// ── Renaming, copying and databases ──────────────────────────────────────────────────────────────

const OUT_OF_RANGE: &str = "DB index is out of range";
const SAME: &str = "source and destination objects are the same";

fn parse_database(word: &[u8]) -> Result<u8, Fault> {
    let number = u8::try_from(small_number(word)?).ok();
    number.filter(|&number| number < DATABASES).ok_or_else(|| OUT_OF_RANGE.into())
}

pub(super) fn rename(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (from, to) = (&words[1], &words[2]);
    let only_if_free = words[0].eq_ignore_ascii_case(b"renamenx");
    call.find_key(from).ok_or("no such key")?;
    if only_if_free && call.find_key(to).is_some() {
        return Ok(Reply::Number(0));
    }
    if from != to {
        call.change(to, Change::CopyOf { db: call.db_number(), key: from.clone() });
        call.change(from, Change::Delete);
    }
    Ok(if only_if_free { Reply::Number(1) } else { OK })
}

pub(super) fn copy(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (from, to) = (&words[1], &words[2]);
    let (mut db, mut replaces, mut rest) = (call.db_number(), false, &words[3..]);
    while let Some(word) = rest.first() {
        rest = match (option(word).as_str(), &rest[1..]) {
            ("REPLACE", rest) => {
                replaces = true;
                rest
            }
            ("DB", [number, rest @ ..]) => {
                db = parse_database(number)?;
                rest
            }
            _ => return Err(SYNTAX.into()),
        };
    }
    if db == call.db_number() && from == to {
        return Err(SAME.into());
    }
    if call.find_key(from).is_none() || !replaces && call.find_key_in(db, to).is_some() {
        return Ok(Reply::Number(0));
    }
    call.change_in(db, to, Change::CopyOf { db: call.db_number(), key: from.clone() });
    Ok(Reply::Number(1))
}

pub(super) fn move_(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, db) = (&words[1], parse_database(&words[2])?);
    if db == call.db_number() {
        return Err(SAME.into());
    }
    if call.find_key(key).is_none() || call.find_key_in(db, key).is_some() {
        return Ok(Reply::Number(0));
    }
    call.change_in(db, key, Change::CopyOf { db: call.db_number(), key: key.clone() });
    call.change(key, Change::Delete);
    Ok(Reply::Number(1))
}

pub(super) fn select(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    call.select(parse_database(&words[1])?);
    Ok(OK)
}

pub(super) fn swapdb(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let number = |word, fault: &'static str| small_number(word).map_err(|_| fault);
    number(&words[1], "invalid first DB index")?;
    number(&words[2], "invalid second DB index")?;
    let (a, b) = (parse_database(&words[1])?, parse_database(&words[2])?);
    if a != b {
        call.write(Write::Swap { a, b });
    }
    Ok(OK)
}

pub(super) fn flush(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    match &words[1..] {
        [] => {}
        [how] if matches!(option(how).as_str(), "SYNC" | "ASYNC") => {}
        _ => return Err(SYNTAX.into()),
    }
    let all = words[0].eq_ignore_ascii_case(b"flushall");
    for db in if all { 0..DATABASES } else { call.db_number()..call.db_number() + 1 } {
        if !call.is_empty(db) {
            call.write(Write::Flush { db });
        }
    }
    Ok(OK)
}

// ── Expiry ───────────────────────────────────────────────────────────────────────────────────────

pub(super) fn ttl(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let Some((_, expires_at)) = call.find_key(&words[1]) else { return Ok(Reply::Number(-2)) };
    if expires_at == 0 {
        return Ok(Reply::Number(-1));
    }
    let left = expires_at - call.now_ms();
    let time = match option(&words[0]).as_str() {
        // Rounds to the nearest second, as Redis does.
        "TTL" => (left + 500) / 1_000,
        "PTTL" => left,
        "EXPIRETIME" => (call.to_client_clock(expires_at) + 500) / 1_000,
        _ => call.to_client_clock(expires_at),
    };
    Ok(Reply::Number(i64::try_from(time).unwrap_or(i64::MAX)))
}

pub(super) fn expire(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (key, conditions) = (&words[1], Conditions::read(&words[3..])?);
    let end = expiry::read_any(&words[0], &words[2], call.now())?;
    let Some((_, before)) = call.find_key(key) else { return Ok(Reply::Number(0)) };
    if !conditions.allow(Some(before).filter(|&before| before != 0), end) {
        return Ok(Reply::Number(0));
    }
    match u64::try_from(end) {
        Ok(end) if end > call.now_ms() => call.set_expiry(key, Some(end)),
        _ => drop(call.delete(key)),
    }
    Ok(Reply::Number(1))
}

pub(super) fn persist(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let has_expiry = call.find_key(&words[1]).is_some_and(|(_, expires_at)| expires_at != 0);
    if has_expiry {
        call.set_expiry(&words[1], None);
    }
    Ok(Reply::Number(has_expiry.into()))
}

pub(super) fn ping(_: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    match words {
        [_] => Ok(Reply::Word("PONG")),
        [_, message] => Ok(Reply::Bytes(message.clone())),
        _ => Err(wrong_number("ping")),
    }
}

pub(super) fn echo(_: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(Reply::Bytes(words[1].clone()))
}

pub(super) fn time(call: &mut Call<'_>, _: &[Bytes]) -> Outcome {
    let ms = call.to_client_clock(call.now_ms());
    let parts = [(ms / 1_000).to_string(), (ms % 1_000 * 1_000).to_string()];
    Ok(Reply::List(parts.map(Reply::text).into()))
}

// ── Encodings and memory ─────────────────────────────────────────────────────────────────────────

/// Maximum length of a string that Redis embeds in the header of the value, in bytes.
const EMBSTR_LEN_MAX: usize = 44;

/// Encoding that Redis would use by default, as clients may expect. In memory, each type has a single encoding here.
fn value_encoding(value: &Value) -> &'static str {
    match value {
        Value::Text(_) | Value::Long(_) => match value.text_len() {
            ..=20 if whole(&bytes_of(value)).is_some() => "int",
            ..=EMBSTR_LEN_MAX => "embstr",
            _ => "raw",
        },
        Value::List(_) => "quicklist",
        Value::Stream(_) => "stream",
        Value::Set(_) | Value::Hash(_) | Value::Packed(_) | Value::Sorted(_) => {
            collection_encoding(value)
        }
    }
}

fn collection_encoding(all: &dyn Collection) -> &'static str {
    /// Maximum number of elements in a listpack of Redis, and maximum length of an element in bytes.
    const PACKED: (usize, usize) = (128, 64);
    const NUMBERS_MAX: usize = 512;
    let (is_set, mut is_small) = (all.kind() == Type::Set, all.len() <= PACKED.0);
    if is_set {
        is_small = all.len() <= NUMBERS_MAX;
    }
    if is_small {
        all.each(0..all.len(), &mut |name, value| {
            let value = if let ElementValue::Text(value) = value { value.len() } else { 0 };
            is_small &= if is_set {
                whole(name).is_some()
            } else {
                name.len() <= PACKED.1 && value <= PACKED.1
            };
        });
    }
    match all.kind() {
        Type::Set if is_small => "intset",
        _ if is_small => "listpack",
        Type::Sorted => "skiplist",
        _ => "hashtable",
    }
}

pub(super) fn encoding(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    if let Some(value) = call.value(&words[2]) {
        return Ok(Reply::word(value_encoding(value)));
    }
    let found = call.collection(&words[2])?;
    Ok(found.map_or(Reply::Nothing, |found| Reply::word(collection_encoding(&*found))))
}

pub(super) fn refcount(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(call.find_key(&words[2]).map_or(Reply::Nothing, |_| Reply::Number(1)))
}

pub(super) fn usage(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    // `SAMPLES` limits how many elements are measured. Here, all are.
    let (samples, rest) = words[3..].as_chunks::<2>();
    for [name, count] in samples {
        if option(name) != "SAMPLES" || number(count)? < 0 {
            return Err(SYNTAX.into());
        }
    }
    if !rest.is_empty() {
        return Err(SYNTAX.into());
    }
    if let Some(entry) = call.entry(&words[2]) {
        return Ok(Reply::count(size_of::<KeyEntry>() + entry.heap_bytes()));
    }
    let found = call.collection(&words[2])?;
    Ok(found.map_or(Reply::Nothing, |found| Reply::count(words[2].len() + found.bytes())))
}

/// Always replies 0: datasets store no access times.
pub(super) fn idletime(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    Ok(call.find_key(&words[2]).map_or(Reply::Nothing, |_| Reply::Number(0)))
}

pub(super) fn freq(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    if call.find_key(&words[2]).is_none() {
        return Ok(Reply::Nothing);
    }
    Err("An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.".into())
}
