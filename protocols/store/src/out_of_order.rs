//! Checksum of the writes that arrived out of order, ahead of missing writes from the same origin (writer).
//!
//! A version vector does not show such writes, so nodes compare this checksum in every status message. The checksum is
//! updated with each write, because recomputing it for every message would be too slow.

use crate::digest::hash_numbers;

/// Checksum for one origin.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OutOfOrderSum {
    sum: u64,
    count: usize,
}

impl OutOfOrderSum {
    pub(crate) fn add(&mut self, origin: u64, number: u64) {
        self.sum = self.sum.wrapping_add(hash_numbers([origin, number, 0, 0]));
        self.count += 1;
    }

    pub(crate) fn remove(&mut self, origin: u64, number: u64) {
        self.sum = self.sum.wrapping_sub(hash_numbers([origin, number, 0, 0]));
        self.count -= 1;
    }

    pub(crate) const fn sum(self) -> u64 {
        self.sum
    }

    pub(crate) const fn is_empty(self) -> bool {
        self.count == 0
    }
}
