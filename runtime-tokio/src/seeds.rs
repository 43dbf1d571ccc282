//! Tracks the seeds through which the node is trying to join.
//!
//! A node retries at most [`SEEDS_MAX`] seeds. It reports no event for a seed that it has rejected or forgotten, so a
//! `join` call that waited for such a seed would hang. This module prevents that in two ways. It evicts the oldest seed
//! to make room for a new one, and it never evicts a seed for which a call is still waiting.
//!
//! The module also passes on the changes of the seeds that were given as host names. If an address disappears from its
//! name while a call waits for it, the node forgets the address only after that call has ended.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use rumormill::{Instant, Node, SEEDS_MAX};
use rumormill_net::{LookupJob, SeedNames};

/// Reference-counted address of a seed. A waiting `join` call holds a clone, which protects the seed from eviction.
pub(crate) type SeedLease = Arc<SocketAddr>;

/// The seeds of one member.
#[derive(Debug, Default)]
pub(crate) struct Seeds {
    /// The latest seeds, oldest first. Some may have answered since.
    leases: Vec<SeedLease>,
    /// The seeds that were given as text.
    pub(crate) names: SeedNames,
    /// Addresses that have disappeared from their name, but for which a call is still waiting.
    unlisted: BTreeSet<SocketAddr>,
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

    /// Starts the lookups that are due, and passes the results of finished lookups to the node. Returns whether the node
    /// may have new output.
    pub(crate) fn poll(
        &mut self,
        node: &mut Node,
        now: Instant,
        spawn: &dyn Fn(LookupJob),
    ) -> bool {
        let changes = self.names.poll(node, now, spawn).unwrap_or_default();
        let Self { leases, names, unlisted } = self;
        unlisted.extend(changes.forget);
        unlisted.retain(|&seed| !names.contains(seed) && !forget(leases, node, seed));
        for &seed in changes.join.iter().take(SEEDS_MAX) {
            self.add(node, now, seed);
        }
        !changes.join.is_empty()
    }
}

/// Makes the node give up on a seed. Returns `false`, and does nothing, while a call waits for the seed.
fn forget(leases: &mut Vec<SeedLease>, node: &mut Node, seed: SocketAddr) -> bool {
    if leases.iter().any(|lease| **lease == seed && Arc::strong_count(lease) > 1) {
        return false;
    }
    leases.retain(|lease| **lease != seed);
    node.forget_seeds(&[seed]);
    true
}
