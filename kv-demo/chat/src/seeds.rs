//! Tracks the addresses that a chat member has got from the names of its seeds.
//!
//! The node dials its seeds for as long as it runs, to heal partitions. An address that has disappeared from its name
//! must therefore be forgotten, because a member of another cluster may get it next.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The addresses that the node has been given, by the position of their seed on the command line.
#[derive(Debug, Default)]
pub(crate) struct SeedAddresses(BTreeMap<usize, BTreeSet<SocketAddr>>);

impl SeedAddresses {
    /// Records that the node joins through these addresses of a seed.
    pub(crate) fn add(&mut self, seed: usize, addresses: &[SocketAddr]) {
        self.0.entry(seed).or_default().extend(addresses);
    }

    /// Returns whether the node still has an address of this seed.
    pub(crate) fn has_any(&self, seed: usize) -> bool {
        self.0.get(&seed).is_some_and(|addresses| !addresses.is_empty())
    }

    /// Records a successful lookup of a seed. Returns the addresses that no seed lists any more.
    pub(crate) fn take_unlisted(&mut self, seed: usize, listed: &[SocketAddr]) -> Vec<SocketAddr> {
        let known = self.0.entry(seed).or_default();
        let mut gone: Vec<_> =
            known.iter().copied().filter(|addr| !listed.contains(addr)).collect();
        known.retain(|addr| listed.contains(addr));
        gone.retain(|addr| self.0.values().all(|other| !other.contains(addr)));
        gone
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_forgotten_once_when_the_last_seed_stops_listing_it() {
        let [a, b, c] = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let mut addresses = SeedAddresses::default();
        addresses.add(0, &[a, b]);
        addresses.add(1, &[b]);
        assert_eq!(addresses.take_unlisted(0, &[a, b, c]), []);
        assert_eq!(addresses.take_unlisted(0, &[c]), [a]);
        assert!(!addresses.has_any(0) && addresses.has_any(1));
        assert_eq!(addresses.take_unlisted(1, &[c]), [b]);
        assert_eq!(addresses.take_unlisted(1, &[c]), []);
    }
}
