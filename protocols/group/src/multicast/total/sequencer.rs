//! The sequencer: the leader appends parcels (batches of messages) to the replicated log as they arrive.
//!
//! A sender delivers a parcel only after it is in the log. Anything that the sender sends afterwards comes later in the
//! log, so the total order is also causal.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::log::{Entry, Log, PARCELS_MAX};
use super::parcel_index::ParcelIndex;
use crate::multicast::parcel::ParcelId;

/// Queue of the parcels that the leader has yet to append to the log.
#[derive(Debug)]
pub(super) struct Sequencer {
    pub(super) epoch: u64,
    /// Parcels that an earlier leader has logged but that we have not received yet. They must not be logged twice.
    logged: BTreeSet<ParcelId>,
    next: Vec<ParcelId>,
}

impl Sequencer {
    /// Starts with the received parcels that are not in the log.
    pub(super) fn new(epoch: u64, log: &Log, parcel_index: &ParcelIndex) -> Self {
        let open = (log.applied() + 1..=log.last()).filter_map(|index| log.get(index));
        let mut logged: BTreeSet<ParcelId> = open.flat_map(Entry::parcels).cloned().collect();
        let next =
            parcel_index.waiting().filter(|parcel| !logged.remove(*parcel)).cloned().collect();
        Self { epoch, logged, next }
    }

    /// Queues a received parcel.
    pub(super) fn add(&mut self, parcel: &ParcelId) {
        if !self.logged.remove(parcel) {
            self.next.push(parcel.clone());
        }
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.next.is_empty()
    }

    /// The next parcels for the log.
    pub(super) fn take(&mut self) -> Option<Vec<ParcelId>> {
        let len = self.next.len().min(PARCELS_MAX);
        (len > 0).then(|| self.next.drain(..len).collect())
    }
}
