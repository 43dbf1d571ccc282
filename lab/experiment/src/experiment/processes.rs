//! Nodes of a run as processes with sockets, on this host or on others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use kv_thesis::wall;
use rumormill_mio::Clock;

use super::cluster::{Cluster, ProcessHosts};
use super::cluster_error::ClusterError;
use super::run::{KEY_AND_VALUE, RunError, RunPlan};
use super::run_driver::{Coverage, Nodes, RunEnd};
use crate::agent::job::{Job, Task};
use crate::conditions::ORIGIN;
use crate::control::{DELAYS_MAX, NodeCommand, NodeReport};
use crate::metrics::Outage;
use crate::quantities::Payload;
use crate::report::RunCounts;
use crate::trace::RumorTag;

/// Timeout for the reports of all warm-up messages and of all counters.
const NEWS_MAX: Duration = Duration::from_secs(10);
/// Timeout for the last traces.
const FINISH_MAX: Duration = Duration::from_secs(20);

/// Processes of a run, with their reports.
pub(super) struct Processes<'a> {
    cluster: Cluster<'a>,
    plan: &'a RunPlan,
    /// Value that each message writes.
    value: String,
    /// Started when all processes have bound their ports.
    clock: Clock,
    /// Addresses of the nodes.
    nodes: Vec<SocketAddr>,
    reports: ReportSummary,
    /// Number of messages written.
    writes: usize,
    /// Index of the first message of interest that some node may lack.
    first_missing: usize,
    outages: Vec<Outage>,
}

/// Summary of the reports of all nodes.
#[derive(Debug)]
struct ReportSummary {
    /// Number of live members seen by each node.
    members: Vec<usize>,
    /// Number of nodes without membership updates left to send.
    settled: usize,
    /// Number of nodes that have written their counters.
    marked: usize,
    /// Number of messages confirmed by the first node.
    writes: usize,
    /// Messages of the first node, in order.
    written: Vec<RumorTag>,
    /// Receivers of each message.
    has: BTreeMap<RumorTag, BTreeSet<usize>>,
}

impl ReportSummary {
    fn note(&mut self, index: usize, report: NodeReport) {
        match report {
            NodeReport::Live { members } => self.members[index] = members,
            NodeReport::Settled => self.settled += 1,
            NodeReport::Marked => self.marked += 1,
            NodeReport::Written => self.writes += 1,
            NodeReport::Infected { id, .. } => {
                if index == ORIGIN {
                    self.written.push(id);
                }
                self.has.entry(id).or_default().insert(index);
            }
            NodeReport::Bound { .. }
            | NodeReport::Linked
            | NodeReport::Flooded { .. }
            | NodeReport::Done => {}
        }
    }

    /// Number of nodes that have received the message with this index.
    fn count(&self, number: usize) -> usize {
        let has = self.written.get(number).and_then(|rumor| self.has.get(rumor));
        has.map_or(0, BTreeSet::len)
    }
}

impl<'a> Processes<'a> {
    /// Starts the processes, and waits until all have bound their ports. They end when the value is dropped.
    pub(super) fn open(
        hosts: &'a mut ProcessHosts,
        plan: &'a RunPlan,
        payload: Option<Payload>,
    ) -> Result<Self, RunError> {
        let mut cluster = Cluster::spawn(hosts, &plan.dir, jobs(plan))?;
        let nodes = cluster.bound()?;
        // At first, each node sees only itself.
        let members = vec![1; nodes.len()];
        let (written, has) = (Vec::new(), BTreeMap::new());
        let reports = ReportSummary { members, settled: 0, marked: 0, writes: 0, written, has };
        let (clock, outages) = (Clock::start(), Vec::new());
        let value = Payload::value(payload);
        Ok(Self {
            cluster,
            plan,
            value,
            clock,
            nodes,
            reports,
            writes: 0,
            first_missing: 0,
            outages,
        })
    }

    /// Sends the simulated delays to a node, for its datagrams to each other node.
    fn tell_delays(&mut self, index: usize) {
        let Some(delay) = self.plan.file.delay else { return };
        let ways = delay.ways_from(index, &self.plan.graph);
        let micros = |way: Duration| u64::try_from(way.as_micros()).unwrap_or(u64::MAX);
        let ways = self.nodes.iter().zip(ways).filter(|(_, way)| !way.is_zero());
        let ways: Vec<_> = ways.map(|(to, way)| (*to, micros(way))).collect();
        for part in ways.chunks(DELAYS_MAX) {
            self.cluster.order(index, &NodeCommand::Delays { to: part.to_vec() });
        }
    }

    /// Waits until all nodes have finished. A node exits when it is done, so an exit is no failure while others still
    /// write.
    fn wait_until_done(&mut self) -> Result<(), ClusterError> {
        let (size, mut done) = (self.cluster.living(), 0);
        while done < size {
            match self.cluster.next(FINISH_MAX) {
                Ok(Some((_, NodeReport::Done))) => done += 1,
                Ok(Some(_)) | Err(ClusterError::Ended { .. }) => {}
                Ok(None) => {
                    return Err(ClusterError::TimedOut {
                        seconds: FINISH_MAX.as_secs(),
                        what: "all traces are written",
                        progress: format!("{done} of {size}"),
                    });
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

fn jobs(plan: &RunPlan) -> Vec<Job> {
    let (run, overrides, trace_format) = (plan.file.run, plan.overrides, plan.trace_format);
    let task = Task::Node { mode: run.mode, preset: run.preset, overrides, trace_format };
    (1..=run.nodes).map(|number| Job { number, task }).collect()
}

impl Nodes for Processes<'_> {
    fn size(&self) -> usize {
        self.nodes.len()
    }

    fn now(&self) -> Duration {
        Duration::from_micros(self.clock.now().as_micros())
    }

    fn pass(&mut self, time: Duration) -> Result<(), RunError> {
        self.wait(time, |_| false).map(drop)
    }

    fn wait(
        &mut self,
        most: Duration,
        mut is_so: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, RunError> {
        let deadline = self.clock.now() + most;
        while !is_so(self) {
            let left = deadline.saturating_since(self.clock.now());
            match self.cluster.next(left)? {
                Some((index, report)) => self.reports.note(index, report),
                None if self.clock.now() >= deadline => return Ok(false),
                None => {}
            }
        }
        Ok(true)
    }

    fn random_below(&mut self, time: Duration) -> Result<Duration, RunError> {
        let bytes = rumormill_mio::entropy::<8>();
        let bytes = bytes.map_err(|error| RunError::Write(error.to_string()))?;
        let whole = u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1);
        Ok(Duration::from_micros(u64::from_be_bytes(bytes) % whole))
    }

    fn start(&mut self, index: usize) {
        self.tell_delays(index);
        let ends = self.plan.graph.neighbors(index).iter();
        let start = NodeCommand::Start {
            neighbors: ends.map(|&end| self.nodes[end]).collect(),
            seed: (index != ORIGIN).then_some(self.nodes[ORIGIN]),
            push_pull_ms: self.plan.file.barrier.push_pull_ms,
            retransmit_mult: self.plan.file.barrier.retransmit_mult,
        };
        self.cluster.order(index, &start);
    }

    fn fully_joined(&self) -> usize {
        let size = self.size();
        self.reports.members.iter().filter(|&&seen| seen == size).count()
    }

    fn settle(&mut self) {
        self.cluster.order_all(&NodeCommand::Settle);
    }

    fn settled(&self) -> usize {
        self.reports.settled
    }

    fn write(&mut self) -> Result<(), RunError> {
        let order =
            NodeCommand::Write { key: KEY_AND_VALUE.0.to_owned(), value: self.value.clone() };
        self.cluster.order(ORIGIN, &order);
        self.writes += 1;
        if self.wait(NEWS_MAX, |nodes| nodes.reports.writes == nodes.writes)? {
            return Ok(());
        }
        Err(RunError::Write(format!("no answer for {} s", NEWS_MAX.as_secs())))
    }

    fn reset_coverage(&mut self) {
        self.first_missing = self.writes;
    }

    /// For several messages, counts the receivers of the first one that a node still lacks, as the later ones have to
    /// wait for it.
    fn coverage(&mut self) -> Coverage {
        let live = self.cluster.living();
        while self.first_missing < self.writes && self.reports.count(self.first_missing) >= live {
            self.first_missing += 1;
        }
        let has = if self.first_missing < self.writes {
            self.reports.count(self.first_missing)
        } else {
            live
        };
        Coverage { has, live }
    }

    fn write_counters(&mut self) -> Result<(), RunError> {
        // Reports of earlier messages must not be mistaken for those of later ones.
        self.wait(NEWS_MAX, |nodes| nodes.reports.written.len() >= nodes.writes)?;
        self.cluster.order_all(&NodeCommand::Mark);
        let size = self.size();
        if self.wait(NEWS_MAX, |nodes| nodes.reports.marked == size)? {
            return Ok(());
        }
        let (seconds, what) = (NEWS_MAX.as_secs(), "all counters are written");
        let progress = format!("{} of {size}", self.reports.marked);
        Err(ClusterError::TimedOut { seconds, what, progress }.into())
    }

    fn start_faults(&mut self) -> Result<(), RunError> {
        let (victims, from_ns) = (&self.plan.victims, wall().0);
        self.cluster.kill(victims)?;
        self.outages.extend(victims.iter().map(|&index| Outage::of(index, from_ns, None)));
        Ok(())
    }

    fn end(mut self) -> Result<RunEnd, RunError> {
        self.cluster.order_all(&NodeCommand::Finish);
        self.wait_until_done()?;
        self.cluster.collect(&self.plan.dir)?;
        Ok(RunEnd {
            hosts: self.cluster.clocks()?,
            outages: self.outages,
            counts: RunCounts::default(),
        })
    }
}
