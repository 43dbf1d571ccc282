//! Modify indexes, by which clients wait for changes: Consul's `X-Consul-Index`.
//!
//! Each node numbers the changes of its services. The index of a resource is the sum of the numbers over all writers,
//! plus 1 for each unnumbered change, such as the death of a node. So the index rises with each change, in any order of
//! changes. Nodes that have missed changes catch up by [`IndexExchange`](crate::replication::IndexExchange).

use core::hash::Hasher as _;

use kv_cow_map::SharedMap;
use siphasher::sip::SipHasher13;

/// Maximum increase of an index per change, so that no peer can cause an overflow.
const STEP_MAX: u64 = 1 << 32;
/// Number of slots for the resources that have no name.
const FIXED_SLOTS: u16 = 3;

/// Part of the catalog with a separate index. Names are case-insensitive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The whole catalog.
    Everything,
    /// The set of nodes, with their addresses and tags.
    Hosts,
    /// The set of names and tags of services.
    Names,
    /// The services of a name, whether or not there are any.
    Service(&'a str),
    /// A node with its services, live or not.
    Node(&'a str),
}

impl Resource<'_> {
    /// Position in an [`IndexTable`]. Names are hashed, so that the table is bounded although no entry is ever removed.
    /// A collision only costs clients a spurious wake-up.
    fn slot(self) -> u16 {
        let (kind, name) = match self {
            Self::Everything => return 0,
            Self::Hosts => return 1,
            Self::Names => return 2,
            Self::Service(name) => (0, name),
            Self::Node(name) => (1, name),
        };
        // The key is fixed, because all nodes must compute the same value.
        let mut hash = SipHasher13::new();
        hash.write(&[kind]);
        hash.write(name.to_lowercase().as_bytes());
        let slot = hash.finish() % u64::from(u16::MAX - FIXED_SLOTS);
        FIXED_SLOTS + u16::try_from(slot).unwrap_or_default()
    }
}

/// Indexes of all resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct IndexTable {
    /// Added to all sums, so that indexes keep rising when all nodes restart: the start of the cluster's first node, in
    /// milliseconds since the Unix epoch. 0 while unknown.
    pub(crate) base: u64,
    /// Non-zero sums, by slot.
    pub(crate) sums: SharedMap<u16, u64>,
}

impl IndexTable {
    pub(crate) fn get(&self, resource: Resource<'_>) -> u64 {
        self.base.saturating_add(self.sum(resource.slot()))
    }

    pub(crate) fn sum(&self, slot: u16) -> u64 {
        self.sums.get(&slot).copied().unwrap_or_default()
    }

    /// Raises the index of a resource by `step`, at least by 1.
    pub(crate) fn raise(&mut self, resource: Resource<'_>, step: u64) {
        let slot = resource.slot();
        self.sums.insert(slot, self.sum(slot).saturating_add(step.clamp(1, STEP_MAX)));
    }
}
