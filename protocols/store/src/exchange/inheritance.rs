//! The heir's side of a [handoff](super::handoff): a member with a disk replies as an heir only when that disk has the writes.
//!
//! Suppose that A is decommissioned, and that B has just fetched A's last writes into its memory. If B confirmed them now, the
//! operator would delete A's disk, and a crash of B would lose the writes. So B first asks its disk to save everything, and
//! replies as an ordinary member until the disk has done so. A asks again ten times a second.

use super::{Peer, Replica};
use crate::store::Store;
use crate::vector::VersionVector;
use crate::wire::{HandoffRole, ReplicaStatus};

/// The progress of a leaving member's writes on their way to this node's disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Inheritance {
    /// The store may lack writes of this vector, which is the first that the member has sent during its leave. We do not wait
    /// for its later vectors, because those keep growing while other members write.
    Fetching(VersionVector),
    /// The store has all writes, and the disk has not been asked yet.
    Fetched,
    /// The writes are durable once the disk has saved the change with this number.
    Saving(u64),
}

/// The state of this node's disk, which decides whether the node may reply as an heir.
#[derive(Debug, Default)]
pub(super) struct HeirDisk {
    /// Number of the last durable change, or `None` if this node has no disk.
    saved: Option<u64>,
    /// Whether the disk fails, so that a restart would lose the writes that the node inherits.
    is_failing: bool,
    /// Whether any inheritance is [`Inheritance::Fetched`].
    is_save_due: bool,
}

impl Replica {
    /// Reports the number of the last change that this node's disk has saved. A node with a disk must report 0 at its start.
    ///
    /// From then on, the node replies as an heir only for writes that it has [saved](Self::save_inheritances).
    pub const fn set_saved(&mut self, number: u64) {
        self.disk.saved = Some(number);
    }

    /// Sets whether this node's disk fails. Such a node still fetches all writes, but does not reply as an heir.
    pub const fn set_disk_failing(&mut self, is_failing: bool) {
        self.disk.is_failing = is_failing;
    }

    /// Calls `save` if a leaving member waits for this node's disk. A node with a disk calls this method in every turn.
    ///
    /// `save` must pass all changes of the store to the disk, and return the number that [`set_saved`](Self::set_saved) will
    /// reach when those changes are durable.
    pub fn save_inheritances(&mut self, save: impl FnOnce(&mut Store) -> u64) {
        if !core::mem::take(&mut self.disk.is_save_due) {
            return;
        }
        let number = save(&mut self.store);
        for peer in self.peers.values_mut() {
            if peer.inheritance == Some(Inheritance::Fetched) {
                peer.inheritance = Some(Inheritance::Saving(number));
            }
        }
    }

    /// Advances the inheritance from the sender of a status, or forgets it if the sender stays.
    pub(super) fn note_inheritance(&mut self, from: &[u8], status: &ReplicaStatus) {
        let has_writes_beyond_gaps = self.has_writes_beyond_gaps(from, status);
        let Some(peer) = self.peers.get_mut(from) else { return };
        if status.role != HandoffRole::Leaving || self.disk.saved.is_none() {
            peer.inheritance = None;
            return;
        }
        let inheritance =
            peer.inheritance.get_or_insert_with(|| Inheritance::Fetching(status.vector.clone()));
        let origins = &self.store.origins;
        if let Inheritance::Fetching(vector) = inheritance
            && origins.has_all(vector)
            && origins.ledger.includes(status.ledger)
            && has_writes_beyond_gaps
        {
            *inheritance = Inheritance::Fetched;
            self.disk.is_save_due = true;
        }
    }

    /// Returns the role that this node announces in its reply to a member's status.
    pub(super) fn role_in_reply(&self, to: &[u8], status: &ReplicaStatus) -> HandoffRole {
        let is_heir = self.own_role() == HandoffRole::Staying
            && !self.handoff.refuses_inheritances
            && status.role == HandoffRole::Leaving
            && self.has_writes_beyond_gaps(to, status)
            && self.is_inheritance_safe(self.peers.get(to));
        if is_heir { HandoffRole::Heir } else { self.own_role() }
    }

    /// Returns whether the store has the writes of a leaving member that the member's vector does not show.
    fn has_writes_beyond_gaps(&self, member: &[u8], status: &ReplicaStatus) -> bool {
        // While other members keep writing, the checksums may never be equal. A whole fetch is then the proof.
        [0, self.store.out_of_order_sum()].contains(&status.out_of_order)
            || self.peers.get(member).is_some_and(|peer| peer.is_inherited)
    }

    /// Returns whether this node's disk, if it has one, works and has saved the writes of a leaving member.
    fn is_inheritance_safe(&self, peer: Option<&Peer>) -> bool {
        let inheritance = peer.and_then(|peer| peer.inheritance.as_ref());
        let has_saved =
            |saved| matches!(inheritance, Some(&Inheritance::Saving(number)) if number <= saved);
        !self.disk.is_failing && self.disk.saved.is_none_or(has_saved)
    }
}
