//! The handoff before a node leaves: the node waits until a member that stays has every write in its store.
//!
//! Suppose that A and B have all keys and leave together, while C is still loading. If A and B accepted each other,
//! the keys would be lost. So a leaving node says in each status that it is leaving. That alone is not enough, because
//! statuses that A and B sent just before they began to leave may still be in flight. A member therefore counts as an
//! *heir* only by a reply to the announcement. If an heir leaves too, its own handoff has started later and includes
//! the inherited writes. So no chain of heirs can lead back to its beginning.
//!
//! The leaving node checks the heir's version vector. A vector does not show the writes beyond a gap, so the heir
//! itself checks that it has those writes before it replies as an heir. [`inheritance`](super::inheritance) has the heir's side.

use std::collections::BTreeSet;

use super::{Replica, Transport};
use crate::store::Now;
use crate::vector::VersionVector;
use crate::wire::{HandoffRole, ReplicaStatus};

/// Number of members that a search for one heir asks at first. Several are asked, so that the nearest can answer early.
const FIRST_CANDIDATES: usize = 8;

/// Progress of a handoff.
#[derive(Debug, Default)]
pub(super) struct Handoff {
    has_started: bool,
    /// Whether this member is about to leave, and so replies to nobody as an heir.
    pub(super) refuses_inheritances: bool,
    /// Whether the store had any writes when the handoff started.
    has_writes: bool,
    /// Short vector of this store when the handoff started. Empty before that.
    target: VersionVector,
    /// Members that stay, and whose vector covers the target.
    heirs: BTreeSet<Box<[u8]>>,
    /// Whether a member that is leaving too has covered the target.
    has_leaving_copy: bool,
    /// Whether any member has reported its status since the start.
    pub(super) has_contact: bool,
    /// Number of members that the last round of the search for one heir has asked.
    candidates: usize,
    /// Whether a member that stays has reported its status since that round.
    has_staying_answer: bool,
}

impl Replica {
    /// Starts the handoff. From now on, the replica tracks which members have all writes that are stored here now.
    pub fn start_handoff(&mut self) {
        let target = self.store.origins.short_vector();
        let has_writes = !target.is_empty()
            || !self.store.origins.ledger.is_empty()
            || self.store.out_of_order_sum() != 0;
        self.handoff = Handoff { has_started: true, has_writes, target, ..Handoff::default() };
    }

    /// Stops replying as an heir. Call this if the member has begun to leave, but cannot start its handoff yet.
    pub const fn refuse_inheritances(&mut self) {
        self.handoff.refuses_inheritances = true;
    }

    /// Requests the status of each member that has not confirmed all writes yet.
    pub(crate) fn ask_unconfirmed(&mut self, now: Now) {
        // A bulk write can go on after the start of the handoff, so an heir may lack the latest writes.
        let written = self.store.last_write();
        let unconfirmed = self.peers.iter().filter(|(name, peer)| {
            !self.handoff.heirs.contains(*name) || peer.acknowledged < written
        });
        let names: Vec<_> = unconfirmed.map(|(name, _)| name.clone()).collect();
        names.iter().for_each(|name| self.request_status(now, name, Transport::Datagram));
    }

    /// Runs one round of the search for a single heir. Each round that finds none asks more members.
    ///
    /// A status has an entry for each writer, so the cost of asking everybody would grow with the square of the cluster's size.
    pub(crate) fn ask_candidates(&mut self, now: Now) {
        if self.handoff.has_started && !self.lacks_heir() {
            return;
        }
        let asked = self.handoff.candidates;
        let has_staying_answer = core::mem::take(&mut self.handoff.has_staying_answer);
        let leaving = self.peers.values().filter(|peer| peer.role == Some(HandoffRole::Leaving));
        let count = if self.handoff.has_started && self.has_own_unbroadcast_news(now) {
            // Every member must fetch these writes, and would otherwise learn of them only after the leave.
            self.peers.len()
        } else if asked == 0 || !self.handoff.has_started {
            FIRST_CANDIDATES
        } else if has_staying_answer {
            // That member is probably fetching, and further ones would compete for our link. But its own link may be slow.
            asked + asked.div_ceil(4)
        } else if leaving.count() >= asked {
            // Most of the cluster seems to be leaving, so an heir is rare.
            self.peers.len()
        } else {
            2 * asked
        };
        self.handoff.candidates = count.min(self.peers.len()).max(FIRST_CANDIDATES);
        let mut peers: Vec<_> = self.peers.iter().collect();
        // Leaving members come last. They cannot inherit, but their replies show when the whole cluster is shutting down.
        peers.sort_by_key(|(_, peer)| (peer.role == Some(HandoffRole::Leaving), peer.rank));
        let names: Vec<_> = peers.into_iter().take(count).map(|(name, _)| name.clone()).collect();
        names.iter().for_each(|name| self.request_status(now, name, Transport::Datagram));
    }

    /// Returns whether there are other members, but none has answered since the handoff started. This node may be
    /// unreachable in that case.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        !self.handoff.has_contact && !self.peers.is_empty()
    }

    /// Returns whether a member that stays has all writes that were stored here when the handoff started.
    ///
    /// Also returns true if the store has no writes, or if this node knows of no other member, live or recently
    /// departed.
    #[must_use]
    pub fn is_handed_off(&self) -> bool {
        let is_alone = self.peers.is_empty() && self.departed.is_empty();
        is_alone || !self.lacks_heir()
    }

    /// Returns whether a handoff has started, and no member that stays has confirmed all writes yet.
    ///
    /// Unlike with [`is_handed_off`](Self::is_handed_off), there is no exception for a node that is alone.
    #[must_use]
    pub fn lacks_heir(&self) -> bool {
        self.handoff.has_writes
            && !self.handoff.heirs.iter().any(|heir| self.peers.contains_key(heir))
    }

    /// Returns whether all other members are leaving together with this node, and one of them has received all writes.
    /// The whole cluster is shutting down in that case, so waiting for an heir is pointless.
    #[must_use]
    pub fn is_cluster_leaving(&self) -> bool {
        self.handoff.has_leaving_copy
            && self.peers.values().all(|peer| peer.role == Some(HandoffRole::Leaving))
    }

    /// Returns the role that this node announces in a status.
    pub(super) const fn own_role(&self) -> HandoffRole {
        if self.handoff.has_started { HandoffRole::Leaving } else { HandoffRole::Staying }
    }

    /// Records whether the sender of a status is an heir.
    pub(super) fn note_heir(&mut self, from: &[u8], status: &ReplicaStatus) {
        if !self.handoff.has_started {
            return;
        }
        self.handoff.has_contact = true;
        self.handoff.has_staying_answer |= status.role != HandoffRole::Leaving;
        let ledger = &self.store.origins.ledger;
        let has_write = |(id, number)| status.vector.get(id).max(ledger.get(id)) >= number;
        let has_all =
            status.ledger == ledger.checksum() && self.handoff.target.iter().all(has_write);
        match status.role {
            HandoffRole::Heir if has_all => {
                self.handoff.heirs.insert(from.into());
            }
            HandoffRole::Leaving => {
                self.handoff.heirs.remove(from);
                self.handoff.has_leaving_copy |= has_all;
            }
            _ => {}
        }
    }
}
