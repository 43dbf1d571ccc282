//! Processes of a run, on this host or on others. They are started together, communicate over their standard streams,
//! and end together.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use rumormill_mio::Clock;

use super::agent_pool::AgentPool;
use super::cluster_error::ClusterError;
use super::hosts::HostsPlan;
use super::interrupt::{SLICE, is_interrupted};
use crate::agent::children::{ChildEvent, ChildOutput, Children};
use crate::agent::job::Job;
use crate::agent::protocol::CoordinatorMessage;
use crate::control::{NodeCommand, NodeReport};
use crate::report::HostClock;

/// Timeout for all processes to bind their ports.
const BIND_MAX: Duration = Duration::from_secs(30);
/// Timeout for killed processes to exit.
const KILL_MAX: Duration = Duration::from_secs(10);

/// Hosts of the processes. Opened once, and reused by all runs.
#[derive(Debug)]
pub enum ProcessHosts {
    /// This host, with the path of the program.
    Here(PathBuf),
    /// Other hosts, with an agent on each.
    There(Box<AgentPool>),
}

impl ProcessHosts {
    /// Opens this host, or starts agents on those of a plan. Standard error of the launchers goes to files in `dir`.
    ///
    /// # Errors
    ///
    /// [`ClusterError`] if a host is not available.
    pub fn open(
        program: &Path,
        hosts: Option<&HostsPlan>,
        dir: &Path,
    ) -> Result<Self, ClusterError> {
        Ok(match hosts {
            None => Self::Here(program.to_owned()),
            Some(plan) => Self::There(Box::new(AgentPool::launch(plan, dir)?)),
        })
    }
}

/// Running processes of one run. Dropping the cluster ends them.
#[derive(Debug)]
pub struct Cluster<'a> {
    children: ProcessOwner<'a>,
    size: usize,
    /// Processes that were killed deliberately, so that their exit is no failure.
    killed: BTreeSet<usize>,
    clock: Clock,
}

/// Owner of the processes.
#[derive(Debug)]
enum ProcessOwner<'a> {
    Here { children: Children<ChildEvent>, events: Receiver<ChildEvent>, jobs: Vec<Job> },
    There(&'a mut AgentPool),
}

impl<'a> Cluster<'a> {
    /// Starts one process per job. Processes on this host write their files to `dir`.
    ///
    /// # Errors
    ///
    /// [`ClusterError::Spawn`]. Processes already started are ended.
    pub fn spawn(
        hosts: &'a mut ProcessHosts,
        dir: &Path,
        jobs: Vec<Job>,
    ) -> Result<Self, ClusterError> {
        Self::spawn_with_flags(hosts, dir, jobs, &[])
    }

    /// Like [`spawn`](Self::spawn), with further flags for the command `child`. They carry the settings for which the
    /// released type [`Job`] has no field. Agents take no flags, so pass flags only for processes on this host.
    pub(crate) fn spawn_with_flags(
        hosts: &'a mut ProcessHosts,
        dir: &Path,
        jobs: Vec<Job>,
        flags: &'static [&'static str],
    ) -> Result<Self, ClusterError> {
        let (size, clock) = (jobs.len(), Clock::start());
        let children = match hosts {
            ProcessHosts::Here(program) => {
                let (sender, events) = channel();
                let mut children = Children::new(program, dir, 0, sender).with_flags(flags);
                for (index, job) in jobs.iter().enumerate() {
                    children.spawn(index, job, Ipv4Addr::LOCALHOST.into(), None).map_err(
                        |error| ClusterError::Spawn {
                            program: program.display().to_string(),
                            reason: error.to_string(),
                        },
                    )?;
                }
                ProcessOwner::Here { children, events, jobs }
            }
            ProcessHosts::There(agents) => {
                assert!(flags.is_empty(), "agents cannot pass flags to their children");
                agents.spawn(jobs);
                ProcessOwner::There(agents)
            }
        };
        Ok(Self { children, size, killed: BTreeSet::new(), clock })
    }

    /// Number of processes, including dead ones.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Sends a command to one process. If the process has exited, the next wait reports so.
    pub fn order(&mut self, index: usize, order: &NodeCommand) {
        match &mut self.children {
            ProcessOwner::Here { children, .. } => children.order(index, order),
            ProcessOwner::There(agents) => {
                agents.send(index, CoordinatorMessage::Order { index, order: order.clone() });
            }
        }
    }

    /// Sends a command to all processes.
    pub(crate) fn order_all(&mut self, order: &NodeCommand) {
        for index in 0..self.size {
            self.order(index, order);
        }
    }

    /// Collects the traces of all processes in `dir`. The processes must have finished.
    ///
    /// # Errors
    ///
    /// [`ClusterError`] if a trace is incomplete.
    pub fn collect(&mut self, dir: &Path) -> Result<(), ClusterError> {
        match &mut self.children {
            // Processes on this host have written their traces there.
            ProcessOwner::Here { .. } => Ok(()),
            ProcessOwner::There(agents) => {
                agents.collect(dir)?;
                // A process that was killed before writing anything sends no trace. Create an empty file for it.
                for &index in &self.killed {
                    agents.begin_trace(index, dir)?;
                }
                Ok(())
            }
        }
    }

    /// Clock offsets of the other hosts. Empty if all processes run on this one.
    ///
    /// # Errors
    ///
    /// [`ClusterError`] if an offset is unknown.
    pub fn clocks(&self) -> Result<Vec<HostClock>, ClusterError> {
        match &self.children {
            ProcessOwner::Here { .. } => Ok(Vec::new()),
            ProcessOwner::There(agents) => Ok(agents.clocks()?),
        }
    }

    /// Waits for the next report. `None` at the timeout.
    ///
    /// # Errors
    ///
    /// [`ClusterError`] if a process has exited or sent invalid output, a host is lost, or the user interrupts.
    pub fn next(&mut self, wait: Duration) -> Result<Option<(usize, NodeReport)>, ClusterError> {
        let deadline = self.clock.now() + wait;
        loop {
            if is_interrupted() {
                return Err(ClusterError::Interrupted);
            }
            let left = deadline.saturating_since(self.clock.now());
            match self.receive(left.min(SLICE))? {
                Some((index, ChildOutput::Report(report))) => return Ok(Some((index, report))),
                Some((index, ChildOutput::Gibberish(line))) => {
                    return Err(ClusterError::Gibberish { node: self.name(index), line });
                }
                Some((index, ChildOutput::Ended(_))) if self.killed.contains(&index) => {}
                Some((index, ChildOutput::Ended(last_words))) => {
                    return Err(ClusterError::Ended { node: self.name(index), last_words });
                }
                None if left <= SLICE => return Ok(None),
                None => {}
            }
        }
    }

    /// Kills processes, all at once, and waits until they have exited. Reports of other processes in the meantime are
    /// lost.
    ///
    /// # Errors
    ///
    /// [`ClusterError`] if a host is lost, the user interrupts, or a process does not exit.
    pub fn kill(&mut self, victims: &[usize]) -> Result<(), ClusterError> {
        for &index in victims {
            self.killed.insert(index);
            match &mut self.children {
                ProcessOwner::Here { children, .. } => children.kill(index),
                ProcessOwner::There(agents) => {
                    agents.send(index, CoordinatorMessage::Kill { index });
                }
            }
        }
        let deadline = self.clock.now() + KILL_MAX;
        let mut missing: BTreeSet<usize> = victims.iter().copied().collect();
        while !missing.is_empty() {
            if is_interrupted() {
                return Err(ClusterError::Interrupted);
            }
            if self.clock.now() >= deadline {
                return Err(ClusterError::TimedOut {
                    seconds: KILL_MAX.as_secs(),
                    what: "all killed processes have exited",
                    progress: format!("{} live", missing.len()),
                });
            }
            if let Some((index, ChildOutput::Ended(_))) = self.receive(SLICE)? {
                missing.remove(&index);
            }
        }
        Ok(())
    }

    /// Number of processes that were not killed.
    #[must_use]
    pub fn living(&self) -> usize {
        self.size - self.killed.len()
    }

    fn receive(&mut self, wait: Duration) -> Result<Option<(usize, ChildOutput)>, ClusterError> {
        match &mut self.children {
            ProcessOwner::Here { events, .. } => match events.recv_timeout(wait) {
                Ok(event) => Ok(Some((event.index, event.output))),
                // Never disconnected, because `children` holds a sender.
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => Ok(None),
            },
            ProcessOwner::There(agents) => Ok(agents.next(wait)?),
        }
    }

    /// Waits until `done` returns true. Calls `done` with every report.
    ///
    /// # Errors
    ///
    /// As [`next`](Self::next), and [`ClusterError::TimedOut`] with the text of `progress`.
    pub fn wait_until(
        &mut self,
        what: &'static str,
        wait: Duration,
        mut done: impl FnMut(usize, NodeReport) -> bool,
        progress: impl Fn() -> String,
    ) -> Result<(), ClusterError> {
        let deadline = self.clock.now() + wait;
        loop {
            let left = deadline.saturating_since(self.clock.now());
            match self.next(left)? {
                Some((index, report)) if done(index, report) => return Ok(()),
                Some(_) => {}
                None => {
                    let (seconds, progress) = (wait.as_secs(), progress());
                    return Err(ClusterError::TimedOut { seconds, what, progress });
                }
            }
        }
    }

    /// Waits until all processes have bound their ports, and returns their addresses.
    ///
    /// # Errors
    ///
    /// As [`wait_until`](Self::wait_until).
    pub fn bound(&mut self) -> Result<Vec<SocketAddr>, ClusterError> {
        let mut addrs = vec![None; self.size];
        let mut missing = self.size;
        let take = |index: usize, report| {
            if let NodeReport::Bound { gossip } = report {
                addrs[index] = Some(gossip);
                missing -= 1;
            }
            missing == 0
        };
        self.wait_until("all processes have bound their ports", BIND_MAX, take, String::new)?;
        Ok(addrs.into_iter().flatten().collect())
    }

    fn name(&self, index: usize) -> String {
        match &self.children {
            ProcessOwner::Here { jobs, .. } => jobs.get(index).map(Job::name).unwrap_or_default(),
            ProcessOwner::There(agents) => agents.name(index),
        }
    }
}

impl Drop for Cluster<'_> {
    /// Processes on this host end with their owner. Those on other hosts are dismissed.
    fn drop(&mut self) {
        if let ProcessOwner::There(agents) = &mut self.children {
            agents.dismiss();
        }
    }
}
