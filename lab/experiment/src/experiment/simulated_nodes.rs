//! Nodes of a run in the simulator, with the same code as in processes.

mod faults;

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kv_config::settings::Settings;
use rumormill::{Instant, Params};
use rumormill_sim::{Chance, Part, named_seed};
use rumormill_sim::{ProcessId, Spawn, Tracer, World, WorldStats};

use super::cluster_error::{ClusterError, FileError};
use super::interrupt::is_interrupted;
use super::options::Options;
use super::plans::label;
use super::run::{KEY_AND_VALUE, RunError, RunFile, RunPlan, Start, trace_paths};
use super::run_driver::{Coverage, Nodes, RunEnd};
use crate::agent::job::node_name;
use crate::conditions::ORIGIN;
use crate::metrics::Outage;
use crate::node_params::Phase;
use crate::peer::Peer;
use crate::quantities::{Bandwidth, Payload};
use crate::report::Barrier;
use crate::sim_node::{SimNode, wall};
use crate::trace::{RumorTag, TraceWriter};
use crate::trace_file::TraceFile;
use crate::world::WorldPlan;
use faults::ChurnState;

/// Interval at which a waiting coordinator inspects the simulation.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Simulated nodes of a run.
pub(super) struct SimulatedNodes<'a> {
    plan: &'a RunPlan,
    conditions: WorldPlan,
    /// Settings of each node, with its neighbours.
    settings: Vec<Settings>,
    /// Value that each message writes.
    value: Bytes,
    /// Bandwidth of each node, until the first message puts it into force.
    pending_bandwidth: Option<Bandwidth>,
    world: World<SimNode>,
    rng: Chance,
    receipts: Receipts,
    churn: Option<ChurnState>,
    /// Crashed nodes with their traces.
    dead: BTreeMap<ProcessId, SimNode>,
    outages: Vec<Outage>,
    /// Counters of the network just before the first measured message.
    stats_before: WorldStats,
    /// Number of messages that were written while the churn kept a node down.
    writes_during_churn: u64,
}

/// Receipts of the messages of interest.
#[derive(Debug, Default)]
struct Receipts {
    wanted: Vec<RumorTag>,
    /// Time of writing the last of them.
    wrote_at: Option<Instant>,
    /// Number of leading messages in `wanted` that each node has received.
    had: Vec<usize>,
}

impl<'a> SimulatedNodes<'a> {
    /// Creates the nodes without starting them.
    ///
    /// # Errors
    ///
    /// [`RunError::File`] if a trace cannot be created.
    pub(super) fn new(
        plan: &'a RunPlan,
        conditions: WorldPlan,
        options: &Options,
    ) -> Result<Self, RunError> {
        let run = plan.file.run;
        let settings = settings_of_nodes(plan);
        let nodes = plan.graph.nodes();
        let seed = named_seed(conditions.seed, &label(&run));
        let network = conditions.delay.network(nodes);
        let mut world = World::new(seed, network).traced(Tracer::off());
        if let Some(distances) = conditions.delay.distances(&plan.graph) {
            world.set_distances(distances);
        }
        let (mut spawns, mut labels) = (Vec::new(), Vec::new());
        let paths = trace_paths(&plan.dir, &run);
        for ((index, number), path) in (0..nodes).zip(1..=run.nodes).zip(paths) {
            let file = TraceFile::create(path.clone()).map_err(FileError::at(&path))?;
            let trace = TraceWriter::new(file, plan.trace_format);
            let peer = Peer::new(run.mode, Some(trace));
            let spawn = Spawn::numbered(index, params(Phase::Advertising, &settings[index]));
            spawns.push((spawn, SimNode::new(peer)));
            labels.push(node_name(number));
        }
        let ids = match plan.file.start {
            Start::Join => spawns.into_iter().map(|(spawn, app)| world.spawn(spawn, app)).collect(),
            Start::Known => world.spawn_known(spawns),
        };
        for (id, label) in ids.into_iter().zip(labels) {
            let silent = params(Phase::Silent, &settings[id.index()]);
            world.call(id, |ctl, app| {
                ctl.call(|node, now| node.set_params(now, silent));
                app.peer.adopt(wall(ctl.now()), ctl.node(), &label);
            });
        }
        Ok(Self {
            plan,
            conditions,
            settings,
            value: Payload::value(options.payload).into(),
            pending_bandwidth: options.bandwidth,
            world,
            rng: Chance::child(seed, Part::Workload),
            receipts: Receipts::default(),
            churn: None,
            dead: BTreeMap::new(),
            outages: Vec::new(),
            stats_before: WorldStats::default(),
            writes_during_churn: 0,
        })
    }

    /// Limits the bandwidth of all nodes. Joining is left unlimited, since it is more eager than in a real cluster, and
    /// its queues would delay the first message.
    fn limit_bandwidth(&mut self, bandwidth: Bandwidth) {
        for id in self.world.ids() {
            self.world.set_bandwidth(id, Some(bandwidth.link()));
            self.world.set_downlink(id, Some(bandwidth.link()));
        }
    }
}

/// Builds the settings of each node, with its links from the plan. With `--topology auto` there are none, and the node
/// finds its own links.
fn settings_of_nodes(plan: &RunPlan) -> Vec<Settings> {
    let run = plan.file.run;
    let common = Settings::new(run.preset, run.mode, plan.overrides.obeyed_by(run.mode));
    let nodes = 0..plan.graph.nodes();
    let silent = params(Phase::Silent, &common);
    let addr = |index| Spawn::numbered(index, silent.clone()).addr;
    let addrs: Vec<_> = nodes.clone().map(addr).collect();
    let neighbors = |index| plan.graph.neighbors(index).iter().map(|&end| addrs[end]).collect();
    nodes.map(|index| Settings { neighbors: neighbors(index), ..common.clone() }).collect()
}

impl Nodes for SimulatedNodes<'_> {
    fn size(&self) -> usize {
        self.world.size()
    }

    fn now(&self) -> Duration {
        self.world.now().saturating_since(Instant::ZERO)
    }

    fn pass(&mut self, time: Duration) -> Result<(), RunError> {
        check_interrupt()?;
        self.run_for(time);
        Ok(())
    }

    /// Inspects the nodes at intervals, as a coordinator of processes would.
    fn wait(
        &mut self,
        most: Duration,
        mut is_so: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, RunError> {
        let end = self.world.now() + most;
        while !is_so(self) {
            check_interrupt()?;
            if self.world.now() >= end {
                return Ok(false);
            }
            self.run_for(LOOK_EVERY);
        }
        Ok(true)
    }

    fn random_below(&mut self, time: Duration) -> Result<Duration, RunError> {
        Ok(self.rng.below_duration(time))
    }

    fn start(&mut self, index: usize) {
        let RunFile { start, barrier, .. } = &self.plan.file;
        let id = ProcessId::new(index);
        let (mut phase, mut seeds) = (Phase::Running, vec![]);
        if *start == Start::Join {
            let Barrier { push_pull_ms, retransmit_mult, .. } = *barrier;
            phase = Phase::Joining { push_pull_ms, retransmit_mult };
            seeds.extend((index != ORIGIN).then(|| self.world.addr(ProcessId::new(ORIGIN))));
        }
        let params = params(phase, &self.settings[index]);
        self.world.call(id, |ctl, _| {
            ctl.call(|node, now| {
                node.set_params(now, params);
                node.join(now, &seeds);
            });
        });
    }

    fn fully_joined(&self) -> usize {
        let size = self.size();
        count(&self.world, |node| node.live_members() == size)
    }

    fn settle(&mut self) {
        for id in self.world.ids() {
            let params = params(Phase::Running, &self.settings[id.index()]);
            self.world.call(id, |ctl, _| ctl.call(|node, now| node.set_params(now, params)));
        }
    }

    fn settled(&self) -> usize {
        count(&self.world, |node| node.gauges().updates_waiting() == 0)
    }

    fn write(&mut self) -> Result<(), RunError> {
        if let Some(bandwidth) = self.pending_bandwidth.take() {
            self.limit_bandwidth(bandwidth);
        }
        let (key, value) = (KEY_AND_VALUE.0, self.value.clone());
        let (written, created) = self.world.call(ProcessId::new(ORIGIN), |ctl, app| {
            (app.write(ctl, key.as_bytes(), Some(value)), app.peer.created())
        });
        written.map_err(|error| RunError::Write(error.to_string()))?;
        self.writes_during_churn +=
            u64::from(self.churn.as_ref().is_some_and(ChurnState::has_node_down));
        self.receipts.wanted.extend(created);
        self.receipts.wrote_at = Some(self.world.now());
        Ok(())
    }

    fn reset_coverage(&mut self) {
        self.receipts = Receipts::default();
    }

    fn coverage(&mut self) -> Coverage {
        let Receipts { wanted, wrote_at, had } = &mut self.receipts;
        if *wrote_at == Some(self.world.now()) {
            // No time has passed since the write, so no other node can have the message.
            return Coverage { has: 0, live: self.world.size() };
        }
        had.resize(self.world.size(), 0);
        let apps = self.world.ids().filter_map(|id| Some((id, self.world.app(id)?)));
        let mut coverage = Coverage { has: 0, live: 0 };
        for (id, app) in apps {
            let had = &mut had[id.index()];
            while wanted.get(*had).is_some_and(|rumor| app.has(*rumor)) {
                *had += 1;
            }
            coverage.has += usize::from(*had == wanted.len());
            coverage.live += 1;
        }
        coverage
    }

    fn start_churn(&mut self) {
        self.begin_churn();
    }

    fn write_counters(&mut self) -> Result<(), RunError> {
        for id in self.world.ids() {
            // A node that is down writes its counters when it restarts.
            if self.world.app(id).is_some() {
                self.world.call(id, |ctl, app| app.peer.recorder.mark(wall(ctl.now()), ctl.node()));
            }
        }
        Ok(())
    }

    fn start_faults(&mut self) -> Result<(), RunError> {
        self.begin_faults();
        Ok(())
    }

    fn end(mut self) -> Result<RunEnd, RunError> {
        for id in self.world.ids() {
            if self.world.app(id).is_some() {
                self.world.call(id, |ctl, app| app.peer.recorder.end(wall(ctl.now()), ctl.node()));
            }
        }
        let counts = self.count_faults();
        let ids = self.world.ids();
        let paths = trace_paths(&self.plan.dir, &self.plan.file.run);
        for ((id, app), path) in ids.zip(self.world.into_apps()).zip(paths) {
            let app = app.or_else(|| self.dead.remove(&id));
            // An incomplete trace would look like a node that received nothing more.
            let broken = || std::io::Error::other("the trace could not be written to its end");
            let whole = app.and_then(|app| app.peer.recorder.into_trace()).ok_or_else(broken);
            whole.map_err(FileError::at(&path))?;
        }
        Ok(RunEnd { hosts: Vec::new(), outages: self.outages, counts })
    }
}

fn count(world: &World<SimNode>, is_so: impl Fn(&rumormill::Node) -> bool) -> usize {
    world.ids().filter(|&id| world.node(id).is_some_and(&is_so)).count()
}

fn params(phase: Phase, settings: &Settings) -> Params {
    phase.params(settings).expect("the experiment checked its parameters before the first run")
}

fn check_interrupt() -> Result<(), RunError> {
    if is_interrupted() { Err(ClusterError::Interrupted.into()) } else { Ok(()) }
}
