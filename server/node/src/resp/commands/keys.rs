//! Generic commands on keys: existence, iteration, expiry.

use bytes::Bytes;
use kv_store::{Store, WriteError};
use rumormill_redis::access::{Identity as _, Need};
use rumormill_redis::data::Type;
use rumormill_redis::expiry::{self, Conditions};
use rumormill_redis::glob;
use rumormill_redis::reply::{Fault, Reply};
use rumormill_redis::words::{SYNTAX, number, option, shown, whole};

use super::super::collections::type_of;
use super::super::session::{CommandEnv, Session};
use super::{Outcome, REPLY_LEN_MAX, write_fault};

/// Maximum number of keys that one call of `SCAN` visits.
const SCAN_MAX: usize = 10_000;
/// Default of `SCAN`'s `COUNT`.
const SCAN_DEFAULT: usize = 10;

/// Deletes a key, including earlier writes of other nodes that have not arrived yet. Returns whether the key had a
/// value on this node.
pub(super) fn delete_key(env: &mut CommandEnv<'_>, key: &Bytes) -> Result<bool, Fault> {
    let had_value = env.replica.store().expires(key).is_some();
    match env.replica.store_mut().delete_unseen(env.now, key) {
        // An invalid key cannot exist on any node.
        Err(WriteError::KeyEmpty | WriteError::KeyTooLong { .. }) => {}
        done => drop(done.map_err(write_fault)?),
    }
    Ok(had_value)
}

pub(super) fn del(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let mut count = 0;
    for key in &words[1..] {
        count += i64::from(delete_key(env, key)?);
    }
    Ok(Reply::Number(count))
}

pub(super) fn exists(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let store = env.replica.store();
    Ok(Reply::count(words[1..].iter().filter(|key| store.expires(key).is_some()).count()))
}

pub(super) fn key_type(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let exists = env.replica.store().expires(&words[1]).is_some();
    Ok(Reply::Word(if exists { "string" } else { "none" }))
}

pub(super) fn dbsize(_: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    Ok(Reply::count(env.replica.store().keys()))
}

/// Iterates over all keys, without duplicates.
pub(super) fn all_keys(store: &Store) -> impl Iterator<Item = &[u8]> {
    let (mut last, others) = (None, store.collections_from(0).map(|found| found.key()));
    // After concurrent writes a key may hold values of several types.
    let others =
        others.filter(move |&key| last.replace(key) != Some(key) && store.expires(key).is_none());
    store.iter_keys().chain(others)
}

pub(super) fn keys(words: &[Bytes], session: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let (mut found, mut len) = (Vec::new(), 0);
    let is_readable = session.caller.key_filter();
    let is_listed = |key: &&[u8]| is_readable(key) && glob::matches(&words[1], key);
    for key in all_keys(env.replica.store()).filter(is_listed) {
        let key = Reply::Bytes(Bytes::copy_from_slice(key));
        len += key.wire_len();
        if len > REPLY_LEN_MAX {
            return Err("there are too many keys for one answer: use SCAN".into());
        }
        found.push(key);
    }
    Ok(Reply::List(found))
}

/// Parses a cursor like C's `strtoul`, as Redis does: the empty string is 0, and a negative number is very large.
fn parse_cursor(word: &[u8]) -> Option<u64> {
    let number = if word.is_empty() { 0 } else { shown(word).parse::<i128>().ok()? };
    u64::try_from(number.unsigned_abs()).ok()?;
    // A negative cursor is past the end.
    Some(u64::try_from(number).unwrap_or(u64::MAX))
}

/// First cursor for collections. Lower cursors are positions of strings; higher ones hold the upper 48 bits of a
/// collection's number.
const COLLECTIONS_CURSOR: u64 = 1 << 48;
/// Number of low bits of a collection's number that a cursor omits.
const CURSOR_SHIFT: u32 = 16;

/// Options of `SCAN`.
struct ScanOptions<'a> {
    count: usize,
    pattern: Option<&'a Bytes>,
    kind: Option<&'a Bytes>,
}

impl<'a> ScanOptions<'a> {
    fn read(words: &'a [Bytes]) -> Result<Self, Fault> {
        let mut options = Self { count: SCAN_DEFAULT, pattern: None, kind: None };
        let (pairs, rest) = words.as_chunks::<2>();
        for [name, value] in pairs {
            match option(name).as_str() {
                "COUNT" => options.count = usize::try_from(number(value)?).unwrap_or(0),
                "MATCH" => options.pattern = Some(value),
                "TYPE" => options.kind = Some(value),
                _ => return Err(SYNTAX.into()),
            }
            if options.count == 0 {
                return Err(SYNTAX.into());
            }
        }
        if rest.is_empty() { Ok(options) } else { Err(SYNTAX.into()) }
    }

    fn matches(&self, kind: Type, key: &[u8]) -> bool {
        let is_kind = |wanted: &Bytes| wanted.eq_ignore_ascii_case(kind.name().as_bytes());
        self.kind.is_none_or(is_kind)
            && self.pattern.is_none_or(|pattern| glob::matches(pattern, key))
    }
}

fn page(next: u64, found: Vec<Reply>) -> Reply {
    Reply::List(vec![Reply::text(next.to_string()), Reply::List(found)])
}

/// Returns one page of `SCAN` over collections. A cursor reveals no key, because the numbers of collections are hashes
/// with a secret.
fn scan_collections(
    store: &Store,
    first: u64,
    options: &ScanOptions<'_>,
    is_readable: &dyn Fn(&[u8]) -> bool,
    mut found: Vec<Reply>,
) -> Reply {
    let mut last = None;
    for (visited, collection) in store.collections_from(first << CURSOR_SHIFT).enumerate() {
        let cursor = collection.number() >> CURSOR_SHIFT;
        // Collections that share a cursor must be on the same page.
        if visited >= options.count.min(SCAN_MAX) && last != Some(cursor) {
            return page(COLLECTIONS_CURSOR + cursor, found);
        }
        last = Some(cursor);
        if is_readable(collection.key())
            && options.matches(type_of(collection.kind()), collection.key())
        {
            found.push(Reply::Bytes(Bytes::copy_from_slice(collection.key())));
        }
    }
    page(0, found)
}

pub(super) fn scan(words: &[Bytes], session: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let cursor = parse_cursor(&words[1]).ok_or("invalid cursor")?;
    let (options, store) = (ScanOptions::read(&words[2..])?, env.replica.store());
    let is_readable = session.caller.key_filter();
    if let Some(first) = cursor.checked_sub(COLLECTIONS_CURSOR) {
        // The cursor is past the highest possible number.
        let is_past = first >= 1 << (u64::BITS - CURSOR_SHIFT);
        return Ok(if is_past {
            page(0, Vec::new())
        } else {
            scan_collections(store, first, &options, &is_readable, Vec::new())
        });
    }
    let cursor = u32::try_from(cursor).unwrap_or(u32::MAX);
    let (keys, next) = store.scan(cursor, options.count.min(SCAN_MAX));
    let is_listed = |key: &Bytes| is_readable(key) && options.matches(Type::Text, key);
    let found = keys.into_iter().filter(is_listed).map(Reply::Bytes);
    // The last page of strings includes the first of collections, so a small store takes one step, as in Redis.
    Ok(match next {
        Some(next) => page(next.into(), found.collect()),
        None => scan_collections(store, 0, &options, &is_readable, found.collect()),
    })
}

pub(super) fn randomkey(_: &[Bytes], session: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let (store, random) = (env.replica.store(), env.shared.random_seed());
    // The distribution need not be uniform.
    let mixed = random >> 32;
    if !session.caller.may(Need::Read(b"")) {
        let is_readable = session.caller.key_filter();
        let readable = || all_keys(store).filter(|key| is_readable(key));
        let position = usize::try_from(mixed).unwrap_or(0) % readable().count().max(1);
        return Ok(Reply::maybe(readable().nth(position).map(Bytes::copy_from_slice)));
    }
    let collection_count = (store.keys() - store.len()) as u64;
    if mixed % (store.keys() as u64).max(1) < collection_count {
        let found = store.collections_from(random).chain(store.collections_from(0)).next();
        let key = found.map(|found| Bytes::copy_from_slice(found.key()));
        return Ok(Reply::maybe(key));
    }
    let positions = (store.len() + store.deleted()).max(1) as u64;
    let mut from = u32::try_from(mixed % positions).unwrap_or(0);
    // Elements and tombstones occupy positions too: scan forward, wrapping around once.
    let mut is_second_round = from == 0;
    loop {
        let (found, next) = store.scan(from, 1);
        if !found.is_empty() || next.is_none() && is_second_round {
            return Ok(Reply::maybe(found.into_iter().next()));
        }
        is_second_round |= next.is_none();
        from = next.unwrap_or(0);
    }
}

// ── Expiry ──────────────────────────────────────────────────────────────────────────────────────

/// Reply of `TTL` and its variants for a missing key.
const ABSENT: Reply = Reply::Number(-2);
/// Reply of `TTL` and its variants for a key without expiry.
const NO_EXPIRY: Reply = Reply::Number(-1);

pub(super) fn ttl(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let store = env.replica.store();
    let Some(expires) = store.expires(&words[1]) else { return Ok(ABSENT) };
    let Some(expires) = expires else { return Ok(NO_EXPIRY) };
    let left = expires.saturating_sub(store.clock_ms());
    let time = match option(&words[0]).as_str() {
        // To the nearest second, as in Redis.
        "TTL" => (left + 500) / 1_000,
        "PTTL" => left,
        "EXPIRETIME" => (expires + 500) / 1_000,
        _ => expires,
    };
    Ok(Reply::Number(i64::try_from(time).unwrap_or(i64::MAX)))
}

pub(super) fn expire(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let (key, store) = (&words[1], env.replica.store());
    let conditions = Conditions::read(&words[3..])?;
    let end = expiry::read_any(&words[0], &words[2], store.clock_ms())?;
    let before = store.expires(key);
    // A key that is missing here may exist on another node; treat it as having no expiry.
    let is_allowed = conditions.allow(before.flatten(), end);
    let future_expiry = u64::try_from(end).ok().filter(|&end| end > store.clock_ms());
    let store = env.replica.store_mut();
    match future_expiry {
        _ if !is_allowed => return Ok(Reply::Number(0)),
        Some(end) if conditions.is_any() && before.is_none() => {
            store.expire_absent(env.now, key, end);
        }
        Some(end) => drop(store.expire(env.now, key, Some(end))),
        None if conditions.is_first && before.is_none() => {}
        None => drop(delete_key(env, key)?),
    }
    Ok(Reply::Number(before.is_some().into()))
}

pub(super) fn persist(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let before = env.replica.store().expires(&words[1]);
    // A key without expiry needs no write. A missing key does: it may exist on another node, with an expiry.
    if before != Some(None) {
        env.replica.store_mut().expire(env.now, &words[1], None);
    }
    Ok(Reply::Number(before.flatten().is_some().into()))
}

// ── Introspection ───────────────────────────────────────────────────────────────────────────────

/// Maximum length of a string that Redis encodes as `embstr`.
const EMBEDDED_LEN_MAX: usize = 44;

/// `OBJECT ENCODING`: reports the encoding that Redis would use; the store has only one.
pub(super) fn encoding(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let Some(value) = env.replica.store().get(&words[2]) else { return Ok(Reply::Nothing) };
    Ok(Reply::word(match value.len() {
        _ if whole(&value).is_some() => "int",
        ..=EMBEDDED_LEN_MAX => "embstr",
        _ => "raw",
    }))
}

pub(super) fn usage(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    // `SAMPLES` is validated and ignored: the size is exact.
    let (samples, rest) = words[3..].as_chunks::<2>();
    for [name, count] in samples {
        if option(name) != "SAMPLES" || number(count)? < 0 {
            return Err(SYNTAX.into());
        }
    }
    if !rest.is_empty() {
        return Err(SYNTAX.into());
    }
    let value = env.replica.store().get(&words[2]);
    let len = |value: Bytes| kv_store::KEY_OVERHEAD + words[2].len() + value.len();
    Ok(value.map_or(Reply::Nothing, |value| Reply::count(len(value))))
}
