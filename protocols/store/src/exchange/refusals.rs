//! Remembers that a full store has turned keys away, until those keys have arrived.
//!
//! Suppose that A and B each accept 600 MiB during a partition. Afterwards neither has room for all keys of the other, so
//! both deny keys that a client has written. A newcomer that loads only A denies the same keys, although it has turned
//! nothing away itself. So A's status says that A lacks keys, and the newcomer inherits that fact.

use super::Replica;
use crate::vector::VersionVector;
use crate::wire::ReplicaStatus;

/// The keys that this store lacks because a store was full.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// Number of keys and elements that the last incomplete fetch has skipped, or 0 if no keys are missing.
    count: u64,
    /// The writes that the store must have before the skipped keys are known to have arrived.
    missing: VersionVector,
    /// The member from which the last incomplete fetch has come.
    holder: Option<Box<[u8]>>,
    /// The member that this store has loaded, for as long as that member still lacks keys itself.
    source: Option<Box<[u8]>>,
}

impl Refusals {
    /// Records that a fetch of the writes that `holder` has `offered` has skipped `count` keys and elements.
    pub(super) fn add(&mut self, count: u64, holder: &[u8], offered: &VersionVector) {
        (self.count, self.holder) = (count, Some(holder.into()));
        self.missing.join(offered);
    }

    /// Records that this store has loaded a member which lacks an unknown number of keys.
    pub(super) fn inherit(&mut self, source: &[u8]) {
        self.count = self.count.max(1);
        self.source = Some(source.into());
    }

    /// Returns whether only a full status of this member can show that the missing keys have arrived there.
    pub(super) fn awaits(&self, member: &[u8]) -> bool {
        self.source.as_deref() == Some(member)
    }

    pub(super) fn on_status(&mut self, from: &[u8], status: &ReplicaStatus) {
        if self.awaits(from)
            && !status.lacks_refused_keys
            && let Some(vector) = status.whole_vector()
        {
            self.source = None;
            self.missing.join(vector);
        }
    }
}

impl Replica {
    /// Returns the number of keys and elements that this store lacks because it had no room for them.
    ///
    /// The number is at least 1 if this store has loaded its keys from a store that lacks keys for that reason.
    #[must_use]
    pub const fn refused_keys(&self) -> u64 {
        self.refusals.count
    }

    /// Iterates over the members from which this store expects the refused keys.
    pub fn refused_key_holders(&self) -> impl Iterator<Item = &[u8]> {
        self.refusals.holder.as_deref().into_iter().chain(self.refusals.source.as_deref())
    }

    /// Stops expecting the refused keys, because the member that had them may be gone for good.
    ///
    /// If a live member still has such keys, the next fetch counts them again. A live source that lacks keys stays awaited.
    pub fn forget_refused_keys(&mut self) {
        if self.refusals.source.as_ref().is_none_or(|source| !self.peers.contains_key(source)) {
            self.refusals = Refusals::default();
        }
    }

    pub(super) fn check_refusals(&mut self) {
        let Refusals { count, missing, source, .. } = &self.refusals;
        if *count > 0 && source.is_none() && self.store.origins.has_all(missing) {
            self.refusals = Refusals::default();
        }
    }
}
