//! Commands that `rumormill_redis` executes: it reads the store and returns a write set, which is applied here.

use bytes::Bytes;
use kv_store::{
    CollectionKind, Element, ElementUpdate, KEY_OVERHEAD, KEY_OVERHEAD_MAX, OriginId, SetOptions,
    Store, check_element,
};
use rumormill_redis::data::{Change, Context, Dataset, KeyWrite, StoreKeys, Write};
use rumormill_redis::reply::{Fault, Reply};

use super::super::collections::StoredKeys;
use super::super::session::CommandEnv;
use super::unsupported::ONE_DATABASE;
use super::{Outcome, REPLY_LEN_MAX, keys, publish, write_fault};

/// Maximum number of elements that are deleted one by one; more are deleted in bulk.
const SINGLE_DELETES_MAX: usize = 1_000;

/// Executes a command and applies its writes.
pub(super) fn run(words: &[Bytes], env: &mut CommandEnv<'_>) -> Outcome {
    let mut ctx = context(env);
    let store = StoredKeys(env.replica.store());
    let mut keys = StoreKeys::new(&store);
    let reply = keys.run(&mut ctx, words);
    let texts = keys.into_texts();
    finish(reply, &ctx, &texts, env)
}

/// Returns the time and the random seed for a command.
pub(super) fn context(env: &CommandEnv<'_>) -> Context {
    Context {
        now_ms: env.replica.store().clock_ms(),
        chance: env.shared.random_seed(),
        ..Context::default()
    }
}

/// Applies the write set in `ctx` and returns the reply. `texts` holds the new values of string keys.
pub(super) fn finish(
    reply: Reply,
    ctx: &Context,
    texts: &Dataset,
    env: &mut CommandEnv<'_>,
) -> Outcome {
    if ctx.writes.is_empty() && ctx.write_set.writes().is_empty() {
        if matches!(reply, Reply::Fault(_)) {
            return Ok(reply);
        }
        if reply.wire_len() > REPLY_LEN_MAX {
            return Err("the answer is too long: ask for less at a time".into());
        }
    }
    // A failed script keeps its earlier writes, as in Redis.
    apply(ctx, texts, env)?;
    Ok(reply)
}

/// Applies all writes, or none if a length limit is exceeded or the store is full.
fn apply(ctx: &Context, texts: &Dataset, env: &mut CommandEnv<'_>) -> Result<(), Fault> {
    if ctx.writes.iter().any(|write| !matches!(write, Write::Publish { .. })) {
        return Err(ONE_DATABASE.into());
    }
    for write in &ctx.writes {
        if let Write::Publish { channel, message, .. } = write {
            publish::check_message(env, channel, message)?;
        }
    }
    if !ctx.write_set.writes().is_empty() {
        super::check_writers(env)?;
    }
    let mut added_bytes = 0;
    for (key, write) in ctx.write_set.writes() {
        added_bytes += check_write(key, write, texts)?;
    }
    if added_bytes > 0 {
        // Check up front: a move that was applied in part would delete the source and lose the data.
        env.replica.store().check_room(added_bytes).map_err(write_fault)?;
    }
    for (key, write) in ctx.write_set.writes() {
        apply_write(key, write, texts, env)?;
    }
    for write in &ctx.writes {
        if let Write::Publish { channel, message, .. } = write {
            publish::publish_message(env, channel, message);
        }
    }
    Ok(())
}

/// Returns the elements that a write adds or changes.
fn changed_elements(write: &KeyWrite) -> Vec<(CollectionKind, &Bytes, ElementUpdate<'_>)> {
    match write {
        KeyWrite::AddToField(name, amount) => {
            vec![(CollectionKind::Hash, name, ElementUpdate::Add(*amount))]
        }
        KeyWrite::AddToScore(name, amount) => {
            vec![(CollectionKind::Sorted, name, ElementUpdate::Raise(*amount))]
        }
        KeyWrite::Change(Change::Fields(fields)) => fields
            .iter()
            .map(|(name, value)| (CollectionKind::Hash, name, ElementUpdate::Put(value)))
            .collect(),
        KeyWrite::Change(Change::Members(names)) => {
            names.iter().map(|name| (CollectionKind::Set, name, ElementUpdate::Join)).collect()
        }
        KeyWrite::Change(Change::Scores(scores)) => scores
            .iter()
            .map(|(score, name)| (CollectionKind::Sorted, name, ElementUpdate::Rank(*score)))
            .collect(),
        _ => Vec::new(),
    }
}

/// Checks a write against the length limits. Returns an upper bound of the bytes that the write adds to the store.
fn check_write(key: &Bytes, write: &KeyWrite, texts: &Dataset) -> Result<usize, Fault> {
    let text =
        matches!(write, KeyWrite::Text | KeyWrite::Sketch).then(|| texts.text(key)).flatten();
    let text = text.map(|(text, _)| text).unwrap_or_default();
    kv_store::check(key, &text).map_err(write_fault)?;
    if *write == KeyWrite::Sketch {
        let element =
            Element { kind: CollectionKind::Sketches, key, name: &[0; size_of::<OriginId>()] };
        check_element(&element, ElementUpdate::Put(&text)).map_err(write_fault)?;
        return Ok(element.item_key().len() + text.len() + KEY_OVERHEAD);
    }
    let is_text = matches!(write, KeyWrite::Text | KeyWrite::Add(_));
    let mut added_bytes = if is_text { key.len() + text.len() + KEY_OVERHEAD } else { 0 };
    for (kind, name, change) in changed_elements(write) {
        let element = Element { kind, key, name };
        check_element(&element, change).map_err(write_fault)?;
        let len = if let ElementUpdate::Put(value) = change { value.len() } else { 0 };
        added_bytes += element.item_key().len() + len + KEY_OVERHEAD_MAX;
    }
    Ok(added_bytes)
}

fn apply_write(
    key: &Bytes,
    write: &KeyWrite,
    texts: &Dataset,
    env: &mut CommandEnv<'_>,
) -> Result<(), Fault> {
    let (now, store) = (env.now, env.replica.store_mut());
    match write {
        KeyWrite::Text => {
            // A later write of the same script may have deleted the key.
            let Some((text, expiry)) = texts.text(key) else { return Ok(()) };
            let options = SetOptions {
                expires: Some(expiry).filter(|&expiry| expiry != 0),
                ..SetOptions::default()
            };
            store.remove_elements(now, key);
            store.set(now, key, &text, options).map_err(write_fault)?;
        }
        KeyWrite::Sketch => write_sketch(key, texts, env)?,
        KeyWrite::Add(amount) => drop(store.add(now, key, *amount).map_err(write_fault)?),
        KeyWrite::RemoveRanks(ranks) => store.remove_ranks(now, key, ranks.clone()),
        KeyWrite::Change(Change::Delete) => {
            store.remove_elements(now, key);
            delete_string(key, env)?;
        }
        KeyWrite::Change(Change::Ends(expiry)) => {
            let expiry = Some(*expiry).filter(|&expiry| expiry != 0);
            store.expire(now, key, expiry);
            store.expire_elements(now, key, expiry);
        }
        KeyWrite::Change(Change::CopyOf { key: from, .. }) => {
            let found = store.collections(from).next().map(|found| (found.kind(), found.end()));
            let Some((kind, end)) = found else { return Ok(()) };
            store.copy_elements(now, kind, [from, key], end).map_err(write_fault)?;
            delete_string(key, env)?;
        }
        KeyWrite::Change(Change::Without(names)) => {
            let Some(kind) = store.collections(key).next().map(|it| it.kind()) else {
                return Ok(());
            };
            if names.len() > SINGLE_DELETES_MAX {
                store.remove_some(now, kind, key, names.iter().map(AsRef::as_ref));
            } else {
                for name in names {
                    store.remove_element(now, &Element { kind, key, name });
                }
            }
        }
        write => change_elements(key, &changed_elements(write), env)?,
    }
    Ok(())
}

/// Stores a HyperLogLog as this node's element of the key. The sketch includes all that are known here, so those are
/// deleted. Sketches that other nodes write concurrently survive that, and reads merge them.
fn write_sketch(key: &Bytes, texts: &Dataset, env: &mut CommandEnv<'_>) -> Result<(), Fault> {
    let Some((sketch, expiry)) = texts.text(key) else { return Ok(()) };
    let (now, store, kind) = (env.now, env.replica.store_mut(), CollectionKind::Sketches);
    let own = store.own().id().0.to_be_bytes();
    let known = store.collections(key).filter(|found| found.kind() == kind);
    let names = known.flat_map(|found| found.elements(0..found.len())).map(|(name, _)| name);
    let merged: Vec<Bytes> =
        names.filter(|name| *name != own).map(Bytes::copy_from_slice).collect();
    let (update, expiry) = (ElementUpdate::Put(&sketch), Some(expiry).filter(|&at| at != 0));
    store
        .change_element(now, &Element { kind, key, name: &own }, update, expiry)
        .map_err(write_fault)?;
    for name in &merged {
        store.remove_element(now, &Element { kind, key, name });
    }
    // The sketch may have come as a plain string, by `SET` or an import.
    delete_string(key, env)
}

fn delete_string(key: &Bytes, env: &mut CommandEnv<'_>) -> Result<(), Fault> {
    if env.replica.store().expires(key).is_some() {
        keys::delete_key(env, key)?;
    }
    Ok(())
}

/// Returns the expiry time of a collection, which new elements inherit.
pub(super) fn collection_expiry(store: &Store, kind: CollectionKind, key: &[u8]) -> Option<u64> {
    store.collections(key).find(|found| found.kind() == kind)?.end()
}

fn change_elements(
    key: &Bytes,
    elements: &[(CollectionKind, &Bytes, ElementUpdate<'_>)],
    env: &mut CommandEnv<'_>,
) -> Result<(), Fault> {
    let (now, store) = (env.now, env.replica.store_mut());
    let Some(&(kind, ..)) = elements.first() else { return Ok(()) };
    let expiry = collection_expiry(store, kind, key);
    for &(kind, name, change) in elements {
        let element = Element { kind, key, name };
        store.change_element(now, &element, change, expiry).map_err(write_fault)?;
    }
    Ok(())
}
