//! Schedule of expiries.
//!
//! A million items may expire in the same millisecond. So the totals of the store count them as expired a few at a
//! time, while readers go by the clock. A clock may also be set back, which revives items that had expired.

use std::collections::BTreeSet;

use crate::log::CellId;

/// Expiry of an item or a part, in milliseconds since the Unix epoch. At the same time, lower cells come first.
type ScheduledExpiry = (u64, CellId);

/// Expiries of items and parts.
#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    ends: BTreeSet<ScheduledExpiry>,
    /// Expiries before this point are counted as expired, all others as live.
    reached: ScheduledExpiry,
}

impl Default for Schedule {
    fn default() -> Self {
        Self { ends: BTreeSet::new(), reached: (0, CellId(0)) }
    }
}

impl Schedule {
    pub(crate) fn add(&mut self, expires: u64, cell: CellId) {
        self.ends.insert((expires, cell));
    }

    pub(crate) fn remove(&mut self, expires: u64, cell: CellId) {
        self.ends.remove(&(expires, cell));
    }

    /// The time by which the totals count an item.
    pub(crate) fn clock_of(&self, cell: CellId) -> u64 {
        let (ms, reached) = self.reached;
        if cell < reached { ms } else { ms.saturating_sub(1) }
    }

    /// Returns the next item whose expiry lies between the schedule's position and the clock, in either direction, and
    /// the position to [`reach`](Self::reach) with it.
    pub(crate) fn next_due(&mut self, clock_ms: u64) -> Option<(CellId, ScheduledExpiry)> {
        let now = (clock_ms.saturating_add(1), CellId(0));
        let due = if self.reached <= now {
            let next = self.ends.range(self.reached..now).next();
            next.map(|&(ms, cell)| (cell, (ms, CellId(cell.0 + 1))))
        } else {
            self.ends.range(now..self.reached).next_back().map(|&end| (end.1, end))
        };
        if due.is_none() {
            self.reached = now;
        }
        due
    }

    /// Returns whether the totals may count any item by another time than the clock's.
    pub(crate) fn is_behind(&self, clock_ms: u64) -> bool {
        self.reached != (clock_ms.saturating_add(1), CellId(0))
    }

    /// Moves the position: all expiries before it are counted as expired.
    pub(crate) const fn reach(&mut self, end: ScheduledExpiry) {
        self.reached = end;
    }

    /// Earliest expiry that the totals do not count as expired yet.
    pub(crate) fn next_expiry_ms(&self) -> Option<u64> {
        self.ends.range(self.reached..).next().map(|&(ms, _)| ms)
    }

    /// Items that expire after a time, in that order.
    pub(crate) fn after(&self, clock_ms: u64) -> impl Iterator<Item = CellId> + '_ {
        self.ends.range((clock_ms.saturating_add(1), CellId(0))..).map(|&(_, cell)| cell)
    }
}
