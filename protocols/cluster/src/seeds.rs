//! Tracks the seeds through which the node is trying to join.
//!
//! A node retries at most [`SEEDS_MAX`] seeds. It reports no event for a seed that it has rejected or forgotten, so a
//! join that waited for such a seed would hang. This module prevents that in two ways. It evicts the oldest seed
//! to make room for a new one, and it never evicts a seed for which a join is still waiting.

use core::net::SocketAddr;
use std::sync::Arc;

use rumormill::{Instant, Node, SEEDS_MAX};

/// Reference-counted address of a seed. A waiting join holds a clone, which protects the seed from eviction.
pub(crate) type SeedLease = Arc<SocketAddr>;

/// The seeds of one member.
#[derive(Debug, Default)]
pub(crate) struct Seeds {
    /// The latest seeds, oldest first. Some may have answered since.
    leases: Vec<SeedLease>,
}

impl Seeds {
    /// Makes the node join through a seed. Returns `None` if the node has no room for the seed.
    pub(crate) fn add(
        &mut self,
        node: &mut Node,
        now: Instant,
        seed: SocketAddr,
    ) -> Option<SeedLease> {
        let known = self.leases.iter().position(|lease| **lease == seed);
        let lease = known.map_or_else(|| Arc::new(seed), |index| self.leases.remove(index));
        if self.leases.len() >= SEEDS_MAX {
            let oldest = self.leases.iter().position(|lease| Arc::strong_count(lease) == 1);
            node.stop_joining(oldest.map(|index| *self.leases.remove(index)).as_slice());
        }
        let refused_before = node.stats().seeds_refused;
        node.join(now, &[seed]);
        (node.stats().seeds_refused == refused_before).then(|| {
            self.leases.push(Arc::clone(&lease));
            lease
        })
    }

    /// Makes the node give up on a seed. Returns `false`, and does nothing, while a join waits for the seed.
    pub(crate) fn forget(&mut self, node: &mut Node, seed: SocketAddr) -> bool {
        if self.leases.iter().any(|lease| **lease == seed && Arc::strong_count(lease) > 1) {
            return false;
        }
        self.leases.retain(|lease| **lease != seed);
        node.forget_seeds(&[seed]);
        true
    }
}
