//! The *ledger*: the part of a version vector that belongs to retired writers.
//!
//! A writer that has departed never changes its entry in the vector again. *Retiring* the writer moves that entry into
//! the ledger. Messages then carry a *short vector* without the retired entries, and one checksum for the whole ledger.
//!
//! The entry itself must stay. Suppose that C returns after a year with a write that nobody else holds. Only the entry
//! tells whether the others have received and deleted that write, or have never seen it.
//!
//! Each change of the ledger starts a local *epoch*. If a member reports the checksum of an earlier epoch, that member
//! needs only the entries of the later epochs.

use std::cmp::Reverse;
use std::collections::VecDeque;

use crate::digest::hash_numbers;
use crate::origin_id::OriginId;
use crate::vector::VersionVector;

/// Number of earlier checksums that are recognized. A member with an older checksum receives the whole ledger.
const CHECKSUMS_MAX: usize = 256;

#[derive(Clone, Copy, Debug)]
struct LedgerEntry {
    origin: OriginId,
    /// Number up to which the origin's writes are retired. A writer with more writes than fit here is never retired.
    number: u32,
    /// Epoch in which the entry last changed, from 1 on.
    epoch: u32,
}

/// The retired writers, at 16 bytes each.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    /// Sorted by origin.
    entries: Vec<LedgerEntry>,
    epoch: u32,
    checksum: u64,
    /// Checksums of ledgers that this ledger includes, each with the last epoch whose entries that ledger has.
    included: VecDeque<(u64, u32)>,
}

impl Ledger {
    /// Maximum number of entries, which take 32 MiB.
    pub(crate) const MAX: usize = 1 << 21;

    pub(crate) const fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns a checksum of 62 bits that is the same at all nodes with these entries. Only an empty ledger has 0.
    pub(crate) const fn checksum(&self) -> u64 {
        self.checksum
    }

    /// Returns the number up to which an origin's writes are retired, or 0.
    pub(crate) fn get(&self, origin: OriginId) -> u64 {
        self.get_at(origin, self.epoch)
    }

    /// Like [`get`](Self::get), but returns 0 if the entry has changed after the epoch.
    pub(crate) fn get_at(&self, origin: OriginId, epoch: u32) -> u64 {
        let index = self.entries.binary_search_by_key(&origin, |entry| entry.origin).ok();
        let entry = index.map(|index| self.entries[index]);
        entry.filter(|entry| entry.epoch <= epoch).map_or(0, |entry| entry.number.into())
    }

    /// Returns whether this ledger is known to have all entries of the ledger with this checksum.
    pub(crate) fn includes(&self, checksum: u64) -> bool {
        checksum == 0
            || checksum == self.checksum
            || self.included.iter().any(|&(other, _)| other == checksum)
    }

    /// Returns the last epoch whose entries a member with this checksum certainly has. That is 0 for an unknown one.
    pub(crate) fn epoch_of(&self, checksum: u64) -> u32 {
        if checksum == self.checksum {
            return self.epoch;
        }
        self.included.iter().find(|&&(other, _)| other == checksum).map_or(0, |&(_, epoch)| epoch)
    }

    /// Returns the entries that have changed after an epoch, in ascending order from the origin `first` on.
    pub(crate) fn changed_after(
        &self,
        epoch: u32,
        first: OriginId,
    ) -> impl Iterator<Item = (OriginId, u64)> {
        let start = self.entries.partition_point(|entry| entry.origin < first);
        let changed = self.entries[start..].iter().filter(move |entry| entry.epoch > epoch);
        changed.map(|entry| (entry.origin, entry.number.into()))
    }

    /// Merges entries into the ledger. Returns `false` and changes nothing if they exceed the ledger's limits.
    pub(crate) fn join(&mut self, retired: &VersionVector) -> bool {
        let Some(epoch) = self.epoch.checked_add(1) else { return false };
        let higher = retired.iter().filter(|&(origin, number)| number > self.get(origin));
        let new: Option<Vec<_>> = higher
            .map(|(origin, number)| {
                Some(LedgerEntry { origin, number: number.try_into().ok()?, epoch })
            })
            .collect();
        let Some(new) = new.filter(|new| self.len() + new.len() <= Self::MAX) else { return false };
        if new.is_empty() {
            return true;
        }
        self.remember(self.checksum, self.epoch);
        self.entries.reserve_exact(new.len());
        self.entries.extend(new);
        // The stable sort merges the two sorted runs in linear time.
        self.entries.sort_by_key(|entry| (entry.origin, Reverse(entry.number)));
        self.entries.dedup_by_key(|entry| entry.origin);
        let hashes = self
            .entries
            .iter()
            .map(|entry| hash_numbers([entry.origin.0, entry.number.into(), 0, 0]));
        self.checksum = hashes.fold(0, u64::wrapping_add) >> 2 | 1;
        self.epoch = epoch;
        true
    }

    /// Records that all entries of another ledger have been merged, so that they are not fetched again.
    pub(crate) fn note_included(&mut self, checksum: u64) {
        if !self.includes(checksum) {
            self.remember(checksum, 0);
        }
    }

    fn remember(&mut self, checksum: u64, epoch: u32) {
        if self.included.len() == CHECKSUMS_MAX {
            self.included.pop_front();
        }
        self.included.push_back((checksum, epoch));
    }
}
