//! Reads the addresses and the routes of this host. Nothing here sends a packet.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use rumormill::{Instant, IpNet};

use crate::clock::Clock;

/// Time for which a starting member waits for an address or a route, because a service may start before its network.
pub const NETWORK_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a waiting member looks at the network again.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Prefixes of the interfaces that Docker, Podman, Kubernetes, LXC and libvirt create for the guests of a host.
const GUEST_INTERFACES: [&str; 12] = [
    "docker", "podman", "nerdctl", "cni", "cbr", "cilium", "flannel", "kube-", "lxcbr", "lxdbr",
    "incusbr", "virbr",
];
/// The address of Docker's default bridge, which every host with Docker has.
const DOCKER_GATEWAY: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 1);

/// An address of this host, on an interface that is up.
#[derive(Clone, Debug)]
pub(crate) struct HostAddress {
    /// Name of the interface. An alias has a suffix, as in `eth0:1`.
    pub(crate) interface: String,
    /// The address, with the prefix length of its network.
    pub(crate) net: IpNet,
}

impl HostAddress {
    /// Returns whether the address is on a bridge for local containers, which other hosts cannot reach.
    ///
    /// The kind of the interface would not tell, because a host's real network may be on a bridge too.
    fn is_on_container_bridge(&self) -> bool {
        // Docker names further bridges by their ids, whereas `br-lan` is a real network.
        let is_docker_id =
            |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        self.net.addr() == DOCKER_GATEWAY
            || GUEST_INTERFACES.iter().any(|prefix| self.interface.starts_with(prefix))
            || self.interface.strip_prefix("br-").is_some_and(is_docker_id)
    }
}

/// Lists the addresses of this host in the system's order, in which an interface's primary address comes first.
#[cfg(unix)]
pub(crate) fn host_addresses() -> Vec<HostAddress> {
    use nix::net::if_::InterfaceFlags;
    let ip_of = |address: nix::sys::socket::SockaddrStorage| {
        let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|v6| IpAddr::V6(v6.ip())))
    };
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten();
    let up = all.filter(|entry| entry.flags.contains(InterfaceFlags::IFF_UP));
    up.filter_map(|entry| {
        let ip = ip_of(entry.address?)?;
        let net = entry.netmask.and_then(ip_of).and_then(|mask| IpNet::with_netmask(ip, mask).ok());
        Some(HostAddress { interface: entry.interface_name, net: net.unwrap_or(ip.into()) })
    })
    .collect()
}

/// Lists the addresses of this host. An interface has the name that the network settings show, such as `Ethernet`.
#[cfg(windows)]
pub(crate) fn host_addresses() -> Vec<HostAddress> {
    use if_addrs::{IfAddr, Interface};
    let all = if_addrs::get_if_addrs().into_iter().flatten();
    let address_of = |entry: Interface| {
        let prefix_len = match &entry.addr {
            IfAddr::V4(v4) => v4.prefixlen,
            IfAddr::V6(v6) => v6.prefixlen,
        };
        let net = IpNet::new(entry.ip(), prefix_len).unwrap_or(entry.ip().into());
        HostAddress { interface: entry.name, net }
    };
    all.filter(Interface::is_oper_up).map(address_of).collect()
}

#[cfg(not(any(unix, windows)))]
pub(crate) const fn host_addresses() -> Vec<HostAddress> {
    Vec::new()
}

/// Returns whether an address of this host is on a bridge for local containers.
#[must_use]
pub fn is_container_bridge(ip: IpAddr) -> bool {
    host_addresses().iter().any(|it| it.net.addr() == ip && it.is_on_container_bridge())
}

/// Returns whether one interface of this host has both addresses. An alias such as `eth0:1` counts as its interface.
#[must_use]
pub fn share_interface(one: IpAddr, other: IpAddr) -> bool {
    let addresses = host_addresses();
    let interface_of = |ip| {
        let found = addresses.iter().find(|it| it.net.addr() == ip)?;
        found.interface.split(':').next()
    };
    interface_of(one).is_some_and(|name| interface_of(other) == Some(name))
}

/// Returns whether the subnet of this host's address `own` contains one of `others`.
pub(crate) fn subnet_contains_any(own: IpAddr, others: &[IpAddr]) -> bool {
    let subnet = host_addresses().iter().map(|it| it.net).find(|net| net.addr() == own);
    others.iter().any(|ip| subnet.unwrap_or(own.into()).contains(ip))
}

/// Returns whether exactly one interface leads to other hosts, so that all routes begin there.
#[must_use]
pub fn has_one_network() -> bool {
    let mut usable = host_addresses();
    usable.retain(|it| is_reachable(it.net.addr()) && !it.is_on_container_bridge());
    usable.first().is_some_and(|first| usable.iter().all(|it| it.interface == first.interface))
}

/// Returns the wildcard address with which to listen on all interfaces.
///
/// The result is `[::]`, which also accepts IPv4, if this host has only IPv6, or has IPv6 and `wants_v6` is set.
/// Otherwise it is `0.0.0.0`. Set `wants_v6` if any peer has an IPv6 address.
#[must_use]
pub fn everywhere(wants_v6: bool) -> IpAddr {
    let (v4, v6) = (Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into());
    let is_v6 = match wants_v6 {
        true => is_local_ip(v6),
        false => own_address(v4).is_none() && own_address(v6).is_some(),
    };
    if is_v6 { v6 } else { v4 }
}

/// Finds an address of this host that other hosts may be able to reach, in a family that a socket on `bound` receives.
#[must_use]
pub fn own_address(bound: IpAddr) -> Option<IpAddr> {
    route_source(bound).or_else(|| first_reachable(bound))
}

/// Returns whether an address is link-local. Such an address cannot be advertised, because it is valid only together
/// with an interface, and interfaces differ from host to host.
pub(crate) const fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// Returns whether other hosts may reach an address of this host.
pub(crate) const fn is_reachable(ip: IpAddr) -> bool {
    !ip.is_loopback() && !ip.is_unspecified() && !is_link_local(ip)
}

/// Returns whether an address belongs to this host, and can be bound.
#[must_use]
pub fn is_local_ip(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    // Binding proves too little, because Linux binds any address if `ip_nonlocal_bind` is set. The route is cheaper to read
    // than the list, but the route to a secondary address begins at the primary address.
    let is_listed = || host_addresses().iter().any(|it| it.net.addr() == ip);
    can_bind(ip) && (!is_reachable(ip) || source_towards(ip) == Some(ip) || is_listed())
}

/// Returns whether a socket can be bound to an address. A new IPv6 address cannot be bound for about a second.
pub(crate) fn can_bind(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

/// Returns whether an address is unlikely to last: a self-assigned IPv4 address, or a temporary or deprecated IPv6 address.
///
/// The flags of IPv6 addresses are read from Linux's `/proc`. On other systems, no IPv6 address counts as transient.
pub(crate) fn is_transient(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => std::fs::read_to_string("/proc/self/net/if_inet6")
            .is_ok_and(|table| is_flagged_transient(&table, ip)),
    }
}

/// Looks an address up in Linux's table of IPv6 addresses. Its columns are the address, the index of the interface, the
/// length of the prefix, the scope, the flags and the name of the interface.
fn is_flagged_transient(table: &str, ip: Ipv6Addr) -> bool {
    const IFA_F_TEMPORARY: u32 = 0x01;
    const IFA_F_DEPRECATED: u32 = 0x20;
    let digits = format!("{:032x}", ip.to_bits());
    let flags = table.lines().find_map(|row| row.strip_prefix(&digits)?.split_whitespace().nth(3));
    let flags = flags.and_then(|flags| u32::from_str_radix(flags, 16).ok());
    flags.is_some_and(|flags| flags & (IFA_F_TEMPORARY | IFA_F_DEPRECATED) != 0)
}

/// Returns whether a socket on the wildcard address `bound` receives the family of `ip`.
#[must_use]
pub const fn receives(bound: IpAddr, ip: IpAddr) -> bool {
    ip.to_canonical().is_ipv4() || bound.is_ipv6()
}

/// Returns the source address of the default route. The destinations are reserved for documentation.
fn route_source(bound: IpAddr) -> Option<IpAddr> {
    let v4 = || source_towards(Ipv4Addr::new(192, 0, 2, 1).into());
    let v6 = || source_towards(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into());
    if bound.is_ipv4() { v4() } else { v6().or_else(v4) }
}

/// The first address of any interface that others may reach; IPv4 before IPv6.
fn first_reachable(bound: IpAddr) -> Option<IpAddr> {
    let all = host_addresses().into_iter().map(|address| address.net.addr());
    all.filter(|&ip| is_reachable(ip) && receives(bound, ip)).min_by_key(IpAddr::is_ipv6)
}

/// Returns the address from which this host would send to `to`, unless other hosts cannot reach that address.
/// Connecting a UDP socket reads the routing table and sends nothing.
#[must_use]
pub fn source_towards(to: IpAddr) -> Option<IpAddr> {
    let to = to.to_canonical();
    let any: IpAddr =
        if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((to, 9)).ok()?;
    let source = socket.local_addr().ok()?.ip();
    is_reachable(source).then_some(source)
}

/// The route from this host to a peer.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct PeerRoute {
    /// The address of this host at which the route begins.
    pub source: IpAddr,
    /// Whether the default route might be all that leads towards the peer. That route exists for any address, even
    /// while the peer's network is down.
    pub is_default: bool,
}

/// Returns the route to the first of the peers that has one. A specific route takes precedence over the default route.
pub fn route_to_peers(bound: IpAddr, peers: impl IntoIterator<Item = IpAddr>) -> Option<PeerRoute> {
    let addresses = host_addresses();
    let peers =
        peers.into_iter().map(|peer| peer.to_canonical()).filter(|&peer| receives(bound, peer));
    let routes = peers.filter_map(|peer| {
        // A single local address is usually a floating or a service address, which other hosts have at other times.
        if addresses.iter().any(|address| address.net == peer.into()) {
            return None;
        }
        let source = source_towards(peer)?;
        let is_on_link = addresses.iter().any(|address| address.net.contains(&peer));
        Some(PeerRoute { source, is_default: !is_on_link && route_source(peer) == Some(source) })
    });
    routes.min_by_key(|route| route.is_default)
}

/// Blocks the thread until `attempt` returns a value, or `timeout` has passed. The log names the `awaited` thing.
pub fn wait_for_network<T>(
    awaited: &str,
    timeout: Duration,
    mut attempt: impl FnMut() -> Option<T>,
) -> Option<T> {
    let clock = Clock::start();
    let has_time = || clock.now() < Instant::ZERO + timeout;
    let mut found = attempt();
    if found.is_none() && has_time() {
        tracing::warn!("waiting up to {} s for {awaited}", timeout.as_secs());
    }
    while found.is_none() && has_time() {
        std::thread::sleep(POLL_INTERVAL);
        found = attempt();
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_interfaces_include_ipv6_when_a_peer_needs_it() {
        let has_v6 = UdpSocket::bind("[::]:0").is_ok();
        assert_eq!(everywhere(true).is_ipv6(), has_v6);
        let has_v4 = own_address(Ipv4Addr::UNSPECIFIED.into()).is_some();
        assert!(!has_v4 || everywhere(false).is_ipv4());
    }

    #[test]
    fn temporary_and_deprecated_addresses_are_transient() {
        let table = "fd000000000000000000000000000001 02 40 00 80     eth0\n\
                     fd000000000000000000000000000002 02 40 00 01     eth0\n\
                     fd000000000000000000000000000003 02 40 00 a0     eth0\n";
        let is_flagged = |ip: &str| is_flagged_transient(table, ip.parse().unwrap());
        assert_eq!(
            ["fd00::1", "fd00::2", "fd00::3", "fd00::4"].map(is_flagged),
            [false, true, true, false]
        );
    }

    #[test]
    fn bridges_for_containers_are_told_from_real_networks() {
        let is_bridge = |name: &str| {
            HostAddress { interface: name.to_owned(), net: "10.88.0.1/16".parse().unwrap() }
                .is_on_container_bridge()
        };
        assert_eq!(["docker0", "br-3f9a0c11d2e4", "podman1", "cni0"].map(is_bridge), [true; 4]);
        assert_eq!(["eth1", "br0", "br-lan", "wg0"].map(is_bridge), [false; 4]);
    }
}
