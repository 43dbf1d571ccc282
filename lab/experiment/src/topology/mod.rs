//! Topologies of the experiment as pure graphs, and their placement on real hosts.
//!
//! Nodes are numbered from 0. Bus, ring and hypercube are those of the original experiment (docs/design/experiment.md),
//! including the order of each list of neighbours, so that configuration files differ from the original's only in their
//! addresses. A topology of dimension `dim` has 2^`dim` nodes. All except the hypercube also support other numbers.
//!
//! | file | contents |
//! |---|---|
//! | `graph` | graphs with their paths, components and cuts |
//! | `random` | random-regular and geometric graphs |
//! | `file` | reading graphs from files |
//! | `name` | names of graphs from files |
//! | `graph::labels` | names of nodes and delays of links from files |
//! | `round_trips` | matrices of round trips between all pairs of nodes |
//! | `source` | topologies on the command line |
//! | `plan`, `write` | names, hosts and ports; configuration files |

mod file;
mod graph;
mod name;
mod plan;
mod random;
mod round_trips;
mod source;
mod write;

use core::fmt;
use core::str::FromStr;

use serde::{Deserialize, Serialize};

pub use file::EdgeListError;
pub(crate) use file::delay_names;
pub use file::{Fit, ParsedNetwork, Parts, to_edge_list};
pub use graph::GraphError;
pub use graph::{Cut, Graph};
pub(crate) use name::{GraphName, tell_apart};
pub(crate) use plan::{NodePlan, Plan, Ports, host_of};
pub(crate) use round_trips::{RoundTrips, RoundTripsError};
pub use source::ParseSourceError;
pub use source::Source;
pub use source::SourceError;
pub(crate) use write::{to_ini, to_toml};

/// Maximum dimension: 65 536 nodes.
///
/// One host does not have more ports, and the configuration file of such a hypercube has 25 MB. A larger number is a
/// typing error.
pub const DIM_MAX: u32 = 16;

/// Maximum number of nodes.
pub const NODES_MAX: usize = 1 << DIM_MAX;

/// Default number of links per node in a random regular graph: the smallest for which Plumtree's published failure
/// curves were measured.
pub(crate) const DEGREE_DEFAULT: u32 = 5;

/// Maximum number of links per node, as supported by the core.
pub const DEGREE_MAX: usize = rumormill::NEIGHBORS_MAX;

/// Rule for the links of a graph.
///
/// The order of the variants is that of tables and summaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Topology {
    /// A line: node i has links to i − 1 and i + 1.
    Bus,
    /// A closed line: the bus with a link between its ends.
    Ring,
    /// A binary hypercube, constructed as in the original experiment: as a product of rings of four.
    Hypercube,
    /// A random graph with this number of links per node.
    RandomRegular(u32),
    /// Random points in a square, with links between close ones.
    Geometric,
    /// A complete graph.
    Full,
    /// No predefined links: nodes find their links themselves.
    Auto,
    /// Links from a file with this name.
    File(GraphName),
}

impl Topology {
    /// Topologies of the original experiment, in the order of tables.
    pub const ORIGINAL: [Self; 3] = [Self::Bus, Self::Ring, Self::Hypercube];

    /// Name without parameters.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bus => "bus",
            Self::Ring => "ring",
            Self::Hypercube => "hypercube",
            Self::RandomRegular(_) => "random-regular",
            Self::Geometric => "geometric",
            Self::Full => "full",
            Self::Auto => "auto",
            Self::File(_) => "file",
        }
    }

    /// Returns whether the links depend on a seed or a file, and therefore have to be stored with the results.
    #[must_use]
    pub(crate) const fn is_singular(self) -> bool {
        matches!(self, Self::RandomRegular(_) | Self::Geometric | Self::File(_))
    }

    /// Returns whether the links are predefined.
    #[must_use]
    pub const fn has_links(self) -> bool {
        !matches!(self, Self::Auto)
    }

    /// Returns whether the links depend on a seed.
    #[must_use]
    pub(crate) const fn is_drawn(self) -> bool {
        matches!(self, Self::RandomRegular(_) | Self::Geometric)
    }
}

impl fmt::Display for Topology {
    /// Formats the topology as on command lines, in files and in tables.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RandomRegular(degree) => f.pad(&format!("{}:{degree}", self.name())),
            Self::File(name) => f.pad(&format!("{}:{name}", self.name())),
            _ => f.pad(self.name()),
        }
    }
}

/// Error for text that is not a topology.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{given}` is not a topology: use bus, ring, hypercube, random-regular[:LINKS], geometric, full, \
     auto or file:PATH"
)]
pub struct UnknownTopology {
    /// Rejected text.
    pub given: String,
}

impl FromStr for Topology {
    type Err = UnknownTopology;

    /// Parses a topology. Also accepts the original's misspelling `hybercube`.
    fn from_str(name: &str) -> Result<Self, UnknownTopology> {
        let unknown = || UnknownTopology { given: name.to_owned() };
        match name {
            "bus" => Ok(Self::Bus),
            "ring" => Ok(Self::Ring),
            "hypercube" | "hybercube" => Ok(Self::Hypercube),
            "random-regular" => Ok(Self::RandomRegular(DEGREE_DEFAULT)),
            "geometric" => Ok(Self::Geometric),
            "full" => Ok(Self::Full),
            "auto" => Ok(Self::Auto),
            _ => match name.split_once(':') {
                Some(("random-regular", degree)) => {
                    degree.parse().map(Self::RandomRegular).map_err(|_| unknown())
                }
                Some(("file", name)) => {
                    GraphName::exactly(name).map(Self::File).ok_or_else(unknown)
                }
                _ => Err(unknown()),
            },
        }
    }
}

kv_config::written_as_text!(Topology);

/// Number of nodes of a topology of dimension `dim`: 2^`dim`.
///
/// # Panics
///
/// Panics if `dim` is outside 1..=[`DIM_MAX`].
#[must_use]
pub fn node_count(dim: u32) -> usize {
    assert!((1..=DIM_MAX).contains(&dim), "dimension {dim} is outside 1..={DIM_MAX}");
    1 << dim
}

/// Dimension for a number of nodes: ⌈log2 `nodes`⌉, at least 1.
#[must_use]
pub const fn dim_of(nodes: usize) -> u32 {
    let dim = nodes.next_power_of_two().trailing_zeros();
    if dim == 0 { 1 } else { dim }
}

/// Dimension of a hypercube. `None` for other topologies, which support any number of nodes.
#[must_use]
pub fn dimension(topology: Topology, nodes: usize) -> Option<u32> {
    (topology == Topology::Hypercube && nodes.is_power_of_two()).then(|| dim_of(nodes))
}

/// Title of a graph: `hypercube of dimension 3: 8 nodes`, or `ring: 8 nodes`.
#[must_use]
pub fn title(topology: Topology, nodes: usize) -> String {
    match dimension(topology, nodes) {
        Some(dim) => format!("{topology} of dimension {dim}: {nodes} nodes"),
        None => format!("{topology}: {nodes} nodes"),
    }
}

/// Short title of a graph: `hypercube 3`, or `ring of 8`.
#[must_use]
pub(crate) fn short_title(topology: Topology, nodes: usize) -> String {
    match dimension(topology, nodes) {
        Some(dim) => format!("{topology} {dim}"),
        None => format!("{topology} of {nodes}"),
    }
}

/// Name of a graph for labels and files: `ring-3`, or `ring-n10` if the number of nodes is not a power of two.
#[must_use]
pub fn stem(topology: Topology, nodes: usize) -> String {
    let topology = topology.to_string().replace(':', "-");
    if nodes.is_power_of_two() {
        format!("{topology}-{}", dim_of(nodes))
    } else {
        format!("{topology}-n{nodes}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    #[test]
    fn every_graph_is_symmetric_without_duplicates_or_loops() {
        for (topology, dim) in all_up_to(10) {
            let graph = Graph::of_dim(topology, dim, 0).unwrap();
            for node in 0..node_count(dim) {
                let neighbors_of_node = graph.neighbors(node).to_vec();
                let mut unique = neighbors_of_node.clone();
                unique.sort_unstable();
                unique.dedup();
                assert_eq!(unique.len(), neighbors_of_node.len(), "{topology} {dim} {node}");
                assert!(!unique.contains(&node), "{topology} {dim} {node}");
                for other in unique {
                    assert!(graph.neighbors(other).contains(&node), "{topology} {dim}");
                }
            }
        }
    }

    #[test]
    fn only_cubes_have_a_dimension_in_words() {
        assert_eq!(title(Topology::Hypercube, 64), "hypercube of dimension 6: 64 nodes");
        assert_eq!(title(Topology::Ring, 64), "ring: 64 nodes");
        assert_eq!(title(Topology::RandomRegular(5), 64), "random-regular:5: 64 nodes");
    }

    #[test]
    fn dimension_one_is_one_pair_for_all_three() {
        for topology in Topology::ORIGINAL {
            assert_eq!(neighbors(topology, 1, 0), [1], "{topology}");
            assert_eq!(neighbors(topology, 1, 1), [0], "{topology}");
            assert_eq!(edges(topology, 1), [(0, 1)], "{topology}");
        }
    }

    #[test]
    fn hypercube_has_degree_and_diameter_of_its_dimension() {
        for dim in 1..=10 {
            let graph = Graph::of_dim(Topology::Hypercube, dim, 0).unwrap();
            for node in 0..node_count(dim) {
                assert_eq!(graph.neighbors(node).len(), dim as usize);
            }
            let levels = nodes_by_distance(Topology::Hypercube, dim, 0);
            assert_eq!(levels, binomials(dim), "dimension {dim}");
        }
    }

    #[test]
    fn links_are_counted_once() {
        for dim in 2..=10 {
            let nodes = node_count(dim);
            assert_eq!(edges(Topology::Bus, dim).len(), nodes - 1);
            assert_eq!(edges(Topology::Ring, dim).len(), nodes);
            assert_eq!(edges(Topology::Hypercube, dim).len(), nodes * dim as usize / 2);
        }
    }

    #[test]
    fn ring_and_bus_reach_as_far_as_their_formulas_say() {
        for dim in 1..=8 {
            let nodes = node_count(dim);
            assert_eq!(nodes_by_distance(Topology::Bus, dim, 0).len() - 1, nodes - 1);
            assert_eq!(nodes_by_distance(Topology::Ring, dim, 0).len() - 1, nodes / 2);
        }
    }

    #[test]
    fn neighbour_lists_equal_those_of_the_original_files() {
        // Node1, Node3 and Node4 of the original's hybercube-3.ini, Node1 and Node7 of its hybercube-5.ini, Node8 of
        // its ring-3.ini.
        assert_eq!(neighbors(Topology::Hypercube, 3, 0), [1, 2, 6]);
        assert_eq!(neighbors(Topology::Hypercube, 3, 2), [3, 4, 0]);
        assert_eq!(neighbors(Topology::Hypercube, 3, 3), [2, 5, 1]);
        assert_eq!(neighbors(Topology::Hypercube, 5, 0), [1, 2, 6, 8, 24]);
        assert_eq!(neighbors(Topology::Hypercube, 5, 6), [7, 0, 4, 14, 30]);
        assert_eq!(neighbors(Topology::Ring, 3, 7), [6, 0]);
    }

    #[test]
    fn the_originals_misspelling_is_a_hypercube_everywhere() {
        assert_eq!("hybercube".parse(), Ok(Topology::Hypercube));
        assert_eq!("hybercube".parse(), Ok(Source::Rule(Topology::Hypercube)));
        assert_eq!(serde_json::from_str::<Topology>("\"hybercube\"").unwrap(), Topology::Hypercube);
        assert_eq!(serde_json::to_string(&Topology::Hypercube).unwrap(), "\"hypercube\"");
    }

    #[test]
    fn every_name_reads_back_and_a_foreign_one_names_the_choices() {
        let others = ["random-regular:5", "geometric", "full", "auto", "file:my_links-2.x"];
        let others = others.map(|name| name.parse::<Topology>().unwrap());
        for topology in Topology::ORIGINAL.into_iter().chain(others) {
            assert_eq!(topology.to_string().parse(), Ok(topology));
            let json = serde_json::to_string(&topology).unwrap();
            assert_eq!(json, format!("\"{topology}\""));
            assert_eq!(serde_json::from_str::<Topology>(&json).unwrap(), topology);
        }
        assert_eq!("random-regular".parse(), Ok(Topology::RandomRegular(5)));
        assert_eq!(
            "star".parse::<Topology>().unwrap_err().to_string(),
            "`star` is not a topology: use bus, ring, hypercube, random-regular[:LINKS], \
             geometric, full, auto or file:PATH"
        );
    }

    #[test]
    #[should_panic(expected = "dimension 17 is outside 1..=16")]
    fn a_dimension_beyond_the_limit_is_the_callers_bug() {
        let _ = node_count(DIM_MAX + 1);
    }

    #[test]
    fn the_largest_dimension_still_has_a_graph() {
        assert_eq!(node_count(DIM_MAX), 65_536);
        assert_eq!(neighbors(Topology::Hypercube, DIM_MAX, 65_535).len(), 16);
    }

    fn neighbors(topology: Topology, dim: u32, index: usize) -> Vec<usize> {
        Graph::of_dim(topology, dim, 0).unwrap().neighbors(index).to_vec()
    }

    fn edges(topology: Topology, dim: u32) -> Vec<(usize, usize)> {
        Graph::of_dim(topology, dim, 0).unwrap().edges()
    }

    fn all_up_to(dim_max: u32) -> impl Iterator<Item = (Topology, u32)> {
        Topology::ORIGINAL
            .into_iter()
            .flat_map(move |topology| (1..=dim_max).map(move |dim| (topology, dim)))
    }

    /// Number of nodes at a distance of 0, 1, 2, … links from `start`.
    fn nodes_by_distance(topology: Topology, dim: u32, start: usize) -> Vec<usize> {
        let graph = Graph::of_dim(topology, dim, 0).unwrap();
        let mut distance = vec![None; graph.nodes()];
        distance[start] = Some(0);
        let mut queue = VecDeque::from([start]);
        let mut levels = Vec::new();
        while let Some(node) = queue.pop_front() {
            let depth: usize = distance[node].unwrap();
            levels.resize(levels.len().max(depth + 1), 0);
            levels[depth] += 1;
            for &next in graph.neighbors(node) {
                if distance[next].is_none() {
                    distance[next] = Some(depth + 1);
                    queue.push_back(next);
                }
            }
        }
        levels
    }

    /// In the hypercube, C(dim, k) nodes differ in k bits.
    fn binomials(dim: u32) -> Vec<usize> {
        let dim = dim as usize;
        (1..=dim).fold(vec![1], |mut row, k| {
            row.push(row[k - 1] * (dim + 1 - k) / k);
            row
        })
    }
}
