//! Garbage collection of tombstones.
//!
//! A store drops a tombstone for two reasons: it has held the tombstone for longer than the *tombstone time*, or the
//! tombstones exceed their *budget* of memory. Neither rule depends on other members. The time is measured on the
//! steady clock, so a wrong wall clock cannot shorten it, and a restart only makes the store keep a tombstone longer.
//!
//! The store records each dropped tombstone in its [floor](crate::floor). Suppose that C returns to A with a version
//! vector below A's floor. C may then hold keys whose tombstones are gone, and finds those keys by fetching the list of
//! the writes that A still holds (see [`crate::batch`]). Only a write that A has never received can outlive its delete.

use super::Store;
use crate::log::RowId;
use crate::state::collector::{Queue, Tombstone};

/// Default length of the longest partition after which a delete still wins over an older write: one day.
pub const TOMBSTONE_TIME_MS: u64 = 24 * 3_600_000;
/// Maximum number of tombstones that one call drops: about a millisecond's work.
const DROPPED_MAX: usize = 1_000;
/// Maximum number of tombstones whose gap one call checks again. Every tick repeats this work while a gap is open.
const REVISITED_MAX: usize = 100;

impl Store {
    /// Sets the length of the longest partition after which a delete still wins over an older write, in milliseconds.
    ///
    /// The default is [`TOMBSTONE_TIME_MS`]. The store keeps each tombstone for an eighth longer, which leaves time for
    /// the exchange after the partition. Give all members the same time.
    pub const fn set_tombstone_time_ms(&mut self, time_ms: u64) {
        self.collector.time_ms = time_ms;
    }

    /// Sets the maximum memory of tombstones in bytes. The default is an eighth of the store's limit.
    ///
    /// The budget comes on top of that limit. If the budget is too small for the tombstone time, the store drops
    /// expired keys first and then the oldest deletes, and [`covered_time_ms`](Self::covered_time_ms) falls.
    pub const fn set_tombstone_budget(&mut self, bytes: usize) {
        self.collector.budget = bytes;
    }

    /// Maximum memory of tombstones in bytes.
    #[must_use]
    pub const fn tombstone_budget(&self) -> usize {
        self.collector.budget
    }

    /// Memory of the tombstones in bytes, as it counts against their budget.
    #[must_use]
    pub fn tombstone_bytes(&self) -> usize {
        self.collector.bytes()
    }

    /// Returns the time for which this store has the tombstones of all deletes, in milliseconds.
    ///
    /// This is the tombstone time, unless the budget has forced tombstones or expired keys out early. A member that has been absent for
    /// longer may bring back keys that it wrote in its absence, although they were deleted later.
    #[must_use]
    pub fn covered_time_ms(&self) -> u64 {
        match self.collector.floor.deleted_until_ms {
            0 => self.collector.time_ms,
            until_ms => self.now.wall_ms.saturating_sub(until_ms).min(self.collector.time_ms),
        }
    }

    /// Returns the place of an item in the queues of tombstones. The item must have no value.
    pub(super) fn tombstone(&self, row: RowId) -> Tombstone {
        // If the item would have a value at the beginning of time, only an expiry has made it a tombstone.
        if self.table.visible_version(row, 0, &self.origins).is_some() {
            Tombstone { queue: Queue::Expired, at: self.table.expires(row, 0), row }
        } else {
            Tombstone {
                queue: Queue::Deleted,
                at: self.table.last_time(row, &self.origins).bits(),
                row,
            }
        }
    }

    /// Drops a limited number of tombstones that are too old or too many. Returns whether there may be more.
    pub(crate) fn collect(&mut self) -> bool {
        let steady_ms = self.now.steady_ms;
        self.collector.started_at.get_or_insert(steady_ms);
        self.revisit_gaps();
        let kept_ms = self.kept_ms();
        for _ in 0..DROPPED_MAX {
            let first = |queue| self.collector.first(queue, steady_ms);
            let mut oldest = [Queue::Expired, Queue::Deleted].into_iter().filter_map(first);
            // A clock that was ahead leaves timestamps in the future. Such a tombstone overrules writes that have not
            // even been made yet, so it must stay at all members until the wall clock has passed it too.
            let stamp_age_ms = |row| {
                self.now.wall_ms.saturating_sub(self.table.last_time(row, &self.origins).ms())
            };
            match oldest
                .find(|&(tombstone, held_ms)| held_ms.min(stamp_age_ms(tombstone.row)) > kept_ms)
            {
                Some((tombstone, _)) if self.has_write_beyond_gap(tombstone.row) => {
                    self.collector.move_to(tombstone, Queue::BeyondGap);
                }
                Some((tombstone, held_ms)) => self.drop_tombstone(tombstone.row, held_ms),
                None => return self.enforce_budget(),
            }
        }
        true
    }

    /// Returns the time for which a tombstone is kept, in milliseconds.
    const fn kept_ms(&self) -> u64 {
        self.collector.time_ms.saturating_add(self.collector.time_ms / 8)
    }

    /// Drops a limited number of tombstones while they exceed their budget. Returns whether there may be more.
    ///
    /// Every write calls this method first, because a burst of deletes could outrun the periodic collection.
    pub(super) fn enforce_budget(&mut self) -> bool {
        for _ in 0..DROPPED_MAX {
            if self.collector.bytes() <= self.collector.budget {
                return false;
            }
            let first = |queue| self.collector.first(queue, self.now.steady_ms);
            let queues = [Queue::Expired, Queue::BeyondGap, Queue::Deleted];
            let Some((tombstone, held_ms)) = queues.into_iter().find_map(first) else { break };
            self.drop_tombstone(tombstone.row, held_ms);
        }
        true
    }

    /// Checks a limited number of tombstones beyond gaps, and moves each back to its ordinary queue if its gap has closed.
    fn revisit_gaps(&mut self) {
        for _ in 0..REVISITED_MAX {
            let Some(tombstone) = self.collector.next_beyond_gap() else { return };
            if !self.has_write_beyond_gap(tombstone.row) {
                self.collector.move_to(tombstone, self.tombstone(tombstone.row).queue);
            }
        }
    }

    fn has_write_beyond_gap(&self, row: RowId) -> bool {
        let mut dots = self.table.dots(row).into_iter();
        dots.any(|dot| dot.number > self.origins.get(dot.writer).received.frontier())
    }

    fn drop_tombstone(&mut self, row: RowId, held_ms: u64) {
        let Tombstone { queue, at, .. } = self.tombstone(row);
        let floor = &mut self.collector.floor;
        for dot in self.table.dots(row) {
            let known = self.origins.get(dot.writer);
            // The ledger counts as a part of the floor.
            if dot.number > known.retired {
                floor.writes.raise(known.id, dot.number);
            }
        }
        if queue == Queue::Expired {
            floor.expired_until_ms = floor.expired_until_ms.max(at);
        }
        // An expired key counts here too, because its value may have replaced a tombstone. Timestamps follow the clock
        // that is furthest ahead, but no write is later than its arrival here.
        let written_ms = self.table.last_time(row, &self.origins).ms();
        let written_ms = written_ms.min(self.now.wall_ms.saturating_sub(held_ms));
        floor.deleted_until_ms = floor.deleted_until_ms.max(written_ms);
        self.forget(row);
    }
}
