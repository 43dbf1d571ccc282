//! The queue of tombstones, and the checkpoints that decide when each tombstone may be dropped.

use std::collections::{BTreeMap, VecDeque};

use crate::ledger::Ledger;
use crate::log::RowId;
use crate::vector::VersionVector;

/// Maximum number of checkpoints that are kept while a lagging member holds up garbage collection.
const CHECKPOINTS_MAX: usize = 32;
/// Maximum number of tombstones that a call examines: about a millisecond's work.
pub(crate) const COLLECTED_MAX: usize = 1_000;

/// Item without a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tombstone {
    pub(crate) row: RowId,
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

    /// Removes the entries that the ledger implies from the floor and the checkpoints.
    pub(crate) fn drop_retired(&mut self, ledger: &Ledger) {
        let checkpoints = self.checkpoints.iter_mut().map(|checkpoint| &mut checkpoint.vector);
        for vector in checkpoints.chain([&mut self.floor]) {
            vector.retain(|origin, number| number > ledger.get(origin));
        }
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
