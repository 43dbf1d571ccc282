//! The physical network, and the paths that datagrams take through it.
//!
//! Take the ring A – B – C – D – A with links of 10 ms. A datagram from A to B crosses one link and takes 10 ms. A
//! datagram from A to C crosses two links and takes 20 ms, and two paths are equally short. A hash of the sender, the
//! receiver and the number of the broadcast chooses between them, as equal-cost multipath routing does. So B and D each
//! forward half of these datagrams, and processes and simulated nodes use the same paths.
//!
//! Always choosing the first path would overload some links of a hypercube, although all its links are equivalent.

use core::time::Duration;
use std::collections::VecDeque;

use super::result::{Link, NetworkMap};
use crate::topology::{DEGREE_MAX, Graph};

/// Number of low bits of a path's cost that count its links. The bits above hold its delay in microseconds, so the
/// number of links only decides between paths with equal delays.
const HOP_BITS: u32 = 16;

/// Cost of a path that does not exist.
const NO_PATH: u64 = u64::MAX;

// A node's next hops are a bit set of its links.
const _: () = assert!(DEGREE_MAX <= u64::BITS as usize);

/// A graph whose links have delays.
#[derive(Clone, Debug)]
pub(super) struct PhysicalNetwork {
    pub(super) graph: Graph,
    /// The ends of each link with its delay, in the order of [`Graph::edges`].
    pub(super) links: Vec<((usize, usize), Duration)>,
}

impl PhysicalNetwork {
    /// Creates a network whose links have the delays that `delay` returns for their ends.
    pub(super) fn new(graph: Graph, delay: impl Fn(usize, usize) -> Duration) -> Self {
        let links = graph.edges().into_iter().map(|(a, b)| ((a, b), delay(a, b))).collect();
        Self { graph, links }
    }

    /// Describes the network for the result. `routes` are its paths without a failure.
    pub(super) fn to_map(&self, routes: &Routes) -> NetworkMap {
        let millis = |time: Duration| time.as_micros() as f64 / 1_000.0;
        let link = |&(ends, delay): &(_, Duration)| Link { ends, delay_ms: millis(delay) };
        NetworkMap {
            topology: self.graph.topology(),
            nodes: (0..self.graph.nodes()).map(|node| self.graph.name(node).into_owned()).collect(),
            links: self.links.iter().map(link).collect(),
            longest_path_ms: millis(routes.diameter),
        }
    }
}

/// One direction of a link, seen from the node at which it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hop {
    /// The node at the other end.
    pub(super) to: usize,
    /// Index of the link in [`PhysicalNetwork::links`].
    pub(super) link: usize,
    pub(super) delay_us: u64,
}

impl Hop {
    const fn cost(self) -> u64 {
        (self.delay_us << HOP_BITS) + 1
    }
}

/// The datagrams from one node to another during one broadcast, which all take the same path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Flow {
    pub(super) from: usize,
    pub(super) to: usize,
    /// A number that differs between broadcasts, so that equally short paths take turns.
    pub(super) label: u64,
}

impl Flow {
    /// Hashes the flow together with the node that has a choice, by the finalizer of SplitMix64.
    fn hash_at(self, node: usize) -> u64 {
        let nodes = (self.from as u64) << 40 | (self.to as u64) << 20 | node as u64;
        let mut hash = self.label.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(nodes);
        hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        hash ^ hash >> 31
    }
}

/// The shortest paths between all pairs of nodes.
#[derive(Debug)]
pub(super) struct Routes {
    /// The working links of each node.
    hops: Vec<Vec<Hop>>,
    /// Cost of the shortest path, by destination and then by node.
    costs: Vec<Vec<u64>>,
    /// The hops that begin a shortest path, as bits of their positions in `hops`, by destination and then by node.
    choices: Vec<Vec<u64>>,
    /// Delay of the longest of all shortest paths.
    pub(super) diameter: Duration,
}

impl Routes {
    /// Computes the paths of a network, without the link between the nodes `broken`.
    pub(super) fn new(network: &PhysicalNetwork, broken: Option<(usize, usize)>) -> Self {
        let mut hops = vec![Vec::new(); network.graph.nodes()];
        for (link, &((a, b), delay)) in network.links.iter().enumerate() {
            if broken != Some((a, b)) && broken != Some((b, a)) {
                let delay_us = u64::try_from(delay.as_micros()).unwrap_or(u64::MAX);
                hops[a].push(Hop { to: b, link, delay_us });
                hops[b].push(Hop { to: a, link, delay_us });
            }
        }
        let (costs, choices): (Vec<_>, _) = (0..hops.len()).map(|to| paths_to(&hops, to)).unzip();
        let longest = costs.iter().flatten().filter(|&&cost| cost != NO_PATH).max();
        let diameter = Duration::from_micros(longest.map_or(0, |cost| cost >> HOP_BITS));
        Self { hops, costs, choices, diameter }
    }

    /// Returns the sum of the delays on the shortest path. `None` if a broken link has separated the nodes.
    pub(super) fn delay(&self, from: usize, to: usize) -> Option<Duration> {
        let cost = self.costs[to][from];
        (cost != NO_PATH).then(|| Duration::from_micros(cost >> HOP_BITS))
    }

    /// Returns the link on which a flow leaves a node. `None` at the destination, and if there is no path.
    pub(super) fn next_hop(&self, flow: Flow, node: usize) -> Option<Hop> {
        let mut choices = self.choices[flow.to][node];
        if choices == 0 {
            return None;
        }
        if choices & (choices - 1) != 0 {
            for _ in 0..flow.hash_at(node) % u64::from(choices.count_ones()) {
                choices &= choices - 1;
            }
        }
        Some(self.hops[node][choices.trailing_zeros() as usize])
    }

    /// Calls `cross` with the index of each link on the path of a flow.
    pub(super) fn walk(&self, flow: Flow, mut cross: impl FnMut(usize)) {
        let mut node = flow.from;
        while let Some(hop) = self.next_hop(flow, node) {
            cross(hop.link);
            node = hop.to;
        }
    }
}

/// Returns for each node the cost of its shortest path to `to`, and the hops that begin such a path.
///
/// This is Bellman and Ford's algorithm with a queue, which visits each node once if all delays are equal.
fn paths_to(hops: &[Vec<Hop>], to: usize) -> (Vec<u64>, Vec<u64>) {
    let mut costs = vec![NO_PATH; hops.len()];
    costs[to] = 0;
    let mut queue = VecDeque::from([(to, 0)]);
    while let Some((node, cost)) = queue.pop_front() {
        // A cheaper path to the node has been queued since.
        if cost > costs[node] {
            continue;
        }
        for hop in &hops[node] {
            let longer = cost + hop.cost();
            if longer < costs[hop.to] {
                costs[hop.to] = longer;
                queue.push_back((hop.to, longer));
            }
        }
    }
    let choices_of = |(hops, &cost): (&Vec<Hop>, &u64)| {
        let mut choices = 0;
        for (position, hop) in hops.iter().enumerate() {
            if cost != NO_PATH && costs[hop.to] + hop.cost() == cost {
                choices |= 1 << position;
            }
        }
        choices
    };
    let choices = hops.iter().zip(&costs).map(choices_of).collect();
    (costs, choices)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::Topology;

    const MS: Duration = Duration::from_millis(1);

    fn uniform(topology: Topology, nodes: usize, delay: Duration) -> PhysicalNetwork {
        PhysicalNetwork::new(Graph::of(topology, nodes, 1).unwrap(), |_, _| delay)
    }

    fn path(routes: &Routes, from: usize, to: usize, label: u64) -> Vec<usize> {
        let mut links = Vec::new();
        routes.walk(Flow { from, to, label }, |link| links.push(link));
        links
    }

    #[test]
    fn a_datagram_avoids_a_link_that_is_slower_than_a_detour() {
        let graph = Graph::of(Topology::Full, 3, 1).unwrap();
        let slow_link = |a, b| if (a, b) == (0, 2) { 20 * MS } else { 6 * MS };
        let routes = Routes::new(&PhysicalNetwork::new(graph, slow_link), None);
        assert_eq!(path(&routes, 0, 2, 0), [0, 2]);
        assert_eq!((routes.delay(2, 0), routes.diameter), (Some(12 * MS), 12 * MS));
    }

    #[test]
    fn without_delays_a_datagram_crosses_the_fewest_links() {
        let routes = Routes::new(&uniform(Topology::Ring, 8, Duration::ZERO), None);
        let lengths: Vec<usize> = (0..8).map(|to| path(&routes, 0, to, 0).len()).collect();
        assert_eq!(lengths, [0, 1, 2, 3, 4, 3, 2, 1]);
    }

    #[test]
    fn equally_short_paths_share_the_load() {
        let network = uniform(Topology::Hypercube, 16, MS);
        let routes = Routes::new(&network, None);
        let mut load = vec![0_u32; network.links.len()];
        for label in 0..200 {
            for pair in 0..256 {
                routes.walk(Flow { from: pair / 16, to: pair % 16, label }, |link| load[link] += 1);
            }
        }
        // All pairs together cross 256 × 2 links, which is 16 times each of the 32 links.
        assert_eq!(load.iter().sum::<u32>(), 200 * 16 * 32);
        assert!(load.iter().all(|&copies| copies.abs_diff(200 * 16) < 160), "{load:?}");
    }

    #[test]
    fn a_broken_link_is_bypassed_on_a_ring_and_splits_a_bus() {
        let ring = Routes::new(&uniform(Topology::Ring, 8, MS), Some((3, 2)));
        assert_eq!((ring.delay(2, 3), path(&ring, 2, 3, 0).len()), (Some(7 * MS), 7));
        let bus = Routes::new(&uniform(Topology::Bus, 8, MS), Some((2, 3)));
        assert_eq!((bus.delay(0, 7), path(&bus, 0, 7, 0).len()), (None, 0));
        assert_eq!(bus.diameter, 4 * MS);
    }
}
