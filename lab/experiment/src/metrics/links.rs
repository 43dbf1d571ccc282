//! Number of links per node.

use super::{Delivery, Overlay, Run, Scene, rounded};
use crate::trace::{Event, Trace};

/// Number of links per node: those of the plan or, if nodes find links themselves, those at the end of the run. Empty
/// if rumours do not follow links, or if the traces do not say.
#[derive(Clone, Debug)]
pub(super) struct Links {
    counts: Vec<u64>,
    are_found: bool,
}

impl Links {
    pub(super) fn of(run: &Run, scene: &Scene<'_>, traces: &[Trace]) -> Self {
        let are_found = run.overlay == Overlay::Auto;
        let counts = match (run.overlay, scene.graph) {
            (Overlay::Static, Some(graph)) => {
                (0..graph.nodes()).map(|node| graph.neighbors(node).len() as u64).collect()
            }
            (Overlay::Auto, _) => traces.iter().filter_map(at_end).collect(),
            (Overlay::Static | Overlay::None, _) => Vec::new(),
        };
        Self { counts, are_found }
    }

    /// Sets the figures about links. Links of the plan never change.
    pub(super) fn note(&self, delivery: &mut Delivery) {
        let (count, sum) = (self.counts.len(), self.counts.iter().sum::<u64>());
        delivery.links_per_node = (count > 0).then(|| rounded(sum as f64 / count as f64));
        delivery.links_max = self.counts.iter().max().copied();
        delivery.link_changes =
            delivery.link_changes.filter(|_| self.are_found && !self.counts.is_empty());
    }
}

fn at_end(trace: &Trace) -> Option<u64> {
    trace.events.iter().rev().find_map(|event| match event {
        Event::End { counters, .. } => counters.get("links").copied(),
        _ => None,
    })
}
