//! Helpers for the reproductions of reported failures: simulated clusters, and an application that records events.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use rumormill::{
    Channel, Config, Event, EventKind, Instant, MemberState, NodeName, Params, Verdict,
};
use rumormill_sim::{App, Ctl, Latency, Link, Network, ProcessId, Spawn, World};

pub(super) const MS: Duration = Duration::from_millis(1);
pub(super) const SECOND: Duration = Duration::from_secs(1);

/// Channel of the applications' push/pull state.
pub(super) const STATE: Channel = Channel(9);

/// Timeout for a cluster to form on a faultless network.
const FORMING: Duration = Duration::from_secs(120);
/// Interval at which costly conditions are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Initial reading of clocks where incarnations derive from Unix time.
pub(super) const CALENDAR: Duration = Duration::from_secs(1_790_000_000);

/// Application that records the events and messages of its node.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    pub(super) joined: Vec<NodeName>,
    pub(super) suspected: Vec<NodeName>,
    pub(super) failed: Vec<NodeName>,
    pub(super) left: Vec<NodeName>,
    pub(super) reaped: u64,
    pub(super) seeds_failed: u64,
    pub(super) has_left: bool,
    /// Numbers of received broadcasts, with their times of arrival.
    pub(super) heard: BTreeMap<u64, Instant>,
    /// The answer to give when the node asks whether to allow a join or a merge. `None` gives no answer.
    pub(super) policy: Option<Verdict>,
    /// Whether received messages are sent in push/pulls.
    pub(super) sends_state: bool,
    is_changed: bool,
}

impl Recorder {
    pub(super) fn record_broadcast(&mut self, bytes: &[u8], now: Instant) {
        for number in bytes.as_chunks().0 {
            self.is_changed = true;
            self.heard.entry(u64::from_be_bytes(*number)).or_insert(now);
        }
    }
}

impl App for Recorder {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: Event) {
        match event.fact {
            EventKind::Joined { name, .. } => self.joined.push(name),
            EventKind::Suspected { name, .. } => self.suspected.push(name),
            EventKind::Failed { name, .. } => self.failed.push(name),
            EventKind::Left { name, .. } => self.left.push(name),
            EventKind::Reaped { .. } => self.reaped += 1,
            EventKind::SeedFailed { .. } => self.seeds_failed += 1,
            EventKind::LeaveDone => self.has_left = true,
            // A broadcast may have padding after its number.
            EventKind::Rumor { payload, .. } => {
                self.record_broadcast(payload.get(..8).unwrap_or_default(), ctl.now());
            }
            EventKind::PeerState { channel: STATE, bytes, .. } => {
                self.record_broadcast(&bytes, ctl.now());
            }
            EventKind::AskJoin { ask, .. } | EventKind::AskMerge { ask, .. } => {
                if let Some(verdict) = self.policy {
                    ctl.call(|node, now| node.answer(now, ask, verdict));
                }
            }
            _ => {}
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        if self.sends_state && core::mem::take(&mut self.is_changed) {
            let state = self.heard.keys().flat_map(|number| number.to_be_bytes()).collect();
            ctl.call(|node, _| node.set_channel_state(STATE, state));
        }
    }
}

/// Returns a network with the delays of a LAN.
pub(super) fn network() -> Network {
    Network { latency: Latency::Uniform(MS), jitter: 2 * MS, ..Network::default() }
}

pub(super) fn params(config: Config) -> Params {
    Params::try_from(config).expect("a field's configuration is valid")
}

pub(super) fn id(index: usize) -> ProcessId {
    ProcessId::new(index)
}

/// Starts a cluster on a network without faults, and runs it until all nodes know each other.
pub(super) fn cluster<A: App + Default>(seed: u64, nodes: usize, config: &Config) -> World<A> {
    cluster_of(seed, nodes, config, |index| Spawn::numbered(index, params(config.clone())))
}

/// Like [`cluster`], but `spawn` supplies the name, address and clock of each process.
pub(super) fn cluster_of<A: App + Default>(
    seed: u64,
    nodes: usize,
    config: &Config,
    spawn: impl Fn(usize) -> Spawn,
) -> World<A> {
    let mut world = World::new(seed, network());
    // Incarnations derive from the clock, so move the clock away from 0 first.
    world.run_for(SECOND);
    for index in 0..nodes {
        let process =
            world.spawn(Spawn { params: params(config.clone()), ..spawn(index) }, A::default());
        join(&mut world, process, id(0));
    }
    let formed = time_until(&mut world, FORMING, |world| all_see(world, nodes));
    assert!(formed.is_some(), "nodes of a faultless network find each other");
    world
}

/// Applies a new configuration to all running processes.
pub(super) fn reconfigure<A: App>(world: &mut World<A>, config: &Config) {
    for process in world.ids() {
        let params = params(config.clone());
        world.call(process, |ctl, _| ctl.call(|node, now| node.set_params(now, params)));
    }
}

/// Makes a process join another.
pub(super) fn join<A: App>(world: &mut World<A>, process: ProcessId, seed: ProcessId) {
    let seed = world.addr(seed);
    if seed != world.addr(process) {
        world.call(process, |ctl, _| ctl.call(|node, now| node.join(now, &[seed])));
    }
}

/// Broadcasts a number, followed by `padding` zero bytes.
pub(super) fn broadcast(
    world: &mut World<Recorder>,
    process: ProcessId,
    channel: Channel,
    number: u64,
    padding: usize,
) {
    let mut payload = number.to_be_bytes().to_vec();
    payload.resize(8 + padding, 0);
    let sent = world.call(process, |ctl, app| {
        app.record_broadcast(&payload[..8], ctl.now());
        ctl.call(|node, now| node.broadcast(now, channel, &payload))
    });
    sent.expect("the broadcast fits");
}

/// Returns whether every running process counts `members` live members.
pub(super) fn all_see<A: App>(world: &World<A>, members: usize) -> bool {
    world.ids().all(|id| world.node(id).is_none_or(|node| node.live_members() == members))
}

/// Returns whether a process counts another as a member.
pub(super) fn sees<A: App>(world: &World<A>, from: ProcessId, to: ProcessId) -> bool {
    let member = world.node(from).and_then(|node| node.member(world.name(to).as_bytes()));
    member.is_some_and(|member| matches!(member.state, MemberState::Alive | MemberState::Suspect))
}

/// Time until a condition holds; `None` if it does not within `limit`.
pub(super) fn time_until<A: App>(
    world: &mut World<A>,
    limit: Duration,
    reached: impl FnMut(&World<A>) -> bool,
) -> Option<Duration> {
    let begun = world.now();
    let held = world.run_until_seen(limit, CHECK_INTERVAL, reached);
    held.then(|| world.now().saturating_since(begun))
}

/// Closes or opens all links between two groups, both ways.
pub(super) fn part<A: App>(world: &mut World<A>, some: &[usize], others: &[usize], link: Link) {
    for &one in some {
        for &other in others {
            world.set_link(id(one), id(other), link);
            world.set_link(id(other), id(one), link);
        }
    }
}

/// The sum of something over all running processes' applications.
pub(super) fn sum(world: &World<Recorder>, of: impl Fn(&Recorder) -> u64) -> u64 {
    world.ids().filter_map(|id| world.app(id)).map(of).sum()
}

/// Counts the entries of `names` that are in the set `those`.
pub(super) fn among(names: &[NodeName], those: &BTreeSet<NodeName>) -> u64 {
    names.iter().filter(|name| those.contains(*name)).count() as u64
}

/// The names of some processes.
pub(super) fn names<A: App>(
    world: &World<A>,
    processes: impl IntoIterator<Item = usize>,
) -> BTreeSet<NodeName> {
    processes.into_iter().map(|index| world.name(id(index)).clone()).collect()
}
