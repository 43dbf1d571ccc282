//! Writer for edge lists, which most programs can read.

use core::fmt::Write as _;

use super::delay;
use crate::topology::Graph;

/// Formats a graph as an edge list with nodes numbered from 1. [`Graph::read`] reads it.
///
/// Display names are written as comments, and delays as a third column.
#[must_use]
pub fn to_edge_list(graph: &Graph) -> String {
    let (topology, nodes) = (graph.topology(), graph.nodes());
    let mut out = format!("# {topology}: {nodes} nodes\n");
    let mut line = |text: String| writeln!(out, "{text}").expect("writing to a String cannot fail");
    if graph.has_names() {
        (0..nodes).for_each(|node| line(format!("# node {}: {}", node + 1, graph.name(node))));
    }
    for (a, b) in graph.edges() {
        let delay = graph.delay(a, b).map(|delay| format!(" {}", delay::to_text(delay)));
        line(format!("{} {}{}", a + 1, b + 1, delay.unwrap_or_default()));
    }
    out
}
