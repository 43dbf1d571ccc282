//! The handoff before a node leaves: the node waits until another member has every write in its store.

use std::collections::BTreeSet;

use super::Replica;
use crate::vector::VersionVector;

/// Progress of a handoff.
#[derive(Debug, Default)]
pub(super) struct Handoff {
    /// Version vector of this store when the handoff started. Empty before that.
    target: VersionVector,
    /// Members that have reported a vector which covers the target.
    holders: BTreeSet<Box<[u8]>>,
    /// Whether any member has reported its status since the start.
    has_contact: bool,
}

impl Replica {
    /// Starts the handoff. From now on, the replica tracks which members have all writes that are stored here now.
    pub fn start_handoff(&mut self) {
        self.handoff.target = self.store.vector();
        self.handoff.holders.clear();
        self.handoff.has_contact = false;
    }

    /// Returns whether there are other members, but none has answered since the handoff started. This node may be
    /// unreachable in that case.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        !self.handoff.has_contact && !self.peers.is_empty()
    }

    /// Returns whether a live member has all writes that were stored here when the handoff started.
    ///
    /// Also returns true if the store has no writes, or if this node knows of no other member, live or recently
    /// departed.
    #[must_use]
    pub fn is_handed_off(&self) -> bool {
        let is_alone = self.peers.is_empty() && self.departed.is_empty();
        is_alone
            || self.handoff.target.is_empty()
            || self.handoff.holders.iter().any(|holder| self.peers.contains_key(holder))
    }

    /// Records the sender of a status as a holder if its vector covers the target.
    pub(super) fn note_holder(&mut self, from: &[u8], vector: &VersionVector) {
        self.handoff.has_contact = true;
        if !self.handoff.target.is_empty() && vector.covers(&self.handoff.target) {
            self.handoff.holders.insert(from.into());
        }
    }
}
