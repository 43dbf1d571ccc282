//! Simulates a large cluster on a healthy network, and measures its formation time, traffic and broadcast delivery.
//!
//! The nodes are real nodes with memberlist's LAN defaults. They all start at once and join through the first node.
//! Broadcasts begin when every node knows all members and no membership updates are queued any more.
//!
//! A caller can also use a run to benchmark the simulator, by comparing virtual time with real time.

pub mod churn;
pub mod gray;

use core::net::{IpAddr, SocketAddr};
use core::ops::ControlFlow;
use core::time::Duration;

use rumormill::wire::encoded_len;
use rumormill::wire::message::{Alive, NodeAddr, NodeState, WireState};
use rumormill::{Channel, Config, Event, EventKind, Member, Node, Params, Stagger};
use rumormill_sim::{App, Ctl, Hash, Latency, Network, ProcessId, Ratio, Spawn, World, WorldStats};
use serde::Serialize;

/// Maximum number of nodes. Each node learns of all nodes, so time grows with the square.
pub const NODES_MAX: usize = 10_000;
/// Maximum duration of the broadcasting, in seconds.
pub const SECONDS_MAX: u64 = 3_600;
/// Maximum number of broadcasts per second.
pub const RATE_MAX: u64 = 10_000;

/// Bytes of each broadcast, its number included.
const PAYLOAD_LEN: usize = 64;
const CHANNEL: Channel = Channel(1);
/// Timeout for the cluster to form.
const FORMING_MAX: Duration = Duration::from_secs(120);
/// Maximum time to wait for the nodes' gossip queues to drain.
const SETTLING_MAX: Duration = Duration::from_secs(300);
/// Interval at which progress is checked and reported.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Step between the indices of successive broadcasters. A prime, so that all nodes get a turn.
const STRIDE: u64 = 7_919;

/// Parameters of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Seed of all random numbers.
    pub seed: u64,
    /// Number of nodes, 2 to [`NODES_MAX`].
    pub nodes: usize,
    /// Duration of the broadcasts in virtual seconds, 1 to [`SECONDS_MAX`].
    pub seconds: u64,
    /// Total number of broadcasts per virtual second in the cluster, 1 to [`RATE_MAX`].
    pub rate: u64,
}

/// Progress of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The cluster is forming. The value is the share of node pairs that know each other, in thousandths.
    Forming(u64),
    /// Every node sees all nodes.
    Formed,
    /// The nodes are broadcasting. The value is the time since the first broadcast.
    Broadcasting(Duration),
    /// The broadcasts have ended, and the nodes are still retransmitting them.
    Settling,
}

/// Traffic on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Traffic {
    /// Datagrams that were sent.
    pub datagrams: u64,
    /// Bytes of UDP payload in these datagrams.
    pub datagram_bytes: u64,
    /// Bytes on streams.
    pub stream_bytes: u64,
}

impl Traffic {
    fn between(before: &WorldStats, after: &WorldStats) -> Self {
        Self {
            datagrams: after.datagrams - before.datagrams,
            datagram_bytes: after.datagram_bytes - before.datagram_bytes,
            stream_bytes: after.stream_bytes - before.stream_bytes,
        }
    }
}

/// Result of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Virtual time until every node knew all members. `None` if that timed out, in which case nothing was broadcast.
    pub formed: Option<Duration>,
    /// Traffic from the start until the cluster had formed and no membership updates were queued.
    pub forming: Traffic,
    /// Bytes received per node while the cluster formed, as `(mean, maximum)`.
    pub received: (u64, u64),
    /// Encoded size in bytes of the first node's member list at the end of the run.
    pub table_bytes: u64,
    /// Traffic during the broadcasts, probes included.
    pub broadcasting: Traffic,
    /// Virtual time from the last broadcast to the last copy.
    pub settling: Duration,
    /// Broadcasts that were made.
    pub broadcasts: u64,
    /// Expected deliveries: the number of broadcasts times the number of other nodes.
    pub wanted: u64,
    /// Actual deliveries.
    pub heard: u64,
    /// Members that were wrongly believed dead.
    pub failures: u64,
    /// Hash of the run.
    pub hash: Hash,
}

impl Outcome {
    /// Returns whether all nodes met, received every broadcast, and declared no member dead.
    #[must_use]
    pub const fn is_whole(&self) -> bool {
        self.formed.is_some() && self.heard == self.wanted && self.failures == 0
    }
}

/// Broadcasts received by a node.
#[derive(Debug, Default)]
struct Receiver {
    heard: Vec<u64>,
    failures: u64,
}

impl Receiver {
    fn record(&mut self, number: u64) {
        let word = usize::try_from(number / 64).unwrap_or(usize::MAX);
        if word >= self.heard.len() {
            self.heard.resize(word + 1, 0);
        }
        self.heard[word] |= 1 << (number % 64);
    }

    fn count(&self) -> u64 {
        self.heard.iter().map(|word| u64::from(word.count_ones())).sum()
    }
}

impl App for Receiver {
    fn on_event(&mut self, _: &mut Ctl<'_>, event: Event) {
        match event.fact {
            EventKind::Rumor { payload, .. } => {
                if let Some(number) = payload.first_chunk() {
                    self.record(u64::from_be_bytes(*number));
                }
            }
            EventKind::Failed { .. } => self.failures += 1,
            _ => {}
        }
    }
}

/// Runs the simulation.
///
/// `on_progress` is called ten times per virtual second. If it returns `Break`, the run stops and returns `None`.
///
/// # Panics
///
/// If the plan exceeds a limit of this module.
pub fn run(plan: &Plan, mut on_progress: impl FnMut(Phase) -> ControlFlow<()>) -> Option<Outcome> {
    let Plan { seed, nodes, seconds, rate } = *plan;
    assert!((2..=NODES_MAX).contains(&nodes), "as many nodes as a plan may have");
    assert!((1..=SECONDS_MAX).contains(&seconds), "as many seconds as a plan may have");
    assert!((1..=RATE_MAX).contains(&rate), "as many broadcasts as a plan may have");
    let mut world = start(seed, nodes);
    let formed = form(&mut world, &mut on_progress)?;
    if formed.is_some() {
        let has_news = |node: &Node| node.gauges().updates_waiting() > 0;
        run_while(&mut world, has_news, || on_progress(Phase::Forming(1_000)))?;
    }
    let at_first = *world.stats();
    let received = || world.ids().map(|id| world.bytes_received(id));
    let received = (received().sum::<u64>() / nodes as u64, received().max().unwrap_or_default());
    let (mut broadcasts, mut settling, mut broadcasting) = <(u64, Duration, Traffic)>::default();
    if formed.is_some() {
        on_progress(Phase::Formed).continue_value()?;
        broadcasts = broadcast(&mut world, seconds, rate, &mut on_progress)?;
        broadcasting = Traffic::between(&at_first, world.stats());
        let has_rumors = |node: &Node| node.gauges().rumors_waiting() > 0;
        settling = run_while(&mut world, has_rumors, || on_progress(Phase::Settling))?;
    }
    let apps = || world.ids().filter_map(|id| world.app(id));
    let first = world.node(ProcessId::new(0)).into_iter();
    Some(Outcome {
        formed,
        forming: Traffic::between(&WorldStats::default(), &at_first),
        received,
        table_bytes: first.flat_map(Node::members).map(record_len).sum(),
        broadcasting,
        settling,
        broadcasts,
        wanted: broadcasts * (nodes as u64 - 1),
        heard: apps().map(Receiver::count).sum(),
        failures: apps().map(|app| app.failures).sum(),
        hash: world.hash(),
    })
}

/// Returns a network with delays of 1 to 6 ms and no loss.
fn network() -> Network {
    let ms = Duration::from_millis(1);
    Network { latency: Latency::Uniform(ms), jitter: 5 * ms, ..Network::default() }
}

fn config() -> Config {
    Config { stagger: Stagger::Random, ..Config::memberlist() }
}

/// Index of the process at an address of [`Spawn::numbered`].
fn index_of(addr: SocketAddr) -> usize {
    let IpAddr::V4(ip) = addr.ip() else { unreachable!("numbered processes have IPv4") };
    (ip.to_bits() & 0x00ff_ffff) as usize - 1
}

/// Number of nodes that make up a share of the cluster, rounded up. At least one node is affected and one is spared.
fn count_affected(share: Ratio, nodes: usize) -> usize {
    let count = (nodes as u64 * u64::from(share.as_per_million())).div_ceil(1_000_000);
    usize::try_from(count).unwrap_or(usize::MAX).clamp(1, nodes - 1)
}

/// Bytes of a member's record in a push/pull.
fn record_len(member: Member<'_>) -> u64 {
    let addr = NodeAddr::from(member.addr);
    let alive = Alive {
        incarnation: member.incarnation,
        node: member.name.as_bytes().into(),
        addr: addr.ip_bytes().into(),
        port: addr.port,
        meta: member.meta.into(),
        vsn: member.versions.as_bytes()[..].into(),
    };
    let record = NodeState { alive, state: WireState::ALIVE };
    encoded_len(|sink| record.encode(sink)) as u64
}

fn start(seed: u64, nodes: usize) -> World<Receiver> {
    let params = Params::try_from(config()).expect("the preset is valid");
    let mut world = World::new(seed, network());
    let process = |index| (Spawn::numbered(index, params.clone()), Receiver::default());
    for id in world.spawn_sharing((0..nodes).map(process)) {
        let seed = world.addr(ProcessId::new(0));
        world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &[seed])));
    }
    world
}

/// Runs until every node knows all members, and returns the time taken.
///
/// Returns `Some(None)` on a timeout, and `None` if the caller stopped the run.
fn form(
    world: &mut World<Receiver>,
    on_progress: &mut impl FnMut(Phase) -> ControlFlow<()>,
) -> Option<Option<Duration>> {
    let all = world.size() * world.size();
    let begun = world.now();
    loop {
        let nodes = world.ids().filter_map(|id| world.node(id));
        let seen: usize = nodes.map(Node::live_members).sum();
        let taken = world.now().saturating_since(begun);
        if seen == all {
            return Some(Some(taken));
        }
        if taken >= FORMING_MAX {
            return Some(None);
        }
        on_progress(Phase::Forming((seen * 1_000 / all) as u64)).continue_value()?;
        world.run_for(CHECK_INTERVAL);
    }
}

fn broadcast(
    world: &mut World<Receiver>,
    seconds: u64,
    rate: u64,
    on_progress: &mut impl FnMut(Phase) -> ControlFlow<()>,
) -> Option<u64> {
    let begun = world.now();
    let mut told = begun;
    let broadcasts = seconds * rate;
    for number in 0..broadcasts {
        let nodes = world.size() as u64;
        let turn = usize::try_from(number * STRIDE % nodes).unwrap_or_default();
        let mut payload = [7; PAYLOAD_LEN];
        payload[..8].copy_from_slice(&number.to_be_bytes());
        let sent = world.call(ProcessId::new(turn), |ctl, _| {
            ctl.call(|node, now| node.broadcast(now, CHANNEL, &payload))
        });
        sent.expect("the payload fits a datagram");
        // Computed from the start, so that rounding errors do not add up.
        let next = begun + Duration::from_micros((number + 1) * 1_000_000 / rate);
        world.run_for(next.saturating_since(world.now()));
        if world.now() >= told + CHECK_INTERVAL {
            told = world.now();
            on_progress(Phase::Broadcasting(told.saturating_since(begun))).continue_value()?;
        }
    }
    Some(broadcasts)
}

/// Runs the world for as long as any node is busy. Returns the time taken.
fn run_while(
    world: &mut World<Receiver>,
    is_busy: fn(&Node) -> bool,
    mut on_progress: impl FnMut() -> ControlFlow<()>,
) -> Option<Duration> {
    let begun = world.now();
    let waiting =
        |world: &World<Receiver>| world.ids().filter_map(|id| world.node(id)).any(is_busy);
    while waiting(world) && world.now() < begun + SETTLING_MAX {
        on_progress().continue_value()?;
        world.run_for(CHECK_INTERVAL);
    }
    let settled = world.now().saturating_since(begun);
    // Let the last datagrams arrive.
    world.run_for(CHECK_INTERVAL);
    Some(settled)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: Plan = Plan { seed: 3, nodes: 24, seconds: 2, rate: 7 };

    #[test]
    fn a_crowd_meets_and_hears_everything_and_the_same_seed_gives_the_same() {
        let mut phases = Vec::new();
        let outcome = run(&PLAN, |phase| {
            phases.push(phase);
            ControlFlow::Continue(())
        });
        let outcome = outcome.unwrap();
        assert!(outcome.is_whole(), "{outcome:?}");
        assert_eq!((outcome.broadcasts, outcome.wanted), (14, 14 * 23));
        assert!(outcome.formed.is_some_and(|taken| taken > Duration::ZERO));
        assert!(outcome.settling > Duration::ZERO);
        assert!(outcome.forming.stream_bytes > 0 && outcome.broadcasting.datagrams > 0);
        assert!(matches!(phases[0], Phase::Forming(0..1_000)));
        assert!(phases.contains(&Phase::Settling));
        let again = run(&PLAN, |_| ControlFlow::Continue(())).unwrap();
        assert_eq!(again, outcome);
        let other = run(&Plan { seed: 4, ..PLAN }, |_| ControlFlow::Continue(())).unwrap();
        assert_ne!(other.hash, outcome.hash);
    }

    #[test]
    fn hundreds_meet_in_seconds_without_receiving_the_table_many_times() {
        let plan = Plan { nodes: 400, seconds: 1, rate: 1, ..PLAN };
        let outcome = run(&plan, |_| ControlFlow::Continue(())).unwrap();
        assert!(outcome.formed.is_some_and(|taken| taken.as_secs() < 8), "{outcome:?}");
        assert!(outcome.received.0 < 6 * outcome.table_bytes, "{outcome:?}");
    }

    #[test]
    fn whoever_wants_no_more_ends_it_in_any_phase() {
        let until = |is_last: fn(&Phase) -> bool| {
            let mut after = 0;
            let outcome = run(&PLAN, |phase| {
                after += 1;
                if is_last(&phase) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            assert!(outcome.is_none());
            after
        };
        let calls = [
            until(|phase| matches!(phase, Phase::Forming(_))),
            until(|phase| matches!(phase, Phase::Broadcasting(_))),
            until(|phase| matches!(phase, Phase::Settling)),
        ];
        assert!(calls.is_sorted() && calls[0] == 1, "{calls:?}");
    }

    #[test]
    fn what_is_missing_is_told() {
        let whole = run(&PLAN, |_| ControlFlow::Continue(())).unwrap();
        assert!(!Outcome { heard: whole.heard - 1, ..whole }.is_whole());
        assert!(!Outcome { formed: None, ..whole }.is_whole());
        assert!(!Outcome { failures: 1, ..whole }.is_whole());
    }
}
