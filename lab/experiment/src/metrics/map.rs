//! Locations of the nodes of a run: the minimum time to reach them, and the copies sent between regions.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use super::rumor_events::RumorEvents;
use super::{Run, Scene, after, rounded};
use crate::conditions::ORIGIN;

/// Delays and regions of the nodes, by index.
#[derive(Clone, Debug)]
pub(super) struct Map {
    /// Delay of a datagram from the writer to each node.
    from_origin: Vec<Duration>,
    /// Region of each node. `None` without regions.
    regions: Option<Vec<usize>>,
}

impl Map {
    /// Creates the map. `None` if the delays are unknown, as for processes on a real network.
    pub(super) fn of(scene: &Scene<'_>) -> Option<Self> {
        let (delay, graph) = (scene.delay?, scene.graph?);
        Some(Self {
            from_origin: delay.ways_from(ORIGIN, graph),
            regions: delay.regions(graph.nodes()),
        })
    }

    /// Time until direct datagrams from the writer would have reached all live nodes, in milliseconds. `None` if
    /// datagrams take no time.
    pub(super) fn direct_ms(&self, is_live: impl Fn(usize) -> bool) -> Option<f64> {
        let ways = self.from_origin.iter().enumerate().filter(|(node, _)| is_live(*node));
        let longest = ways.map(|(_, way)| *way).max().filter(|way| !way.is_zero());
        longest.map(|way| rounded(way.as_secs_f64() * 1_000.0))
    }

    /// Number of copies sent between regions in the window. `None` without regions, or if sender or receiver of a copy
    /// is unknown.
    pub(super) fn copies_between_regions(
        &self,
        run: &Run,
        rumor: &RumorEvents,
        names: &[Option<u32>],
        nodes: &BTreeMap<SocketAddr, usize>,
    ) -> Option<u64> {
        copies_between(self.regions.as_ref()?, run, rumor, names, nodes)
    }
}

/// Number of copies in the window that were sent from one group of nodes to another. `None` if sender or receiver of a
/// copy is unknown.
///
/// `groups` contains the group of each node, `names` the node numbers of the traces, `nodes` the traces by address.
pub(super) fn copies_between(
    groups: &[usize],
    run: &Run,
    rumor: &RumorEvents,
    names: &[Option<u32>],
    nodes: &BTreeMap<SocketAddr, usize>,
) -> Option<u64> {
    let group = |trace: usize| groups.get(names[trace]? as usize - 1);
    let created = rumor.creation.t;
    let window = created..after(created, run.window_ms);
    let mut copies = 0_u64;
    for (from, sent) in rumor.sent.iter().filter(|(_, sent)| window.contains(&sent.t)) {
        if group(*from)? != group(*nodes.get(&sent.to)?)? {
            copies = copies.saturating_add(sent.copies);
        }
    }
    Some(copies)
}
