//! The queues of tombstones, and the settings that decide how long tombstones stay.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::floor::Floor;
use crate::log::RowId;
use crate::running_time::RunningSecond;

/// Memory of a tombstone's entry in its queue, in bytes.
const ENTRY_OVERHEAD: usize = 40;

/// The queue of a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Queue {
    /// Keys that have expired, ordered by their expiry.
    Expired,
    /// Tombstones that are old enough to go, but contain a write beyond a gap. No version vector includes such a
    /// write, so only the tombstone keeps a returning member from bringing the write back.
    BeyondGap,
    /// Keys that a full store has evicted, ordered by the timestamp of the eviction.
    Evicted,
    /// Keys that clients have deleted, ordered by the timestamp of the delete.
    Deleted,
}

/// Place of an item without a value in the queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tombstone {
    pub(crate) queue: Queue,
    /// The expiry in milliseconds since the Unix epoch, or the packed timestamp of the delete.
    pub(crate) at: u64,
    pub(crate) row: RowId,
}

/// The time and the row of a tombstone. The time is in big-endian bytes, which sort like the number but need no padding.
type QueueKey = ([u8; 8], RowId);

impl Tombstone {
    const fn key(self) -> QueueKey {
        (self.at.to_be_bytes(), self.row)
    }

    const fn from_key(queue: Queue, (at, row): QueueKey) -> Self {
        Self { queue, at: u64::from_be_bytes(at), row }
    }
}

/// Every tombstone of the table, exactly once.
#[derive(Clone, Debug)]
pub(crate) struct Collector {
    /// The queues. Each entry has the moment from which its age counts.
    queues: [BTreeMap<QueueKey, RunningSecond>; 4],
    /// For each tombstone that was [moved to the back](Self::move_to_back), the time under which it is queued.
    requeued_at: BTreeMap<RowId, u64>,
    /// The entry of [`Queue::BeyondGap`] that was visited last.
    cursor: Option<QueueKey>,
    /// For each queue, the memory of its tombstones in bytes.
    queue_bytes: [usize; 4],
    /// Memory of all tombstones' rows in the table, in bytes.
    row_bytes: usize,
    /// The rows that hold the bytes of an expired value, ordered by the ends of their items.
    pub(crate) expired_values: BTreeSet<(RunningSecond, RowId)>,
    /// The slowest wall clock of any other member minus our steady clock, in milliseconds. `i64::MAX` without members.
    pub(crate) slowest_clock_offset_ms: i64,
    pub(crate) floor: Floor,
    /// Length of the longest partition that tombstones must outlast, in milliseconds.
    pub(crate) time_ms: u64,
    /// Maximum memory of the tombstones in bytes.
    pub(crate) budget: usize,
    /// Number of *cleanups* so far. A cleanup strips one value or drops one tombstone.
    pub(crate) cleanups: u64,
    /// Number of cleanups that writes have made necessary, minus those that later writes have made needless.
    pub(crate) caused_cleanups: i64,
    /// Number of cleanups at which the store pauses that work.
    pub(crate) cleanup_limit: u64,
}

impl Collector {
    pub(crate) fn new(time_ms: u64, budget: usize) -> Self {
        Self {
            queues: Default::default(),
            requeued_at: BTreeMap::new(),
            cursor: None,
            queue_bytes: [0; 4],
            row_bytes: 0,
            expired_values: BTreeSet::new(),
            slowest_clock_offset_ms: i64::MAX,
            floor: Floor::default(),
            time_ms,
            budget,
            cleanups: 0,
            caused_cleanups: 0,
            cleanup_limit: u64::MAX,
        }
    }

    pub(crate) const fn is_paused(&self) -> bool {
        self.cleanups >= self.cleanup_limit
    }

    /// Adds a tombstone whose row takes `row_bytes`, and whose age counts from `since`.
    pub(crate) fn add(&mut self, tombstone: Tombstone, row_bytes: usize, since: RunningSecond) {
        let before = self.queues[tombstone.queue as usize].insert(tombstone.key(), since);
        debug_assert!(before.is_none(), "a row leaves its queue before it changes");
        self.count_bytes(tombstone.queue, row_bytes);
    }

    /// [Adds](Self::add) many tombstones. Sorting them once is several times faster than inserting each.
    pub(crate) fn add_all(&mut self, all: impl Iterator<Item = (Tombstone, usize, RunningSecond)>) {
        let mut entries: [Vec<_>; 4] = Default::default();
        for (tombstone, row_bytes, since) in all {
            entries[tombstone.queue as usize].push((tombstone.key(), since));
            self.count_bytes(tombstone.queue, row_bytes);
        }
        for (queue, mut entries) in self.queues.iter_mut().zip(entries) {
            entries.sort_unstable_by_key(|&((at, row), _)| (u64::from_be_bytes(at), row));
            queue.append(&mut entries.into_iter().collect());
        }
    }

    const fn count_bytes(&mut self, queue: Queue, row_bytes: usize) {
        self.queue_bytes[queue as usize] += row_bytes + ENTRY_OVERHEAD;
        self.row_bytes += row_bytes;
    }

    /// Removes a tombstone that was [added](Self::add) with the same arguments. Returns the beginning of its age.
    pub(crate) fn remove(&mut self, tombstone: Tombstone, row_bytes: usize) -> RunningSecond {
        let at = self.requeued_at.remove(&tombstone.row).unwrap_or(tombstone.at);
        self.remove_entry(Tombstone { at, ..tombstone }, row_bytes)
    }

    fn remove_entry(&mut self, tombstone: Tombstone, row_bytes: usize) -> RunningSecond {
        let removed = [tombstone.queue, Queue::BeyondGap]
            .into_iter()
            .find_map(|queue| Some((queue, self.queues[queue as usize].remove(&tombstone.key())?)));
        let (queue, since) = removed.expect("every tombstone is in a queue");
        self.queue_bytes[queue as usize] -= row_bytes + ENTRY_OVERHEAD;
        self.row_bytes -= row_bytes;
        since
    }

    /// Moves a tombstone, as its present queue has returned it, into another queue. The tombstone keeps its age.
    pub(crate) fn move_to(&mut self, tombstone: Tombstone, row_bytes: usize, queue: Queue) {
        let since = self.remove_entry(tombstone, row_bytes);
        self.add(Tombstone { queue, ..tombstone }, row_bytes, since);
    }

    /// Moves a tombstone behind all others in its queue, so that the budget treats it as the newest of its kind.
    pub(crate) fn move_to_back(&mut self, tombstone: Tombstone, row_bytes: usize) {
        let since = self.remove(tombstone, row_bytes);
        let last = self.queues[tombstone.queue as usize].keys().next_back();
        let last_at = last.map_or(0, |&(at, _)| u64::from_be_bytes(at));
        let at = tombstone.at.max(last_at.saturating_add(1));
        self.requeued_at.insert(tombstone.row, at);
        self.add(Tombstone { at, ..tombstone }, row_bytes, since);
    }

    /// Visits the next tombstone of [`Queue::BeyondGap`]. Returns `None` at the end of the queue, and then starts again.
    pub(crate) fn next_beyond_gap(&mut self) -> Option<Tombstone> {
        let queue = Queue::BeyondGap;
        let rest = (self.cursor.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.cursor = self.queues[queue as usize].range(rest).next().map(|(&key, _)| key);
        self.cursor.map(|key| Tombstone::from_key(queue, key))
    }

    /// Returns the first tombstone of a queue, and the beginning of its age.
    pub(crate) fn first(&self, queue: Queue) -> Option<(Tombstone, RunningSecond)> {
        let (&key, &since) = self.queues[queue as usize].first_key_value()?;
        Some((Tombstone::from_key(queue, key), since))
    }

    /// Returns the tombstone that must go next because the budget is exceeded, and the beginning of its age.
    ///
    /// Deletes have half of the budget, and evictions and expiries a quarter each. Any of them may use the room that the
    /// others leave free. Evictions give that room back first and deletes last, since a lost delete does the most harm.
    pub(crate) fn next_over_budget(&self) -> Option<(Tombstone, RunningSecond)> {
        if self.bytes() <= self.budget {
            return None;
        }
        let is_over_share = |&queue: &Queue| self.queue_bytes[queue as usize] > self.budget / 4;
        let borrowers = [Queue::Evicted, Queue::Expired].into_iter().filter(is_over_share);
        borrowers.chain([Queue::BeyondGap, Queue::Deleted]).find_map(|queue| self.first(queue))
    }

    pub(crate) const fn row_bytes(&self) -> usize {
        self.row_bytes
    }

    /// Memory that counts against the budget, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.queue_bytes.iter().sum()
    }
}
