//! The members sorted along each hash ring, for tables that many simulated nodes share.
//!
//! A real node finds its ring neighbours by scanning its table, which needs no memory. In a simulation, the scans of
//! all nodes together would take a time that grows with the square of the cluster's size.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Record, Table};
use crate::hash::ring_position;
use crate::membership::member::MemberId;

/// The positions and slots of all records, sorted for each of the two rings.
#[derive(Debug)]
pub(super) struct RingOrder([Vec<(u128, u32)>; 2]);

impl Table {
    /// Sorts the members along the rings. Clones of this table share the result.
    pub(crate) fn sort_rings(&mut self) {
        let rings = [0, 1].map(|ring| {
            let mut slots: Vec<_> = self
                .iter()
                .map(|(id, record)| (ring_position(ring, record.name.as_bytes()), id.index))
                .collect();
            slots.sort_unstable();
            slots
        });
        self.ring_order = Some(Arc::new(RingOrder(rings)));
    }

    /// Iterates once around a ring, beginning at `position`. Returns `None` unless the rings are
    /// [sorted](Self::sort_rings).
    pub(crate) fn walk_ring(
        &self,
        ring: usize,
        position: u128,
    ) -> Option<impl DoubleEndedIterator<Item = (MemberId, &Record)>> {
        let slots = self.ring_order.as_ref()?.0.get(ring)?;
        let (before, after) = slots.split_at(slots.partition_point(|&(other, _)| other < position));
        Some(after.iter().chain(before).map(|&(_, index)| (self.id_of(index), self.record(index))))
    }
}
