//! The leader numbers parcels in the order of arrival. A parcel arrives after those that its sender had seen, so the
//! total order is causal too.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::log::{Entry, Log, PARCELS_MAX};
use super::parcel_index::ParcelIndex;
use crate::multicast::parcel::ParcelId;

/// The parcels that a leader has to number.
#[derive(Debug)]
pub(super) struct Sequencer {
    pub(super) epoch: u64,
    /// Parcels that are in the log already and have not been received yet.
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
