//! Handoff before a node leaves: its writes are safe once another member has all of them.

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
    /// Starts to record which members have all that is stored here now.
    pub fn start_handoff(&mut self) {
        self.handoff.target = self.store.vector();
        self.handoff.holders.clear();
        self.handoff.has_contact = false;
    }

    /// Whether there are other members but none has answered since the handoff started: they may not reach this node any
    /// more.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        !self.handoff.has_contact && !self.peers.is_empty()
    }

    /// Whether a live member has all that was stored here when the handoff started, or there is no member left that could
    /// take it over.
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
