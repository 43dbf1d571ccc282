//! Faults of a simulated run.

use core::time::Duration;
use std::collections::VecDeque;

use rumormill::Instant;
use rumormill_sim::ProcessId;
use rumormill_sim::{Chance, Part, named_seed};

use super::{SimulatedNodes, params};
use crate::conditions::ORIGIN;
use crate::metrics::Outage;
use crate::node_params::Phase;
use crate::peer::Peer;
use crate::report::RunCounts;
use crate::sim_node::{SimNode, wall};
use crate::topology::stem;
use crate::trace::TraceWriter;

/// Downtime of a restarted node.
const DOWN_FOR: Duration = Duration::from_secs(5);

/// State of the churn: nodes that crash and restart.
#[derive(Debug)]
pub(super) struct ChurnState {
    /// Source of the victims. Its seed does not depend on the mode, so all modes face the same deaths.
    rng: Chance,
    gap: Duration,
    next_death: Instant,
    /// Nodes that are down, with the time of their restart, in this order.
    down: VecDeque<(Instant, ProcessId)>,
}

impl ChurnState {
    pub(super) fn has_node_down(&self) -> bool {
        !self.down.is_empty()
    }

    fn next_at(&self) -> Instant {
        self.down.front().map_or(self.next_death, |(back_at, _)| self.next_death.min(*back_at))
    }
}

impl SimulatedNodes<'_> {
    /// Starts the churn, and lets one downtime pass, so that as many nodes are down as after a long time of churn.
    pub(super) fn begin_churn(&mut self) {
        let Some(churn) = self.plan.file.conditions.churn else { return };
        let (run, nodes) = (self.plan.file.run, self.world.size());
        let name = format!("{}-churn-{}", stem(run.topology, nodes), run.repeat);
        let mut rng = Chance::child(named_seed(self.conditions.seed, &name), Part::Scenario);
        let gap = churn.gap(nodes).max(Duration::from_micros(1));
        // A run can be shorter than the gap. Waiting for a whole gap would then kill no node, and killing a node at
        // once would exceed the rate. With a random phase, the runs have the requested rate on average.
        let next_death = self.world.now() + rng.below_duration(gap);
        self.churn = Some(ChurnState { rng, gap, next_death, down: VecDeque::new() });
        self.run_for(DOWN_FOR);
    }

    /// Kills the selected nodes, and starts message loss.
    pub(super) fn begin_faults(&mut self) {
        self.world.network_mut().loss = self.conditions.loss();
        for &victim in &self.plan.victims {
            self.crash(ProcessId::new(victim), None);
        }
        self.stats_before = *self.world.stats();
    }

    /// Counts the faults since the first measured message.
    pub(super) fn count_faults(&self) -> RunCounts {
        let (now, before) = (self.world.stats(), &self.stats_before);
        RunCounts {
            datagrams: now.datagrams - before.datagrams,
            lost: now.lost - before.lost,
            overflowed: now.overflowed - before.overflowed,
            writes_during_churn: self.writes_during_churn,
            ..RunCounts::default()
        }
    }

    fn crash(&mut self, id: ProcessId, back_at: Option<Instant>) {
        if back_at.is_some() {
            // The counters restart at zero, so write them down before the crash.
            self.world.call(id, |ctl, app| app.peer.recorder.end(wall(ctl.now()), ctl.node()));
        }
        let Some(app) = self.world.crash(id) else { return };
        self.dead.insert(id, app);
        let until_ns = back_at.map(|back_at| wall(back_at).0);
        let from_ns = wall(self.world.now()).0;
        self.outages.push(Outage::of(id.index(), from_ns, until_ns));
    }

    fn restart(&mut self, id: ProcessId) {
        let Some(app) = self.dead.remove(&id) else { return };
        let trace = app
            .peer
            .recorder
            .into_trace()
            .map(|file| TraceWriter::new(file, self.plan.trace_format));
        let app = SimNode::new(Peer::new(self.plan.file.run.mode, trace));
        let seed = self.world.addr(ProcessId::new(ORIGIN));
        self.world.restart(id, params(Phase::Running, &self.settings[id.index()]), app);
        self.world.call(id, |ctl, app| {
            app.peer.adopt_again(wall(ctl.now()), ctl.node());
            ctl.call(|node, now| node.join(now, &[seed]));
        });
        // A restarted node is not expected to receive earlier messages.
        self.receipts.had.resize(self.world.size(), 0);
        self.receipts.had[id.index()] = self.receipts.wanted.len();
    }

    /// Lets time pass, with all crashes and restarts in it.
    pub(super) fn run_for(&mut self, duration: Duration) {
        let end = self.world.now() + duration;
        while let Some(at) = self.churn.as_ref().map(ChurnState::next_at).filter(|at| *at <= end) {
            self.world.run_for(at.saturating_since(self.world.now()));
            self.apply_churn();
        }
        self.world.run_for(end.saturating_since(self.world.now()));
    }

    fn apply_churn(&mut self) {
        let now = self.world.now();
        let Some(churn) = &mut self.churn else { return };
        if churn.down.front().is_some_and(|(back_at, _)| *back_at <= now) {
            if let Some((_, id)) = churn.down.pop_front() {
                self.restart(id);
            }
            return;
        }
        churn.next_death = now + churn.gap;
        let live: Vec<ProcessId> = self
            .world
            .ids()
            .filter(|id| id.index() != ORIGIN && self.world.app(*id).is_some())
            // The victims of `--kill` must stay down, so they must not be waiting for a restart.
            .filter(|id| !self.plan.victims.contains(&id.index()))
            .collect();
        if live.is_empty() {
            return;
        }
        let (victim, back_at) = (*churn.rng.pick(&live), now + DOWN_FOR);
        churn.down.push_back((back_at, victim));
        self.crash(victim, Some(back_at));
    }
}
