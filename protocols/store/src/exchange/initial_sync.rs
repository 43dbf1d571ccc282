//! The first synchronization of a store: until it has what the other members had when they met, clients would miss keys.

use std::collections::BTreeSet;

use super::Replica;
use crate::store::Now;
use crate::vector::VersionVector;

/// Time without progress after which a store serves clients without what the others have, in milliseconds.
const PROGRESS_TIMEOUT_MS: u64 = 10_000;

/// Progress of the first synchronization.
#[derive(Debug, Default)]
pub(super) struct InitialSync {
    is_over: bool,
    /// Whether members with a store may still be found.
    expects_members: bool,
    /// Members that have reported their version vector.
    reported: BTreeSet<Box<[u8]>>,
    /// Union of the first vector of each: what this store must have when the synchronization is over.
    target: VersionVector,
    /// Whether a part of the target is missing.
    is_incomplete: bool,
    /// End of the wait for progress, on the steady clock. `None` before the first member is known.
    deadline: Option<u64>,
}

impl Replica {
    /// States whether members that may have a store are still being looked for. Until they are found or given up, nobody
    /// knows which keys there are.
    pub const fn expect_members(&mut self, are_expected: bool) {
        self.initial_sync.expects_members = are_expected;
    }

    /// Ends the first synchronization with what is stored here. It also ends by itself, once the store has what all other
    /// members had when they met.
    pub fn finish_initial_sync(&mut self) {
        self.initial_sync.is_over = true;
        // These are not read any more.
        self.initial_sync.target = VersionVector::default();
        self.initial_sync.reported.clear();
    }

    /// Starts the synchronization again for the members that are met from now on, with a new timeout.
    #[doc(hidden)]
    pub fn restart_initial_sync(&mut self) {
        if core::mem::take(&mut self.initial_sync.is_over) {
            self.initial_sync.reported = self.peers.keys().cloned().collect();
        }
        self.initial_sync.deadline = None;
    }

    /// Whether the first synchronization is over.
    #[must_use]
    pub const fn has_synced(&self) -> bool {
        self.initial_sync.is_over
    }

    /// Whether keys are missing, or may be, which other members had before this store started.
    #[must_use]
    pub const fn is_loading(&self) -> bool {
        let may_lack = self.initial_sync.expects_members || self.initial_sync.is_incomplete;
        !self.initial_sync.is_over && may_lack
    }

    /// Adds the first vector that a member reports to the target.
    pub(super) fn note_first_vector(&mut self, now: Now, from: &[u8], vector: &VersionVector) {
        if !self.initial_sync.is_over && self.initial_sync.reported.insert(from.into()) {
            self.initial_sync.target.join(vector);
            self.initial_sync.deadline = Some(now.steady_ms + PROGRESS_TIMEOUT_MS);
        }
    }

    /// Ends the first synchronization when all members have reported and the target is reached, or at the deadline.
    pub(super) fn check_initial_sync(&mut self, now: Now) {
        if self.initial_sync.is_over || self.peers.is_empty() {
            return;
        }
        let deadline = now.steady_ms + PROGRESS_TIMEOUT_MS;
        let deadline = *self.initial_sync.deadline.get_or_insert(deadline);
        self.initial_sync.is_incomplete = !self.store.vector().covers(&self.initial_sync.target);
        // This runs for each message: comparing the lengths first avoids most passes over all members.
        let reported = &self.initial_sync.reported;
        let have_reported = reported.len() >= self.peers.len()
            && self.peers.keys().all(|name| reported.contains(name));
        if have_reported && !self.initial_sync.is_incomplete || now.steady_ms >= deadline {
            self.finish_initial_sync();
        }
    }

    /// Extends the deadline, since a batch has arrived.
    pub(super) fn note_progress(&mut self, now: Now) {
        if !self.initial_sync.is_over {
            self.initial_sync.deadline = Some(now.steady_ms + PROGRESS_TIMEOUT_MS);
        }
    }
}
