//! Reproduction of the Plumtree paper's experiments in virtual time: many nodes that know only their neighbours on a
//! random regular graph, with one broadcast after the other, followed by simultaneous, undetected crashes (Leitão,
//! Pereira, Rodrigues, TR-07-14 §5).
//!
//! Nodes are whole nodes of mode `matching` that exchange real bytes. Probes are off, so no dead node is detected, and
//! any repair is due to the tree alone. HyParView's replacement of lost neighbours is left out, so disconnected nodes
//! stay disconnected.

mod published;
mod render;

use core::ops::ControlFlow;
use core::time::Duration;

use rumormill::wire::message::{Alive, Message, NodeAddr};
use rumormill::wire::packet::{Checksum, PacketWriter};
use rumormill::wire::tags::{Advert, CAPABILITY_ENVELOPE, CAPABILITY_LINKS};
use rumormill::{
    BootEpoch, Cause, Channel, Config, Datagram, Event, EventKind, Incarnation, Instant, Mode,
    Params,
};
use rumormill_sim::{App, Ctl, Latency, Network, ProcessId, Spawn, World};
use rumormill_sim::{Chance, Part};
use serde::Serialize;

use crate::experiment::epidemic::Verdict;
use crate::topology::{Graph, GraphError, Topology};
use published::verdict;

pub(crate) use published::{PublishedComparison, Reliability};

/// Maximum number of nodes. Memory grows with their number.
pub(crate) const NODES_MAX: usize = 100_000;
/// Number of neighbours per node: log10 of ten thousand, plus one.
const DEGREE: u32 = 5;
/// Index of the node that broadcasts.
const ORIGIN: usize = 0;
/// Delay of each hop.
const HOP: Duration = Duration::from_millis(1);
/// Duration of one broadcast without crashes. Longer than all of its consequences.
const CYCLE: Duration = Duration::from_secs(3);
/// Duration of the first broadcast after crashes, including repairs.
const REPAIR_TIME: Duration = Duration::from_secs(15);
/// Protocol versions of all nodes.
const VERSIONS: [u8; 6] = [1, 5, 2, 0, 0, 0];
const CHANNEL: Channel = Channel(1);
const PAYLOAD: &[u8] = b"a message of the study";

/// Options of a study.
#[derive(Clone, Debug)]
pub(crate) struct PlumtreePlan {
    /// Seed of all randomness.
    pub seed: u64,
    /// Number of nodes, up to [`NODES_MAX`].
    pub nodes: usize,
    /// Number of broadcasts without crashes, at least 1.
    pub cycles: u32,
    /// Shares of crashed nodes in percent, below 100. Each share has a simulation of its own.
    pub deaths: Vec<u32>,
    /// Number of simulations per share.
    pub runs: u32,
}

/// Results of one broadcast.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Cycle {
    /// Number of nodes that received the message, including the origin.
    pub reached: usize,
    /// Number of payloads sent.
    pub payload: u64,
    /// Number of ids, grafts and prunes sent: the control messages of the paper. Digests do not count.
    pub said: u64,
    /// Number of datagrams without payloads, including those with digests.
    pub control: u64,
    /// Maximum number of hops.
    pub last_hop: u8,
    /// Time until the last node received the message, in milliseconds.
    pub t_full_ms: f64,
}

impl Cycle {
    /// Relative message redundancy: payloads / (reached − 1) − 1.
    #[must_use]
    #[allow(clippy::cast_precision_loss, reason = "figures for people")]
    pub(crate) fn rmr(&self) -> f64 {
        self.payload as f64 / (self.reached.max(2) - 1) as f64 - 1.0
    }
}

/// Results of the broadcasts after crashes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct CrashResults {
    /// Share of crashed nodes, in percent.
    pub percent: u32,
    /// Whether repair by digests was on.
    pub repair: bool,
    /// Index of the simulation.
    pub run: u32,
    /// Number of live nodes.
    pub live: usize,
    /// Number of live nodes still connected with the origin in the graph.
    pub linked: usize,
    /// First broadcast after the crashes.
    pub first: Cycle,
    /// Second broadcast, after the time for the first.
    pub second: Cycle,
    /// Whether the first broadcast reached all connected nodes.
    pub reached_is: Verdict,
    /// Share of the live nodes reached by the first broadcast, in percent.
    pub own_percent: f64,
    /// Expected share with any live node as the origin, in percent. Each origin reaches its own component of the graph.
    pub any_percent: f64,
    /// Published figures for this share of crashes. `None` for other numbers of nodes.
    pub published: Option<Reliability>,
    /// Comparison of `any_percent` with the published share.
    pub any_is: Option<Verdict>,
    /// Number of thirds of `own_percent` closest to the published share.
    pub thirds: Option<u8>,
}

impl CrashResults {
    /// Number of broadcasts until one reached all connected nodes. `None` if neither did.
    #[must_use]
    pub(crate) fn heals(&self) -> Option<u32> {
        let reached = [self.first.reached, self.second.reached];
        (1..).zip(reached).find(|(_, reached)| *reached == self.linked).map(|(number, _)| number)
    }
}

/// Results of a study.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct PlumtreeResults {
    /// Number of nodes.
    pub nodes: usize,
    /// Broadcasts without crashes, in order.
    pub cycles: Vec<Cycle>,
    /// Comparison of the last of them with the published costs. Empty for other numbers of nodes.
    pub beside: Vec<PublishedComparison>,
    /// Broadcasts after crashes.
    pub deaths: Vec<CrashResults>,
}

impl PlumtreeResults {
    /// Number of figures outside of their tolerance. The expected share over all origins does not count, because the
    /// paper has too few runs for a comparison.
    #[must_use]
    pub(crate) fn outside(&self) -> usize {
        let costs = self.beside.iter().flat_map(PublishedComparison::verdicts);
        let reached = self.deaths.iter().map(|deaths| deaths.reached_is);
        costs.chain(reached).filter(|&found| found == Verdict::Outside).count()
    }
}

/// Progress of a study.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Broadcast without crashes, by index.
    Cycle(u32),
    /// Broadcasts after crashes: share of crashed nodes, whether repair is on, and index of the simulation.
    Deaths(u32, bool, u32),
}

/// Observations of one node during a broadcast.
#[derive(Debug, Default)]
struct BroadcastObserver {
    heard_at: Option<Instant>,
    hop: u8,
    payload: u64,
    said: u64,
    control: u64,
}

impl App for BroadcastObserver {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        if let EventKind::Rumor { hop, .. } = event.fact {
            self.heard_at = Some(ctl.now());
            self.hop = hop.unwrap_or(0);
        }
    }

    fn on_datagram(&mut self, _: Instant, _: core::net::SocketAddr, _: usize, sent: &Datagram) {
        self.payload += sent.rumors().iter().map(|&(_, copies)| u64::from(copies)).sum::<u64>();
        self.said += sent.said().len() as u64;
        self.control += u64::from(sent.cause == Cause::Control);
    }
}

/// Runs a study. Calls `tell` before each step, which may stop the study; the result is then `None`.
///
/// # Errors
///
/// [`GraphError`] if the graph does not exist.
///
/// # Panics
///
/// Panics if the plan exceeds a limit of this module.
pub(crate) fn run(
    plan: &PlumtreePlan,
    mut tell: impl FnMut(Phase) -> ControlFlow<()>,
) -> Result<Option<PlumtreeResults>, GraphError> {
    assert!(plan.nodes <= NODES_MAX && plan.deaths.iter().all(|&percent| percent < 100));
    let graph = Graph::of(Topology::RandomRegular(DEGREE), plan.nodes, plan.seed)?;
    let mut outcome = PlumtreeResults {
        nodes: plan.nodes,
        cycles: Vec::new(),
        beside: Vec::new(),
        deaths: Vec::new(),
    };
    let mut world = start(plan.seed, &graph, true);
    for cycle in 0..plan.cycles {
        if tell(Phase::Cycle(cycle)).is_break() {
            return Ok(None);
        }
        outcome.cycles.push(broadcast(&mut world, ORIGIN, CYCLE));
    }
    drop(world);
    outcome.beside = PublishedComparison::all(plan.nodes, &outcome.cycles);
    for &percent in &plan.deaths {
        for (repair, run) in
            [false, true].into_iter().flat_map(|on| (0..plan.runs).map(move |run| (on, run)))
        {
            if tell(Phase::Deaths(percent, repair, run)).is_break() {
                return Ok(None);
            }
            let seed = plan.seed.wrapping_add(u64::from(run));
            let graph = Graph::of(Topology::RandomRegular(DEGREE), plan.nodes, seed)?;
            let deaths = run_with_crashes(seed, &graph, percent, repair, run);
            outcome.deaths.push(deaths.beside_published(plan.nodes));
        }
    }
    Ok(Some(outcome))
}

/// Builds a tree by three broadcasts, crashes nodes, and broadcasts twice.
fn run_with_crashes(
    seed: u64,
    graph: &Graph,
    percent: u32,
    repair: bool,
    run: u32,
) -> CrashResults {
    let mut world = start(seed, graph, repair);
    for _ in 0..3 {
        broadcast(&mut world, ORIGIN, CYCLE);
    }
    let is_alive = survivors(seed, graph.nodes(), percent);
    for index in (0..graph.nodes()).filter(|&index| !is_alive[index]) {
        world.crash(ProcessId::new(index));
    }
    let parts = graph.parts(|index| is_alive[index]);
    let linked = parts.iter().find(|part| part.contains(&ORIGIN)).map_or(0, Vec::len);
    let first = broadcast(&mut world, ORIGIN, REPAIR_TIME);
    let second = broadcast(&mut world, ORIGIN, CYCLE);
    let live = is_alive.iter().filter(|is_alive| **is_alive).count();
    CrashResults {
        percent,
        repair,
        run,
        live,
        linked,
        first,
        second,
        reached_is: verdict(first.reached == linked),
        own_percent: 100.0 * share(first.reached, live),
        any_percent: 100.0 * mean_reach(&parts),
        published: None,
        any_is: None,
        thirds: None,
    }
}

/// Selects the survivors of crashes. The first node always survives, because it broadcasts.
fn survivors(seed: u64, nodes: usize, percent: u32) -> Vec<bool> {
    let mut rng = Chance::child(seed, Part::Workload);
    let mut others: Vec<usize> = (0..nodes).filter(|&index| index != ORIGIN).collect();
    rng.shuffle(&mut others);
    let dying = nodes * percent as usize / 100;
    let mut is_alive = vec![true; nodes];
    for &index in &others[..dying.min(others.len())] {
        is_alive[index] = false;
    }
    is_alive
}

/// Expected share of live nodes reached by a broadcast with a random live origin. Each origin reaches its own
/// component.
fn mean_reach(parts: &[Vec<usize>]) -> f64 {
    let live = parts.iter().map(Vec::len).sum();
    parts.iter().map(|part| share(part.len(), live).powi(2)).sum()
}

#[allow(clippy::cast_precision_loss, reason = "far fewer nodes than a float counts")]
fn share(part: usize, whole: usize) -> f64 {
    part as f64 / whole.max(1) as f64
}

fn start(seed: u64, graph: &Graph, repair: bool) -> World<BroadcastObserver> {
    let network = Network { latency: Latency::Uniform(HOP), ..Network::default() };
    let mut world = World::new(seed, network);
    for index in 0..graph.nodes() {
        let spawn = Spawn::numbered(index, params(graph, index, repair));
        world.spawn(spawn, BroadcastObserver::default());
    }
    for index in 0..graph.nodes() {
        for &neighbor in graph.neighbors(index) {
            introduce(&mut world, ProcessId::new(index), ProcessId::new(neighbor));
        }
    }
    // Wait until all nodes have exchanged their membership updates.
    world.run_for(2 * CYCLE);
    world
}

fn params(graph: &Graph, index: usize, repair: bool) -> Params {
    let any = Params::try_from(Config::memberlist()).expect("the preset is valid");
    let addr = |index| Spawn::numbered(index, any.clone()).addr;
    let config = Config {
        rumor_mode: Mode::Matching,
        neighbors: graph.neighbors(index).iter().map(|&neighbor| addr(neighbor)).collect(),
        floor: false,
        repair: repair.then(Default::default),
        probe_interval: None,
        push_pull_interval: None,
        heal_interval: None,
        members_max: graph.neighbors(index).len() + 1,
        ..Config::memberlist()
    };
    Params::try_from(config).expect("the study's parameters fit together")
}

/// Informs a node of its neighbour, as gossip would.
fn introduce(world: &mut World<BroadcastObserver>, to: ProcessId, neighbor: ProcessId) {
    let (name, at) = (world.name(neighbor).clone(), world.addr(neighbor));
    let advert = Advert {
        capabilities: CAPABILITY_ENVELOPE | CAPABILITY_LINKS,
        epoch: BootEpoch(0),
        zone: 0,
    };
    let meta = advert.add_to(b"").expect("a tag fits an empty meta");
    let addr = NodeAddr::from(at);
    let alive = Message::Alive(Alive {
        incarnation: Incarnation(1),
        node: name.as_bytes().into(),
        addr: addr.ip_bytes().into(),
        port: addr.port,
        meta: meta[..].into(),
        vsn: VERSIONS[..].into(),
    });
    let mut packet = [0; 1_400];
    let mut writer = PacketWriter::new(&mut packet, b"", Checksum::Absent);
    writer.part(|out| alive.encode(out)).expect("an introduction fits a datagram");
    let len = writer.finish();
    let heard =
        world.call(to, |ctl, _| ctl.call(|node, now| node.handle_packet(now, at, &packet[..len])));
    heard.expect("an introduction makes sense");
}

/// Broadcasts one message, and collects the results.
fn broadcast(world: &mut World<BroadcastObserver>, origin: usize, within: Duration) -> Cycle {
    let origin = ProcessId::new(origin);
    for id in world.ids() {
        if world.node(id).is_some() {
            world.call(id, |_, observer| *observer = BroadcastObserver::default());
        }
    }
    let since = world.now();
    let sent =
        world.call(origin, |ctl, _| ctl.call(|node, now| node.broadcast(now, CHANNEL, PAYLOAD)));
    sent.expect("the payload fits a datagram");
    world.run_for(within);
    let mut cycle = Cycle { reached: 1, ..Cycle::default() };
    for observer in world.ids().filter_map(|id| world.app(id)) {
        cycle.payload += observer.payload;
        cycle.said += observer.said;
        cycle.control += observer.control;
        cycle.last_hop = cycle.last_hop.max(observer.hop);
        if let Some(at) = observer.heard_at {
            cycle.reached += 1;
            let ms = at.saturating_since(since).as_secs_f64() * 1_000.0;
            cycle.t_full_ms = cycle.t_full_ms.max(ms);
        }
    }
    cycle
}

#[cfg(test)]
mod tests {
    use kv_terminal::table::WIDTH_MAX;

    use super::*;

    fn study(deaths: &[u32]) -> PlumtreeResults {
        let plan =
            PlumtreePlan { seed: 1, nodes: 200, cycles: 4, deaths: deaths.to_vec(), runs: 1 };
        run(&plan, |_| ControlFlow::Continue(())).unwrap().unwrap()
    }

    #[test]
    fn a_tree_stands_after_a_few_broadcasts_and_costs_one_payload_per_node() {
        let cycles = study(&[]).cycles;
        assert!(cycles.iter().all(|cycle| cycle.reached == 200), "{cycles:?}");
        // The first broadcast is a flood with 2E - N + 1 copies.
        assert_eq!(cycles[0].payload, 200 * 4 + 1);
        assert_eq!(cycles[3].payload, 199);
        assert!(cycles[3].last_hop <= cycles[0].last_hop);
    }

    #[test]
    fn after_crashes_all_connected_nodes_are_reached() {
        for deaths in study(&[30]).deaths {
            assert_eq!(deaths.live, 140);
            assert!(deaths.linked > 130, "{deaths:?}");
            assert_eq!(deaths.first.reached, deaths.linked, "{deaths:?}");
            assert_eq!(deaths.second.reached, deaths.linked, "{deaths:?}");
        }
    }

    #[test]
    fn every_origin_reaches_its_component_so_the_mean_follows_from_their_sizes() {
        let nodes = 60;
        let graph = Graph::of(Topology::RandomRegular(DEGREE), nodes, 1).unwrap();
        let is_alive = survivors(1, nodes, 70);
        let mut world = start(1, &graph, false);
        broadcast(&mut world, ORIGIN, CYCLE);
        let (dead, living): (Vec<usize>, Vec<usize>) =
            (0..nodes).partition(|&index| !is_alive[index]);
        for &index in &dead {
            world.crash(ProcessId::new(index));
        }
        let parts = graph.parts(|index| is_alive[index]);
        let sizes: Vec<usize> = parts.iter().map(Vec::len).collect();
        assert!(sizes.len() > 1 && sizes.iter().any(|&size| size > 2), "{sizes:?}");
        let reached: Vec<usize> = living
            .iter()
            .map(|&origin| broadcast(&mut world, origin, REPAIR_TIME).reached)
            .collect();
        for (&origin, &reached) in living.iter().zip(&reached) {
            let part = parts.iter().find(|part| part.contains(&origin)).unwrap();
            assert_eq!(reached, part.len(), "{origin}");
        }
        let mean = share(reached.iter().sum(), living.len() * living.len());
        assert!((mean - mean_reach(&parts)).abs() < 1e-12, "{mean} {sizes:?}");
    }

    #[test]
    fn the_mean_share_after_crashes_agrees_with_percolation_theory() {
        let graph = Graph::of(Topology::RandomRegular(DEGREE), published::NODES, 1).unwrap();
        for percent in [50, 60, 70, 80] {
            let is_alive = survivors(1, graph.nodes(), percent);
            let mean = mean_reach(&graph.parts(|index| is_alive[index]));
            // u: probability that a neighbour is dead, or that none of its other four links leads to the large
            // component.
            let survival = 1.0 - f64::from(percent) / 100.0;
            let no_way = |u: f64| 1.0 - survival + survival * u.powi(4);
            let u = (0..10_000).fold(0.0, |u, _| no_way(u));
            let expected = (1.0 - f64::powi(u, 5)).powi(2);
            assert!((mean - expected).abs() < 0.03, "{percent} %: {mean} and {expected}");
        }
    }

    #[test]
    fn another_number_of_nodes_has_no_published_figures() {
        let outcome = study(&[30]);
        assert!(outcome.beside.is_empty() && outcome.outside() == 0);
        for deaths in &outcome.deaths {
            assert_eq!((deaths.published, deaths.any_is, deaths.thirds), (None, None, None));
            assert_eq!((deaths.reached_is, deaths.heals()), (Verdict::Within, Some(1)));
        }
        let table = outcome.to_table_within(WIDTH_MAX);
        assert!(table.lines().all(|line| line.chars().count() <= 100), "{table}");
        assert!(!table.contains("(RMR"), "{table}");
    }

    #[test]
    fn published_figures_are_compared_with_the_results() {
        let cycle = Cycle {
            reached: 10_000,
            payload: 9_999,
            said: 30_002,
            control: 1,
            last_hop: 8,
            t_full_ms: 8.0,
        };
        let deaths = |percent: u32, linked: usize, any_percent: f64| {
            let live = published::NODES * (100 - percent as usize) / 100;
            let own_percent = 100.0 * share(linked, live);
            let first = Cycle { reached: linked, ..cycle };
            let second = Cycle { payload: linked as u64 - 1, ..first };
            let (repair, run, reached_is) = (true, 0, Verdict::Within);
            CrashResults {
                percent,
                repair,
                run,
                live,
                linked,
                first,
                second,
                reached_is,
                own_percent,
                any_percent,
                published: None,
                any_is: None,
                thirds: None,
            }
            .beside_published(published::NODES)
        };
        let deaths = vec![deaths(60, 3_368, 70.9), deaths(70, 1_422, 22.5)];
        let cycles = vec![cycle; 4];
        let beside = PublishedComparison::all(published::NODES, &cycles);
        let outcome = PlumtreeResults { nodes: published::NODES, cycles, beside, deaths };
        assert_eq!(outcome.outside(), 0);
        let found = outcome.deaths.iter().map(|deaths| (deaths.any_is.unwrap(), deaths.thirds));
        assert_eq!(
            found.collect::<Vec<_>>(),
            [(Verdict::Outside, Some(2)), (Verdict::Within, Some(2))]
        );
        let table = outcome.to_table_within(WIDTH_MAX);
        assert!(table.lines().all(|line| line.chars().count() <= 100), "{table}");
        for row in ["56  OUT  2: 56.1", "31   ok  2: 31.6", "9999.00  ok", "29987.33  ok"] {
            assert!(table.contains(row), "{row}: {table}");
        }
        let missed = CrashResults { reached_is: Verdict::Outside, ..outcome.deaths[0] };
        assert_eq!(PlumtreeResults { deaths: vec![missed], ..outcome }.outside(), 1);
    }
}
