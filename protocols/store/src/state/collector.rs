//! The queues of tombstones, and the settings that decide how long tombstones stay.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::floor::Floor;
use crate::log::RowId;

/// Memory of a tombstone's entry in its queue, in bytes.
const ENTRY_OVERHEAD: usize = 40;

/// The queue of a tombstone. When the budget is exceeded, the queues give way in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Queue {
    /// Keys that have expired, ordered by their expiry.
    Expired,
    /// Tombstones that are old enough to go, but contain a write beyond a gap. No version vector includes such a
    /// write, so only the tombstone keeps a returning member from bringing the write back.
    BeyondGap,
    /// Keys that were deleted, ordered by the timestamp of the delete.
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

/// Every tombstone of the table, exactly once.
#[derive(Clone, Debug)]
pub(crate) struct Collector {
    /// The queues. Each entry has the second at which it became a tombstone here, on the steady clock.
    queues: [BTreeMap<(u64, RowId), u32>; 3],
    /// The entry of [`Queue::BeyondGap`] that was visited last.
    cursor: Option<(u64, RowId)>,
    /// Memory of the tombstones' rows in the table, in bytes.
    row_bytes: usize,
    /// Time of the first collection on the steady clock. The ages of restored tombstones count from then.
    pub(crate) started_at: Option<u64>,
    pub(crate) floor: Floor,
    /// Length of the longest partition that tombstones must outlast, in milliseconds.
    pub(crate) time_ms: u64,
    /// Maximum memory of the tombstones in bytes.
    pub(crate) budget: usize,
}

impl Collector {
    pub(crate) fn new(time_ms: u64, budget: usize) -> Self {
        Self {
            queues: Default::default(),
            cursor: None,
            row_bytes: 0,
            started_at: None,
            floor: Floor::default(),
            time_ms,
            budget,
        }
    }

    /// Adds a tombstone whose row takes `row_bytes`.
    pub(crate) fn add(&mut self, tombstone: Tombstone, row_bytes: usize, steady_ms: u64) {
        let second = u32::try_from(steady_ms.div_ceil(1_000)).unwrap_or(u32::MAX);
        let before =
            self.queues[tombstone.queue as usize].insert((tombstone.at, tombstone.row), second);
        debug_assert!(before.is_none(), "a row leaves its queue before it changes");
        self.row_bytes += row_bytes;
    }

    /// Removes a tombstone that was [added](Self::add) with the same arguments.
    pub(crate) fn remove(&mut self, tombstone: Tombstone, row_bytes: usize) {
        let key = (tombstone.at, tombstone.row);
        let removed = self.queues[tombstone.queue as usize].remove(&key);
        let removed = removed.or_else(|| self.queues[Queue::BeyondGap as usize].remove(&key));
        debug_assert!(removed.is_some(), "every tombstone is in a queue");
        self.row_bytes -= row_bytes;
    }

    /// Moves a tombstone into another queue. The tombstone keeps its age.
    pub(crate) fn move_to(&mut self, tombstone: Tombstone, queue: Queue) {
        let key = (tombstone.at, tombstone.row);
        let entry = self.queues[tombstone.queue as usize].remove_entry(&key);
        self.queues[queue as usize].extend(entry);
    }

    /// Visits the next tombstone of [`Queue::BeyondGap`]. Returns `None` at the end of the queue, and then starts again.
    pub(crate) fn next_beyond_gap(&mut self) -> Option<Tombstone> {
        let queue = Queue::BeyondGap;
        let rest = (self.cursor.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.cursor = self.queues[queue as usize].range(rest).next().map(|(&key, _)| key);
        self.cursor.map(|(at, row)| Tombstone { queue, at, row })
    }

    /// Returns the first tombstone of a queue, and the milliseconds for which this process has held that tombstone.
    pub(crate) fn first(&self, queue: Queue, steady_ms: u64) -> Option<(Tombstone, u64)> {
        let (&(at, row), &second) = self.queues[queue as usize].first_key_value()?;
        let since = (u64::from(second) * 1_000).max(self.started_at.unwrap_or(steady_ms));
        Some((Tombstone { queue, at, row }, steady_ms.saturating_sub(since)))
    }

    pub(crate) const fn row_bytes(&self) -> usize {
        self.row_bytes
    }

    /// Memory that counts against the budget, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.row_bytes + self.queues.iter().map(BTreeMap::len).sum::<usize>() * ENTRY_OVERHEAD
    }
}
