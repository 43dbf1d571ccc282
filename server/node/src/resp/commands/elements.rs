//! Fast path for `HSET`, `SADD` and `ZADD` without options, the most frequent writes to collections: they go straight
//! to the store.

use bytes::Bytes;
use kv_store::{CollectionKind, Element, ElementUpdate, KEY_OVERHEAD_MAX, check_element};
use rumormill_redis::float;
use rumormill_redis::reply::Reply;
use rumormill_redis::request::AHEAD_WORDS;

use super::super::session::{CommandEnv, Session};
use super::{Outcome, data, write_fault};

pub(super) fn hset(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let (pairs, rest) = words[2..].as_chunks::<2>();
    let elements: Vec<_> =
        pairs.iter().map(|[name, value]| (name, ElementUpdate::Put(value))).collect();
    add(words, CollectionKind::Hash, rest.is_empty().then_some(elements), env)
}

pub(super) fn sadd(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let elements = words[2..].iter().map(|name| (name, ElementUpdate::Join)).collect();
    add(words, CollectionKind::Set, Some(elements), env)
}

/// `ZADD` with options takes the general path: they may keep the old score, and change the reply.
pub(super) fn zadd(words: &[Bytes], _: &mut Session, env: &mut CommandEnv<'_>) -> Outcome {
    let (pairs, rest) = words[2..].as_chunks::<2>();
    let elements = pairs.iter().map(|pair| {
        let [score, name] = pair;
        Some((name, ElementUpdate::Rank(float::read(score)?)))
    });
    let elements = elements.collect::<Option<_>>();
    add(words, CollectionKind::Sorted, elements.filter(|_| rest.is_empty()), env)
}

/// Returns the key of the store item that a command touches first, for prefetching.
pub(super) fn item_key([name, key, second, third]: [&[u8]; AHEAD_WORDS]) -> Bytes {
    let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
    let element = |kind, name| Element { kind, key, name }.item_key();
    if is(b"sadd") {
        element(CollectionKind::Set, second)
    } else if is(b"hset") {
        element(CollectionKind::Hash, second)
    } else if is(b"zadd") {
        element(CollectionKind::Sorted, third)
    } else {
        Bytes::copy_from_slice(key)
    }
}

/// Adds elements to a key that is absent or holds a collection of this `kind`. All other cases, including `elements`
/// being `None`, fall back to `rumormill_redis`.
fn add(
    words: &[Bytes],
    kind: CollectionKind,
    elements: Option<Vec<(&Bytes, ElementUpdate<'_>)>>,
    env: &mut CommandEnv<'_>,
) -> Outcome {
    let (key, store) = (&words[1], env.replica.store_mut());
    let existing = store.collections(key).next().map(|found| (found.kind(), found.end()));
    let has_other_type =
        store.expires(key).is_some() || existing.is_some_and(|(existing, _)| existing != kind);
    let Some(elements) = elements.filter(|_| !has_other_type) else { return data::run(words, env) };
    // Validate first, so that an invalid element leaves the key unchanged.
    for (name, change) in &elements {
        check_element(&Element { kind, key, name }, *change).map_err(write_fault)?;
    }
    if elements.len() > 1 {
        // The store must not fill up between two elements either.
        let overhead = Element { kind, key, name: b"" }.item_key().len() + KEY_OVERHEAD_MAX;
        let words_len: usize = words[2..].iter().map(Bytes::len).sum();
        store.check_room(words_len + elements.len() * overhead).map_err(write_fault)?;
    }
    let (expiry, mut new) = (existing.and_then(|(_, end)| end), 0);
    for (name, change) in elements {
        let element = Element { kind, key, name };
        let (is_new, _) =
            store.change_element(env.now, &element, change, expiry).map_err(write_fault)?;
        new += usize::from(is_new);
    }
    Ok(Reply::count(new))
}
