//! Services of all live nodes, as seen by one node at one moment.

use core::fmt;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use kv_cow_map::{SharedMap, Versioned};

use crate::index::{IndexTable, Resource};
use crate::record::ExternalNode;
use crate::service::{Check, Health, Service};

/// Address of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum HostAddress {
    /// IP address, in its canonical form.
    Ip(IpAddr),
    /// Host name. Only external nodes have one.
    Name(String),
}

impl HostAddress {
    /// IP address. `None` for a host name.
    #[must_use]
    pub const fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Ip(ip) => Some(*ip),
            Self::Name(_) => None,
        }
    }
}

impl fmt::Display for HostAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(ip) => ip.fmt(f),
            Self::Name(name) => f.write_str(name),
        }
    }
}

/// A live member, or an external node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// Node name.
    pub name: String,
    /// Address.
    pub addr: HostAddress,
    /// Tags announced by the node.
    pub tags: BTreeMap<String, String>,
    /// Further addresses of an external node.
    pub tagged_addresses: BTreeMap<String, String>,
    /// Member at which this external node was registered. `None` for a member.
    pub registered_at: Option<String>,
    /// Whether the steady view excludes the member. Its services are then [a last resort](prefer_steady).
    pub is_excluded: bool,
}

/// Tag that holds the node's datacentre.
pub const DATACENTER: &str = "dc";
/// Datacentre of nodes without the tag.
pub const DATACENTER_DEFAULT: &str = "dc1";

impl Host {
    /// Creates the host of a member.
    #[must_use]
    pub fn member(name: &str, addr: IpAddr, tags: BTreeMap<String, String>) -> Self {
        let (name, addr) = (name.to_owned(), HostAddress::Ip(addr.to_canonical()));
        Self {
            name,
            addr,
            tags,
            tagged_addresses: BTreeMap::new(),
            registered_at: None,
            is_excluded: false,
        }
    }

    pub(crate) fn external(node: &ExternalNode, registered_at: &str) -> Self {
        let ip = node.address.parse().map(|ip: IpAddr| HostAddress::Ip(ip.to_canonical()));
        Self {
            name: node.name.clone(),
            addr: ip.unwrap_or_else(|_| HostAddress::Name(node.address.clone())),
            tags: node.meta.clone(),
            tagged_addresses: node.tagged_addresses.clone(),
            registered_at: Some(registered_at.to_owned()),
            is_excluded: false,
        }
    }

    /// Datacentre of the node: its tag `dc`, by default `dc1`.
    #[must_use]
    pub fn datacenter(&self) -> &str {
        self.tags.get(DATACENTER).map_or(DATACENTER_DEFAULT, String::as_str)
    }

    /// Returns whether the node is in a datacentre. Case-insensitive.
    #[must_use]
    pub fn is_in(&self, datacenter: &str) -> bool {
        self.datacenter().eq_ignore_ascii_case(datacenter)
    }
}

/// Services of a node, by id.
pub type Services = SharedMap<String, Arc<Service>>;

/// A node with its services.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Name, address and tags.
    pub host: Arc<Host>,
    /// Services registered at the node.
    pub services: Arc<Services>,
    /// Checks that belong to no service.
    pub checks: Vec<Check>,
}

/// A service together with the node that runs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    /// Node that runs the service.
    pub host: Arc<Host>,
    /// Registered service.
    pub service: Arc<Service>,
}

/// Sort key of instances: the healthiest first, then by host and id.
pub(crate) type Rank = (Health, String, String);

impl Instance {
    pub(crate) fn rank(&self) -> Rank {
        (self.service.health(), self.host.name.clone(), self.service.id.clone())
    }
}

/// Removes the instances on excluded members from the result of a lookup, provided that another instance passes.
///
/// An instance on a sick member is better than none. Call this function last, after every filter of the client: a
/// healthy replica is no substitute for the only instance with the tag `primary`, or the only one in a datacentre.
pub fn prefer_steady<T>(found: &mut Vec<T>, instance_of: impl Fn(&T) -> &Instance) {
    let is_steady = |it: &T| !instance_of(it).host.is_excluded;
    if found.iter().any(|it| is_steady(it) && instance_of(it).service.health() == Health::Passing) {
        found.retain(is_steady);
    }
}

/// All services of one name.
pub(crate) type NamedServices = SharedMap<Rank, Instance>;

impl Versioned for Instance {}

/// Services of one name, the healthiest first, then by host and id.
#[derive(Clone, Copy, Debug, Default)]
pub struct Instances<'a> {
    all: Option<&'a SharedMap<Rank, Instance>>,
    len: usize,
}

impl<'a> Instances<'a> {
    fn of(all: &'a SharedMap<Rank, Instance>, worst: Health) -> Self {
        Self { all: Some(all), len: all.partition_point(|(health, ..)| *health <= worst) }
    }

    /// Number of services.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no services.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the services that a lookup without filters lists. See [`prefer_steady`].
    #[must_use]
    pub fn listed(&self) -> Vec<&'a Instance> {
        let mut found = self.iter().collect();
        prefer_steady(&mut found, |it: &&Instance| *it);
        found
    }

    /// The services, healthiest first.
    pub fn iter(&self) -> impl Iterator<Item = &'a Instance> + use<'a> {
        self.all.into_iter().flat_map(SharedMap::values).take(self.len)
    }
}

/// Immutable snapshot of all live nodes. A change publishes a new snapshot that shares all unchanged parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    /// Sequence number of this snapshot at this node.
    pub generation: u64,
    /// Nodes by name.
    pub nodes: SharedMap<String, Arc<Node>>,
    /// Services by lowercase name.
    pub(crate) named: SharedMap<String, Arc<NamedServices>>,
    pub(crate) indexes: IndexTable,
}

impl Catalog {
    /// Returns whether the catalog is complete enough to answer queries. A node that has just started shows no nodes,
    /// not even itself, until other members have sent their services.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// Services of a name with health `worst` or better. Case-insensitive.
    #[must_use]
    pub fn named(&self, name: &str, worst: Health) -> Instances<'_> {
        let named = self.named.get(&name.to_lowercase());
        named.map(|named| Instances::of(named, worst)).unwrap_or_default()
    }

    /// Modify index of a resource. Each change of the resource raises the index, so a blocking query misses no change.
    #[must_use]
    pub fn index(&self, resource: Resource<'_>) -> u64 {
        self.indexes.get(resource)
    }

    /// Node of a name. Case-insensitive.
    #[must_use]
    pub fn node(&self, name: &str) -> Option<&Arc<Node>> {
        let alike = || self.nodes.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        self.nodes.get(name).or_else(|| alike().map(|(_, node)| node))
    }

    /// Services grouped by lowercase name. No group is empty.
    pub fn names(&self) -> impl Iterator<Item = Instances<'_>> {
        self.named.values().map(|named| Instances::of(named, Health::Critical))
    }
}
