//! Runs a scenario, which is a randomized fault test of a simulated cluster.
//!
//! This file runs the first phase, which injects the scheduled faults and checks the safety rules. In the second phase
//! all faults end and the cluster must converge. That phase is in `recovery`.

mod bulk;
mod recovery;

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use rumormill::{Channel, Delivery, Instant, Node, Params};
use rumormill_sim::{Chance, Clock, Link, ProcessId, Spawn, Tracer, World};

use super::active_faults::{ActiveFaults, Transition};
use super::adversary::{Stage, VICTIM, Volley};
use super::caps;
use super::class::{Class, Fired};
use super::listener::{CHANNEL, Disk, Listener, long_message, message, tags};
use super::plan::{Action, Planned, Size, plan};
use super::route::Route;
use super::{Outcome, Scenario, Violation, numbered};
use crate::check::{Checker, Rule};
use bulk::Ledger;

/// Interval at which the first phase checks the rules.
const RULE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Duration of the final partition, chosen so that each side forgets the other.
///
/// Most suspicions time out within 20 s. Dead members expire 10 s later, and the next probe round removes them.
const FINAL_PARTITION_FOR: Duration = Duration::from_secs(60);
/// Shortest pause that a node must detect.
///
/// The node's next timer is at most one gossip interval away, so this pause delays it by more than the ack timeout.
const NOTICED_PAUSE: Duration = Duration::from_secs(1);
/// Number of nodes in the foreign cluster, which has another label and tries to join the cluster under test.
const FOREIGNERS: usize = 3;
const FOREIGN_LABEL: &str = "green";
/// Maximum offset between two clocks.
const AHEAD_MAX: Duration = Duration::from_secs(3_600);
const DRIFT_PPM_MAX: u64 = 20_000;
/// Minimum drift that a clock must accumulate during one boot to count as a fault.
const NOTICED_DRIFT: Duration = Duration::from_millis(10);

pub(super) fn run(scenario: &Scenario, tracer: Tracer) -> (Result<Outcome, Violation>, Tracer) {
    let mut play = ScenarioRun::new(scenario, tracer);
    let result = play.all().map(|()| play.outcome());
    (result, play.world.into_tracer())
}

struct ScenarioRun<'a> {
    scenario: &'a Scenario,
    world: Stage,
    clocks: Chance,
    told: u64,
    ledger: Ledger,
    /// Applications of processes that are down.
    left: BTreeMap<ProcessId, Listener>,
    fired: Fired,
    active_faults: ActiveFaults,
    still_since: BTreeMap<ProcessId, Instant>,
    /// The address that a running process last gave up.
    vacated: Option<SocketAddr>,
    /// Start time of each running process, as `[simulation time, time on the process' own clock]`.
    boots: BTreeMap<ProcessId, [Instant; 2]>,
    healed_after: Duration,
    delivered_after: Duration,
    pieces_on_paths: u64,
}

impl<'a> ScenarioRun<'a> {
    fn new(scenario: &'a Scenario, tracer: Tracer) -> Self {
        let mut checker = Checker::default();
        checker.protect(VICTIM);
        if scenario.faults.has(Class::Replay) {
            checker.capture();
        }
        if scenario.is_garbling() {
            checker.expect_garbling();
        }
        let mut world = World::watched(scenario.seed, scenario.network, checker).traced(tracer);
        if let Some(drawn) = Route::of(scenario).mesh() {
            world.set_distances(drawn.mesh.distances(scenario.nodes));
        }
        let mut play = Self {
            scenario,
            world,
            clocks: Class::Clock.rng(scenario.seed ^ 1),
            told: 0,
            ledger: Ledger::default(),
            left: BTreeMap::new(),
            fired: Fired::default(),
            active_faults: ActiveFaults::default(),
            still_since: BTreeMap::new(),
            vacated: None,
            boots: BTreeMap::new(),
            healed_after: Duration::ZERO,
            delivered_after: Duration::ZERO,
            pieces_on_paths: 0,
        };
        for index in 0..scenario.nodes {
            let clock = play.drawn_clock();
            let spawn = Spawn { params: params(scenario, index), clock, ..numbered(index) };
            let id = play.world.spawn(spawn, play.fresh_app());
            play.boots.insert(id, [play.world.now(), play.world.local_now(id)]);
            play.join(id);
        }
        if scenario.faults.has(Class::Crosstalk) {
            play.spawn_foreign_cluster();
        }
        play
    }

    fn all(&mut self) -> Result<(), Violation> {
        self.run_fault_phase()?;
        self.run_final_partition()?;
        self.heal()?;
        self.check_delivery()?;
        self.check_bulk()?;
        self.check_leave()?;
        self.check_payloads()
    }

    /// Returns the processes of the cluster under test. Those of the foreign cluster have higher indexes.
    fn ids(&self) -> impl Iterator<Item = ProcessId> + use<> {
        (0..self.scenario.nodes).map(ProcessId::new)
    }

    fn fresh_app(&self) -> Listener {
        let saves = self.scenario.faults.has(Class::Unsynced);
        Listener::new(if saves { Disk::Saved } else { Disk::None })
    }

    fn drawn_clock(&mut self) -> Clock {
        if !self.scenario.faults.has(Class::Clock) {
            return Clock::default();
        }
        let drift = i32::try_from(self.clocks.below(2 * DRIFT_PPM_MAX)).unwrap_or_default();
        let half = i32::try_from(DRIFT_PPM_MAX).unwrap_or_default();
        Clock::new(self.clocks.below_duration(AHEAD_MAX), drift - half)
    }

    /// Makes a process join through the first process. The first process itself joins through the second.
    fn join(&mut self, id: ProcessId) {
        let through = ProcessId::new(usize::from(id.index() == 0));
        let seed = if through.index() < self.world.size() {
            self.world.addr(through)
        } else {
            numbered(through.index()).addr
        };
        self.world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &[seed])));
    }

    /// Starts a cluster with another label, whose nodes try to join ours.
    fn spawn_foreign_cluster(&mut self) {
        for id in self.ids() {
            let name = self.world.name(id).clone();
            self.world.watch_mut().belongs(name, 0);
        }
        let mut config = self.scenario.config(0);
        config.label = FOREIGN_LABEL.into();
        config.neighbors.clear();
        let params = Params::try_from(config).expect("a scenario's numbers fit together");
        let first = self.scenario.nodes;
        for index in first..first + FOREIGNERS {
            let spawn = Spawn::numbered(index, params.clone());
            self.world.watch_mut().belongs(spawn.name.clone(), 1);
            self.world.watch_mut().lives_apart(spawn.addr.ip());
            let id = self.world.spawn(spawn, self.fresh_app());
            let seeds = [first, index - first, 0].map(|seed| numbered(seed).addr);
            self.world.call(id, |ctl, _| ctl.call(|node, now| node.join(now, &seeds)));
        }
    }

    // ── The first phase ─────────────────────────────────────────────────────────────────────────

    fn run_fault_phase(&mut self) -> Result<(), Violation> {
        let begin = self.world.now();
        let end = begin + self.scenario.faults_for;
        for Planned { at, class, action } in plan(self.scenario) {
            if begin + at >= end {
                break;
            }
            self.run_to(begin + at)?;
            let times = self.perform(class, action);
            if let Some(class) = class {
                self.fired.add(class, times);
            }
        }
        self.run_to(end)
    }

    /// Splits the cluster until each half has forgotten the other.
    ///
    /// This applies only to scenarios without operators, in which the halves must find each other again by themselves.
    fn run_final_partition(&mut self) -> Result<(), Violation> {
        if self.scenario.operators || !self.scenario.faults.has(Class::Partition) {
            return Ok(());
        }
        // Release queued messages first. Otherwise they would arrive a minute late, which no real network does.
        self.open_links();
        let nodes = self.scenario.nodes;
        let across = (0..nodes / 2).flat_map(|a| (nodes / 2..nodes).map(move |b| [(a, b), (b, a)]));
        let across: Vec<_> = across.flatten().collect();
        let cuts = self.close(&across, Link::Cut, Transition::Begins);
        self.fired.add(Class::Partition, cuts);
        self.run_to(self.world.now() + FINAL_PARTITION_FOR)
    }

    /// Runs the simulation until `end`, and stops early if a rule is violated.
    fn run_to(&mut self, end: Instant) -> Result<(), Violation> {
        while self.world.now() < end {
            let left = end.saturating_since(self.world.now());
            self.world.run_for(left.min(RULE_CHECK_INTERVAL));
            self.check()?;
        }
        Ok(())
    }

    fn check(&self) -> Result<(), Violation> {
        self.world.watch().breach().map_or(Ok(()), |breach| Err(breach.clone().into()))
    }

    /// Performs an action and returns the number of faults that it injected. An impossible action is skipped.
    fn perform(&mut self, class: Option<Class>, action: Action) -> u64 {
        match action {
            Action::Broadcast(teller) => self.broadcast(ProcessId::new(teller)),
            Action::LongBroadcast(teller, size, key) => {
                self.broadcast_long(ProcessId::new(teller), size, key);
            }
            Action::Bulk(writer, len) => self.broadcast_bulk(ProcessId::new(writer), len),
            Action::Send(from, to, delivery, size) => {
                self.send(ProcessId::new(from), ProcessId::new(to), delivery, size);
            }
            Action::Meta(who, seed) => self.change(ProcessId::new(who), seed),
            Action::Crash(victim) => return self.crash(ProcessId::new(victim)),
            Action::Restart(victim) => {
                self.restart(ProcessId::new(victim), None);
            }
            Action::RestartAt(victim, addr) => {
                return self.restart(ProcessId::new(victim), Some(addr));
            }
            Action::Renumber(who, addr) => return self.renumber(ProcessId::new(who), addr),
            Action::Inherit(who) => {
                let left = self.vacated;
                return left.map_or(0, |addr| self.renumber(ProcessId::new(who), addr));
            }
            Action::Source(who, source) => self.world.set_source(ProcessId::new(who), source),
            Action::Leave(leaver) => return self.leave(ProcessId::new(leaver)),
            Action::Pause(victim) => return self.pause(ProcessId::new(victim)),
            Action::Resume(victim) => self.resume(ProcessId::new(victim)),
            Action::Lag(victims, lag, turn) => {
                for victim in victims {
                    let lag = self.active_faults.lag(victim, lag, turn);
                    self.world.set_lag(ProcessId::new(victim), lag);
                }
            }
            Action::Links(links, closed, turn) => return self.close(&links, closed, turn),
            Action::Bandwidth(victim, bandwidth, turn) => {
                let bandwidth = self.active_faults.bandwidth(victim, bandwidth, turn);
                self.world.set_bandwidth(ProcessId::new(victim), bandwidth);
            }
            Action::Firewall(victims, firewall) => {
                for victim in victims {
                    self.world.set_firewall(ProcessId::new(victim), firewall);
                }
            }
            Action::Attack(seed) => {
                let label = self.scenario.guard.label.as_bytes();
                let volley = Volley::new(&mut self.world, self.scenario.nodes, label, seed);
                return class.map_or(0, |class| volley.fire(class));
            }
        }
        0
    }

    /// Starts or ends a fault on some links, and returns the number of links on which it started.
    ///
    /// A link reopens only when no other fault affects it.
    fn close(&mut self, links: &[(usize, usize)], closed: Link, turn: Transition) -> u64 {
        for &(from, to) in links {
            let state = self.active_faults.link((from, to), closed, turn);
            self.world.set_link(ProcessId::new(from), ProcessId::new(to), state);
        }
        if turn == Transition::Begins { links.len() as u64 } else { 0 }
    }

    /// Opens all links, regardless of the faults that closed them.
    fn open_links(&mut self) {
        self.active_faults = ActiveFaults::default();
        self.world.open_links();
    }

    /// Returns whether a process can accept user actions, which requires that it is running and not paused.
    fn is_responsive(&self, id: ProcessId) -> bool {
        self.world.node(id).is_some() && !self.world.is_paused(id)
    }

    /// Broadcasts a new message from a process, unless the process is down or paused.
    fn broadcast(&mut self, id: ProcessId) {
        if !self.is_responsive(id) {
            return;
        }
        self.told += 1;
        let payload = message(self.told);
        let channel = self.channel();
        self.world.call(id, |ctl, app| {
            // The broadcast fails if the node has left the cluster.
            if ctl.call(|node, now| node.broadcast(now, channel, &payload)).is_ok() {
                app.receive_state(&payload);
            }
        });
    }

    /// Broadcasts a long message from a process. With a key, the message replaces earlier ones with the same key.
    fn broadcast_long(&mut self, id: ProcessId, size: Size, key: Option<u64>) {
        if !self.is_responsive(id) {
            return;
        }
        self.told += 1;
        let (number, channel) = (self.told, self.channel());
        self.world.call(id, |ctl, app| {
            let most = ctl.node().broadcast_len_max();
            let payload = long_message(number, length(size, ctl.node()).min(most));
            let told = ctl.call(|node, now| match key {
                Some(key) => node.broadcast_keyed(now, channel, key, &payload),
                None => node.broadcast(now, channel, &payload),
            });
            if told.is_ok() {
                app.receive_one(&payload);
            }
        });
    }

    /// Sends a direct message between two processes. The other nodes learn of the message later through push/pull.
    fn send(&mut self, from: ProcessId, to: ProcessId, delivery: Delivery, size: Size) {
        if !self.is_responsive(from) || from == to {
            return;
        }
        self.told += 1;
        let (number, channel, name) = (self.told, self.channel(), self.world.name(to).clone());
        self.world.call(from, |ctl, app| {
            let payload = long_message(number, length(size, ctl.node()));
            // Sending fails if the receiver is unknown, or if the payload does not fit a datagram.
            if ctl.call(|node, now| node.send(now, &name, channel, &payload, delivery)).is_ok() {
                app.receive_one(&payload);
            }
        });
    }

    /// Changes the meta of a process.
    fn change(&mut self, id: ProcessId, seed: u64) {
        if self.is_responsive(id) {
            // Ignore the error that a node returns after it has left the cluster.
            let _ =
                self.world.call(id, |ctl, _| ctl.call(|node, now| node.set_meta(now, &tags(seed))));
        }
    }

    const fn channel(&self) -> Channel {
        if self.scenario.mode.is_thesis() { Channel::BARE } else { CHANNEL }
    }

    fn pause(&mut self, id: ProcessId) -> u64 {
        let before = self.world.stats().pauses;
        self.world.pause(id);
        let pauses = self.world.stats().pauses - before;
        if pauses > 0 {
            self.still_since.insert(id, self.world.now());
        }
        pauses
    }

    /// Resumes a paused process, and checks that it does not blame its peers for the pause.
    ///
    /// The process could not read acks while it was paused, so it must not count a probe as failed when it resumes.
    /// The check is skipped if the pause was too short to detect.
    fn resume(&mut self, id: ProcessId) {
        let Some(since) = self.still_since.remove(&id) else { return };
        let now = self.world.now();
        let failed = |world: &Stage| world.node(id).map_or(0, |node| node.stats().probes_failed);
        let before = failed(&self.world);
        self.world.resume(id);
        if now.saturating_since(since) < NOTICED_PAUSE {
            return;
        }
        self.world.run_for(Duration::ZERO);
        let after = failed(&self.world);
        if before != after {
            let detail = format!("{before} probes had failed before, {after} after");
            self.world.watch_mut().record_breach(Rule::Hasty, now, id, detail);
        }
    }

    fn crash(&mut self, id: ProcessId) -> u64 {
        self.collect_counters(id);
        self.count_drift(id);
        let Some(mut app) = self.world.crash(id) else { return 0 };
        self.still_since.remove(&id);
        self.ledger.forget(id);
        self.fired.add(Class::Unsynced, core::mem::take(&mut app.lost));
        self.left.insert(id, app);
        1
    }

    /// Gives a running process another address, if the address is free; returns the number of changes.
    fn renumber(&mut self, id: ProcessId, addr: SocketAddr) -> u64 {
        if self.world.node(id).is_none() || self.world.is_taken(addr) {
            return 0;
        }
        self.vacated = Some(self.world.addr(id));
        self.world.renumber(id, addr);
        1
    }

    /// Adds the number of times that a node hit its lowered limits to the fault counts, and counts its pieces on paths.
    /// Called at the end of a boot.
    fn collect_counters(&mut self, id: ProcessId) {
        self.pieces_on_paths += self.world.node(id).map_or(0, |node| node.stats().pieces_on_paths);
        let reached = self.world.node(id).map(caps::reached);
        for (class, times) in reached.into_iter().flatten() {
            if self.scenario.faults.has(class) {
                self.fired.add(class, times);
            }
        }
    }

    fn leave(&mut self, id: ProcessId) -> u64 {
        if !self.is_responsive(id) {
            return 0;
        }
        self.world.call(id, |ctl, _| ctl.call(Node::leave));
        1
    }

    /// Starts a process that is down; returns the number of started processes.
    fn restart(&mut self, id: ProcessId, addr: Option<SocketAddr>) -> u64 {
        if self.world.node(id).is_some() {
            return 0;
        }
        let (before, clock) = (self.world.local_now(id), self.drawn_clock());
        self.world.set_clock(id, clock);
        if self.world.local_now(id) < before {
            self.fired.add(Class::Clock, 1);
        }
        self.boots.insert(id, [self.world.now(), self.world.local_now(id)]);
        let app = self.left.remove(&id).unwrap_or_else(|| self.fresh_app());
        let params = params(self.scenario, id.index());
        let addr = addr.filter(|&addr| !self.world.is_taken(addr));
        let addr = addr.unwrap_or_else(|| self.world.addr(id));
        self.world.restart_at(id, addr, params, app);
        self.join(id);
        1
    }

    /// Counts a clock fault at the end of a boot, if the clock has drifted noticeably.
    fn count_drift(&mut self, id: ProcessId) {
        let [began, showed] = self.boots.get(&id).copied().unwrap_or_default();
        let passed = self.world.now().saturating_since(began);
        let shown = self.world.local_now(id).saturating_since(showed);
        if self.world.node(id).is_some() && passed.abs_diff(shown) >= NOTICED_DRIFT {
            self.fired.add(Class::Clock, 1);
        }
    }

    fn outcome(&mut self) -> Outcome {
        self.ids().for_each(|id| {
            self.collect_counters(id);
            self.count_drift(id);
        });
        self.fired.add(Class::Crosstalk, self.world.watch().crossed());
        let stats = *self.world.stats();
        for (class, times) in [
            (Class::Loss, stats.lost),
            (Class::Duplication, stats.duplicated),
            (Class::Reordering, stats.held_back),
            (Class::Corruption, stats.corrupted),
            (Class::Delay, stats.lagged),
            (Class::Bandwidth, stats.queued),
            (Class::Sources, stats.translated),
            (Class::Firewall, stats.filtered),
            (Class::Split, stats.splits),
            (Class::Reset, stats.resets),
            (Class::BlackHole, stats.black_holes),
        ] {
            self.fired.add(class, times);
        }
        Outcome {
            hash: self.world.hash(),
            ended_at: self.world.now(),
            healed_after: self.healed_after,
            delivered_after: self.delivered_after,
            fired: self.fired.clone(),
            stats,
            pieces_on_paths: self.pieces_on_paths,
        }
    }
}

fn params(scenario: &Scenario, index: usize) -> Params {
    scenario.params(index, scenario.config(index))
}

/// Converts a `Size` to a payload length in bytes for this node.
fn length(size: Size, node: &Node) -> usize {
    match size {
        Size::Datagram(less) => node.params().packet_size_max() - less,
        Size::Bytes(len) => len,
    }
}
