//! Context of a run beside the traces of its nodes.

use serde::{Deserialize, Serialize};

use crate::topology::Graph;
use crate::world::Delay;

/// Context for the evaluation of traces. By default one rumour, and no outages.
#[derive(Clone, Copy, Debug)]
pub struct Scene<'a> {
    /// Number of rumours before the measured ones.
    pub warm: u32,
    /// Number of measured rumours, at least 1.
    pub messages: u32,
    /// Links between the nodes. `None` if unknown.
    pub graph: Option<&'a Graph>,
    /// Delay of datagrams. `None` if unknown.
    pub delay: Option<Delay>,
    /// Outages of nodes.
    pub outages: &'a [Outage],
}

impl Default for Scene<'_> {
    fn default() -> Self {
        Self { warm: 0, messages: 1, graph: None, delay: None, outages: &[] }
    }
}

/// Outage of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    /// Number of the node, from 1.
    pub node: u32,
    /// Start, in nanoseconds since the Unix epoch.
    pub from_ns: u64,
    /// End, in nanoseconds since the Unix epoch. `None` if the node stayed down.
    pub until_ns: Option<u64>,
}

impl Outage {
    /// Creates an outage of the node with this index.
    #[must_use]
    pub fn of(index: usize, from_ns: u64, until_ns: Option<u64>) -> Self {
        Self { node: u32::try_from(index + 1).unwrap_or(u32::MAX), from_ns, until_ns }
    }
}

impl Scene<'_> {
    /// Number of all rumours of the run.
    pub(super) const fn rumors(&self) -> usize {
        self.warm as usize + self.messages as usize
    }

    /// Returns for each node whether it was up during the whole time from `from_ns` to `to_ns`.
    pub(super) fn living(&self, nodes: u32, from_ns: u64, to_ns: u64) -> Vec<bool> {
        let mut is_alive = vec![true; nodes as usize];
        let is_within = |outage: &&Outage| {
            outage.from_ns <= to_ns && outage.until_ns.is_none_or(|until_ns| until_ns >= from_ns)
        };
        for outage in self.outages.iter().filter(is_within) {
            let index = (outage.node as usize).checked_sub(1);
            if let Some(is_alive) = index.and_then(|index| is_alive.get_mut(index)) {
                *is_alive = false;
            }
        }
        is_alive
    }

    /// Returns whether a node went down and stayed down.
    pub(super) fn stayed_down(&self, node: Option<u32>) -> bool {
        let is_end = |outage: &Outage| Some(outage.node) == node && outage.until_ns.is_none();
        self.outages.iter().any(is_end)
    }
}

/// Parses the node number of a trace.
pub(super) fn number_of(name: &str) -> Option<u32> {
    name.strip_prefix("Node")?.parse().ok().filter(|&number| number > 0)
}
