//! Clusters along links, and what came of the rumours in them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rumormill::{Channel, Config, EventKind, Mode, TreeControl};

use super::{Cluster, addr};

pub const SECOND: Duration = Duration::from_secs(1);
pub const CHANNEL: Channel = Channel(1);

/// Everything but the floor, which some tests switch on.
pub fn matching(neighbors: &[usize]) -> Config {
    Config {
        rumor_mode: Mode::Matching,
        neighbors: neighbors.iter().copied().map(addr).collect(),
        floor: false,
        ..Config::memberlist()
    }
}

pub type Graph = Vec<Vec<usize>>;

pub fn bus(size: usize) -> Graph {
    (0..size)
        .map(|index| {
            index
                .checked_sub(1)
                .into_iter()
                .chain((index + 1 < size).then_some(index + 1))
                .collect()
        })
        .collect()
}

pub fn ring(size: usize) -> Graph {
    (0..size).map(|index| vec![(index + size - 1) % size, (index + 1) % size]).collect()
}

pub fn cube(dim: usize) -> Graph {
    (0..1_usize << dim).map(|index| (0..dim).map(|bit| index ^ (1 << bit)).collect()).collect()
}

/// A ring with chords, the same each time: every node has four or five neighbours.
pub fn regular(size: usize) -> Graph {
    let mut graph = ring(size);
    for step in [size / 7 * 2 + 1, size / 3] {
        for index in 0..size {
            let other = (index + step) % size;
            if graph[index].len() < 5 && graph[other].len() < 5 && !graph[index].contains(&other) {
                graph[index].push(other);
                graph[other].push(index);
            }
        }
    }
    graph
}

/// Members that know each other and have nothing left to tell.
pub fn settled(graph: &Graph, change: impl Fn(usize, &mut Config)) -> Cluster {
    let mut cluster = Cluster::with(graph.len(), |index| {
        let mut config = Config { spread_bare: Some(true), ..matching(&graph[index]) };
        change(index, &mut config);
        config
    });
    cluster.join_all();
    assert!(cluster.run_until(60 * SECOND, |cluster| {
        (0..graph.len()).all(|index| {
            cluster.node(index).gauges().updates_waiting() == 0
                && cluster.node(index).live_members() == graph.len()
        })
    }));
    cluster.run_for(SECOND);
    clear(&mut cluster);
    cluster
}

pub fn clear(cluster: &mut Cluster) {
    cluster.sent.clear();
    for index in 0..cluster.size() {
        cluster.facts(index);
    }
}

/// Who got what since the last look, each at most once.
pub fn receipts(cluster: &mut Cluster) -> BTreeMap<Vec<u8>, BTreeSet<usize>> {
    let mut receipts: BTreeMap<Vec<u8>, BTreeSet<usize>> = BTreeMap::new();
    for index in 0..cluster.size() {
        for fact in cluster.facts(index) {
            if let EventKind::Rumor { payload, .. } = fact {
                let first = receipts.entry(payload.to_vec()).or_default().insert(index);
                assert!(first, "node {index} got it once");
            }
        }
    }
    receipts
}

pub fn copies(cluster: &Cluster) -> u32 {
    cluster.sent.iter().map(|sent| sent.copies).sum()
}

pub fn say(cluster: &mut Cluster, index: usize, what: &[u8]) {
    cluster.act(index, |node, now| node.broadcast(now, CHANNEL, what)).unwrap();
}

/// Broadcasts from a node until its tree has its shape.
pub fn warm(cluster: &mut Cluster, index: usize) {
    for round in 0..4_u8 {
        say(cluster, index, &[round]);
        cluster.run_for(5 * SECOND);
    }
    clear(cluster);
}
/// What was said since the last look, by whom, in order.
pub fn said(cluster: &Cluster, is_it: impl Fn(&TreeControl) -> bool) -> Vec<usize> {
    let of = |sent: &super::Sent| vec![sent.from; sent.said.iter().filter(|s| is_it(s)).count()];
    cluster.sent.iter().flat_map(of).collect()
}
