//! The nodes of a run as processes on this machine. Each process delays its datagrams as long as their paths take, and
//! the traces tell afterwards who sent what to whom.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;
use std::path::Path;

use rumormill_mio::Clock;

use super::error::RunFailure;
use super::log::RunLog;
use super::network::Routes;
use super::plan::{KEY, PRESET, RunSpec};
use super::script::Nodes;
use crate::agent::job::{Job, Task, trace_path};
use crate::control::{DELAYS_MAX, NodeCommand, NodeReport};
use crate::experiment::{Cluster, ClusterError, ProcessHosts};
use crate::trace::{self, Event, RumorTag, Trace, TraceFormat, Why};

/// Timeout for all processes to reach a state, such as knowing each other.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// Interval of push/pulls while the nodes join, in milliseconds.
const JOIN_PUSH_PULL_MS: u64 = 1_000;
/// Multiplier of the transmissions of membership updates while the nodes join.
const JOIN_RETRANSMIT_MULT: u32 = 4;
/// Delay of datagrams for which no path is left. It outlasts every run, so they never arrive.
const NEVER: Duration = Duration::from_secs(30 * 86_400);

/// The processes of one run. They end when the value is dropped.
pub(super) struct ProcessNodes<'a> {
    spec: &'a RunSpec<'a>,
    cluster: Cluster<'a>,
    /// Folder of the traces.
    dir: &'a Path,
    addrs: Vec<SocketAddr>,
    clock: Clock,
    tally: Tally,
}

/// The reports that the processes have sent so far.
#[derive(Debug, Default)]
struct Tally {
    /// Number of live members that each node sees.
    members: Vec<usize>,
    settled: usize,
    marked: usize,
    done: usize,
    /// The broadcasts in the order of their start, each with the number of nodes that have it, the origin included.
    holders: Vec<(RumorTag, usize)>,
}

impl Tally {
    fn count(&mut self, index: usize, report: NodeReport) {
        match report {
            NodeReport::Live { members } => self.members[index] = members,
            NodeReport::Settled => self.settled += 1,
            NodeReport::Marked => self.marked += 1,
            NodeReport::Done => self.done += 1,
            NodeReport::Infected { id, .. } => {
                match self.holders.iter_mut().rfind(|(known, _)| *known == id) {
                    Some((_, holders)) => *holders += 1,
                    None => self.holders.push((id, 1)),
                }
            }
            NodeReport::Bound { .. }
            | NodeReport::Linked
            | NodeReport::Written
            | NodeReport::Flooded { .. } => {}
        }
    }
}

impl<'a> ProcessNodes<'a> {
    /// Starts the processes, and waits until they know each other and are quiet. The delays begin only then, because
    /// they would slow the joins down. Relays get the delays from the start, because they remember the shortest round trips.
    pub(super) fn start(
        spec: &'a RunSpec<'a>,
        hosts: &'a mut ProcessHosts,
        dir: &'a Path,
    ) -> Result<Self, RunFailure> {
        let size = spec.testbed.nodes();
        let job = |(index, number)| {
            let (mode, overrides) = (spec.mode(), spec.overrides(index));
            let trace_format = TraceFormat::Json;
            Job { number, task: Task::Node { mode, preset: PRESET, overrides, trace_format } }
        };
        let jobs = (0..size).zip(1..).map(job).collect();
        let flags: &[&str] = if spec.follows_paths() { &["--follow-paths"] } else { &[] };
        let mut cluster = Cluster::spawn_with_flags(hosts, dir, jobs, flags)?;
        let addrs = cluster.bound()?;
        let tally = Tally { members: vec![1; size], ..Tally::default() };
        let mut nodes = Self { spec, cluster, dir, addrs, clock: Clock::start(), tally };
        if spec.row.uses_relays() {
            nodes.set_delays(&spec.testbed.intact_routes);
        }
        for index in 0..size {
            let start = NodeCommand::Start {
                neighbors: spec.links(index).iter().map(|&end| nodes.addrs[end]).collect(),
                seed: (index > 0).then_some(nodes.addrs[0]),
                push_pull_ms: JOIN_PUSH_PULL_MS,
                retransmit_mult: JOIN_RETRANSMIT_MULT,
            };
            nodes.cluster.order(index, &start);
        }
        let joined = |tally: &Tally| tally.members.iter().filter(|&&seen| seen == size).count();
        nodes.wait_for("all nodes see all nodes", size, joined)?;
        nodes.cluster.order_all(&NodeCommand::Settle);
        nodes.wait_for("all nodes have sent their membership updates", size, |tally| {
            tally.settled
        })?;
        nodes.set_delays(&spec.testbed.intact_routes);
        Ok(nodes)
    }

    fn set_delays(&mut self, routes: &Routes) {
        for from in 0..self.addrs.len() {
            let micros = |to| routes.delay(from, to).unwrap_or(NEVER).as_micros();
            let delay = |(to, &addr)| (addr, u64::try_from(micros(to)).unwrap_or(u64::MAX));
            let delays: Vec<_> = self.addrs.iter().enumerate().map(delay).collect();
            for part in delays.chunks(DELAYS_MAX) {
                self.cluster.order(from, &NodeCommand::Delays { to: part.to_vec() });
            }
        }
    }

    /// Reads reports until `count` has reached `goal`.
    fn wait_for(
        &mut self,
        what: &'static str,
        goal: usize,
        count: impl Fn(&Tally) -> usize,
    ) -> Result<(), ClusterError> {
        let deadline = self.clock.now() + WAIT_MAX;
        while count(&self.tally) < goal {
            match self.cluster.next(deadline.saturating_since(self.clock.now())) {
                Ok(Some((index, report))) => self.tally.count(index, report),
                // A process exits when it is done, while others still write their traces.
                Err(ClusterError::Ended { .. }) if self.tally.done > 0 => {}
                Err(error) => return Err(error),
                Ok(None) => {
                    let progress = format!("{} of {goal}", count(&self.tally));
                    return Err(ClusterError::TimedOut {
                        seconds: WAIT_MAX.as_secs(),
                        what,
                        progress,
                    });
                }
            }
        }
        Ok(())
    }
}

impl Nodes for ProcessNodes<'_> {
    fn pass(&mut self, time: Duration) -> Result<(), RunFailure> {
        let end = self.clock.now() + time;
        while let Some((index, report)) =
            self.cluster.next(end.saturating_since(self.clock.now()))?
        {
            self.tally.count(index, report);
        }
        Ok(())
    }

    /// Returns when the first node has reported the broadcast, so that no report is taken for one of an earlier broadcast.
    fn broadcast(&mut self, origin: usize) -> Result<(), RunFailure> {
        let write = NodeCommand::Write { key: KEY.to_owned(), value: self.spec.value() };
        self.cluster.order(origin, &write);
        let goal = self.tally.holders.len() + 1;
        Ok(self.wait_for("the broadcast has started", goal, |tally| tally.holders.len())?)
    }

    fn receivers(&self) -> usize {
        self.tally.holders.last().map_or(0, |(_, holders)| holders - 1)
    }

    /// Returns `false`, because processes do not report copies. Their links have no queues either.
    fn has_copies_in_transit(&self) -> bool {
        false
    }

    fn begin_measurement(&mut self) -> Result<(), RunFailure> {
        let testbed = self.spec.testbed;
        self.cluster.kill(testbed.failed_node().as_slice())?;
        self.set_delays(testbed.routes());
        self.cluster.order_all(&NodeCommand::Mark);
        Ok(self.wait_for("all counters are written", self.cluster.living(), |tally| tally.marked)?)
    }

    fn end(mut self) -> Result<RunLog, RunFailure> {
        self.cluster.order_all(&NodeCommand::Finish);
        self.wait_for("all traces are written", self.cluster.living(), |tally| tally.done)?;
        let mut traces = Vec::new();
        for (index, number) in (0..self.addrs.len()).zip(1..) {
            if Some(index) != self.spec.testbed.failed_node() {
                traces.push((index, trace::read(&trace_path(self.dir, number))?));
            }
        }
        read_log(&traces, &self.addrs)
    }
}

/// Builds the record of a run from the traces of its surviving nodes, each with the node's index.
fn read_log(traces: &[(usize, Trace)], addrs: &[SocketAddr]) -> Result<RunLog, RunFailure> {
    let indices: BTreeMap<SocketAddr, usize> = addrs.iter().copied().zip(0..).collect();
    let mut starts = Vec::new();
    for event in traces.iter().flat_map(|(_, trace)| &trace.events) {
        if let Event::Create { t, id } = *event {
            starts.push((t, id));
        }
    }
    starts.sort_unstable();
    let mut log = RunLog::default();
    starts.into_iter().for_each(|(at_ns, id)| log.record_start(id, at_ns));
    let control_bytes =
        |counters: &BTreeMap<String, u64>| counters.get("control_bytes_sent").copied();
    for (from, trace) in traces {
        let (mut at_mark, mut at_end) = (None, None);
        for event in &trace.events {
            match event {
                Event::Recv { t, id, .. } => log.record_receipt(*id, *t),
                Event::Send { t, to, bytes, rumors, why: Why::Now | Why::Repair }
                    if rumors.is_empty() =>
                {
                    if let Some(&to) = indices.get(to) {
                        log.record_piece((*from, to), u64::from(*bytes), *t);
                    }
                }
                Event::Send { to, bytes, rumors, .. } => {
                    if let Some(&to) = indices.get(to) {
                        log.record_datagram((*from, to), u64::from(*bytes), rumors);
                    }
                }
                Event::Mark { counters, .. } => at_mark = control_bytes(counters),
                Event::End { counters, .. } => {
                    at_end = control_bytes(counters);
                    // A node can still answer a ping, but whether that answer is in the file by now is a matter of chance.
                    break;
                }
                Event::Node { .. } | Event::Create { .. } | Event::Tell { .. } => {}
            }
        }
        // An incomplete trace would look like a node that sent and received less.
        let counters = at_mark.zip(at_end);
        let (at_mark, at_end) =
            counters.ok_or_else(|| RunFailure::IncompleteTrace(trace.node.clone()))?;
        log.control_bytes += at_end.saturating_sub(at_mark);
    }
    Ok(log)
}
