//! Simulated members of an election, with the outside observer.

use core::time::Duration;
use std::collections::BTreeSet;

use bytes::Bytes;
use rumormill::codec::Malformed;
use rumormill::{Channel, Config, Event as NodeEvent, Instant, NodeName, Params};
use rumormill_group::election::{Algorithm, Election, Event, Terms};
use rumormill_group::votes::Ballot;
use rumormill_group::{Machine, MachineDriver, Output, Peer};
use rumormill_sim::{App, Ctl, Latency, Link, Network, ProcessId, Ratio, Spawn, World};
use rumormill_sim::{Chance, Part};

use super::ScriptedEvent;

const CHANNEL: Channel = Channel(1);
/// Key whose owner leads by rendezvous hashing.
const KEY: &[u8] = b"job";
/// Duration of the measurement without events.
pub(super) const CALM: Duration = Duration::from_secs(5);

const FAST: Duration = Duration::from_millis(1);
const SLOW: Duration = Duration::from_millis(100);

/// An election that counts its messages.
#[derive(Debug)]
struct CountingElection {
    election: Election,
    sent: u64,
}

impl Machine for CountingElection {
    type Event = Event;

    fn handle_dead(&mut self, now: Instant, dead: &BTreeSet<NodeName>) {
        self.election.handle_dead(now, dead);
    }

    fn handle_members(&mut self, now: Instant, live: &BTreeSet<Peer>) {
        self.election.handle_members(now, live);
    }

    fn handle_message(&mut self, now: Instant, from: &Peer, body: &Bytes) -> Result<(), Malformed> {
        self.election.handle_message(now, from, body)
    }

    fn handle_tick(&mut self, now: Instant) {
        self.election.handle_tick(now);
    }

    fn poll_output(&mut self) -> Output<Event> {
        let output = self.election.poll_output();
        self.sent += u64::from(matches!(output, Output::Send(..) | Output::Broadcast(_)));
        output
    }
}

/// Application of a simulated member.
struct Candidate {
    terms: Terms,
    seat: Option<MachineDriver<CountingElection>>,
}

impl App for Candidate {
    fn on_event(&mut self, ctl: &mut Ctl<'_>, event: NodeEvent) {
        if let Some(seat) = &mut self.seat {
            seat.on_event(ctl.now(), &event);
        }
    }

    fn on_turn(&mut self, ctl: &mut Ctl<'_>) {
        let (terms, now) = (&mut self.terms, ctl.now());
        let seat = self.seat.get_or_insert_with(|| {
            MachineDriver::new(ctl.node(), CHANNEL, "", Box::new(|_| true), |own| {
                CountingElection { election: Election::new(now, own, terms.clone()), sent: 0 }
            })
        });
        while let Some(event) = ctl.call(|node, now| seat.poll(node, now)) {
            if let Event::Save(ballot) = event {
                terms.ballot = Ballot::from_bytes(&ballot).expect("it has just been written");
            }
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.seat.as_ref().and_then(MachineDriver::wake_at)
    }
}

/// Observations of one run.
#[derive(Debug, Default)]
pub(super) struct RunObservation {
    /// Number of leaders over time: start time in milliseconds, and count.
    pub(super) leaders: Vec<(u64, usize)>,
    pub(super) none: Duration,
    pub(super) two: Duration,
    pub(super) after_death: Vec<Duration>,
    pub(super) after_cut: Vec<Duration>,
    pub(super) messages: u64,
    /// Part of the messages sent without events.
    pub(super) calm: u64,
}

/// Wait for a new leader that is none of the members in `not`.
struct PendingElection {
    since: Instant,
    not: Vec<ProcessId>,
    is_cut: bool,
}

pub(super) struct CandidateCluster {
    world: World<Candidate>,
    params: Params,
    rng: Chance,
    observation: RunObservation,
    seen_at: Instant,
    leaders: Vec<ProcessId>,
    /// Member that led last.
    last: ProcessId,
    pending: Option<PendingElection>,
    dead: Vec<(ProcessId, Candidate)>,
}

fn network(latency: Duration, loss: Ratio) -> Network {
    Network { latency: Latency::Uniform(latency), jitter: latency, loss, ..Network::default() }
}

impl CandidateCluster {
    pub(super) fn new(seed: u64, members: usize, algorithm: &Algorithm, expected: usize) -> Self {
        // Matches the interval at which kv-demo's nodes merge separated clusters.
        let config = Config { heal_interval: Some(Duration::from_secs(3)), ..Config::memberlist() };
        let params = Params::try_from(config).expect("a preset fits together");
        let mut rng = Chance::child(seed, Part::Workload);
        let mut world = World::new(seed, network(FAST, Ratio::ZERO));
        let algorithm = match algorithm {
            Algorithm::Rendezvous { .. } => Algorithm::Rendezvous { key: Bytes::from_static(KEY) },
            other => other.clone(),
        };
        let candidates: Vec<_> = (0..members)
            .map(|index| {
                let (ballot, seed) = (Ballot::default(), rng.node_seed());
                let terms = Terms { algorithm: algorithm.clone(), expected, ballot, seed };
                (Spawn::numbered(index, params.clone()), Candidate { terms, seat: None })
            })
            .collect();
        let ids = world.spawn_known(candidates);
        Self {
            world,
            params,
            rng,
            observation: RunObservation { leaders: vec![(0, 0)], ..RunObservation::default() },
            seen_at: Instant::ZERO,
            leaders: Vec::new(),
            last: ids[0],
            pending: None,
            dead: Vec::new(),
        }
    }

    /// Runs the simulation until `end` after the start, and observes every change of leaders.
    pub(super) fn run_to(&mut self, end: Duration) {
        let end = Instant::ZERO + end;
        let left = |world: &World<Candidate>| end.saturating_since(world.now());
        while left(&self.world) > Duration::ZERO {
            let seen = self.leaders.clone();
            self.world.run_until(left(&self.world), |world| leaders(world) != seen);
            self.observe();
        }
    }

    /// Records the current leaders, and the duration of the previous state.
    fn observe(&mut self) {
        let now = self.world.now();
        let lasted = now.saturating_since(core::mem::replace(&mut self.seen_at, now));
        match self.leaders.len() {
            0 => self.observation.none += lasted,
            1 => {}
            _ => self.observation.two += lasted,
        }
        let leaders = leaders(&self.world);
        if self.observation.leaders.last().map(|(_, count)| *count) != Some(leaders.len()) {
            self.observation.leaders.push((now.as_micros() / 1_000, leaders.len()));
        }
        self.last = leaders.last().copied().unwrap_or(self.last);
        if let Some(PendingElection { since, not, is_cut }) = &self.pending
            && leaders.iter().any(|leader| !not.contains(leader))
        {
            let RunObservation { after_death, after_cut, .. } = &mut self.observation;
            let times = if *is_cut { after_cut } else { after_death };
            times.push(now.saturating_since(*since));
            self.pending = None;
        }
        self.leaders = leaders;
    }

    /// Number of messages sent by live members.
    fn sent(&self) -> u64 {
        self.world.ids().filter_map(|id| self.world.app(id)).map(sent).sum()
    }

    /// Counts the messages sent without events.
    pub(super) fn measure_calm(&mut self) {
        let before = self.sent();
        self.run_to(self.world.now().saturating_since(Instant::ZERO) + CALM);
        self.observation.calm = self.sent() - before;
    }

    pub(super) fn apply_event(&mut self, event: ScriptedEvent) {
        let (since, leader) = (self.world.now(), self.last);
        match event {
            ScriptedEvent::KillLeader => {
                self.pending = Some(PendingElection { since, not: vec![leader], is_cut: false });
                self.crash(leader);
            }
            ScriptedEvent::RestartMembers => {
                for (id, candidate) in core::mem::take(&mut self.dead) {
                    self.restart(id, candidate.terms);
                }
            }
            ScriptedEvent::Partition => {
                let others = self.world.ids().filter(|&id| id != leader);
                let side = others.take((self.world.size() - 1) / 2 - 1).chain([leader]);
                let side: Vec<ProcessId> = side.collect();
                for one in self.world.ids() {
                    for other in
                        self.world.ids().filter(|id| side.contains(id) != side.contains(&one))
                    {
                        self.world.set_link(one, other, Link::Cut);
                    }
                }
                self.pending = Some(PendingElection { since, not: side, is_cut: true });
            }
            ScriptedEvent::Heal => self.world.open_links(),
            ScriptedEvent::Slow => *self.world.network_mut() = network(SLOW, Ratio::percent(5)),
            ScriptedEvent::End => {}
        }
        self.observe();
    }

    fn crash(&mut self, id: ProcessId) {
        if let Some(candidate) = self.world.crash(id) {
            self.observation.messages += sent(&candidate);
            self.dead.push((id, candidate));
        }
    }

    fn restart(&mut self, id: ProcessId, terms: Terms) {
        let terms = Terms { seed: self.rng.node_seed(), ..terms };
        self.world.restart(id, self.params.clone(), Candidate { terms, seat: None });
        let others = self.world.ids().filter(|&other| other != id);
        let seeds: Vec<_> = others.map(|other| self.world.addr(other)).collect();
        self.world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &seeds)));
    }

    pub(super) fn into_observation(mut self) -> RunObservation {
        self.observation.messages += self.sent();
        self.observation
    }
}

fn sent(candidate: &Candidate) -> u64 {
    candidate.seat.as_ref().map_or(0, |seat| seat.machine.sent)
}

/// Members that would act as leader now.
fn leaders(world: &World<Candidate>) -> Vec<ProcessId> {
    let leads = |&id: &ProcessId| {
        let seat = world.app(id).and_then(|candidate| candidate.seat.as_ref());
        seat.is_some_and(|seat| seat.machine.election.leads(world.local_now(id)))
    };
    world.ids().filter(leads).collect()
}
