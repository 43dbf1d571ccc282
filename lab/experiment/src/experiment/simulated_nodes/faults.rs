//! Faults of a simulated run.

use core::time::Duration;
use std::collections::VecDeque;

use rumormill::Instant;
use rumormill_sim::ProcessId;

use super::{SimulatedNodes, params};
use crate::conditions::ORIGIN;
use crate::metrics::Outage;
use crate::node_params::Phase;
use crate::peer::Peer;
use crate::sim_node::{SimNode, wall};
use crate::trace::TraceWriter;

/// Downtime of a restarted node.
const DOWN_FOR: Duration = Duration::from_secs(5);

/// State of the churn: nodes that crash and restart.
#[derive(Debug)]
pub(super) struct ChurnState {
    gap: Duration,
    next_death: Instant,
    /// Nodes that are down, with the time of their restart, in this order.
    down: VecDeque<(Instant, ProcessId)>,
}

impl ChurnState {
    fn next_at(&self) -> Instant {
        self.down.front().map_or(self.next_death, |(back_at, _)| self.next_death.min(*back_at))
    }
}

impl SimulatedNodes<'_> {
    /// Kills the selected nodes, and starts message loss and churn.
    pub(super) fn begin_faults(&mut self) {
        self.world.network_mut().loss = self.conditions.loss();
        for &victim in &self.plan.victims {
            self.crash(ProcessId::new(victim), None);
        }
        self.churn = self.plan.file.conditions.churn.map(|churn| {
            let gap = churn.gap(self.world.size()).max(Duration::from_micros(1));
            let next_death = self.world.now() + gap;
            ChurnState { gap, next_death, down: VecDeque::new() }
        });
    }

    fn crash(&mut self, id: ProcessId, back_at: Option<Instant>) {
        if back_at.is_some() {
            // The counters restart at zero, so write them down before the crash.
            self.world.act(id, |ctl, app| app.peer.recorder.end(wall(ctl.now()), ctl.node()));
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
        self.world.act(id, |ctl, app| {
            app.peer.adopt_again(wall(ctl.now()), ctl.node());
            ctl.act(|node, now| node.join(now, &[seed]));
        });
        // A restarted node is not expected to receive earlier messages.
        if let Some(had) = self.receipts.had.get_mut(id.index()) {
            *had = self.receipts.wanted.len();
        }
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
            .collect();
        if live.is_empty() {
            return;
        }
        let (victim, back_at) = (*self.rng.pick(&live), now + DOWN_FOR);
        churn.down.push_back((back_at, victim));
        self.crash(victim, Some(back_at));
    }
}
