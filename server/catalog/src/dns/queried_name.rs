//! Meaning of the names of a zone, as in Consul.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::Domain;

/// Labels that can be followed by the name of a datacentre.
const KINDS: [&str; 3] = ["service", "node", "addr"];

/// Meaning of a name. Labels are in lowercase. An empty datacentre stands for that of the answering node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum QueriedName {
    /// A name of another domain.
    OtherDomain,
    /// Reverse lookup of an address.
    Reverse(IpAddr),
    /// The domain itself.
    Domain,
    /// The name server, that is, the answering node.
    NameServer,
    /// The current leader.
    Leader,
    /// A datacentre itself.
    Datacenter(String),
    /// An intermediate name without records, such as `service.consul`: longer names exist below it.
    Intermediate,
    /// Services. If labels contain dots, a name can be split in several ways; the selectors are ordered by the
    /// length of the service's name, the longest first.
    Services { datacenter: String, selectors: Vec<ServiceSelector> },
    /// A node.
    Node { datacenter: String, name: String },
    /// An address in hexadecimal digits.
    Address(IpAddr),
    /// A name that cannot exist in this zone.
    Unknown,
}

/// Service name and required tag. An empty tag matches all services.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ServiceSelector {
    pub(super) name: String,
    pub(super) tag: String,
}

impl QueriedName {
    /// Parses a lowercase name without a trailing dot.
    pub(super) fn parse(name: &str, domain: &Domain) -> Self {
        if let Some(addr) = reverse(name) {
            return Self::Reverse(addr);
        }
        let Some(inner) = name.strip_suffix(domain.as_str()) else { return Self::OtherDomain };
        if inner.is_empty() {
            return Self::Domain;
        }
        let Some(inner) = inner.strip_suffix('.') else { return Self::OtherDomain };
        let words: Vec<&str> = inner.split('.').collect();
        if let Some(at) = words.iter().rposition(|word| KINDS.contains(word)) {
            return Self::parse_kind(words[at], &words[..at], datacenter(&words[at + 1..]));
        }
        // RFC 2782 names such as `_web._tcp` need no label `service`.
        if let Some(at) = words.iter().rposition(|word| word.starts_with('_')) {
            return Self::parse_kind("service", &words[..=at], datacenter(&words[at + 1..]));
        }
        match &words[..] {
            ["leader"] => Self::Leader,
            ["ns"] => Self::NameServer,
            ["dc"] => Self::Intermediate,
            words => Self::Datacenter(datacenter(words)),
        }
    }

    fn parse_kind(kind: &str, words: &[&str], datacenter: String) -> Self {
        match (kind, words) {
            (_, []) => Self::Intermediate,
            ("addr", [hex]) => address(hex).map_or(Self::Unknown, Self::Address),
            ("addr", _) => Self::Unknown,
            ("node", _) => Self::Node { datacenter, name: words.join(".") },
            // `_tcp` alone is an intermediate name.
            (_, [word]) if word.starts_with('_') => Self::Intermediate,
            _ => Self::Services { datacenter, selectors: selectors(words) },
        }
    }
}

/// Parses the labels after a kind as a datacentre, such as `dc1`, `dc1.dc` or `us.east`. Without labels the name is empty.
fn datacenter(words: &[&str]) -> String {
    match words {
        [name @ .., "dc"] if !name.is_empty() => name.join("."),
        name => name.join("."),
    }
}

/// Returns whether a datacentre's name keeps its meaning in a queried name. A datacentre called `node` does not.
pub(super) fn is_unambiguous(datacenter: &str) -> bool {
    let is_kind = |label: &str| KINDS.iter().any(|kind| label.eq_ignore_ascii_case(kind));
    !datacenter.split('.').any(is_kind)
        && datacenter.rsplit_once('.').is_none_or(|(_, last)| !last.eq_ignore_ascii_case("dc"))
}

fn selectors(words: &[&str]) -> Vec<ServiceSelector> {
    if let [name, tag] = words
        && let (Some(name), Some(tag)) = (name.strip_prefix('_'), tag.strip_prefix('_'))
    {
        let tag = if tag == "tcp" { "" } else { tag };
        return vec![ServiceSelector { name: name.to_owned(), tag: tag.to_owned() }];
    }
    let split =
        |at: usize| ServiceSelector { name: words[at..].join("."), tag: words[..at].join(".") };
    (0..words.len()).map(split).collect()
}

/// Parses an address from 8 or 32 hexadecimal digits.
fn address(hex: &str) -> Option<IpAddr> {
    if !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    match hex.len() {
        8 => Some(Ipv4Addr::from(u32::from_str_radix(hex, 16).ok()?).into()),
        32 => Some(Ipv6Addr::from(u128::from_str_radix(hex, 16).ok()?).into()),
        _ => None,
    }
}

/// Formats an address as hexadecimal digits.
pub(super) fn hex(addr: IpAddr) -> String {
    match addr {
        IpAddr::V4(addr) => format!("{:08x}", addr.to_bits()),
        IpAddr::V6(addr) => format!("{:032x}", addr.to_bits()),
    }
}

/// Parses a name for reverse lookup, such as `1.0.0.10.in-addr.arpa`.
fn reverse(name: &str) -> Option<IpAddr> {
    if let Some(numbers) = name.strip_suffix(".in-addr.arpa") {
        let numbers: Vec<&str> = numbers.rsplit('.').collect();
        return numbers.join(".").parse::<Ipv4Addr>().ok().map(IpAddr::V4);
    }
    let digits = name.strip_suffix(".ip6.arpa")?;
    let are_digits = digits.split('.').all(|digit| digit.len() == 1);
    let digits: String = digits.rsplit('.').collect();
    let addr = address(&digits).filter(|_| are_digits)?;
    (digits.len() == 32).then_some(addr.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subject(name: &str) -> QueriedName {
        QueriedName::parse(name, &Domain::default())
    }

    fn services(datacenter: &str, selectors: &[(&str, &str)]) -> QueriedName {
        let selector = |&(tag, name): &(&str, &str)| ServiceSelector {
            name: name.to_owned(),
            tag: tag.to_owned(),
        };
        let selectors = selectors.iter().map(selector).collect();
        QueriedName::Services { datacenter: datacenter.to_owned(), selectors }
    }

    #[test]
    fn services_are_named_as_consul_names_them() {
        for (name, expected) in [
            ("web.service.consul", services("", &[("", "web")])),
            ("web.service.dc2.consul", services("dc2", &[("", "web")])),
            ("web.service.dc2.dc.consul", services("dc2", &[("", "web")])),
            ("v2.web.service.consul", services("", &[("", "v2.web"), ("v2", "web")])),
            ("_web._tcp.service.consul", services("", &[("", "web")])),
            ("_web._tcp.consul", services("", &[("", "web")])),
            ("_web._v2.dc2.consul", services("dc2", &[("v2", "web")])),
            ("a.b.c.service.consul", services("", &[("", "a.b.c"), ("a", "b.c"), ("a.b", "c")])),
        ] {
            assert_eq!(subject(name), expected, "{name}");
        }
    }

    #[test]
    fn names_of_nodes_addresses_and_parent_domains_are_recognised() {
        let node = |name: &str, datacenter: &str| QueriedName::Node {
            datacenter: datacenter.to_owned(),
            name: name.to_owned(),
        };
        for (name, expected) in [
            ("consul", QueriedName::Domain),
            ("leader.consul", QueriedName::Leader),
            ("ns.consul", QueriedName::NameServer),
            ("dc2.consul", QueriedName::Datacenter("dc2".to_owned())),
            ("service.consul", QueriedName::Intermediate),
            ("node.dc1.consul", QueriedName::Intermediate),
            ("_tcp.service.consul", QueriedName::Intermediate),
            ("ada.node.consul", node("ada", "")),
            ("ada.b.node.dc2.consul", node("ada.b", "dc2")),
            ("ada.node.us.east.dc.consul", node("ada", "us.east")),
            ("7f000001.addr.dc1.consul", QueriedName::Address(Ipv4Addr::LOCALHOST.into())),
            ("7f00000.addr.consul", QueriedName::Unknown),
            ("+f000001.addr.consul", QueriedName::Unknown),
            ("example.org", QueriedName::OtherDomain),
            ("notconsul", QueriedName::OtherDomain),
            ("", QueriedName::OtherDomain),
            ("4.3.2.1.in-addr.arpa", QueriedName::Reverse(Ipv4Addr::new(1, 2, 3, 4).into())),
            ("3.2.1.in-addr.arpa", QueriedName::OtherDomain),
        ] {
            assert_eq!(subject(name), expected, "{name}");
        }
        let loopback = format!("1.{}ip6.arpa", "0.".repeat(31));
        assert_eq!(subject(&loopback), QueriedName::Reverse(Ipv6Addr::LOCALHOST.into()));
        assert_eq!(subject(&loopback[2..]), QueriedName::OtherDomain);
        for addr in ["10.0.0.1", "2001:db8::1"] {
            let addr = addr.parse().unwrap();
            assert_eq!(address(&hex(addr)), Some(addr));
        }
    }
}
