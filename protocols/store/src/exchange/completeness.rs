//! Tells a new store when it has loaded a complete one, and what the other new stores are doing.
//!
//! Suppose that B has loaded half of A's keys when A fails, and that C then joins B. C soon has all that B has, but must
//! not take that for the cluster's keys. So each full status says whether its store is [complete](Completeness), and only
//! a complete store passes that property on. The caller decides when its own store becomes complete.
//!
//! A store that is not complete keeps a *report* for each member. It sends only full statuses, because a summary does not
//! carry the completeness.

use super::{Peer, Replica, Transport};
use crate::store::Now;
use crate::vector::VersionVector;
use crate::wire::{Completeness, ReplicaStatus};

/// The state of a member's store, as its full statuses have shown it to a store that is not complete.
#[derive(Clone, Debug)]
pub(super) struct Report {
    completeness: Completeness,
    lacks_refused_keys: bool,
    /// The writes that the member had when it first reported this completeness. `None` once they have been loaded, or
    /// turned away for lack of room.
    unloaded: Option<VersionVector>,
}

impl Peer {
    fn is_fresh_and_loaded(&self) -> bool {
        let is_it = |it: &Report| it.completeness == Completeness::Fresh && it.unloaded.is_none();
        self.report.as_ref().is_some_and(is_it)
    }
}

impl Replica {
    /// Sets the completeness that this store reports, and tells the members of a change at once.
    ///
    /// A store counts as [`Completeness::Complete`] until the first call.
    pub fn set_completeness(&mut self, now: Now, completeness: Completeness) {
        if core::mem::replace(&mut self.completeness, completeness) == completeness {
            return;
        }
        let is_complete = |it: &Report| it.completeness == Completeness::Complete;
        let others = self.peers.iter();
        let others = others.filter(|(_, peer)| !peer.report.as_ref().is_some_and(is_complete));
        let others: Vec<_> = others.map(|(name, _)| name.clone()).collect();
        let status = self.status(now);
        others.iter().for_each(|name| self.queue_status(now, name, &status, Transport::Datagram));
        if completeness == Completeness::Complete {
            self.peers.values_mut().for_each(|peer| peer.report = None);
        }
    }

    /// Returns whether this store has loaded all writes of a complete store. The result stays true if that member goes away.
    #[must_use]
    pub const fn has_loaded_complete_store(&self) -> bool {
        self.has_loaded_complete_store
    }

    /// Returns whether a live member has reported writes that this store has yet to load. This is false for a complete store.
    #[must_use]
    pub fn has_unloaded_report(&self) -> bool {
        self.peers.values().filter_map(|peer| peer.report.as_ref()).any(|it| it.unloaded.is_some())
    }

    /// Iterates over the live members that have reported this completeness to a store that is not complete.
    pub fn members_that_are(&self, completeness: Completeness) -> impl Iterator<Item = &[u8]> {
        self.reported_completeness().filter(move |it| it.1 == Some(completeness)).map(|it| it.0)
    }

    /// Iterates over the live members, each with the completeness that it has reported to a store that is not complete.
    pub fn reported_completeness(&self) -> impl Iterator<Item = (&[u8], Option<Completeness>)> {
        let of = |peer: &Peer| peer.report.as_ref().map(|report| report.completeness);
        self.peers.iter().map(move |(name, peer)| (&**name, of(peer)))
    }

    /// Iterates over the members that have answered, and that may have further keys or know of a store with further keys.
    pub fn possible_sources(&self) -> impl Iterator<Item = &[u8]> {
        let sources = self.peers.iter().filter(|(_, it)| it.has_clock && !it.is_fresh_and_loaded());
        sources.map(|(name, _)| &**name)
    }

    /// Updates a member's report from a full status. Returns whether the member must be asked for its whole vector.
    pub(super) fn note_report(&mut self, from: &[u8], status: &ReplicaStatus) -> bool {
        let needs_report = self.completeness != Completeness::Complete;
        let Some(peer) = self.peers.get_mut(from).filter(|_| needs_report) else { return false };
        peer.report.take_if(|report| report.completeness != status.completeness);
        let Some(vector) = status.whole_vector() else { return peer.report.is_none() };
        let report = peer.report.get_or_insert_with(|| Report {
            completeness: status.completeness,
            lacks_refused_keys: false,
            unloaded: Some(vector.clone()),
        });
        report.lacks_refused_keys = status.lacks_refused_keys;
        // A member can lose its latest writes in a crash, and nobody would ever supply them.
        if let Some(unloaded) = &mut report.unloaded {
            let kept = unloaded.iter().map(|(id, number)| (id, number.min(vector.get(id))));
            *unloaded = kept.collect();
        }
        false
    }

    /// Notes the reports whose writes have all arrived.
    pub(super) fn check_reports(&mut self) {
        // No vector shows the writes beyond gaps, which come in the last batch of a fetch.
        if self.completeness == Completeness::Complete || self.is_fetching() {
            return;
        }
        let origins = &self.store.origins;
        let has_arrived = |peer: &Peer| {
            let unloaded = peer.report.as_ref().and_then(|report| report.unloaded.as_ref());
            unloaded.is_some_and(|it| origins.has_all(it)) && origins.ledger.includes(peer.ledger)
        };
        let loaded = self.peers.iter().filter(|(_, peer)| has_arrived(peer));
        let loaded: Vec<_> = loaded.map(|(name, _)| name.clone()).collect();
        loaded.iter().for_each(|name| self.finish_report(name));
    }

    /// Records that this store has loaded all that it can hold of a member's reported writes.
    pub(super) fn finish_report(&mut self, member: &[u8]) {
        let Some(report) = self.peers.get_mut(member).and_then(|it| it.report.as_mut()) else {
            return;
        };
        if report.unloaded.take().is_some() && report.completeness == Completeness::Complete {
            self.has_loaded_complete_store = true;
            if report.lacks_refused_keys {
                self.refusals.inherit(member);
            }
        }
    }
}
