//! Frees the expired parts of items that must stay: the bytes of values, and the shares of counters.
//!
//! An expired value still has to overrule older writes, but its stamp is enough for that. So the store *strips* the value
//! of its bytes. This cannot be undone, and the wall clock may be wrong. The store therefore also waits until a minute
//! after the item's [end](crate::running_time), when the expiry must have passed by every correct clock.
//!
//! Suppose that B extends a session behind a partition, while A strips that session at its old expiry. B's item then
//! arrives at A with the new expiry and with the bytes, and the merge takes both.

use bytes::Bytes;

use super::Store;
use crate::item::{CounterSlot, Item};
use crate::log::RowId;
use crate::origin::Dot;
use crate::running_time::RunningSecond;

/// Time for which an expired value outlasts the end of its item, in milliseconds. It allows for small clock skews.
const GRACE_MS: u64 = 60_000;
/// Maximum number of values that one call strips, which takes about a millisecond.
const STRIPPED_MAX: usize = 500;

/// Returns the end of an item that arrives at the running time `arrival_ms`, when no clock is behind `clock_ms`.
pub(crate) fn compute_end(item: &Item, arrival_ms: u64, clock_ms: u64) -> RunningSecond {
    let end = |ttl_ms| RunningSecond::from_ms(arrival_ms.saturating_add(ttl_ms));
    item.longest_ttl_ms(clock_ms).map_or(RunningSecond::NEVER, end)
}

impl Store {
    /// Returns the end of an item that arrives now.
    pub(super) fn end_of_new(&self, item: &Item) -> RunningSecond {
        // Our own clock may be the one that is ahead, which would make the TTL look too short.
        let slowest_ms =
            self.now.steady_ms.saturating_add_signed(self.collector.slowest_clock_offset_ms);
        let own_ms = self.now.wall_ms.min(self.running_time.wall_ms_before_jump());
        compute_end(item, self.running_time.ms(), own_ms.min(slowest_ms))
    }

    /// Returns a row's entry in the queue of expired values, if the totals count the row's value as expired.
    pub(super) fn expired_value(&self, row: RowId) -> Option<(RunningSecond, RowId)> {
        let is_expired = self.table.separate(row)?.has_expired_bytes(self.schedule.clock_of(row));
        is_expired.then(|| (self.table.ends_at(row), row))
    }

    /// Strips a limited number of expired values. Returns whether there may be more.
    pub(crate) fn strip_expired_values(&mut self) -> bool {
        for _ in 0..STRIPPED_MAX {
            let first = self.collector.expired_values.first();
            let due = first.filter(|(ends_at, _)| self.running_time.ms_since(*ends_at) >= GRACE_MS);
            let Some(&(ends_at, row)) = due else { return false };
            if self.collector.is_paused() {
                break;
            }
            let mut item = self.table.item(row).unwrap_or_default();
            if !item.strip(self.now.wall_ms) {
                // The clock has been set back. The row leaves the queue when the totals have followed.
                return false;
            }
            let key = Bytes::copy_from_slice(self.table.key(row).unwrap_or_default());
            self.replace_with_end(Some(row), &key, item, ends_at);
            self.collector.cleanups += 1;
        }
        true
    }

    /// Drops the parts of a live counter that expired before the [horizon](crate::running_time::RunningTime::horizon_ms).
    ///
    /// A counter that is used again and again never goes as a whole. An expired share is a tombstone too, because an
    /// absent member may hold that share without its expiry. So a share stays as long, and then enters the floor.
    pub(super) fn drop_old_shares(&mut self, item: &mut Item) {
        let horizon_ms = self.running_time.horizon_ms();
        item.strip(horizon_ms);
        let is_old = |slot: &CounterSlot| {
            slot.end.is_past(horizon_ms)
                && slot.end.at.ms() <= horizon_ms
                && !slot.dots().any(|dot| self.is_beyond_gap(dot))
        };
        if !item.slots.iter().any(is_old) || item.visible_since(self.now.wall_ms).is_none() {
            return;
        }
        let old: Vec<_> = item.slots.extract_if(.., |slot| is_old(slot)).collect();
        // A recent delete may have marked an old share. That delete must not enter the floor while the item has it.
        let mut kept: Vec<Dot> = item.dots().collect();
        kept.sort_unstable();
        for slot in old {
            self.raise_floor(
                slot.dots().filter(|dot| kept.binary_search(dot).is_err()),
                slot.end.expires,
            );
        }
    }
}
