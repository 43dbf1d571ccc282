//! Agents on all hosts of an experiment. Started once, and reused by all runs.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use rumormill_mio::Clock;

use super::agent_link::{AgentLink, AgentOutput, HostError, HostTrouble, ReceivedLine};
use super::cluster_error::{ClusterError, FileError};
use super::hosts::HostsPlan;
use super::interrupt::{SLICE, is_interrupted};
use crate::agent::children::ChildOutput;
use crate::agent::job::{Job, Task, trace_path};
use crate::agent::key::GossipKey;
use crate::agent::lines;
use crate::agent::protocol::{AGENT_SILENT_MAX, AgentMessage, CoordinatorMessage};
use crate::report::HostClock;
use crate::topology::host_of;

/// Timeout for an agent's hello. The SSH handshake may take seconds.
const HELLO_MAX: Duration = Duration::from_secs(30);
/// Timeout for the next chunk of any trace.
const PIECE_MAX: Duration = Duration::from_secs(60);
/// Timeout for launchers to exit after their agents were disconnected: the agents' own timeout for their children, and
/// one second more.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum length of a trace from another host, in bytes: hours of the busiest mode.
const TRACE_LEN_MAX: u64 = 1 << 30;

/// Agents on other hosts. Dropping the pool ends them.
#[derive(Debug)]
pub struct AgentPool {
    links: Vec<AgentLink>,
    received_lines: Receiver<ReceivedLine>,
    /// Output of children received while waiting for something else.
    outputs: VecDeque<(usize, ChildOutput)>,
    jobs: Vec<Job>,
    /// Dismissals not yet confirmed, by host. Until the confirmation, all output belongs to an earlier run.
    dismissals: Vec<u32>,
    /// Key of all nodes. `None` if the user has chosen to run them in clear.
    key: Option<GossipKey>,
}

impl AgentPool {
    /// Starts an agent on every host, and waits until all have said hello.
    ///
    /// # Errors
    ///
    /// [`ClusterError`]. Agents already started are ended.
    pub fn launch(plan: &HostsPlan, dir: &Path) -> Result<Self, ClusterError> {
        let (sender, received_lines) = channel();
        let (links, outputs, jobs) = (Vec::new(), VecDeque::new(), Vec::new());
        let key =
            (!plan.insecure).then(GossipKey::generate).transpose().map_err(ClusterError::NoKey)?;
        let mut pool = Self { links, received_lines, outputs, jobs, dismissals: Vec::new(), key };
        for (number, host) in plan.resolve()?.into_iter().enumerate() {
            pool.links.push(AgentLink::launch(number, host, dir, sender.clone())?);
            pool.dismissals.push(0);
        }
        let clock = Clock::start();
        let deadline = clock.now() + HELLO_MAX;
        while let Some(waiting) = pool.links.iter().find(|link| !link.is_up()) {
            if is_interrupted() {
                return Err(ClusterError::Interrupted);
            }
            if clock.now() > deadline {
                let seconds = HELLO_MAX.as_secs();
                return Err(waiting.trouble(HostTrouble::NoHello { seconds }).into());
            }
            if let Ok(received) = pool.received_lines.recv_timeout(SLICE) {
                pool.greet(received)?;
            }
        }
        Ok(pool)
    }

    fn greet(&mut self, received: ReceivedLine) -> Result<(), HostError> {
        let link = &mut self.links[received.host];
        if !link.is_up() {
            let output = link.take(received);
            return link.greet(output);
        }
        // Between its hello and the first run, an agent sends nothing, unless it ends.
        self.check(received).map(drop)
    }

    /// Starts a run with one child per job, in contiguous blocks per host.
    pub(super) fn spawn(&mut self, jobs: Vec<Job>) {
        for link in &self.links {
            link.forget_clock();
        }
        for (index, &job) in jobs.iter().enumerate() {
            let link = &self.links[host_of(index, jobs.len(), self.links.len())];
            // A flood has no members and no data. Its datagrams carry only the number of a round.
            let key = self.key.clone().filter(|_| job.task != Task::Flood);
            link.send(CoordinatorMessage::Spawn { index, bind: link.host.addr, job, key });
        }
        self.jobs = jobs;
    }

    /// Ends the children of a run. Output still under way is ignored when it arrives.
    pub(super) fn dismiss(&mut self) {
        for (link, dismissals) in self.links.iter().zip(&mut self.dismissals) {
            link.send(CoordinatorMessage::Dismiss);
            *dismissals += 1;
        }
        self.jobs.clear();
        self.outputs.clear();
    }

    /// Number of hosts.
    pub(super) const fn hosts(&self) -> usize {
        self.links.len()
    }

    /// Sends a message to the host of a child.
    pub(super) fn send(&self, index: usize, message: CoordinatorMessage) {
        self.links[self.host_of(index)].send(message);
    }

    /// Name of a child in error messages.
    pub(super) fn name(&self, index: usize) -> String {
        let host = &self.links[self.host_of(index)].host.name;
        let name = self.jobs.get(index).map(Job::name).unwrap_or_default();
        format!("{name} on {host}")
    }

    /// Clock offsets of all hosts.
    ///
    /// # Errors
    ///
    /// [`HostTrouble::NoClock`] if an offset is unknown.
    pub(super) fn clocks(&self) -> Result<Vec<HostClock>, HostError> {
        let of = |(number, link): (usize, &AgentLink)| {
            let clock = link.clock().ok_or_else(|| link.trouble(HostTrouble::NoClock))?;
            let nodes = (0..self.jobs.len()).filter(|&index| self.host_of(index) == number).count();
            Ok(HostClock {
                host: link.host.name.clone(),
                addr: link.host.addr,
                nodes: u32::try_from(nodes).unwrap_or(u32::MAX),
                offset_ns: clock.offset_ns,
                error_ns: clock.error_ns,
            })
        };
        self.links.iter().enumerate().map(of).collect()
    }

    /// Waits for the next output of a child. `None` at the timeout.
    ///
    /// # Errors
    ///
    /// [`HostError`] if a host is lost.
    pub(super) fn next(
        &mut self,
        wait: Duration,
    ) -> Result<Option<(usize, ChildOutput)>, HostError> {
        if let Some(output) = self.outputs.pop_front() {
            return Ok(Some(output));
        }
        match self.receive(wait)? {
            Some((host, message)) => match child_output(message) {
                Ok(output) => Ok(Some(output)),
                Err(message) => Err(self.unexpected(host, &message)),
            },
            None => Ok(None),
        }
    }

    /// Downloads all traces to `dir`.
    ///
    /// # Errors
    ///
    /// [`ClusterError`] if a host fails or a file cannot be written.
    pub(super) fn collect(&mut self, dir: &Path) -> Result<(), ClusterError> {
        for link in &self.links {
            link.ping();
            link.send(CoordinatorMessage::Traces);
        }
        let mut traces = TraceFiles { dir, files: BTreeMap::new() };
        let mut missing = self.links.len();
        while missing > 0 {
            match self.answer("all traces have arrived", PIECE_MAX)? {
                (host, AgentMessage::Trace { index, piece }) => {
                    let job = self.jobs.get(index).copied();
                    let job = job.ok_or_else(|| self.gibberish(host, format!("trace {index}")))?;
                    let is_taken = traces.take(&job, &piece);
                    let is_taken = is_taken.map_err(FileError::at(trace_path(dir, job.number)))?;
                    if !is_taken {
                        let line = format!("a trace of more than {TRACE_LEN_MAX} bytes");
                        return Err(self.gibberish(host, line).into());
                    }
                }
                (_, AgentMessage::TracesEnd) => missing -= 1,
                (host, message) => return Err(self.unexpected(host, &message).into()),
            }
        }
        Ok(())
    }

    /// Creates an empty trace file of a child, unless the file exists.
    ///
    /// # Errors
    ///
    /// [`FileError`] if the file cannot be created.
    pub(super) fn begin_trace(&self, index: usize, dir: &Path) -> Result<(), FileError> {
        let Some(job) = self.jobs.get(index) else { return Ok(()) };
        let path = trace_path(dir, job.number);
        let opened = File::options().create(true).append(true).open(&path);
        opened.map(drop).map_err(FileError::at(path))
    }

    /// Waits for a message that is not the output of a child. Such output is stored for [`next`](Self::next).
    fn answer(
        &mut self,
        what: &'static str,
        wait: Duration,
    ) -> Result<(usize, AgentMessage), ClusterError> {
        let clock = Clock::start();
        let deadline = clock.now() + wait;
        while clock.now() < deadline {
            if is_interrupted() {
                return Err(ClusterError::Interrupted);
            }
            if let Some((host, message)) = self.receive(SLICE)? {
                match child_output(message) {
                    Ok(output) => self.outputs.push_back(output),
                    Err(message) => return Ok((host, message)),
                }
            }
        }
        let (seconds, progress) = (wait.as_secs(), "a host has not answered".to_owned());
        Err(ClusterError::TimedOut { seconds, what, progress })
    }

    fn receive(&mut self, wait: Duration) -> Result<Option<(usize, AgentMessage)>, HostError> {
        match self.received_lines.recv_timeout(wait) {
            Ok(received) => {
                let host = received.host;
                Ok(self.check(received)?.map(|message| (host, message)))
            }
            // Silence counts only if no received line is waiting to be handled.
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                match self.links.iter().find(|link| link.silence() > AGENT_SILENT_MAX) {
                    Some(link) => {
                        let seconds = AGENT_SILENT_MAX.as_secs();
                        Err(link.trouble(HostTrouble::Silent { seconds }))
                    }
                    None => Ok(None),
                }
            }
        }
    }

    /// Checks a message. `None` if it belongs to an earlier run.
    fn check(&mut self, received: ReceivedLine) -> Result<Option<AgentMessage>, HostError> {
        let host = received.host;
        let message = match self.links[host].take(received) {
            AgentOutput::Message(message) => message,
            AgentOutput::Gibberish(line) => return Err(self.gibberish(host, line)),
            AgentOutput::End => return Err(self.links[host].ended()),
        };
        if self.dismissals[host] > 0 {
            self.dismissals[host] -= u32::from(message == AgentMessage::Dismissed);
            return Ok(None);
        }
        match message {
            AgentMessage::Refused { reason } => {
                let reason = lines::words(&reason);
                Err(self.links[host].trouble(HostTrouble::Refused { reason }))
            }
            // A host can only report about its own children.
            AgentMessage::Report { index, .. }
            | AgentMessage::Gibberish { index, .. }
            | AgentMessage::Ended { index, .. }
            | AgentMessage::Trace { index, .. }
                if index >= self.jobs.len() || self.host_of(index) != host =>
            {
                Err(self.gibberish(host, format!("a message about child {index}")))
            }
            message => Ok(Some(message)),
        }
    }

    fn host_of(&self, index: usize) -> usize {
        host_of(index, self.jobs.len().max(1), self.links.len())
    }

    fn gibberish(&self, host: usize, line: String) -> HostError {
        self.links[host].trouble(HostTrouble::Gibberish { line })
    }

    fn unexpected(&self, host: usize, message: &AgentMessage) -> HostError {
        let line = serde_json::to_string(message).unwrap_or_default();
        self.gibberish(host, lines::quote(&line))
    }
}

impl Drop for AgentPool {
    /// Ends all agents with their children, first by closing their input, then by killing the launchers. An agent that
    /// is no longer reachable exits at its own timeout.
    fn drop(&mut self) {
        for link in &mut self.links {
            link.hang_up();
        }
        let clock = Clock::start();
        let deadline = clock.now() + EXIT_TIMEOUT;
        for link in &mut self.links {
            link.end(deadline.saturating_since(clock.now()));
        }
    }
}

/// Converts a message to the output of a child. Returns other messages unchanged as `Err`.
fn child_output(message: AgentMessage) -> Result<(usize, ChildOutput), AgentMessage> {
    match message {
        AgentMessage::Report { index, report } => Ok((index, ChildOutput::Report(report))),
        AgentMessage::Gibberish { index, line } => {
            Ok((index, ChildOutput::Gibberish(lines::quote(&line))))
        }
        AgentMessage::Ended { index, last_words } => {
            Ok((index, ChildOutput::Ended(lines::words(&last_words))))
        }
        message => Err(message),
    }
}

/// Trace files being downloaded.
struct TraceFiles<'a> {
    dir: &'a Path,
    files: BTreeMap<PathBuf, (File, u64)>,
}

impl TraceFiles<'_> {
    /// Appends a chunk. Returns `false` if the trace exceeds the maximum length.
    fn take(&mut self, job: &Job, piece: &str) -> io::Result<bool> {
        let path = trace_path(self.dir, job.number);
        if !self.files.contains_key(&path) {
            self.files.insert(path.clone(), (File::create(&path)?, 0));
        }
        let Some((file, len)) = self.files.get_mut(&path) else { return Ok(false) };
        *len = len.saturating_add(u64::try_from(piece.len()).unwrap_or(u64::MAX));
        if *len > TRACE_LEN_MAX {
            return Ok(false);
        }
        file.write_all(piece.as_bytes()).map(|()| true)
    }
}
