//! Passes on the changes of the seeds that were given as host names.
//!
//! If an address disappears from its name while a join waits for it, the node forgets the address only after that join has ended.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use rumormill::{Node, SEEDS_MAX};
use rumormill_cluster::{Protocols, Time};
use rumormill_net::{LookupJob, SeedNames};

/// The named seeds of one member.
#[derive(Debug, Default)]
pub(crate) struct Seeds {
    pub(crate) names: SeedNames,
    /// Addresses that have disappeared from their name, but for which a join is still waiting.
    unlisted: BTreeSet<SocketAddr>,
}

impl Seeds {
    /// Starts the lookups that are due, and passes the results of finished lookups to the node. Returns whether the node
    /// may have new output.
    pub(crate) fn poll(
        &mut self,
        protocols: &mut Protocols,
        node: &mut Node,
        time: Time,
        spawn: &dyn Fn(LookupJob),
    ) -> bool {
        let changes = self.names.poll(node, time.now, spawn).unwrap_or_default();
        let Self { names, unlisted } = self;
        unlisted.extend(changes.forget);
        unlisted.retain(|&seed| !names.contains(seed) && !protocols.forget_seed(node, seed));
        for &seed in changes.join.iter().take(SEEDS_MAX) {
            protocols.add_seed(node, time, seed);
        }
        !changes.join.is_empty()
    }
}
