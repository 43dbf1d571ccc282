//! Garbage collection of tombstones.
//!
//! A store drops a tombstone for two reasons: it has held the tombstone for longer than the *tombstone time*, or the
//! tombstones exceed their *budget* of memory. Neither rule depends on other members. The time is the store's
//! [running time](crate::running_time), so a wrong wall clock cannot shorten it, and a restart does not reset it.
//!
//! The store records each dropped tombstone in its [floor](crate::floor). Suppose that C returns to A with a version
//! vector below A's floor. C may then hold keys whose tombstones are gone, and finds those keys by fetching the list of
//! the writes that A still holds (see [`crate::batch`]). Only a write that A has never received can outlive its delete.

use super::Store;
use crate::log::RowId;
use crate::origin::{Dot, Origins};
use crate::running_time::RunningSecond;
use crate::state::collector::{Queue, Tombstone};
use crate::table::Table;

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
    /// The budget comes on top of that limit. Deletes have half of it, and evictions and expiries a quarter each, but
    /// each kind may use the room that the others leave free. If the budget is too small for the tombstone time, the
    /// oldest tombstones of a kind that exceeds its share go, and [`covered_time_ms`](Self::covered_time_ms) falls.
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

    /// Returns the number of *cleanups* so far. A cleanup strips one expired value or drops one tombstone.
    #[must_use]
    pub const fn cleanups(&self) -> u64 {
        self.collector.cleanups
    }

    /// Returns the number of [cleanups](Self::cleanups) that writes have made necessary, whether or not they are due yet.
    ///
    /// The number falls when a write replaces a tombstone or removes an expiry.
    #[must_use]
    pub const fn caused_cleanups(&self) -> i64 {
        self.collector.caused_cleanups
    }

    /// Pauses the [cleanups](Self::cleanups) when their number has reached `limit`, so that a disk can keep up.
    pub const fn limit_cleanups(&mut self, limit: u64) {
        self.collector.cleanup_limit = limit;
    }

    /// Returns the place of an item in the queues of tombstones. The item must have no value.
    pub(super) fn tombstone(&self, row: RowId) -> Tombstone {
        place_tombstone(row, &self.table, &self.origins)
    }

    /// Drops a limited number of tombstones that are too old or too many. Returns whether there may be more.
    pub(crate) fn collect(&mut self) -> bool {
        self.running_time.observe_wall_clock(self.now.wall_ms, self.kept_ms());
        self.revisit_gaps();
        for _ in 0..DROPPED_MAX {
            if self.collector.is_paused() {
                break;
            }
            let queues = [Queue::Expired, Queue::Evicted, Queue::Deleted];
            let mut oldest = queues.into_iter().filter_map(|queue| self.collector.first(queue));
            match oldest.find(|&(tombstone, since)| self.is_old_enough(tombstone, since)) {
                Some((tombstone, _)) if self.has_write_beyond_gap(tombstone.row) => {
                    self.collector.move_to(
                        tombstone,
                        self.table.cost(tombstone.row),
                        Queue::BeyondGap,
                    );
                }
                Some((tombstone, since)) => self.drop_tombstone(tombstone.row, since),
                None => return self.enforce_budget(),
            }
        }
        true
    }

    fn is_old_enough(&self, Tombstone { queue, at, row }: Tombstone, since: RunningSecond) -> bool {
        // If a key has expired before its end, only this process knows when. Each restart would reset that age, so
        // the horizon dates such a key too.
        let has_expired_long_ago = queue == Queue::Expired
            && since < self.table.ends_at(row)
            && at <= self.running_time.horizon_ms();
        // A clock that was ahead leaves timestamps in the future. Such a tombstone overrules writes that have not even
        // been made yet, so it must stay at all members until the horizon has passed it too.
        let is_stamp_old =
            self.table.last_time(row, &self.origins).ms() < self.running_time.horizon_ms();
        (self.running_time.ms_since(since) > self.kept_ms() || has_expired_long_ago) && is_stamp_old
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
            let Some((tombstone, since)) = self.collector.next_over_budget() else { return false };
            if self.collector.is_paused() {
                break;
            }
            self.drop_tombstone(tombstone.row, since);
        }
        true
    }

    /// Checks a limited number of tombstones beyond gaps, and moves each back to its ordinary queue if its gap has closed.
    fn revisit_gaps(&mut self) {
        for _ in 0..REVISITED_MAX {
            let Some(tombstone) = self.collector.next_beyond_gap() else { return };
            if !self.has_write_beyond_gap(tombstone.row) {
                let queue = self.tombstone(tombstone.row).queue;
                self.collector.move_to(tombstone, self.table.cost(tombstone.row), queue);
            }
        }
    }

    fn has_write_beyond_gap(&self, row: RowId) -> bool {
        self.table.dots(row).into_iter().any(|dot| self.is_beyond_gap(dot))
    }

    pub(super) fn is_beyond_gap(&self, dot: Dot) -> bool {
        dot.number > self.origins.get(dot.writer).received.frontier()
    }

    /// Records writes that are about to be dropped. `expired_at` is their latest possible expiry, or 0 if they were deleted.
    pub(crate) fn raise_floor(&mut self, dots: impl IntoIterator<Item = Dot>, expired_at: u64) {
        let floor = &mut self.collector.floor;
        for dot in dots {
            let known = self.origins.get(dot.writer);
            // The ledger counts as a part of the floor.
            if dot.number > known.retired {
                floor.writes.raise(known.id, dot.number);
            }
        }
        floor.expired_until_ms = floor.expired_until_ms.max(expired_at);
    }

    fn drop_tombstone(&mut self, row: RowId, since: RunningSecond) {
        self.raise_floor(self.table.dots(row), self.table.expired_at(row).unwrap_or(0));
        // An expired or evicted key counts here too, because its value may have replaced a tombstone. Timestamps follow
        // the clock that is furthest ahead, but no write is later than its arrival here.
        let arrived_ms = self.now.wall_ms.saturating_sub(self.running_time.ms_since(since));
        let written_ms = self.table.last_time(row, &self.origins).ms().min(arrived_ms);
        let floor = &mut self.collector.floor;
        floor.deleted_until_ms = floor.deleted_until_ms.max(written_ms);
        self.collector.cleanups += 1;
        self.forget(row);
    }

    /// Queues the tombstones of a restored table.
    pub(super) fn queue_restored(&mut self, rows: &[RowId]) {
        let Self { collector, table, origins, .. } = self;
        let now = RunningSecond::from_ms(self.running_time.ms());
        collector.add_all(rows.iter().map(|&row| {
            (place_tombstone(row, table, origins), table.cost(row), table.ends_at(row).min(now))
        }));
    }
}

fn place_tombstone(row: RowId, table: &Table, origins: &Origins) -> Tombstone {
    if let Some(at) = table.expired_at(row) {
        return Tombstone { queue: Queue::Expired, at, row };
    }
    let queue = if table.is_evicted(row) { Queue::Evicted } else { Queue::Deleted };
    Tombstone { queue, at: table.last_time(row, origins).bits(), row }
}
