//! Decides for `EXEC` whether a watched key has changed.
//!
//! A key that exists has a version, which each change raises. A missing key has none. Suppose that client A watches a
//! free lock, and that client B takes the lock and deletes it again. The key is missing both at `WATCH` and at `EXEC`,
//! but A's transaction must fail. So `WATCH` notes the dataset's write counter for a missing key, and the dataset keeps
//! a bounded list of tombstones. `EXEC` fails if the key has a tombstone with a version above the noted counter.
//!
//! Tombstones are no part of the replicated data: they decide only whether a transaction runs, and replicas receive its
//! writes. A dataset that lacks the tombstones for the time since `WATCH` lets the transaction fail, which is safe,
//! because the client then tries again.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::dataset::{Database, Dataset};
use super::text::name_hash;

/// Bit that marks a [watch version](Dataset::watch_version) as that of a missing key. The other bits are the write
/// counter.
pub const MISSING_SINCE: u64 = 1 << 63;
/// Number of tombstones in a chunk. The first removal after a clone of the dataset copies at most one chunk.
const CHUNK_LEN: usize = 256;
/// Maximum number of full chunks, which then take 4 MiB.
const CHUNKS_MAX: usize = 1_024;
/// Maximum number of keys for which `FLUSHDB` or `SWAPDB` leaves tombstones. With more keys, every watched key that is
/// missing counts as changed.
const KEYS_AT_ONCE_MAX: usize = 1_024;

/// A key that was removed.
#[derive(Clone, Copy, Debug)]
struct Tombstone {
    /// Hash of the database and the name. A collision only makes a transaction fail.
    key: u64,
    /// The last version that the key had. A key that was written long ago and expires now thus disturbs no transaction.
    version: u64,
}

#[derive(Clone, Debug, Default)]
struct Chunk {
    tombstones: Vec<Tombstone>,
    /// Highest version in this chunk and in all earlier chunks.
    version_max: u64,
}

#[derive(Clone, Debug, Default)]
struct Chunks {
    /// The full chunks, oldest first.
    full: Arc<VecDeque<Arc<Chunk>>>,
    open: Chunk,
}

/// The keys that a dataset has removed lately. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Tombstones {
    /// `None` until the first removal, because a node creates a dataset for each command.
    chunks: Option<Arc<Chunks>>,
    /// Tombstones with a version up to this one may have been discarded.
    horizon: u64,
}

fn key_hash(db: u8, key: &[u8]) -> u64 {
    name_hash(key).rotate_left(8) ^ u64::from(db)
}

impl Tombstones {
    /// Creates an empty list for a dataset whose earlier removals, up to this write counter, are unknown.
    pub(super) const fn starting_at(horizon: u64) -> Self {
        Self { chunks: None, horizon }
    }

    /// Records the removal of a key that had this version.
    pub(super) fn record(&mut self, db: u8, key: &[u8], version: u64) {
        let Chunks { full, open } = Arc::make_mut(self.chunks.get_or_insert_default());
        open.tombstones.push(Tombstone { key: key_hash(db, key), version });
        open.version_max = open.version_max.max(version);
        if open.tombstones.len() < CHUNK_LEN {
            return;
        }
        let next = Chunk { tombstones: Vec::new(), version_max: open.version_max };
        let mut filled = core::mem::replace(open, next);
        filled.tombstones.shrink_to_fit();
        let full = Arc::make_mut(full);
        if full.len() == CHUNKS_MAX
            && let Some(oldest) = full.pop_front()
        {
            self.horizon = self.horizon.max(oldest.version_max);
        }
        full.push_back(Arc::new(filled));
    }

    /// Records that the write with this number removes or replaces all keys of `keys` in the database `db`.
    pub(super) fn record_all(&mut self, db: u8, keys: &Database, number: u64) {
        if keys.keys.len() > KEYS_AT_ONCE_MAX {
            *self = Self::starting_at(number);
        } else {
            keys.keys.iter().for_each(|entry| self.record(db, &entry.key, number));
        }
    }

    /// Returns whether any of some keys may have been written and removed. `missing` maps the hash of each key to the
    /// write counter at which the key was missing.
    fn may_contain_any(&self, missing: &BTreeMap<u64, u64>) -> bool {
        let Some(&earliest) = missing.values().min() else { return false };
        if earliest < self.horizon {
            return true;
        }
        let Some(Chunks { full, open }) = self.chunks.as_deref() else { return false };
        let newest_first = core::iter::once(open).chain(full.iter().rev().map(Arc::as_ref));
        let recent = newest_first.take_while(|chunk| chunk.version_max > earliest);
        recent.flat_map(|chunk| &chunk.tombstones).any(|tombstone| {
            missing.get(&tombstone.key).is_some_and(|&since| tombstone.version > since)
        })
    }
}

impl Dataset {
    /// Returns the number that `WATCH` keeps for a key, and that `EXEC` passes to
    /// [`has_any_changed`](Self::has_any_changed). Unlike [`changed`](Self::changed), the number of a missing key tells
    /// when the key was missing.
    #[must_use]
    pub fn watch_version(&self, db: u8, key: &[u8], now_ms: u64) -> u64 {
        self.entry(db, key, now_ms).map_or(MISSING_SINCE | self.write_count, |entry| entry.version)
    }

    /// Returns whether a transaction must fail. Each watched key is given as its database, its name, and its earlier
    /// [`watch_version`](Self::watch_version) in this dataset or in a replica.
    ///
    /// The result may be `true` for a key that has stayed missing, if very many other keys have been removed meanwhile.
    /// The version 0 only requires that the key is missing now.
    pub fn has_any_changed<'a>(
        &self,
        watched: impl IntoIterator<Item = (u8, &'a [u8], u64)>,
        now_ms: u64,
    ) -> bool {
        let mut missing = BTreeMap::new();
        for (db, key, version) in watched {
            if version & MISSING_SINCE == 0 {
                if self.changed(db, key, now_ms) != version {
                    return true;
                }
                continue;
            }
            let since = version & !MISSING_SINCE;
            // A key that was written after `WATCH` may have expired without being deleted yet.
            let entry = self.dbs.get(usize::from(db)).and_then(|db| db.get(key));
            if entry.is_some_and(|entry| entry.version > since || !entry.is_expired(now_ms)) {
                return true;
            }
            let earliest = missing.entry(key_hash(db, key)).or_insert(since);
            *earliest = since.min(*earliest);
        }
        self.tombstones.may_contain_any(&missing)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::data::{Change, Context, Write, run, sweep};
    use crate::words::words;

    const NOW_MS: u64 = 100;

    /// Runs commands that are separated by commas. `sweep` deletes the expired keys, and `wait` lets 50 ms pass.
    fn run_all(dataset: &mut Dataset, ctx: &mut Context, lines: &str) {
        for line in lines.split(", ").filter(|line| !line.is_empty()) {
            match line {
                "wait" => ctx.now_ms += 50,
                "sweep" => sweep(dataset, ctx, usize::MAX),
                line => drop(run(dataset, ctx, &words(line))),
            }
        }
    }

    fn has_changed(dataset: &Dataset, version: u64, now_ms: u64) -> bool {
        dataset.has_any_changed([(0, &b"k"[..], version)], now_ms)
    }

    fn write(dataset: &mut Dataset, key: usize, change: Change) {
        dataset.apply(&Write::Key { db: 0, key: key.to_string().into(), change });
    }

    #[test]
    fn a_missing_key_has_changed_exactly_if_it_has_existed_meanwhile() {
        for (before, between, expected) in [
            ("", "set k 1", true),
            ("", "set k 1, del k", true),
            ("", "rpush k a, lpop k", true),
            ("", "set k 1, rename k other", true),
            ("", "set other 1, rename other k, del k", true),
            ("", "set k 1, move k 1", true),
            ("", "set k 1 px 10, wait", true),
            ("", "set k 1 px 10, wait, sweep", true),
            ("", "set k 1, flushall", true),
            ("set k 1, move k 1", "swapdb 0 1, swapdb 0 1", true),
            ("set k 1, move k 1", "swapdb 0 1, del k", true),
            ("set k 1 px 10, wait", "set k 2, del k", true),
            ("", "", false),
            ("", "del k, lpop k", false),
            ("set k 1, del k", "set other 1, del other", false),
            ("set k 1 px 10, wait", "sweep", false),
            ("set other 1", "flushall", false),
            ("set other 1", "swapdb 0 1", false),
            ("set k 1, move k 1", "swapdb 1 2", false),
        ] {
            let mut dataset = Dataset::upgraded();
            let mut ctx = Context { now_ms: NOW_MS, ..Context::default() };
            run_all(&mut dataset, &mut ctx, before);
            let (mut replica, version) =
                (dataset.clone(), dataset.watch_version(0, b"k", ctx.now_ms));
            ctx.writes.clear();
            run_all(&mut dataset, &mut ctx, between);
            replica.apply_all(ctx.writes);
            for dataset in [&dataset, &replica] {
                assert_eq!(
                    has_changed(dataset, version, ctx.now_ms),
                    expected,
                    "{before}; {between}"
                );
            }
        }
    }

    #[test]
    fn a_copy_from_a_snapshot_does_not_vouch_for_earlier_times() {
        let (mut dataset, mut copy) = (Dataset::upgraded(), Dataset::default());
        let early = dataset.watch_version(0, b"k", NOW_MS);
        run_all(&mut dataset, &mut Context::default(), "set k 1, del k");
        copy.apply_all(dataset.to_writes());
        assert!(has_changed(&copy, early, NOW_MS));
        assert!(!has_changed(&copy, dataset.watch_version(0, b"k", NOW_MS), NOW_MS));
    }

    #[test]
    fn a_large_flush_hides_no_key() {
        let mut dataset = Dataset::upgraded();
        let version = dataset.watch_version(0, b"k", NOW_MS);
        (0..KEYS_AT_ONCE_MAX).for_each(|key| write(&mut dataset, key, Change::Put(Bytes::new())));
        run_all(&mut dataset, &mut Context::default(), "set k 1, flushdb");
        assert!(has_changed(&dataset, version, NOW_MS));
        assert!(!has_changed(&dataset, dataset.watch_version(0, b"k", NOW_MS), NOW_MS));
    }

    #[test]
    fn tombstones_are_bounded_and_a_discarded_one_still_counts() {
        let mut tombstones = Tombstones::default();
        let is_found = |tombstones: &Tombstones, key: &[u8], since| {
            tombstones.may_contain_any(&BTreeMap::from([(key_hash(0, key), since)]))
        };
        tombstones.record(0, b"k", 10);
        (1..CHUNK_LEN * CHUNKS_MAX).for_each(|_| tombstones.record(0, b"old", 3));
        assert!(is_found(&tombstones, b"k", 9) && !is_found(&tombstones, b"other", 9));
        (0..2 * CHUNK_LEN).for_each(|_| tombstones.record(0, b"old", 3));
        assert_eq!(tombstones.chunks.as_ref().unwrap().full.len(), CHUNKS_MAX);
        assert!(is_found(&tombstones, b"k", 9) && !is_found(&tombstones, b"k", 10));
    }
}
