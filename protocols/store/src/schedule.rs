//! Schedule of the times at which items (keys and elements of collections) expire.
//!
//! Readers compare an item's expiry with the clock, so they never see an expired item. The store's *totals*, such as
//! the key count and the digest, must be updated for each expired item. A million items may expire in the same
//! millisecond, so the totals catch up in small steps, and the schedule records the *position* that they have reached.
//!
//! If the clock is set back, the position moves backwards, and expired items become live again.

use std::collections::BTreeSet;

use crate::log::RowId;

/// An expiry time in milliseconds since the Unix epoch, and the item's row in the table. The row breaks ties.
type ScheduledExpiry = (u64, RowId);

/// All expiry times in order, and the position that the totals have reached.
#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    expiries: BTreeSet<ScheduledExpiry>,
    /// The position. The totals count the entries before it as expired, and all others as live.
    reached: ScheduledExpiry,
}

impl Default for Schedule {
    fn default() -> Self {
        Self { expiries: BTreeSet::new(), reached: (0, RowId(0)) }
    }
}

impl Schedule {
    pub(crate) fn add(&mut self, expires: u64, row: RowId) {
        self.expiries.insert((expires, row));
    }

    pub(crate) fn remove(&mut self, expires: u64, row: RowId) {
        self.expiries.remove(&(expires, row));
    }

    /// Returns the time at which the totals evaluate an item. It differs from the clock while the totals catch up.
    pub(crate) fn clock_of(&self, row: RowId) -> u64 {
        let (ms, reached) = self.reached;
        if row < reached { ms } else { ms.saturating_sub(1) }
    }

    /// Returns the next item whose expiry lies between the position and the clock, in either direction.
    ///
    /// The caller must update the totals for that item, and pass the returned position to [`reach`](Self::reach).
    pub(crate) fn next_due(&mut self, clock_ms: u64) -> Option<(RowId, ScheduledExpiry)> {
        let now = (clock_ms.saturating_add(1), RowId(0));
        let due = if self.reached <= now {
            let next = self.expiries.range(self.reached..now).next();
            next.map(|&(ms, row)| (row, (ms, RowId(row.0 + 1))))
        } else {
            self.expiries.range(now..self.reached).next_back().map(|&end| (end.1, end))
        };
        if due.is_none() {
            self.reached = now;
        }
        due
    }

    /// Returns whether the position has yet to catch up with the clock.
    pub(crate) fn is_behind(&self, clock_ms: u64) -> bool {
        self.reached != (clock_ms.saturating_add(1), RowId(0))
    }

    /// Returns whether the clock has been set back behind the position, so that the totals may miss live items.
    pub(crate) fn is_ahead(&self, clock_ms: u64) -> bool {
        self.reached > (clock_ms.saturating_add(1), RowId(0))
    }

    /// Moves the position: all expiries before it are counted as expired.
    pub(crate) const fn reach(&mut self, end: ScheduledExpiry) {
        self.reached = end;
    }

    /// Earliest expiry that the totals do not count as expired yet.
    pub(crate) fn next_expiry_ms(&self) -> Option<u64> {
        self.expiries.range(self.reached..).next().map(|&(ms, _)| ms)
    }

    /// Returns the items that expire after `clock_ms`, earliest first.
    pub(crate) fn after(&self, clock_ms: u64) -> impl Iterator<Item = RowId> + '_ {
        self.expiries.range((clock_ms.saturating_add(1), RowId(0))..).map(|&(_, row)| row)
    }
}
