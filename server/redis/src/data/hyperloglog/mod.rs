//! `PFADD`, `PFCOUNT` and `PFMERGE`: estimates of the number of distinct elements.

mod sketch;

use std::collections::BTreeSet;

use bytes::Bytes;

use super::call::{Call, DataHandler, Outcome};
use super::write::Change;
use super::write_set::KeyWrite;
use crate::reply::{Fault, OK, Reply};
use sketch::{Sketch, Union};

pub(super) const HANDLERS: &[(&str, DataHandler)] = &[
    ("pfadd", DataHandler(pfadd)),
    ("pfcount", DataHandler(pfcount)),
    ("pfmerge", DataHandler(pfmerge)),
];

/// Size in bytes of the blocks in which changes to a sketch are written, and the maximum number of such writes for a
/// command. With more, the whole sketch is written.
const BLOCK_LEN: usize = 16;
const BLOCKS_MAX: usize = 32;

/// Merges the HyperLogLog sketches that several servers have written to one key at the same time. The result does not
/// depend on their order. Invalid sketches are left out.
#[must_use]
pub fn merge_sketches(mut sketches: Vec<Bytes>) -> Bytes {
    if let [only] = &sketches[..] {
        return only.clone();
    }
    sketches.sort_unstable();
    let mut union = Union::new();
    let parsed = sketches.into_iter().filter_map(|bytes| Sketch::parse(bytes.into()).ok());
    let mut merged = parsed.filter(|sketch| union.add(sketch).is_ok()).last().unwrap_or_default();
    // Only an invalid sketch could fail.
    let _ = merged.merge(&union);
    Bytes::copy_from_slice(merged.bytes())
}

/// Sketch of a key. `None`: there is no such key.
fn read(call: &Call<'_>, key: &[u8]) -> Result<Option<Sketch>, Fault> {
    let Some(value) = call.text(key)? else { return Ok(None) };
    // A long string is not copied only to be refused.
    let len = value.text_len();
    Sketch::check_header(value.parts(0, len).next().unwrap_or_default(), len)?;
    Sketch::parse(value.parts(0, len).collect::<Vec<_>>().concat()).map(Some)
}

/// Writes a changed sketch. Most commands change a few bytes of 12 KiB, and only those are replicated.
fn write(call: &mut Call<'_>, key: &Bytes, old: Option<&Sketch>, new: &Sketch) {
    let new = new.bytes();
    if let Some(old) = old.map(Sketch::bytes).filter(|old| old.len() == new.len() && !call.merges())
    {
        let blocks = old.chunks(BLOCK_LEN).zip(new.chunks(BLOCK_LEN)).zip((0..).step_by(BLOCK_LEN));
        let changed: Vec<_> = blocks.filter(|((old, new), _)| old != new).collect();
        if changed.len() <= BLOCKS_MAX {
            for ((_, block), at) in changed {
                call.change(key, Change::Patch { at, bytes: Bytes::copy_from_slice(block) });
            }
            return;
        }
    }
    call.change_with_intent(key, Change::Put(Bytes::copy_from_slice(new)), KeyWrite::Sketch);
}

fn pfadd(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let old = read(call, &words[1])?;
    let (mut new, mut has_changed) = (old.clone().unwrap_or_default(), old.is_none());
    for element in &words[2..] {
        has_changed |= new.add(element)?;
    }
    if has_changed {
        new.mark_stale();
        write(call, &words[1], old.as_ref(), &new);
    }
    Ok(Reply::Number(has_changed.into()))
}

/// Union of the sketches of some keys. A key that is named again costs nothing.
fn union(call: &Call<'_>, keys: &[Bytes]) -> Result<Union, Fault> {
    let (mut union, mut seen) = (Union::new(), BTreeSet::new());
    for key in keys.iter().filter(|key| seen.insert(&key[..])) {
        read(call, key)?.map_or(Ok(()), |sketch| union.add(&sketch))?;
    }
    Ok(union)
}

fn pfcount(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let only = if let [_, key] = words { read(call, key)? } else { None };
    if let Some(estimate) = only.as_ref().and_then(Sketch::cached_estimate) {
        return Ok(Reply::Number(estimate.cast_signed()));
    }
    let estimate = union(call, &words[1..])?.estimate();
    // Redis keeps the estimate in the string. Where writes merge, a read must not undo a delete at another server.
    if let Some(old) = only.filter(|_| !call.merges()) {
        let mut new = old.clone();
        new.cache_estimate(estimate);
        write(call, &words[1], Some(&old), &new);
    }
    Ok(Reply::Number(estimate.cast_signed()))
}

fn pfmerge(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (union, old) = (union(call, &words[1..])?, read(call, &words[1])?);
    let mut new = old.clone().unwrap_or_default();
    new.merge(&union)?;
    write(call, &words[1], old.as_ref(), &new);
    Ok(OK)
}
