//! Selects an address by an interface, a subnet or a host name, so that one setting serves all hosts of a fleet.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use rumormill::IpNet;

use crate::error::StartError;
use crate::host_network::{
    HostAddress, can_bind, host_addresses, is_link_local, is_local_ip, is_transient,
    wait_for_network,
};

/// Maximum length of an interface's name in bytes.
const INTERFACE_LEN_MAX: usize = 15;

/// Usual beginnings of the names of interfaces. A digit follows them, as in `wg0` and `enp3s0`.
const INTERFACE_PREFIXES: [&str; 12] =
    ["eth", "eno", "ens", "enp", "wlan", "wlp", "bond", "br", "tun", "tap", "wg", "tailscale"];
/// Numbers that mean an alias after the name of an interface, because no service has such a port. A program that wants
/// any free port, which 0 means elsewhere, can name the interface's subnet instead.
const ALIAS_NUMBERS: std::ops::Range<u16> = 0..20;

/// An interface, a subnet or a host name, with an optional port: `eth1`, `192.168.56.0/24:7946` or `db1.example`.
#[derive(Clone, Debug)]
pub struct AddressSelector {
    text: String,
    /// The text without its port.
    place: String,
    port: Option<u16>,
    host_names: HostNames,
}

/// The host names that a selector accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HostNames {
    /// Every name is that of an interface.
    Refused,
    /// A name other than `localhost` must have an address besides loopback. Debian maps a host's own name to 127.0.1.1.
    Reachable,
    /// A name may have any address.
    Any,
}

/// The reason why a selector gives no address.
#[derive(Debug)]
enum Mismatch {
    NoAddress,
    UnknownHost(io::Error),
    SeveralInterfaces,
    OnlyLoopback,
}

impl AddressSelector {
    /// Parses a selector. Returns `None` for any other text, including IP addresses and mistyped ones.
    #[must_use]
    pub fn parse(text: &str, host_names: HostNames) -> Option<Self> {
        let text = text.trim();
        let (place, port) = match text.rsplit_once(':') {
            // In `fd00::/64`, the last colon belongs to the subnet.
            Some((place, port)) if !port.contains('/') => (place, Some(port.parse().ok()?)),
            _ => (text, None),
        };
        let is_valid = parse_subnet(place).is_some()
            || is_name(place) && (host_names != HostNames::Refused || may_be_interface(place));
        is_valid.then(|| Self { text: text.to_owned(), place: place.to_owned(), port, host_names })
    }

    /// Returns the port, if the text has one.
    #[must_use]
    pub const fn port(&self) -> Option<u16> {
        self.port
    }

    /// Finds the address, and blocks for up to `timeout` while there is none. `prefers_v6` chooses between the families.
    ///
    /// # Errors
    ///
    /// [`StartError`], whose message lists the addresses of this host.
    pub fn resolve(
        &self,
        default_port: u16,
        prefers_v6: bool,
        timeout: Duration,
    ) -> Result<SocketAddr, StartError> {
        if self.is_alias() {
            let alias = Self { place: self.text.clone(), port: None, ..self.clone() };
            return alias.resolve(default_port, prefers_v6, timeout);
        }
        let mut selected = Err(Mismatch::NoAddress);
        wait_for_network(&format!("an address of {}", self.place), timeout, || {
            selected = self.select(&usable_addresses(), prefers_v6);
            match selected {
                // An interface often gets its IPv6 address some seconds before DHCP has answered.
                Ok(ip) if ip.is_ipv6() && !prefers_v6 && has_interface(&self.place) => None,
                Err(Mismatch::NoAddress | Mismatch::UnknownHost(_)) => None,
                // The other mismatches cannot be the fault of a late network.
                _ => Some(()),
            }
        });
        let ip = selected.map_err(|mismatch| self.explain(mismatch))?;
        Ok(SocketAddr::new(ip, self.port.unwrap_or(default_port)))
    }

    /// Returns whether the text names an alias, such as `eth0:1`, which looks like an interface with a port.
    fn is_alias(&self) -> bool {
        let Some(port) = self.port else { return false };
        // An alias that is late is not listed yet, and neither may its interface be.
        let is_interface = || has_interface(&self.place) || is_usual_interface(&self.place);
        (ALIAS_NUMBERS.contains(&port) && is_interface())
            || host_addresses().iter().any(|it| it.interface == self.text)
    }

    fn select(&self, addresses: &[HostAddress], prefers_v6: bool) -> Result<IpAddr, Mismatch> {
        let subnet = parse_subnet(&self.place);
        // People copy an address together with its prefix length from `ip addr`, and then mean that very address.
        if let Some(exact) = subnet.map(|subnet| subnet.addr())
            && addresses.iter().any(|it| it.net.addr() == exact)
        {
            return Ok(exact);
        }
        let is_match = |address: &&HostAddress| match subnet {
            Some(subnet) => subnet.contains(&address.net.addr()),
            None => address.interface == self.place,
        };
        let matches: Vec<_> = addresses.iter().filter(is_match).collect();
        if matches.iter().any(|it| device_of(it) != device_of(matches[0])) {
            return Err(Mismatch::SeveralInterfaces);
        }
        let rank = |net: &IpNet| {
            // An address without a subnet is usually a floating address, which moves to other hosts.
            let is_floating = net.prefix_len() == net.max_prefix_len();
            (net.addr().is_ipv6() != prefers_v6, is_transient(net.addr()), is_floating)
        };
        match matches.iter().map(|it| it.net).min_by_key(rank) {
            Some(net) => Ok(net.addr()),
            None if subnet.is_some()
                || self.host_names == HostNames::Refused
                || has_interface(&self.place) =>
            {
                Err(Mismatch::NoAddress)
            }
            None => match self.look_up_host(prefers_v6)? {
                // A search domain with a wildcard also has an address for an interface that is late.
                ip if is_usual_interface(&self.place) && !is_local_ip(ip) => {
                    Err(Mismatch::NoAddress)
                }
                ip => Ok(ip),
            },
        }
    }

    fn look_up_host(&self, prefers_v6: bool) -> Result<IpAddr, Mismatch> {
        let found = (self.place.as_str(), 0).to_socket_addrs().map_err(Mismatch::UnknownHost)?;
        let allows_loopback =
            self.host_names == HostNames::Any || self.place.eq_ignore_ascii_case("localhost");
        let is_usable = |ip: &IpAddr| allows_loopback || !ip.to_canonical().is_loopback();
        // A name may list a whole fleet, so an address of this host comes first. Behind NAT there is none.
        let rank = |ip: &IpAddr| (ip.is_ipv6() != prefers_v6, !is_local_ip(*ip));
        found.map(|addr| addr.ip()).filter(is_usable).min_by_key(rank).ok_or(Mismatch::OnlyLoopback)
    }

    fn explain(&self, mismatch: Mismatch) -> StartError {
        let listed: Vec<_> =
            usable_addresses().iter().map(|it| format!("{} on {}", it.net, it.interface)).collect();
        let listed = if listed.is_empty() { "no address".to_owned() } else { listed.join(", ") };
        let address = self.text.clone();
        let reason = match mismatch {
            Mismatch::NoAddress => {
                "matches no address of this host: name one of its interfaces or subnets"
            }
            Mismatch::SeveralInterfaces => {
                "matches several interfaces: name one of them, or a smaller subnet"
            }
            Mismatch::OnlyLoopback => {
                "has only loopback addresses, which other hosts cannot reach: correct /etc/hosts, or name an interface"
            }
            Mismatch::UnknownHost(error) => {
                let text =
                    format!("{error}, and no interface has this name (this host has {listed})");
                return StartError::UnknownHost {
                    address,
                    source: io::Error::new(error.kind(), text),
                };
            }
        };
        StartError::NoMatchingAddress {
            address,
            reason: format!("{reason} (this host has {listed})"),
        }
    }
}

/// Lists the addresses that can be bound and advertised.
fn usable_addresses() -> Vec<HostAddress> {
    let mut addresses = host_addresses();
    addresses.retain(|it| !is_link_local(it.net.addr()) && can_bind(it.net.addr()));
    addresses
}

/// Returns whether a name looks like that of an interface, such as `wg0`.
fn is_usual_interface(name: &str) -> bool {
    may_be_interface(name)
        && INTERFACE_PREFIXES
            .iter()
            .any(|prefix| name.strip_prefix(prefix).is_some_and(starts_with_digit))
}

/// Returns the name of an address's interface, without the suffix of an alias.
fn device_of(address: &HostAddress) -> &str {
    address.interface.split(':').next().unwrap_or_default()
}

/// Returns whether this host has an interface of this name, even if that interface is down.
#[cfg(unix)]
fn has_interface(name: &str) -> bool {
    nix::net::if_::if_nametoindex(name).is_ok()
}

/// Returns whether this host has an interface of this name that is up.
#[cfg(not(unix))]
fn has_interface(name: &str) -> bool {
    host_addresses().iter().any(|it| it.interface == name)
}

fn parse_subnet(text: &str) -> Option<IpNet> {
    text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text).parse().ok()
}

fn starts_with_digit(text: &str) -> bool {
    text.starts_with(|letter: char| letter.is_ascii_digit())
}

/// Returns whether a text can name a host or an interface. The system would read `192.168.1` as the address 192.168.0.1.
fn is_name(text: &str) -> bool {
    let is_number = |part: &str| {
        part.bytes().all(|byte| byte.is_ascii_digit())
            || part.to_ascii_lowercase().starts_with("0x")
    };
    let is_numeric = starts_with_digit(text)
        && text.trim_end_matches('.').rsplit('.').next().is_some_and(is_number);
    text.starts_with(|letter: char| letter.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && !is_numeric
}

/// Returns whether a name can be that of an interface, in which a dot usually precedes the number of a VLAN.
fn may_be_interface(name: &str) -> bool {
    name.len() <= INTERFACE_LEN_MAX
        && (name.split('.').skip(1).all(starts_with_digit) || has_interface(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(text: &str, prefers_v6: bool) -> String {
        let addresses = [
            ("eth0", "10.0.2.15/24"),
            ("eth1", "169.254.0.5/16"),
            ("eth1", "10.0.56.200/32"),
            ("eth1", "fd00::5/64"),
            ("eth1", "10.0.56.5/24"),
            ("eth1:1", "10.0.56.100/24"),
            ("eth1.7", "192.168.7.5/24"),
        ];
        let addresses = addresses.map(|(name, net)| HostAddress {
            interface: name.to_owned(),
            net: net.parse().unwrap(),
        });
        match AddressSelector::parse(text, HostNames::Refused)
            .unwrap()
            .select(&addresses, prefers_v6)
        {
            Ok(ip) => ip.to_string(),
            Err(mismatch) => format!("{mismatch:?}"),
        }
    }

    #[test]
    fn an_interface_or_a_subnet_selects_one_address() {
        for (text, expected) in [
            ("eth1", "10.0.56.5"),
            ("eth1.7:7000", "192.168.7.5"),
            ("10.0.56.0/24", "10.0.56.5"),
            ("10.0.56.0/24:7000", "10.0.56.5"),
            ("10.0.56.100/24", "10.0.56.100"),
            ("10.0.2.15/8", "10.0.2.15"),
            ("fd00::/8", "fd00::5"),
            ("[fd00::/8]:7000", "fd00::5"),
            ("10.0.0.0/8", "SeveralInterfaces"),
            ("172.16.0.0/12", "NoAddress"),
            ("eth2", "NoAddress"),
        ] {
            assert_eq!(select(text, false), expected, "{text}");
        }
        assert_eq!([select("eth1", true), select("eth0", true)], ["fd00::5", "10.0.2.15"]);
    }

    #[test]
    fn a_small_number_after_an_interface_means_an_alias() {
        let is_alias = |text| AddressSelector::parse(text, HostNames::Any).unwrap().is_alias();
        assert_eq!(["eth77:0", "eth77:1", "wg77:19"].map(is_alias), [true; 3]);
        assert_eq!(["eth77", "db1:0", "eth77:20", "db1:1", "bridge:1"].map(is_alias), [false; 5]);
    }

    #[test]
    fn addresses_and_mistyped_ones_are_no_selectors() {
        for text in [
            "",
            "7946",
            ":7946",
            "10.0.0.1",
            "192.168.1",
            "0x7f.1",
            "::1",
            "[::1]:1",
            "10.0.0.0/33",
            "eth1:70000",
            "a b",
        ] {
            assert!(AddressSelector::parse(text, HostNames::Any).is_none(), "{text}");
        }
        assert!(AddressSelector::parse("db.example", HostNames::Refused).is_none());
        assert!(AddressSelector::parse("3f9a0c11d2e4", HostNames::Reachable).is_some());
    }

    #[test]
    fn the_builder_takes_a_subnet_and_an_error_lists_the_addresses() {
        let options = crate::NodeOptions::builder("a", "127.0.0.0/8:7000")
            .advertise("localhost")
            .build()
            .unwrap();
        assert_eq!(
            [options.bind, options.advertise.unwrap()].map(|it| it.to_string()),
            ["127.0.0.1:7000", "127.0.0.1:0"]
        );
        let selector = AddressSelector::parse("missing0", HostNames::Refused).unwrap();
        let error = selector.resolve(0, false, Duration::ZERO).unwrap_err().to_string();
        assert!(error.to_lowercase().contains("127.0.0.1/8 on lo"), "{error}");
    }
}
