//! The record of one run: what the processes have sent and received, and when there were faults.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Index into [`History::processes`]. A member that restarts under its name is a new process.
pub(super) type ProcessId = usize;
/// Index into [`History::operations`]. It is also the key of a write, and the start of a message.
pub(super) type OperationId = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OperationKind {
    Write,
    Broadcast,
    GroupMessage,
    Request,
}

#[derive(Debug)]
pub(super) struct Operation {
    pub(super) kind: OperationKind,
    pub(super) by: ProcessId,
    /// Time at which the call returned `Ok`.
    pub(super) accepted_at: Option<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct ProcessRecord {
    pub(super) name: String,
    pub(super) started_at: Duration,
    /// Time at which the process had joined and its map was complete.
    pub(super) ready_at: Option<Duration>,
    /// Time at which the process was told to leave, or was killed.
    pub(super) stopped_at: Option<Duration>,
    pub(super) is_killed: bool,
    /// Number of pieces that the process has sent along its shortest-path tree.
    pub(super) pieces_on_paths: u64,
    /// Number of broadcasts that the process has sent while it listed nobody but dead members.
    pub(super) broadcasts_to_the_dead: u64,
    /// Time at which the process called `leave_within`.
    pub(super) draining_since: Option<Duration>,
    /// Time of the first report of missed broadcasts that only a fault can justify.
    pub(super) first_miss_at: Option<Duration>,
    /// The broadcasts and group messages that the process has received, and the requests that it has read.
    pub(super) received: BTreeSet<OperationId>,
    /// For the name of each origin, the number of broadcasts that were reported as missed.
    pub(super) broadcasts_missed: BTreeMap<String, u64>,
    /// The group's messages in the order of delivery.
    pub(super) log: Vec<OperationId>,
    /// Time of the last report that messages of the group were missed.
    pub(super) log_missed_at: Option<Duration>,
}

#[derive(Debug)]
pub(super) struct History {
    start: Instant,
    pub(super) processes: Vec<ProcessRecord>,
    pub(super) operations: Vec<Operation>,
    /// The periods from each fault until the service was healthy again. That of a present fault has no end yet.
    pub(super) faults: Vec<Range<Duration>>,
    /// Errors that only a fault can justify, each with its time.
    pub(super) complaints: Vec<(Duration, String)>,
    /// Whether the processes should start no more operations.
    pub(super) is_over: bool,
}

impl History {
    /// Time since the start of the run.
    pub(super) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub(super) fn complain(&mut self, process: ProcessId, text: &str) {
        self.complaints.push((self.now(), format!("process {process}: {text}")));
    }

    pub(super) fn receive(&mut self, process: ProcessId, payload: &[u8]) -> OperationId {
        let id = OperationId::from_be_bytes(*payload.first_chunk().unwrap());
        let is_new = self.processes[process].received.insert(id);
        assert!(is_new, "process {process} has received {:?} twice", self.operations[id]);
        id
    }

    /// The operations of a kind that have returned `Ok`, each with its process and its time.
    pub(super) fn list_accepted(
        &self,
        kind: OperationKind,
    ) -> impl Iterator<Item = (OperationId, ProcessId, Duration)> {
        let operations = self.operations.iter().enumerate().filter(move |(_, it)| it.kind == kind);
        operations.filter_map(|(id, operation)| Some((id, operation.by, operation.accepted_at?)))
    }
}

#[derive(Clone)]
pub(super) struct SharedHistory(Arc<Mutex<History>>);

impl SharedHistory {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(History {
            start: Instant::now(),
            processes: Vec::new(),
            operations: Vec::new(),
            faults: Vec::new(),
            complaints: Vec::new(),
            is_over: false,
        })))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn now(&self) -> Duration {
        self.lock().now()
    }

    pub(super) fn print(&self, text: &str) {
        println!("{:>9.3?} {text}", self.now());
    }
}
