//! Names and addresses of nodes and services in the zone.

use core::fmt::Debug;
use std::collections::BTreeSet;
use std::net::IpAddr;

use super::domain::{Settings, is_host};
use super::queried_name::{ServiceSelector, hex, is_unambiguous};
use crate::{Catalog, Health, Host, HostAddress, Instance, prefer_steady};

/// Oversampling factor: services sampled per record that fits a response. Several services may share an address.
const SAMPLE_FACTOR: usize = 2;

/// A catalog as a DNS zone.
#[derive(Clone, Copy, Debug)]
pub struct Zone<'a> {
    /// Catalog that answers are taken from.
    pub catalog: &'a Catalog,
    /// Domain, TTL and forwarding.
    pub settings: &'a Settings,
    /// Name of the current leader, if any.
    pub leader: Option<&'a str>,
    /// Distances from the client's node, by which services are sorted. `None`: by weights alone.
    pub distances: Option<&'a dyn Distances>,
}

/// Distances from one node to the others.
pub trait Distances: Debug {
    /// Distance to a node, in a unit so coarse that neighbours are equally far. `None` if it is unknown.
    fn to(&self, node: &str) -> Option<u32>;
}

/// Host name and address of a node or service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    /// Host name in DNS.
    pub(super) name: String,
    /// Address. `None` if the name belongs to another domain.
    pub(super) addr: Option<IpAddr>,
}

impl Target {
    /// `None` if resolvers would reject the host name.
    fn named(name: &str) -> Option<Self> {
        let name = name.strip_suffix('.').unwrap_or(name);
        is_host(name).then(|| Self { name: name.to_owned(), addr: None })
    }
}

impl<'a> Zone<'a> {
    /// The answering node.
    pub(super) fn own_host(&self) -> Option<&'a Host> {
        self.host(&self.settings.own)
    }

    pub(super) fn host(&self, name: &str) -> Option<&'a Host> {
        self.catalog.node(name).map(|node| &*node.host)
    }

    /// Returns whether a datacentre has this name, or a name below it.
    pub(super) fn has_datacenter(&self, name: &str) -> bool {
        let mut hosts = self.catalog.nodes.values().map(|node| &node.host);
        hosts.any(|host| host.is_in(name) || is_below(host.datacenter(), name))
    }

    /// Returns whether a node's name is below `name`, as `db.example.org` is below `org`. The shorter name must exist
    /// then, because resolvers conclude from NXDOMAIN that nothing exists below a name (RFC 8020).
    pub(super) fn has_node_below(&self, name: &str, datacenter: &str) -> bool {
        let mut hosts = self.catalog.nodes.values().map(|node| &node.host);
        hosts.any(|host| is_below(&host.name, name) && host.is_in(datacenter))
    }

    /// Resolves an empty datacentre name to that of the answering node.
    pub(super) fn datacenter<'b>(&'b self, name: &'b str) -> &'b str {
        if name.is_empty() { self.own_host().map_or(name, Host::datacenter) } else { name }
    }

    /// Non-critical instances of a service with the given tag. If there are very many, returns a random sample of
    /// more than `limit`.
    pub(super) fn services(
        &self,
        datacenter_name: &str,
        selector: &ServiceSelector,
        limit: usize,
        seed: u64,
    ) -> Vec<&'a Instance> {
        let ServiceSelector { name, tag } = selector;
        let datacenter_name = self.datacenter(datacenter_name);
        let has_tag = |found: &Instance| {
            tag.is_empty() || found.service.tags.iter().any(|own| own.eq_ignore_ascii_case(tag))
        };
        let is_selected = |found: &&Instance| found.host.is_in(datacenter_name) && has_tag(found);
        let all = self.catalog.named(name, Health::Warning);
        let step = all.len() / (SAMPLE_FACTOR * limit.max(1));
        // No sampling when sorting by distance: a sample might omit the nearest instance.
        if step > 1 && self.distances.is_none() {
            let first = usize::try_from(seed % step as u64).unwrap_or_default();
            let sample = all.iter().skip(first).step_by(step);
            let mut some: Vec<_> = sample.filter(is_selected).collect();
            prefer_steady(&mut some, |it| *it);
            // If excluded instances remain, the sample may just have missed the instances that pass.
            if some.len() > limit && !some.iter().any(|it| it.host.is_excluded) {
                return some;
            }
        }
        let mut found: Vec<_> = all.iter().filter(is_selected).collect();
        prefer_steady(&mut found, |it| *it);
        found
    }

    /// Host name and address of a node. If resolvers would reject the node's name, the name is made of its address.
    /// `None` for an external node with an invalid host name.
    pub(super) fn host_target(&self, host: &Host) -> Option<Target> {
        let addr = match &host.addr {
            HostAddress::Ip(addr) => *addr,
            HostAddress::Name(name) => return Target::named(name),
        };
        let (datacenter, domain) = (host.datacenter(), &self.settings.domain);
        let name = format!("{}.node.{datacenter}.{domain}", host.name);
        let name = if is_host(&name) && is_unambiguous(datacenter) {
            name
        } else {
            self.address_name(host, addr)
        };
        Some(Target { name, addr: Some(addr) })
    }

    /// Host name and address of a service. `None` if the service has an invalid address.
    pub(super) fn service_target(&self, found: &Instance) -> Option<Target> {
        match ServiceAddress::new(found) {
            ServiceAddress::Host => self.host_target(&found.host),
            ServiceAddress::Addr(addr) => {
                Some(Target { name: self.address_name(&found.host, addr), addr: Some(addr) })
            }
            ServiceAddress::Named(name) => Target::named(name),
        }
    }

    /// Name server of the domain.
    pub(super) fn server(&self) -> Target {
        let addr = self.own_host().and_then(|own| own.addr.ip());
        Target { name: format!("ns.{}", self.settings.domain), addr }
    }

    fn address_name(&self, host: &Host, addr: IpAddr) -> String {
        let (hex, datacenter, domain) = (hex(addr), host.datacenter(), &self.settings.domain);
        let name = format!("{hex}.addr.{datacenter}.{domain}");
        // A tag may hold any text, but clients must be able to resolve the target of an SRV record.
        if is_host(&name) && is_unambiguous(datacenter) {
            name
        } else {
            format!("{hex}.addr.{domain}")
        }
    }

    /// Names for the reverse lookup of an address: those of nodes, otherwise those of services.
    pub(super) fn names_at(&self, addr: IpAddr) -> Vec<String> {
        let hosts = self.catalog.nodes.values().map(|node| &node.host);
        let hosts = hosts.filter(|host| host.addr.ip() == Some(addr));
        let hosts: Vec<_> = hosts.filter_map(|host| Some(self.host_target(host)?.name)).collect();
        if !hosts.is_empty() {
            return hosts;
        }
        let found = self.catalog.names().flat_map(|found| found.iter());
        let found = found.filter(|found| found.addr() == Some(addr));
        let domain = &self.settings.domain;
        let name = |found: &Instance| {
            format!("{}.service.{}.{domain}", found.service.name, found.host.datacenter())
        };
        let names: BTreeSet<_> = found.map(name).filter(|name| is_host(name)).collect();
        names.into_iter().collect()
    }
}

/// Returns whether `name` consists of some labels in front of `parent`, in any letter case.
fn is_below(name: &str, parent: &str) -> bool {
    let dot_at = name.len().checked_sub(parent.len() + 1);
    let end = dot_at.and_then(|at| name.get(at..)?.strip_prefix('.'));
    end.is_some_and(|end| end.eq_ignore_ascii_case(parent))
}

/// Address in a service definition.
enum ServiceAddress<'a> {
    /// The address of the node.
    Host,
    Addr(IpAddr),
    Named(&'a str),
}

impl<'a> ServiceAddress<'a> {
    fn new(found: &'a Instance) -> Self {
        let address = found.service.address.as_deref().unwrap_or_default();
        match address.parse::<IpAddr>().map(|addr| addr.to_canonical()) {
            // The service listens on all addresses of its node.
            Ok(addr) if addr.is_unspecified() => Self::Host,
            Ok(addr) => Self::Addr(addr),
            Err(_) if address.is_empty() => Self::Host,
            Err(_) => Self::Named(address),
        }
    }
}

impl Instance {
    /// IP address of the service. `None` if the service has a host name.
    pub(super) fn addr(&self) -> Option<IpAddr> {
        match ServiceAddress::new(self) {
            ServiceAddress::Host => self.host.addr.ip(),
            ServiceAddress::Addr(addr) => Some(addr),
            ServiceAddress::Named(_) => None,
        }
    }
}
