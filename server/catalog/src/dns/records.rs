//! Lookup of records by name.

use std::collections::BTreeSet;
use std::net::IpAddr;

use simple_dns::{QTYPE, TYPE};

use super::queried_name::QueriedName;
use super::weighted_order::weighted_order;
use super::zone::{Target, Zone};
use crate::{Health, Host, Instance, Resource};

/// A resource record of the zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DnsRecord {
    /// A or AAAA record.
    Addr(IpAddr),
    /// A or AAAA record from another server, with the time to live that it allows.
    ForeignAddr { addr: IpAddr, ttl: u32 },
    /// SRV record.
    Service { weight: u16, port: u16, target: Target },
    /// CNAME record.
    Alias(String),
    /// PTR record.
    Pointer(String),
    /// TXT record.
    Text(String),
    /// NS record.
    NameServer(Target),
    /// SOA record. Also sent with responses without records, for negative caching.
    StartOfAuthority { server: String, postmaster: String, serial: u32 },
}

impl DnsRecord {
    /// Host that the client would look up next. Its address is added to the response.
    pub(super) const fn target(&self) -> Option<&Target> {
        match self {
            Self::Service { target, .. } | Self::NameServer(target) => Some(target),
            _ => None,
        }
    }
}

/// Result of a lookup.
pub(super) enum LookupResult {
    /// The name does not exist (NXDOMAIN).
    Nothing,
    /// The name exists. The list is empty if it has no records of the requested type.
    Records(Vec<DnsRecord>),
    /// The name is an alias, and these aliases lead to a name that does not exist (NXDOMAIN, by RFC 6604, section 3).
    DanglingAlias(Vec<DnsRecord>),
}

impl Zone<'_> {
    /// Finds the records of a name. `None` if the name belongs to another domain. Returns at most one service more than
    /// `limit`, to show that the response is incomplete.
    pub(super) fn find(
        &self,
        subject: &QueriedName,
        record_type: QTYPE,
        limit: usize,
        seed: u64,
    ) -> Option<LookupResult> {
        let host_target =
            |host: Option<&Host>| host.map(|host| self.host_records(host, record_type));
        let found = match subject {
            QueriedName::OtherDomain => return None,
            QueriedName::Reverse(addr) => {
                let names = self.names_at(*addr);
                if names.is_empty() {
                    return None;
                }
                let names = names.into_iter().filter(|_| matches_type(record_type, TYPE::PTR));
                Some(names.map(DnsRecord::Pointer).collect())
            }
            QueriedName::Domain => Some(self.own_records(record_type)),
            QueriedName::NameServer => host_target(self.own_host()),
            // The name exists even without a leader.
            QueriedName::Leader => {
                Some(host_target(self.leader.and_then(|name| self.host(name))).unwrap_or_default())
            }
            QueriedName::Datacenter(name) => self.has_datacenter(name).then(Vec::new),
            QueriedName::Intermediate => Some(Vec::new()),
            QueriedName::Services { datacenter, selectors } => {
                // A service owns its name even while all of its instances are critical. Otherwise another team could
                // attract the service's clients, with a tag and a shorter name that spell the same labels.
                let is_registered =
                    |name: &str| self.catalog.named(name, Health::Critical).iter().next().is_some();
                let selector = selectors.iter().find(|it| is_registered(&it.name));
                let found = selector.map(|it| self.services(datacenter, it, limit, seed));
                let found = found.filter(|found| !found.is_empty());
                found.map(|found| self.service_records(&found, record_type, limit, seed))
            }
            QueriedName::Node { datacenter, name } => {
                let datacenter = self.datacenter(datacenter);
                host_target(self.host(name).filter(|host| host.is_in(datacenter)))
                    .or_else(|| self.has_node_below(name, datacenter).then(Vec::new))
            }
            QueriedName::Address(addr) => Some(address(*addr, record_type).into_iter().collect()),
            QueriedName::Unknown => None,
        };
        Some(found.map_or(LookupResult::Nothing, LookupResult::Records))
    }

    /// Records of the domain itself.
    fn own_records(&self, record_type: QTYPE) -> Vec<DnsRecord> {
        let start_of_authority =
            matches_type(record_type, TYPE::SOA).then(|| self.start_of_authority());
        let server =
            matches_type(record_type, TYPE::NS).then(|| DnsRecord::NameServer(self.server()));
        start_of_authority.into_iter().chain(server).collect()
    }

    pub(super) fn start_of_authority(&self) -> DnsRecord {
        // Serial numbers wrap around at 32 bits.
        let serial =
            u32::try_from(self.catalog.index(Resource::Everything) % (1 << 32)).unwrap_or_default();
        let postmaster = format!("hostmaster.{}", self.settings.domain);
        DnsRecord::StartOfAuthority { server: self.server().name, postmaster, serial }
    }

    /// Records of services without duplicates, in weighted random order. With distances, near ones come first.
    fn service_records(
        &self,
        found: &[&Instance],
        record_type: QTYPE,
        limit: usize,
        seed: u64,
    ) -> Vec<DnsRecord> {
        let order = weighted_order(found.iter().map(|found| found.service.weight()), seed);
        let mut drawn: Vec<_> = order.map(|position| found[position]).collect();
        if let Some(distances) = self.distances {
            // The sort is stable, so that instances at the same distance share the load.
            drawn.sort_by_cached_key(|it| distances.to(&it.host.name).unwrap_or(u32::MAX));
        }
        let drawn = drawn.iter().copied();
        if record_type == QTYPE::TYPE(TYPE::SRV) {
            let mut seen = BTreeSet::new();
            let services = drawn.filter_map(|found| {
                let (weight, port) = (found.service.weight(), found.service.port);
                let target = self.service_target(found)?;
                let is_new = seen.insert((target.name.clone(), port));
                is_new.then_some(DnsRecord::Service { weight, port, target })
            });
            return services.take(limit + 1).collect();
        }
        let mut seen = BTreeSet::new();
        let addrs = drawn.clone().filter_map(Instance::addr).filter(|addr| seen.insert(*addr));
        let records: Vec<_> =
            addrs.filter_map(|addr| address(addr, record_type)).take(limit + 1).collect();
        // A name can have a single CNAME record, and no other records beside.
        if takes_alias(record_type) && found.iter().all(|found| found.addr().is_none()) {
            let targets = drawn.filter_map(|found| self.service_target(found));
            return targets.map(|target| DnsRecord::Alias(target.name)).take(1).collect();
        }
        records
    }

    fn host_records(&self, host: &Host, record_type: QTYPE) -> Vec<DnsRecord> {
        let Some(addr) = host.addr.ip() else {
            let target = self.host_target(host).filter(|_| takes_alias(record_type));
            return target.map(|target| DnsRecord::Alias(target.name)).into_iter().collect();
        };
        let notes = host.tags.iter().filter(|_| matches_type(record_type, TYPE::TXT));
        let notes = notes.map(|(key, value)| DnsRecord::Text(format!("{key}={value}")));
        address(addr, record_type).into_iter().chain(notes).collect()
    }
}

/// Whether an alias answers a query for this type.
fn takes_alias(record_type: QTYPE) -> bool {
    [TYPE::A, TYPE::AAAA, TYPE::CNAME].into_iter().any(|of| matches_type(record_type, of))
}

fn matches_type(record_type: QTYPE, of: TYPE) -> bool {
    record_type == QTYPE::ANY || record_type == QTYPE::TYPE(of)
}

/// Address record, if the query asks for its type.
fn address(addr: IpAddr, record_type: QTYPE) -> Option<DnsRecord> {
    let of = if addr.is_ipv4() { TYPE::A } else { TYPE::AAAA };
    matches_type(record_type, of).then_some(DnsRecord::Addr(addr))
}
