//! Garbage collection of tombstones: a tombstone can be dropped once all members have applied the delete.
//!
//! Node A periodically records its version vector as a *checkpoint*. When B reports a vector that covers the
//! checkpoint, B has every write that A had at that time, including the deletes. Once all members have covered a
//! checkpoint, A drops the tombstones from before the checkpoint.
//!
//! A then merges the checkpoint into its *floor*, the vector up to which it has dropped tombstones. If C returns after
//! a long absence with a vector below the floor, C may hold keys whose tombstones are gone. C finds those keys by
//! fetching the list of the writes that A still holds (see [`crate::batch`]).

use std::collections::{BTreeMap, VecDeque};

use super::Store;
use crate::log::CellId;
use crate::vector::VersionVector;

/// Normal time between checkpoints. `CHECKPOINT_SOON_MS` applies instead while tombstones take too much memory.
const CHECKPOINT_EVERY_MS: u64 = 2_000;
const CHECKPOINT_SOON_MS: u64 = 200;
/// Maximum number of checkpoints that are kept while a lagging member holds up garbage collection.
const CHECKPOINTS_MAX: usize = 32;
/// Minimum age of a collected tombstone, so that no delayed message can revive its key.
const AGE_MIN_MS: u64 = 60_000;
/// Maximum number of tombstones that a call examines: about a millisecond's work.
const COLLECTED_MAX: usize = 1_000;

/// Item without a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tombstone {
    pub(crate) cell: CellId,
    /// Time of the delete or expiry, on the steady clock.
    pub(crate) since: u64,
}

#[derive(Clone, Debug)]
struct Checkpoint {
    number: u64,
    vector: VersionVector,
}

/// Tombstones, checkpoints, and the progress of each member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Collector {
    /// Tombstones in the order of their deletes, each with the number of the first checkpoint after it.
    tombstones: VecDeque<(u64, Tombstone)>,
    checkpoints: VecDeque<Checkpoint>,
    /// Number of the next checkpoint.
    next: u64,
    next_at: u64,
    /// Last checkpoint that each member covers.
    members: BTreeMap<Box<[u8]>, u64>,
    floor: VersionVector,
}

impl Collector {
    pub(crate) fn add_tombstone(&mut self, tombstone: Tombstone) {
        self.tombstones.push_back((self.next, tombstone));
    }

    /// Returns the version vector up to which tombstones have been dropped.
    pub(crate) const fn floor(&self) -> &VersionVector {
        &self.floor
    }

    /// Merges another node's floor into ours. After a fetch from that node, we lack the tombstones that it has dropped.
    pub(crate) fn raise_floor(&mut self, floor: &VersionVector) {
        self.floor.join(floor);
    }

    /// Returns whether there are new tombstones and the pause since the last checkpoint is over.
    pub(crate) fn is_checkpoint_due(&self, steady_ms: u64) -> bool {
        let is_news = self.tombstones.back().is_some_and(|&(number, _)| number == self.next);
        is_news && steady_ms >= self.next_at
    }

    pub(crate) fn add_checkpoint(&mut self, steady_ms: u64, pause_ms: u64, vector: VersionVector) {
        self.next_at = steady_ms + pause_ms;
        if self.checkpoints.len() == CHECKPOINTS_MAX {
            // Drop every second checkpoint. The tombstones of a dropped checkpoint wait for the next one.
            let mut is_kept = false;
            self.checkpoints.retain(|_| {
                is_kept = !is_kept;
                is_kept
            });
        }
        self.checkpoints.push_back(Checkpoint { number: self.next, vector });
        self.next += 1;
    }

    /// Notes which checkpoints a member's version vector covers.
    pub(crate) fn on_vector(&mut self, member: &[u8], vector: &VersionVector) {
        let covered =
            self.checkpoints.iter().rev().find(|checkpoint| vector.covers(&checkpoint.vector));
        if let Some(checkpoint) = covered {
            let known = self.members.entry(member.into()).or_default();
            *known = checkpoint.number.max(*known);
        }
    }

    /// Drops the progress of nodes that are not members any more.
    pub(crate) fn keep_members(&mut self, is_member: impl Fn(&[u8]) -> bool) {
        self.members.retain(|name, _| is_member(name));
    }

    /// Removes and returns tombstones that all given members have received, with the vector of a checkpoint after them.
    pub(crate) fn take_settled<'a>(
        &mut self,
        steady_ms: u64,
        age_min_ms: u64,
        mut members: impl Iterator<Item = &'a [u8]>,
    ) -> Option<(Vec<Tombstone>, VersionVector)> {
        let newest = self.checkpoints.back()?.number;
        let settled = members.try_fold(newest, |least, name| {
            self.members.get(name).map(|&covered| covered.min(least))
        })?;
        let ripe = self.tombstones.iter().take_while(|(number, tombstone)| {
            *number <= settled && steady_ms.saturating_sub(tombstone.since) >= age_min_ms
        });
        let ripe = ripe.take(COLLECTED_MAX).count();
        let last = self.tombstones.get(ripe.checked_sub(1)?)?.0;
        // Use the earliest checkpoint that covers these tombstones. That keeps the floor low, so that fewer returning
        // nodes fall below it.
        let checkpoint = self.checkpoints.iter().find(|checkpoint| checkpoint.number >= last)?;
        let vector = checkpoint.vector.clone();
        let tombstones = self.tombstones.drain(..ripe).map(|(_, tombstone)| tombstone).collect();
        self.checkpoints.retain(|checkpoint| checkpoint.number >= last);
        Some((tombstones, vector))
    }
}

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
            self.collector.add_checkpoint(steady_ms, pause_ms, self.vector());
        }
        let settled = self.collector.take_settled(steady_ms, age_min_ms, members);
        let Some((tombstones, vector)) = settled else { return false };
        let may_be_more = tombstones.len() == COLLECTED_MAX;
        let mut is_any_forgotten = false;
        for tombstone in tombstones {
            let is_there = self.is_live(tombstone.cell) || self.is_hidden(tombstone.cell);
            if is_there || self.table.key(tombstone.cell).is_none() {
                continue;
            }
            let mut dots = self.table.dots(tombstone.cell).into_iter();
            let are_known =
                dots.all(|dot| dot.number <= vector.get(self.origins.get(dot.writer).id));
            if are_known && self.ended(tombstone.cell).saturating_add(age_min_ms) <= earliest_ms {
                self.forget(tombstone.cell);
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
