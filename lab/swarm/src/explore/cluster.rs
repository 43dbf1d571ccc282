//! The members of an explored cluster, and the faults that strike whole members.

use core::fmt;
use core::time::Duration;

use rumormill::{Instant, Node, NodeName, Params};
use rumormill_sim::intercept::Interceptor;
use rumormill_sim::{Latency, Link, Network, ProcessId, Silent, Spawn, Tracer, World};

use super::director::Director;
use super::fault::{FaultKind, FaultTarget, NAMES, OUTAGE, ScheduledFault, name_of};

/// One-way delay of every link.
const LATENCY: Duration = Duration::from_millis(1);

/// The faults that affect a member at present. Each time is the end of an outage.
#[derive(Clone, Copy, Debug, Default)]
struct Condition {
    mute_until: Option<Instant>,
    deaf_until: Option<Instant>,
    paused_until: Option<Instant>,
    is_leaving: bool,
}

#[derive(Debug)]
pub(super) struct SmallCluster {
    pub(super) world: World<Silent, Director>,
    /// The start of the window, from which the times of faults and of the workload count.
    pub(super) start: Instant,
    params: Vec<Params>,
    conditions: Vec<Condition>,
}

impl SmallCluster {
    /// Starts one member for each of `params`. The members know each other already.
    pub(super) fn new(seed: u64, params: Vec<Params>, start: Instant, director: Director) -> Self {
        let network = Network { latency: Latency::Uniform(LATENCY), ..Network::default() };
        let mut world = World::watched(seed, network, director).traced(Tracer::off());
        world.set_interceptor(Interceptor {
            on_datagram: Director::on_datagram,
            on_write: Director::on_write,
        });
        world.spawn_known(params.iter().enumerate().map(|(index, params)| {
            let name = NodeName::new(NAMES[index]).expect("a letter is a name");
            (Spawn { name, ..Spawn::numbered(index, params.clone()) }, Silent)
        }));
        Self { world, start, conditions: vec![Condition::default(); params.len()], params }
    }

    pub(super) fn narrate(&mut self, text: fmt::Arguments<'_>) {
        let now = self.world.now();
        self.world.watch_mut().narrate(now, text);
    }

    /// Time since the start of the window.
    pub(super) const fn elapsed(&self) -> Duration {
        self.world.now().saturating_since(self.start)
    }

    /// The members whose processes run, with their nodes.
    pub(super) fn running(&self) -> impl Iterator<Item = (ProcessId, &Node)> {
        self.world.ids().filter_map(|member| Some((member, self.world.node(member)?)))
    }

    pub(super) fn find(&self, name: &NodeName) -> ProcessId {
        let found = self.world.ids().find(|&member| self.world.name(member) == name);
        found.expect("a node knows only the members of the cluster")
    }

    /// Returns whether a member's application can call its node: the process runs, is not paused, and is not leaving.
    pub(super) fn can_act(&self, member: ProcessId) -> bool {
        self.world.node(member).is_some()
            && !self.world.is_paused(member)
            && !self.conditions[member.index()].is_leaving
    }

    /// Number of faults of these kinds that have happened so far.
    pub(super) fn count_faults(&self, kinds: &[FaultKind]) -> usize {
        self.world.watch().injected().iter().filter(|fault| kinds.contains(&fault.kind)).count()
    }

    /// Number of faults of these kinds that have struck a member so far.
    pub(super) fn count_faults_of(&self, member: ProcessId, kinds: &[FaultKind]) -> usize {
        let strikes = |fault: &&ScheduledFault| {
            matches!(fault.target, FaultTarget::Member { member: struck, .. } if struck == member)
                && kinds.contains(&fault.kind)
        };
        self.world.watch().injected().iter().filter(strikes).count()
    }

    /// Number of seconds for which a member has been made mute, deaf or paused so far.
    pub(super) fn count_outages(&self, member: ProcessId) -> usize {
        self.count_faults_of(member, &[FaultKind::Mute, FaultKind::Deaf, FaultKind::Pause])
    }

    /// Returns whether a member has crashed or restarted.
    pub(super) fn was_killed(&self, member: ProcessId) -> bool {
        self.count_faults_of(member, &[FaultKind::Crash, FaultKind::Restart]) > 0
    }

    /// Returns whether a member's first process has ended, or has begun to leave.
    pub(super) fn has_ended(&self, member: ProcessId) -> bool {
        self.count_faults_of(member, &[FaultKind::Crash, FaultKind::Restart, FaultKind::Leave]) > 0
    }

    // ── Faults ──────────────────────────────────────────────────────────────────────────────────

    /// Offers a fault of a member to the director, if the fault is possible. Returns whether the fault has happened.
    pub(super) fn offer_fault(&mut self, kind: FaultKind, member: ProcessId) -> bool {
        let is_possible = match kind {
            FaultKind::Restart => true,
            FaultKind::Leave => self.can_act(member),
            _ => self.world.node(member).is_some(),
        };
        let target = FaultTarget::Member { member, at: self.elapsed() };
        let happens = is_possible && self.world.watch_mut().offer(ScheduledFault { kind, target });
        if happens {
            self.inject(kind, member);
        }
        happens
    }

    fn inject(&mut self, kind: FaultKind, member: ProcessId) {
        let name = name_of(member);
        let now = self.world.now();
        let until = Some(now + OUTAGE);
        match kind {
            FaultKind::Mute => {
                self.narrate(format_args!("FAULT: nothing that {name} sends arrives for a second"));
                self.conditions[member.index()].mute_until = until;
                self.update_links();
            }
            FaultKind::Deaf => {
                self.narrate(format_args!("FAULT: {name} receives nothing for a second"));
                self.conditions[member.index()].deaf_until = until;
                self.update_links();
            }
            FaultKind::Pause => {
                self.narrate(format_args!("FAULT: {name} is paused for a second"));
                self.conditions[member.index()].paused_until = until;
                self.world.pause(member);
            }
            FaultKind::Restart => {
                self.narrate(format_args!("FAULT: {name} restarts"));
                self.stop(member);
                self.world.restart(member, self.params[member.index()].clone(), Silent);
                let others = self.world.ids().filter(|&other| other != member);
                let seeds: Vec<_> = others.map(|other| self.world.addr(other)).collect();
                self.world.call(member, |ctl, _| ctl.call(|node, now| node.join(now, &seeds)));
            }
            FaultKind::Leave => {
                self.narrate(format_args!("FAULT: {name} begins to leave"));
                self.conditions[member.index()].is_leaving = true;
                self.world.call(member, |ctl, _| ctl.call(Node::leave));
            }
            FaultKind::Crash => {
                self.narrate(format_args!("FAULT: {name} crashes"));
                self.stop(member);
            }
            _ => unreachable!("{kind} is not a fault of a member"),
        }
        let ends_at = self.outage_ends().max().unwrap_or(now);
        let director = self.world.watch_mut();
        director.faults_end_at = director.faults_end_at.max(ends_at);
    }

    /// Ends a member's process. A fault of the member's links goes on.
    pub(super) fn stop(&mut self, member: ProcessId) {
        self.world.crash(member);
        let condition = &mut self.conditions[member.index()];
        condition.paused_until = None;
        condition.is_leaving = false;
    }

    /// The times at which the present outages end.
    pub(super) fn outage_ends(&self) -> impl Iterator<Item = Instant> {
        let ends = |it: &Condition| [it.mute_until, it.deaf_until, it.paused_until];
        self.conditions.iter().flat_map(ends).flatten()
    }

    /// Resumes the members whose pause is over.
    pub(super) fn end_pauses(&mut self) {
        let now = self.world.now();
        for member in self.world.ids() {
            if self.conditions[member.index()].paused_until.take_if(|at| *at <= now).is_some() {
                self.world.resume(member);
            }
        }
    }

    /// Opens the links whose outage is over.
    ///
    /// Call this after the new faults of the same moment. Otherwise the waiting bytes of streams would slip through
    /// between two outages in a row.
    pub(super) fn end_link_outages(&mut self) {
        let now = self.world.now();
        let mut has_changed = false;
        for condition in &mut self.conditions {
            has_changed |= condition.mute_until.take_if(|at| *at <= now).is_some();
            has_changed |= condition.deaf_until.take_if(|at| *at <= now).is_some();
        }
        if has_changed {
            self.update_links();
        }
    }

    fn update_links(&mut self) {
        for from in self.world.ids() {
            for to in self.world.ids().filter(|&to| to != from) {
                let is_cut = self.conditions[from.index()].mute_until.is_some()
                    || self.conditions[to.index()].deaf_until.is_some();
                self.world.set_link(from, to, if is_cut { Link::Cut } else { Link::Open });
            }
        }
    }
}
