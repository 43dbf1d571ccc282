//! Copies keys and verifies them: a key counts as copied when the target returns the source's value.

use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::BuildHasher as _;
use std::time::Instant;

use bytes::Bytes;

use crate::changes::{Changes, Key};
use crate::connection::{Connection, Reply};
use crate::databases::Databases;
use crate::source::sizes;
use crate::target::{SourceKey, Target, Value, read};
use crate::{ImportError, now};

/// Limits of a batch: the maximum number of keys, and the approximate number of bytes.
const BATCH_MAX: usize = 5_000;
const BATCH_LEN: u64 = 1 << 20;
/// From this size in bytes, a value that changes all the time is copied for at most a twentieth of the time.
const LARGE_LEN: usize = 1 << 20;
const REST_FACTOR: u32 = 20;

/// Returns the keys of one `SCAN`, and the cursor for the next.
pub(crate) fn scan(
    link: &mut Connection,
    db: u64,
    cursor: &Bytes,
) -> Result<(Bytes, Vec<Bytes>), ImportError> {
    let command = vec!["SCAN".into(), cursor.clone(), "COUNT".into(), BATCH_MAX.to_string().into()];
    let reply = link.pipeline_in(db, &[command])?.remove(0);
    if let Reply::List(parts) = &reply
        && let [Reply::Text(cursor), Reply::List(keys)] = &parts[..]
    {
        return Ok((cursor.clone(), keys.iter().filter_map(Reply::text).cloned().collect()));
    }
    Err(link.refused(&reply))
}

#[derive(Debug)]
pub(crate) struct Copier {
    pub(crate) source: Connection,
    pub(crate) target: Target,
    pub(crate) databases: Databases,
    /// Keys whose value at the target differs, with the cause.
    pub(crate) differing: BTreeMap<Key, String>,
    /// Keys of which the target holds only a part, with the missing part.
    pub(crate) reduced: BTreeMap<Key, &'static str>,
    /// Changed keys that are to be copied next.
    changed: BTreeSet<Key>,
    /// Keys with long values, each copied alone.
    large: BTreeSet<Key>,
    /// Large keys that were just copied, and the times from which they may be copied again.
    resting: BTreeMap<Key, Instant>,
    /// Hashes of all key names ever seen at the source, if the target has keys of its own: only keys of these
    /// names may be deleted there.
    seen: Option<(RandomState, HashSet<u64>)>,
    /// Current number of keys per batch.
    batch: usize,
}

impl Copier {
    pub(crate) fn new(
        source: Connection,
        target: Target,
        databases: Databases,
        large: BTreeSet<Key>,
        keeps_own_keys: bool,
    ) -> Self {
        Self {
            source,
            target,
            databases,
            differing: BTreeMap::new(),
            reduced: BTreeMap::new(),
            changed: BTreeSet::new(),
            large,
            resting: BTreeMap::new(),
            seen: keeps_own_keys.then(Default::default),
            batch: 10,
        }
    }

    pub(crate) const fn keeps_own_keys(&self) -> bool {
        self.seen.is_some()
    }

    /// Number of changed keys that were not copied yet.
    pub(crate) fn waiting(&self) -> usize {
        self.changed.len()
    }

    /// Schedules changed keys to be copied. [`Changes::is_any`] must be handled by the caller.
    pub(crate) fn add(&mut self, changes: &mut Changes) {
        let databases = self.databases;
        let taken = std::mem::take(&mut changes.keys);
        self.changed.extend(taken.into_iter().filter(|(db, _)| databases.target_of(*db).is_some()));
    }

    /// Copies a batch of changed keys. Large keys wait for a while after each copy, unless `is_last`. Returns
    /// whether there were any.
    pub(crate) fn copy_changed(&mut self, is_last: bool) -> Result<bool, ImportError> {
        let time = now();
        let resting = &self.resting;
        let is_due = |key: &&Key| is_last || resting.get(*key).is_none_or(|until| *until <= time);
        let Some((db, _)) = self.changed.iter().find(is_due) else { return Ok(false) };
        let db = *db;
        let due = self.changed.iter().filter(is_due).take_while(|(other, _)| *other == db);
        let keys: Vec<Key> = due.take(self.batch).cloned().collect();
        for key in &keys {
            self.changed.remove(key);
            self.resting.remove(key);
        }
        let keys: Vec<Bytes> = keys.into_iter().map(|(_, key)| key).collect();
        self.copy(db, &keys, false)?;
        Ok(true)
    }

    /// Copies changed keys until none is left.
    pub(crate) fn copy_all_changed(&mut self) -> Result<(), ImportError> {
        while !self.changed.is_empty() {
            self.copy_changed(true)?;
        }
        Ok(())
    }

    /// Makes keys of a database equal to the source's. With `compares`, only keys that differ are written.
    /// Returns the number of keys written.
    fn copy(&mut self, db: u64, keys: &[Bytes], compares: bool) -> Result<usize, ImportError> {
        let is_large = |key: &Bytes| self.large.contains(&(db, key.clone()));
        let (large, others): (Vec<_>, Vec<_>) = keys.iter().cloned().partition(is_large);
        let mut copied = self.copy_batch(db, &others, compares)?;
        for key in large {
            copied += self.copy_batch(db, &[key], compares)?;
        }
        Ok(copied)
    }

    fn copy_batch(
        &mut self,
        db: u64,
        keys: &[Bytes],
        compares: bool,
    ) -> Result<usize, ImportError> {
        let Some(to) = self.databases.target_of(db) else { return Ok(0) };
        let (began, before) = (now(), self.source.received);
        let originals = read(&mut self.source, db, keys)?;
        if let Some((hasher, seen)) = &mut self.seen {
            let there = originals.iter().filter(|original| original.value.is_some());
            seen.extend(there.map(|original| hasher.hash_one((db, &original.key))));
        }
        let mut written: Vec<&SourceKey> = originals.iter().collect();
        if compares {
            let same = self.target.compare(to, &written)?;
            written = written
                .into_iter()
                .zip(same)
                .filter(|(_, same)| !same)
                .map(|(one, _)| one)
                .collect();
        }
        let faults = self.target.write(to, &written)?;
        for SourceKey { key, value, .. } in &originals {
            self.differing.remove(&(db, key.clone()));
            match value.as_ref().and_then(Value::describe_loss) {
                Some(loss) => self.reduced.insert((db, Bytes::copy_from_slice(key)), loss),
                None => self.reduced.remove(&(db, key.clone())),
            };
        }
        for (original, fault) in written.iter().zip(faults) {
            let Some(fault) = fault else { continue };
            let value = original.value.as_ref();
            let cause = value.and_then(|value| self.target.refusal(&original.key, value));
            let key = (db, Bytes::copy_from_slice(&original.key));
            self.differing.insert(key, cause.unwrap_or(fault));
        }
        let took = began.elapsed();
        let is_large = |value: &Value| value.dump.len() >= LARGE_LEN;
        for original in originals.iter().filter(|one| one.value.as_ref().is_some_and(is_large)) {
            let key = (db, Bytes::copy_from_slice(&original.key));
            self.resting.insert(key, now() + took * REST_FACTOR);
        }
        let is_little = self.source.received - before < BATCH_LEN;
        self.batch =
            if is_little { BATCH_MAX.min(2 * self.batch) } else { (self.batch / 2).max(1) };
        Ok(written.len())
    }
}

/// One pass over all keys of the source, in batches, and then over the target's keys that the source no
/// longer has.
#[derive(Debug)]
pub(crate) struct Pass {
    /// Remaining databases of the source.
    dbs: Vec<u64>,
    /// Remaining databases for the second half.
    target_dbs: Vec<u64>,
    cursor: Bytes,
    keys: Vec<Bytes>,
    /// Whether to compare first, because most keys are probably equal already.
    compares: bool,
    /// Number of keys checked so far. `copied` counts those that differed.
    pub(crate) keys_done: u64,
    pub(crate) copied: usize,
}

impl Pass {
    pub(crate) fn begin(copier: &mut Copier, compares: bool) -> Result<Self, ImportError> {
        let is_taken = |db: &u64| copier.databases.target_of(*db).is_some();
        let dbs = sizes(&mut copier.source)?.into_iter().map(|size| size.db);
        let dbs: Vec<u64> = dbs.filter(is_taken).collect();
        let target_dbs = if compares { copier.databases.imported() } else { Vec::new() };
        let (cursor, keys) = (Bytes::from_static(b"0"), Vec::new());
        Ok(Self { dbs, target_dbs, cursor, keys, compares, keys_done: 0, copied: 0 })
    }

    pub(crate) const fn is_over(&self) -> bool {
        self.dbs.is_empty() && self.target_dbs.is_empty()
    }

    /// Checks the next batch of keys.
    pub(crate) fn step(&mut self, copier: &mut Copier) -> Result<(), ImportError> {
        let Some(&db) = self.dbs.last() else { return self.delete_missing(copier) };
        if self.keys.is_empty() {
            (self.cursor, self.keys) = scan(&mut copier.source, db, &self.cursor)?;
        }
        let keys = self.keys.split_off(self.keys.len().saturating_sub(copier.batch));
        self.copied += copier.copy(db, &keys, self.compares)?;
        self.keys_done += keys.len() as u64;
        if self.keys.is_empty() && *self.cursor == *b"0" {
            self.dbs.pop();
        }
        Ok(())
    }

    /// Deletes keys of the target that the source no longer has.
    fn delete_missing(&mut self, copier: &mut Copier) -> Result<(), ImportError> {
        let Some(&db) = self.target_dbs.last() else { return Ok(()) };
        let Some(to) = copier.databases.target_of(db) else { return Ok(()) };
        let (cursor, keys) = scan(&mut copier.target.link, to, &self.cursor)?;
        let is_there = keys.iter().map(|key| vec!["EXISTS".into(), key.clone()]);
        let is_there = copier.source.pipeline_in(db, &is_there.collect::<Vec<_>>())?;
        if let Some(refusal) = is_there.iter().find(|reply| reply.number().is_none()) {
            return Err(copier.source.refused(refusal));
        }
        let gone = keys.into_iter().zip(is_there).filter(|(key, is_there)| {
            let may_go = copier
                .seen
                .as_ref()
                .is_none_or(|(hasher, seen)| seen.contains(&hasher.hash_one((db, key))));
            may_go && *is_there == Reply::Number(0)
        });
        let gone: Vec<Bytes> = gone.map(|(key, _)| key).collect();
        if !gone.is_empty() {
            self.copied += copier.copy(db, &gone, true)?;
        }
        self.cursor = cursor;
        if *self.cursor == *b"0" {
            self.target_dbs.pop();
        }
        Ok(())
    }
}
