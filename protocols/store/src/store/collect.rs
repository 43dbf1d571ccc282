//! Garbage collection of tombstones: a tombstone can be dropped once all members have applied the delete.
//!
//! Node A periodically records its version vector as a *checkpoint*. When B reports a vector that covers the
//! checkpoint, B has every write that A had at that time, including the deletes. Once all members have covered a
//! checkpoint, A drops the tombstones from before the checkpoint.
//!
//! A then merges the checkpoint into its *floor*, the vector up to which it has dropped tombstones. If C returns after
//! a long absence with a vector below the floor, C may hold keys whose tombstones are gone. C finds those keys by
//! fetching the list of the writes that A still holds (see [`crate::batch`]).
//!
//! The [ledger](crate::ledger) counts as a part of the floor and of every checkpoint, so neither lists retired writers.

use super::Store;
use crate::state::collector::{COLLECTED_MAX, Tombstone};

/// Normal time between checkpoints. `CHECKPOINT_SOON_MS` applies instead while tombstones take too much memory.
const CHECKPOINT_EVERY_MS: u64 = 2_000;
const CHECKPOINT_SOON_MS: u64 = 200;
/// Minimum age of a collected tombstone, so that no delayed message can revive its key.
const AGE_MIN_MS: u64 = 60_000;

impl Store {
    /// Drops a limited number of tombstones that all given members have received. Returns whether there may be more.
    ///
    /// `earliest_ms` is the time on the slowest member's clock. An expired item stays until it has expired there too.
    pub(crate) fn collect<'a>(
        &mut self,
        members: impl Iterator<Item = &'a [u8]>,
        earliest_ms: u64,
    ) -> bool {
        let steady_ms = self.now.steady_ms;
        let (age_min_ms, pause_ms) = if self.is_crowded() {
            (0, CHECKPOINT_SOON_MS)
        } else {
            (AGE_MIN_MS, CHECKPOINT_EVERY_MS)
        };
        if self.collector.is_checkpoint_due(steady_ms) {
            self.collector.add_checkpoint(steady_ms, pause_ms, self.origins.short_vector());
        }
        let settled = self.collector.take_settled(steady_ms, age_min_ms, members);
        let Some((tombstones, vector)) = settled else { return false };
        let may_be_more = tombstones.len() == COLLECTED_MAX;
        let mut is_any_forgotten = false;
        for tombstone in tombstones {
            let is_there = self.is_live(tombstone.row) || self.is_hidden(tombstone.row);
            if is_there || self.table.key(tombstone.row).is_none() {
                continue;
            }
            let mut dots = self.table.dots(tombstone.row).into_iter();
            let are_known = dots.all(|dot| {
                let known = self.origins.get(dot.writer);
                dot.number <= vector.get(known.id).max(known.retired)
            });
            if are_known
                && self.last_expiry(tombstone.row).saturating_add(age_min_ms) <= earliest_ms
            {
                self.forget(tombstone.row);
                is_any_forgotten = true;
            } else {
                // Retry later. The item has a write that the checkpoint does not cover, or has not expired everywhere.
                self.collector.add_tombstone(Tombstone { since: steady_ms, ..tombstone });
            }
        }
        if is_any_forgotten {
            self.collector.raise_floor(&vector);
        }
        may_be_more
    }
}
