//! Placement of a topology on hosts, with the addresses, seeds and neighbours of each node.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::collections::BTreeSet;

use kv_config::http_ip;

use super::{Graph, GraphError, Topology};

/// Default first gossip port, as in the original.
const GOSSIP_PORT_DEFAULT: u16 = 30_000;
/// Default first HTTP port, as in the original. Leaves space for 500 nodes on one host.
const HTTP_PORT_DEFAULT: u16 = 30_500;

/// Placement of all nodes of an experiment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Topology of the graph.
    pub topology: Topology,
    /// Nodes in the order of their index.
    pub nodes: Vec<NodePlan>,
}

/// Configuration of one node in a [`Plan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodePlan {
    /// Name: `Node1`, `Node2`, … as in the original, or the name from the topology file.
    pub name: String,
    /// Listening address for gossip over UDP and TCP. With a single host or on loopback this is the host's address,
    /// otherwise every address of the host, as in the original.
    pub bind: SocketAddr,
    /// Address given to other nodes: the host's address with the port of `bind`.
    pub advertise: SocketAddr,
    /// Address of the HTTP API, on loopback only.
    pub http: SocketAddr,
    /// Member to join through: the `advertise` address of Node1. `None` for Node1 itself.
    pub seed: Option<SocketAddr>,
    /// Addresses of the neighbours, in the order of the graph.
    pub neighbors: Vec<SocketAddr>,
}

/// First port of each kind on every host. The i-th node of a host gets the i-th port from there.
///
/// Defaults are 30000 for gossip and 30500 for HTTP, as in the original. If the blocks would overlap, the default one
/// moves behind the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ports {
    /// First gossip port.
    pub gossip: Option<u16>,
    /// First HTTP port.
    pub http: Option<u16>,
}

/// Reason why a plan does not exist, always an error of the caller. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PlanError {
    /// The graph does not exist.
    #[error(transparent)]
    Graph(#[from] GraphError),
    /// The list of hosts is empty.
    #[error("no hosts given: name at least one")]
    NoHosts,
    /// More hosts than nodes.
    #[error("{hosts} hosts for {nodes} nodes: name at most {nodes} hosts or raise the dimension")]
    MoreHostsThanNodes {
        /// Number of hosts.
        hosts: usize,
        /// Number of nodes.
        nodes: usize,
    },
    /// A host is named twice, so that two blocks of nodes would share its ports.
    #[error("host {host} is given twice: name each host once")]
    HostTwice {
        /// Address of the host.
        host: IpAddr,
    },
    /// `0.0.0.0` and `::` are not valid destinations.
    #[error(
        "{host} is not the address of a host: name the address at which the other hosts reach it"
    )]
    HostUnspecified {
        /// Rejected address.
        host: IpAddr,
    },
    /// A socket supports one address family, so a part of the cluster could not reach the rest.
    #[error("hosts mix IPv4 ({v4}) and IPv6 ({v6}): give all of them in one family")]
    MixedFamilies {
        /// An IPv4 host.
        v4: IpAddr,
        /// An IPv6 host.
        v6: IpAddr,
    },
    /// Port 0 would be replaced by a random one, unknown to the other nodes.
    #[error("a {kind} port cannot be 0: give 1 to 65535")]
    PortZero {
        /// `gossip` or `http`.
        kind: &'static str,
    },
    /// The last port of a host would be greater than 65535.
    #[error(
        "{count} {kind} ports from {first} exceed 65535: give a lower first port or more hosts"
    )]
    PortsTooHigh {
        /// `gossip` or `http`.
        kind: &'static str,
        /// First port of the block.
        first: u32,
        /// Maximum number of nodes per host.
        count: u32,
    },
    /// The given blocks of gossip and HTTP ports overlap.
    #[error(
        "gossip ports from {gossip} and http ports from {http} overlap for {count} nodes a host: \
         move them {count} apart"
    )]
    PortsOverlap {
        /// First gossip port.
        gossip: u16,
        /// First HTTP port.
        http: u16,
        /// Maximum number of nodes per host.
        count: u32,
    },
}

impl Plan {
    /// Places a topology of dimension `dim`, generated with the seed 0, on `hosts`.
    ///
    /// # Errors
    ///
    /// [`PlanError`] for invalid dimensions, hosts or ports.
    #[cfg(test)]
    pub(crate) fn new(
        topology: Topology,
        dim: u32,
        hosts: &[IpAddr],
        ports: Ports,
    ) -> Result<Self, PlanError> {
        Self::of(&Graph::of_dim(topology, dim, 0)?, hosts, ports)
    }

    /// Places a graph on hosts, in contiguous blocks: of N nodes, node i runs on host ⌊i·H/N⌋ of H.
    ///
    /// # Errors
    ///
    /// [`PlanError`] for invalid hosts or ports.
    pub(crate) fn of(graph: &Graph, hosts: &[IpAddr], ports: Ports) -> Result<Self, PlanError> {
        let nodes = graph.nodes();
        check_hosts(hosts, nodes)?;
        let (gossip_port, http_port) = first_ports(ports, block_size(nodes, hosts.len()))?;

        let places: Vec<HostSlot> =
            (0..nodes).map(|index| HostSlot::of(index, nodes, hosts)).collect();
        let advertise: Vec<SocketAddr> =
            places.iter().map(|place| place.address(gossip_port)).collect();
        let nodes = places
            .iter()
            .enumerate()
            .map(|(index, place)| NodePlan {
                name: graph.name(index).into_owned(),
                bind: SocketAddr::new(bind_ip(place.host, hosts.len()), advertise[index].port()),
                advertise: advertise[index],
                http: SocketAddr::new(http_ip(place.host), place.address(http_port).port()),
                seed: (index > 0).then_some(advertise[0]),
                neighbors: graph
                    .neighbors(index)
                    .iter()
                    .map(|&neighbor| advertise[neighbor])
                    .collect(),
            })
            .collect();
        Ok(Self { topology: graph.topology(), nodes })
    }
}

/// Listening address on a host. With several hosts, the known address may belong to another interface or to a NAT
/// router, so listen on all. With one host, or on loopback, no other host needs access.
fn bind_ip(host: IpAddr, hosts: usize) -> IpAddr {
    match host {
        host if hosts == 1 || host.is_loopback() => host,
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    }
}

/// Index of the host that runs node `index` of `nodes`: ⌊index · hosts / nodes⌋.
///
/// # Panics
///
/// Panics if `nodes` is 0.
#[must_use]
pub(crate) const fn host_of(index: usize, nodes: usize, hosts: usize) -> usize {
    index * hosts / nodes
}

/// Host of a node, and the node's position within the block of that host.
struct HostSlot {
    host: IpAddr,
    within: u16,
}

impl HostSlot {
    fn of(index: usize, nodes: usize, hosts: &[IpAddr]) -> Self {
        let host = host_of(index, nodes, hosts.len());
        let block_start = (host * nodes).div_ceil(hosts.len());
        let within = u16::try_from(index - block_start).expect("NODES_MAX keeps indices in a u16");
        Self { host: hosts[host], within }
    }

    fn address(&self, first_port: u16) -> SocketAddr {
        let port = first_port.checked_add(self.within).expect("first_ports checked the block");
        SocketAddr::new(self.host, port)
    }
}

/// Maximum number of nodes per host.
fn block_size(nodes: usize, hosts: usize) -> u32 {
    u32::try_from(nodes.div_ceil(hosts)).expect("NODES_MAX keeps node counts in a u32")
}

fn check_hosts(hosts: &[IpAddr], nodes: usize) -> Result<(), PlanError> {
    if hosts.is_empty() {
        return Err(PlanError::NoHosts);
    }
    if hosts.len() > nodes {
        return Err(PlanError::MoreHostsThanNodes { hosts: hosts.len(), nodes });
    }
    let mut seen = BTreeSet::new();
    for host in hosts {
        if host.is_unspecified() {
            return Err(PlanError::HostUnspecified { host: *host });
        }
        if !seen.insert(host) {
            return Err(PlanError::HostTwice { host: *host });
        }
    }
    let v4 = hosts.iter().find(|host| host.is_ipv4());
    let v6 = hosts.iter().find(|host| host.is_ipv6());
    match (v4, v6) {
        (Some(v4), Some(v6)) => Err(PlanError::MixedFamilies { v4: *v4, v6: *v6 }),
        _ => Ok(()),
    }
}

/// First gossip port and first HTTP port, for blocks of `count` ports each without an overlap.
fn first_ports(ports: Ports, count: u32) -> Result<(u16, u16), PlanError> {
    let meets = |a: u32, b: u32| a.abs_diff(b) < count;
    let beside = |default: u16, taken: u32| match u32::from(default) {
        default if meets(default, taken) => taken + count,
        default => default,
    };
    let (gossip, http) = match (ports.gossip.map(u32::from), ports.http.map(u32::from)) {
        (Some(gossip), Some(http)) => (gossip, http),
        (None, Some(http)) => (beside(GOSSIP_PORT_DEFAULT, http), http),
        (gossip, None) => {
            let gossip = gossip.unwrap_or(GOSSIP_PORT_DEFAULT.into());
            (gossip, beside(HTTP_PORT_DEFAULT, gossip))
        }
    };
    let (gossip, http) = (first_port("gossip", gossip, count)?, first_port("http", http, count)?);
    if meets(gossip.into(), http.into()) {
        return Err(PlanError::PortsOverlap { gossip, http, count });
    }
    Ok((gossip, http))
}

fn first_port(kind: &'static str, first: u32, count: u32) -> Result<u16, PlanError> {
    if first == 0 {
        return Err(PlanError::PortZero { kind });
    }
    match u16::try_from(first) {
        Ok(port) if first + count - 1 <= u32::from(u16::MAX) => Ok(port),
        _ => Err(PlanError::PortsTooHigh { kind, first, count }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_host_gets_consecutive_ports_and_is_bound_itself() {
        let plan = plan(Topology::Bus, 2, &["10.0.0.7"]);
        let first = &plan.nodes[0];
        assert_eq!(first.name, "Node1");
        assert_eq!(first.bind, address("10.0.0.7:30000"));
        assert_eq!(first.advertise, first.bind);
        assert_eq!(first.http, address("127.0.0.1:30500"));
        let last = &plan.nodes[3];
        assert_eq!(last.name, "Node4");
        assert_eq!(last.bind, address("10.0.0.7:30003"));
        assert_eq!(last.http, address("127.0.0.1:30503"));
        assert_eq!(last.neighbors, [address("10.0.0.7:30002")]);
    }

    #[test]
    fn several_hosts_get_contiguous_blocks_and_bind_every_address() {
        let plan = plan(Topology::Hypercube, 3, &["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
        let advertised: Vec<String> =
            plan.nodes.iter().map(|node| node.advertise.to_string()).collect();
        assert_eq!(
            advertised,
            [
                "10.0.0.1:30000",
                "10.0.0.1:30001",
                "10.0.0.1:30002",
                "10.0.0.2:30000",
                "10.0.0.2:30001",
                "10.0.0.2:30002",
                "10.0.0.3:30000",
                "10.0.0.3:30001",
            ]
        );
        assert_eq!(plan.nodes[4].bind, address("0.0.0.0:30001"));
        assert_eq!(plan.nodes[4].http, address("127.0.0.1:30501"));
    }

    #[test]
    fn loopback_addresses_can_play_several_hosts() {
        let plan = plan(Topology::Ring, 2, &["127.0.0.1", "127.0.0.2"]);
        assert_eq!(plan.nodes[2].bind, address("127.0.0.2:30000"));
        assert_eq!(plan.nodes[2].http, address("127.0.0.2:30500"));
    }

    #[test]
    fn ipv6_hosts_stay_in_their_family() {
        let plan = plan(Topology::Ring, 2, &["2001:db8::1", "2001:db8::2"]);
        assert_eq!(plan.nodes[3].bind, address("[::]:30001"));
        assert_eq!(plan.nodes[3].advertise, address("[2001:db8::2]:30001"));
        assert_eq!(plan.nodes[3].http, address("[::1]:30501"));
    }

    #[test]
    fn all_nodes_join_through_the_first_one() {
        let plan = plan(Topology::Hypercube, 4, &["10.0.0.1"]);
        assert_eq!(plan.nodes[0].seed, None);
        for node in &plan.nodes[1..] {
            assert_eq!(node.seed, Some(plan.nodes[0].advertise));
        }
    }

    #[test]
    fn neighbours_are_the_graph_in_addresses() {
        let plan = plan(Topology::Hypercube, 5, &["10.0.0.1", "10.0.0.2"]);
        let graph = Graph::of(Topology::Hypercube, 32, 0).unwrap();
        for (index, node) in plan.nodes.iter().enumerate() {
            let expected: Vec<SocketAddr> = graph
                .neighbors(index)
                .iter()
                .map(|&neighbor| plan.nodes[neighbor].advertise)
                .collect();
            assert_eq!(node.neighbors, expected);
        }
    }

    #[test]
    fn http_ports_move_beyond_a_block_of_more_than_five_hundred() {
        let full = plan_with_ports(9, &["10.0.0.1"], Ports::default()).unwrap();
        assert_eq!(full.nodes[511].advertise.port(), 30_511);
        assert_eq!(full.nodes[0].http.port(), 30_512);
        let small = plan_with_ports(8, &["10.0.0.1"], Ports::default()).unwrap();
        assert_eq!(small.nodes[0].http.port(), 30_500);
        assert_eq!(first_ports(Ports::default(), 499), Ok((30_000, 30_500)));
        assert_eq!(first_ports(Ports::default(), 500), Ok((30_000, 30_500)));
        assert_eq!(first_ports(Ports::default(), 501), Ok((30_000, 30_501)));
    }

    #[test]
    fn default_ports_evade_a_given_block() {
        let http_only = Ports { gossip: None, http: Some(30_100) };
        assert_eq!(first_ports(http_only, 256), Ok((30_356, 30_100)));
        let gossip_only = Ports { gossip: Some(30_450), http: None };
        assert_eq!(first_ports(gossip_only, 64), Ok((30_450, 30_514)));
        let far = Ports { gossip: Some(65_000), http: None };
        assert_eq!(first_ports(far, 64), Ok((65_000, 30_500)));
    }

    #[test]
    fn no_two_nodes_share_a_port() {
        for dim in [1, 4, 9, 10, 14] {
            for hosts in [1_u8, 2, 3, 7].into_iter().filter(|hosts| u32::from(*hosts) <= 1 << dim) {
                let hosts: Vec<IpAddr> =
                    (1..=hosts).map(|host| Ipv4Addr::new(127, 0, 0, host).into()).collect();
                let plan = Plan::new(Topology::Bus, dim, &hosts, Ports::default()).unwrap();
                let listeners: BTreeSet<SocketAddr> =
                    plan.nodes.iter().flat_map(|node| [node.bind, node.http]).collect();
                assert_eq!(listeners.len(), 2 * plan.nodes.len(), "{dim} {}", hosts.len());
            }
        }
    }

    #[test]
    fn ports_fit_exactly_and_not_one_further() {
        let at = |gossip| Ports { gossip: Some(gossip), http: Some(1) };
        assert!(first_ports(at(65_535 - 15), 16).is_ok());
        assert_eq!(
            first_ports(at(65_535 - 14), 16),
            Err(PlanError::PortsTooHigh { kind: "gossip", first: 65_521, count: 16 })
        );
    }

    #[test]
    fn given_blocks_may_touch_and_not_overlap() {
        let apart = |http| Ports { gossip: Some(4_000), http: Some(http) };
        assert!(first_ports(apart(4_016), 16).is_ok());
        assert!(first_ports(apart(3_984), 16).is_ok());
        for http in [4_015, 4_000, 3_985] {
            assert_eq!(
                first_ports(apart(http), 16),
                Err(PlanError::PortsOverlap { gossip: 4_000, http, count: 16 })
            );
        }
    }

    #[test]
    fn every_error_names_its_fix_in_one_line() {
        let bus = |dim, hosts: &[&str], ports| plan_with_ports(dim, hosts, ports).unwrap_err();
        let ports = |gossip, http| Ports { gossip: Some(gossip), http: Some(http) };
        let none = Ports::default();
        let cases = [
            (bus(0, &["::1"], none), "dimension 0 is out of range: use 1 to 16"),
            (bus(17, &["::1"], none), "dimension 17 is out of range: use 1 to 16"),
            (bus(1, &[], none), "no hosts given: name at least one"),
            (
                bus(1, &["::1", "::2", "::3"], none),
                "3 hosts for 2 nodes: name at most 2 hosts or raise the dimension",
            ),
            (bus(1, &["::1", "::1"], none), "host ::1 is given twice: name each host once"),
            (
                bus(1, &["0.0.0.0"], none),
                "0.0.0.0 is not the address of a host: name the address at which the other hosts reach it",
            ),
            (
                bus(1, &["10.0.0.1", "2001:db8::1"], none),
                "hosts mix IPv4 (10.0.0.1) and IPv6 (2001:db8::1): give all of them in one family",
            ),
            (bus(1, &["::1"], ports(0, 1)), "a gossip port cannot be 0: give 1 to 65535"),
            (
                bus(16, &["10.0.0.1"], none),
                "65536 gossip ports from 30000 exceed 65535: \
                 give a lower first port or more hosts",
            ),
            (
                bus(4, &["10.0.0.1"], ports(4000, 4004)),
                "gossip ports from 4000 and http ports from 4004 overlap for 16 nodes a host: \
                 move them 16 apart",
            ),
        ];
        for (error, message) in cases {
            assert_eq!(error.to_string(), message);
        }
    }

    fn plan(topology: Topology, dim: u32, hosts: &[&str]) -> Plan {
        let hosts: Vec<IpAddr> = hosts.iter().map(|host| host.parse().unwrap()).collect();
        Plan::new(topology, dim, &hosts, Ports::default()).unwrap()
    }

    fn plan_with_ports(dim: u32, hosts: &[&str], ports: Ports) -> Result<Plan, PlanError> {
        let hosts: Vec<IpAddr> = hosts.iter().map(|host| host.parse().unwrap()).collect();
        Plan::new(Topology::Bus, dim, &hosts, ports)
    }

    fn address(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }
}
