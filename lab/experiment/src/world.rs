//! Network conditions of runs: delays, and in the simulator also message loss.

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use rumormill_sim::regions::region_of;
use rumormill_sim::{Latency, Network, Ratio};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::topology::Graph;

/// Maximum uniform delay, in milliseconds.
const DELAY_MS_MAX: u32 = 60_000;
/// Maximum jitter between regions.
const REGIONS_JITTER: Duration = Duration::from_millis(1);

/// Conditions of simulated runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorldPlan {
    /// Seed of all randomness.
    pub seed: u64,
    /// Delay of datagrams.
    pub delay: Delay,
    /// Share of datagrams lost from the first measured message on, in parts per million.
    pub loss_ppm: u32,
}

impl WorldPlan {
    pub(crate) fn loss(self) -> Ratio {
        Ratio::per_million(self.loss_ppm)
    }
}

impl fmt::Display for WorldPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}, delay {}, loss {}", self.seed, self.delay, self.loss())
    }
}

/// Delay of datagrams between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Delay {
    /// No delay.
    None,
    /// The same delay between any two nodes, in milliseconds.
    Uniform(u32),
    /// Network of the thesis: 25 ms within each of four contiguous groups, 250 ms between them.
    Thesis,
    /// Delays from a file: those of a matrix of round trips if the experiment has one, or else those of the links in the
    /// topology file.
    File,
    /// Delays between cities on all continents, see [`rumormill_sim::regions`], with up to 1 ms of jitter.
    Regions,
}

impl Delay {
    /// Returns the delays between all pairs of nodes if they come from a file. Gossip also goes to members that are not
    /// neighbours. `None` for other delays, which [`latency`](Self::latency) describes completely.
    pub(crate) fn distances(self, graph: &Graph) -> Option<Vec<Vec<Duration>>> {
        let row = |from| self.ways_from(from, graph);
        (self == Self::File).then(|| (0..graph.nodes()).map(row).collect())
    }

    /// Minimum delay of direct datagrams from a node to each node.
    pub(crate) fn ways_from(self, from: usize, graph: &Graph) -> Vec<Duration> {
        if self == Self::File {
            return match graph.round_trips() {
                Some(matrix) => (0..graph.nodes()).map(|to| matrix.one_way(from, to)).collect(),
                None => {
                    graph.delays_from(from).into_iter().map(Option::unwrap_or_default).collect()
                }
            };
        }
        let latency = self.latency(graph.nodes());
        let to = |node| if node == from { Duration::ZERO } else { latency.between(from, node) };
        (0..graph.nodes()).map(to).collect()
    }

    /// Region of each node. `None` without regions.
    pub(crate) fn regions(self, nodes: usize) -> Option<Vec<usize>> {
        (self == Self::Regions).then(|| (0..nodes).map(|node| region_of(node, nodes)).collect())
    }

    /// Quarter of each node in the network of the thesis. `None` for other delays.
    pub(crate) fn quarters(self, nodes: usize) -> Option<Vec<usize>> {
        let Latency::Groups { size, .. } = self.latency(nodes) else { return None };
        Some((0..nodes).map(|node| node / size).collect())
    }

    /// Simulated network for this number of nodes, without loss.
    pub(crate) fn network(self, nodes: usize) -> Network {
        let jitter = if self == Self::Regions { REGIONS_JITTER } else { Duration::ZERO };
        Network { latency: self.latency(nodes), jitter, ..Network::default() }
    }

    fn latency(self, nodes: usize) -> Latency {
        let millis = |ms: u32| Duration::from_millis(ms.into());
        match self {
            Self::None | Self::File => Latency::Uniform(Duration::ZERO),
            Self::Uniform(ms) => Latency::Uniform(millis(ms)),
            Self::Thesis => Latency::thesis(nodes),
            Self::Regions => Latency::Regions { nodes },
        }
    }
}

impl fmt::Display for Delay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.pad("none"),
            Self::Uniform(ms) => write!(f, "uniform:{ms}"),
            Self::Thesis => f.pad("thesis"),
            Self::File => f.pad("file"),
            Self::Regions => f.pad("regions"),
        }
    }
}

/// Error for text that is not a [`Delay`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "`{given}` is not a delay: use none, uniform:MS (at most {DELAY_MS_MAX}), thesis, regions or file"
)]
pub struct BadDelay {
    /// Rejected text.
    pub given: String,
}

impl FromStr for Delay {
    type Err = BadDelay;

    fn from_str(text: &str) -> Result<Self, BadDelay> {
        let bad = || BadDelay { given: text.to_owned() };
        match text {
            "none" => Ok(Self::None),
            "thesis" => Ok(Self::Thesis),
            "file" => Ok(Self::File),
            "regions" => Ok(Self::Regions),
            _ => {
                let ms = text.strip_prefix("uniform:").and_then(|ms| ms.parse().ok());
                ms.filter(|&ms| ms <= DELAY_MS_MAX).map(Self::Uniform).ok_or_else(bad)
            }
        }
    }
}

kv_config::written_as_text!(Delay);

/// Duration of a flood along the links: the longest of the shortest paths from the first node.
#[must_use]
pub(crate) fn flood_time(graph: &Graph, delay: Delay) -> Duration {
    let latency = delay.latency(graph.nodes());
    let own = |from, to| match (delay, graph.round_trips()) {
        (Delay::File, Some(matrix)) => matrix.one_way(from, to),
        (Delay::File, None) => graph.delay(from, to).unwrap_or_default(),
        _ => Duration::ZERO,
    };
    graph.flood_time(0, |from, to| latency.between(from, to) + own(from, to))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::{Fit, ParsedNetwork, Topology};
    use std::path::Path;

    const MS: Duration = Duration::from_millis(1);

    fn graph(topology: Topology, dim: u32) -> Graph {
        Graph::of_dim(topology, dim, 0).unwrap()
    }

    #[test]
    fn delays_have_one_name_everywhere() {
        for (text, delay) in [
            ("none", Delay::None),
            ("uniform:25", Delay::Uniform(25)),
            ("thesis", Delay::Thesis),
            ("file", Delay::File),
            ("regions", Delay::Regions),
        ] {
            assert_eq!(text.parse(), Ok(delay));
            assert_eq!(delay.to_string(), text);
            assert_eq!(serde_json::to_string(&delay).unwrap(), format!("{text:?}"));
        }
        for bad in ["", "uniform", "uniform:", "uniform:-1", "uniform:60001", "wan"] {
            assert!(bad.parse::<Delay>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_file_defines_the_delay_of_each_direction() {
        let text = "berlin munich 6ms\nmunich vienna 5ms\nberlin vienna 20ms\n";
        let graph =
            ParsedNetwork::from_text(Path::new("cities.txt"), text, Fit::default()).unwrap().graph;
        let distances = Delay::File.distances(&graph).unwrap();
        assert_eq!(distances, [[0, 6, 11], [6, 0, 5], [11, 5, 0]].map(|row| row.map(|ms| ms * MS)));
        assert_eq!(flood_time(&graph, Delay::File), 11 * MS);
        assert_eq!(Delay::None.distances(&graph), None);
        assert_eq!(Delay::File.ways_from(0, &graph), [0, 6, 11].map(|ms| ms * MS));
    }

    #[test]
    fn direct_delays_equal_those_of_the_simulator_and_are_zero_to_the_node_itself() {
        let ring = graph(Topology::Ring, 2);
        assert_eq!(Delay::Uniform(10).ways_from(0, &ring), [0, 10, 10, 10].map(|ms| ms * MS));
        assert_eq!(Delay::Thesis.ways_from(0, &ring), [0, 250, 250, 250].map(|ms| ms * MS));
        let regions = Delay::Regions.regions(4).unwrap();
        let ways: Vec<Duration> =
            regions.iter().map(|&to| rumormill_sim::regions::one_way(regions[0], to)).collect();
        assert_eq!(Delay::Regions.ways_from(0, &ring)[1..], ways[1..]);
        assert_eq!(Delay::Thesis.regions(4), None);
    }

    #[test]
    fn only_cities_have_jitter() {
        assert_eq!(Delay::Regions.network(4).jitter, MS);
        assert_eq!(Delay::Thesis.network(4).jitter, Duration::ZERO);
    }

    #[test]
    fn floods_take_the_expected_time_in_the_thesis_network() {
        // Table 2.3 of the design: limits of hypercube, ring, bus.
        for (dim, cube, ring, bus) in
            [(2, 500, 500, 750), (6, 600, 1_250, 2_250), (10, 700, 13_250, 26_250)]
        {
            assert_eq!(flood_time(&graph(Topology::Hypercube, dim), Delay::Thesis), cube * MS);
            assert_eq!(flood_time(&graph(Topology::Ring, dim), Delay::Thesis), ring * MS);
            assert_eq!(flood_time(&graph(Topology::Bus, dim), Delay::Thesis), bus * MS);
        }
        assert_eq!(flood_time(&graph(Topology::Hypercube, 6), Delay::Uniform(25)), 150 * MS);
        assert_eq!(flood_time(&graph(Topology::Bus, 4), Delay::None), Duration::ZERO);
    }
}
