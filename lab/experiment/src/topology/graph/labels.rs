//! Names of nodes and delays of links from topology files.

use core::time::Duration;
use std::borrow::Cow;

use super::Graph;
use crate::topology::RoundTrips;

/// Longer than any path. Many of these can be added without an overflow.
const NEVER: Duration = Duration::from_secs(1 << 40);

/// Names and delays. All are empty if the file has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::topology) struct Labels {
    /// Names by node, without duplicates.
    pub(in crate::topology) names: Vec<String>,
    /// Delays by node, in the order of its neighbours.
    pub(in crate::topology) delays: Vec<Vec<Option<Duration>>>,
    /// Round trips between all pairs of nodes. They take precedence over `delays`.
    round_trips: Option<RoundTrips>,
}

impl Labels {
    /// Drops names that equal the default ones, and delays if all are unknown.
    pub(in crate::topology) fn new(names: Vec<String>, delays: Vec<Vec<Option<Duration>>>) -> Self {
        let is_plain = |is_usual: fn(&str, usize) -> bool| {
            (1..).zip(&names).all(|(number, name)| is_usual(name, number))
        };
        let are_plain = is_plain(|name, number| *name == number.to_string())
            || is_plain(|name, number| *name == format!("Node{number}"));
        let is_any_known = delays.iter().flatten().any(Option::is_some);
        Self {
            names: if are_plain { Vec::new() } else { names },
            delays: if is_any_known { delays } else { Vec::new() },
            round_trips: None,
        }
    }
}

/// # Names and delays of networks in files
///
/// User interfaces show a node by its [`name`](Self::name). Processes and traces refer to a node by its index, which is
/// the same in all runs.
impl Graph {
    /// Name of a node: as in its file, otherwise `Node1`, `Node2`, …
    ///
    /// The name is the user's text without control characters, at most 64 bytes long, and unique in its graph. It may
    /// contain spaces, quotes and letters of any language, so escape it for the output format. Nodes numbered from 1 in
    /// a file without a gap are also called `Node1`, `Node2`, …
    ///
    /// ```
    /// use kv_lab::topology::{Graph, Topology};
    ///
    /// assert_eq!(Graph::of(Topology::Ring, 4, 0).unwrap().name(3), "Node4");
    /// ```
    ///
    /// # Panics
    ///
    /// Panics if the node does not exist.
    #[must_use]
    pub fn name(&self, index: usize) -> Cow<'_, str> {
        assert!(index < self.nodes(), "there is no node {index}");
        match self.labels.names.get(index) {
            Some(name) => name.into(),
            None => format!("Node{}", index + 1).into(),
        }
    }

    /// Returns whether the nodes have names from a file.
    #[must_use]
    pub const fn has_names(&self) -> bool {
        !self.labels.names.is_empty()
    }

    /// Delay of a link, if given by the graph's file. The same in both directions. Numbers without a unit are
    /// milliseconds.
    ///
    /// # Panics
    ///
    /// Panics if the node `from` does not exist.
    #[must_use]
    pub fn delay(&self, from: usize, to: usize) -> Option<Duration> {
        let position = self.neighbors(from).iter().position(|&end| end == to)?;
        *self.labels.delays.get(from)?.get(position)?
    }

    /// Returns the graph with round trips between all pairs of its nodes, which `Delay::File` then uses.
    pub(crate) fn with_round_trips(mut self, round_trips: RoundTrips) -> Self {
        self.labels.round_trips = Some(round_trips);
        self
    }

    /// Round trips between all pairs of nodes. `None` unless the experiment was given a matrix.
    pub(crate) const fn round_trips(&self) -> Option<&RoundTrips> {
        self.labels.round_trips.as_ref()
    }

    /// Returns a link without a known delay. `None` if all links have one.
    ///
    /// `--delay file` rejects a graph with such a link, and names both nodes.
    #[must_use]
    pub fn link_without_delay(&self) -> Option<(usize, usize)> {
        (0..self.nodes()).find_map(|from| {
            let mut ends = self.neighbors(from).iter().copied();
            ends.find(|&to| self.delay(from, to).is_none()).map(|to| (from, to))
        })
    }

    /// Minimum delay from one node to each other one, whether linked or not, along links with a known delay.
    ///
    /// Gossip also goes to members that are not neighbours, so a simulated network needs the delays between all pairs.
    /// Delays are symmetric. `None` for nodes without a path, which only exist if there is a
    /// [`link_without_delay`](Self::link_without_delay).
    #[must_use]
    pub(crate) fn delays_from(&self, origin: usize) -> Vec<Option<Duration>> {
        let delay = |from: usize, to: usize| self.delay(from, to).unwrap_or(NEVER);
        let times = self.times_from(origin, delay, |_| true);
        times.into_iter().map(|time| time.filter(|&time| time < NEVER)).collect()
    }
}
