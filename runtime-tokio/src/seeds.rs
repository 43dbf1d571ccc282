//! Tracks the seeds through which the node is trying to join.
//!
//! A node retries at most [`SEEDS_MAX`] seeds. It reports no event for a seed that it has rejected or forgotten, so a
//! `join` call that waited for such a seed would hang. This module prevents that in two ways. It evicts the oldest seed
//! to make room for a new one, and it never evicts a seed for which a call is still waiting.
//!
//! The module also remembers which addresses came from which host name. An address that disappears from its name must be
//! forgotten, because a member of another cluster may get it next. That also holds for the names of an earlier call of
//! `join_hosts`. Their addresses stay seeds, like those of an earlier `join`, but only while the name still lists them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use rumormill::{Instant, Node, SEEDS_MAX};

/// Reference-counted address of a seed. A waiting `join` call holds a clone, which protects the seed from eviction.
pub(crate) type SeedLease = Arc<SocketAddr>;

/// The addresses of each host name. `None` means that the lookup of the name failed.
pub(crate) type HostAddresses = BTreeMap<String, Option<Vec<SocketAddr>>>;

/// Returns the addresses of all hosts.
pub(crate) fn addresses_of(hosts: &HostAddresses) -> BTreeSet<SocketAddr> {
    hosts.values().flatten().flatten().copied().collect()
}

/// The seeds of one member.
#[derive(Debug, Default)]
pub(crate) struct Seeds {
    /// The latest seeds, oldest first. Some may have answered since.
    leases: Vec<SeedLease>,
    /// The last known addresses of the host names that the member follows.
    hosts: HostAddresses,
    /// The host names of earlier calls, oldest first, each with those of its addresses that are still seeds.
    former_hosts: Vec<(String, Vec<SocketAddr>)>,
    /// Addresses that have disappeared from their name, but for which a call was still waiting at the last lookup.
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

    /// Returns the host names of earlier calls that still have addresses among the seeds.
    pub(crate) fn former_hosts(&self) -> Vec<String> {
        self.former_hosts.iter().map(|(host, _)| host.clone()).collect()
    }

    /// Records a lookup of former host names. The next call of `on_lookup` forgets the addresses that have disappeared.
    pub(crate) fn on_former_lookup(&mut self, hosts: &HostAddresses) {
        self.former_hosts.retain_mut(|(host, addresses)| {
            let Some(listed) = hosts.get(host) else { return true };
            // Unlike a current name, a former name loses its addresses if the lookup fails. It has probably been deleted.
            let listed = listed.as_deref().unwrap_or_default();
            self.unlisted.extend(addresses.extract_if(.., |addr| !listed.contains(addr)));
            !addresses.is_empty()
        });
    }

    /// Records a lookup of the current host names, and forgets the addresses that have disappeared. Returns the
    /// addresses that are new.
    pub(crate) fn on_lookup(
        &mut self,
        node: &mut Node,
        mut hosts: HostAddresses,
    ) -> BTreeSet<SocketAddr> {
        let known = addresses_of(&self.hosts);
        let mut unlisted = std::mem::take(&mut self.unlisted);
        for (host, addresses) in &mut hosts {
            let former = self.former_hosts.extract_if(.., |(former, _)| former == host).next();
            let before = self.hosts.remove(host).flatten().or(former.map(|(_, before)| before));
            match addresses {
                Some(_) => unlisted.extend(before.into_iter().flatten()),
                // A failed lookup does not tell which addresses are gone, so the name keeps the known ones.
                None => *addresses = before,
            }
        }
        let listed = addresses_of(&hosts);
        let replaced = std::mem::replace(&mut self.hosts, hosts).into_iter();
        self.former_hosts.extend(replaced.filter_map(|(host, addresses)| Some((host, addresses?))));
        // The node keeps no more seeds than this, and each name costs a lookup.
        let excess = self.former_hosts.len().saturating_sub(SEEDS_MAX);
        unlisted.extend(self.former_hosts.drain(..excess).flat_map(|(_, addresses)| addresses));
        let former = self.former_hosts.iter().flat_map(|(_, addresses)| addresses);
        let kept: BTreeSet<_> = former.chain(&listed).copied().collect();
        unlisted.retain(|&seed| !kept.contains(&seed) && !self.forget(node, seed));
        self.unlisted = unlisted;
        &listed - &known
    }

    /// Makes the node give up on a seed. Returns `false`, and does nothing, while a call waits for the seed.
    fn forget(&mut self, node: &mut Node, seed: SocketAddr) -> bool {
        if self.leases.iter().any(|lease| **lease == seed && Arc::strong_count(lease) > 1) {
            return false;
        }
        self.leases.retain(|lease| **lease != seed);
        node.forget_seeds(&[seed]);
        true
    }
}
