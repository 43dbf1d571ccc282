//! The task that drives the state machine with requests of clients, messages of peers, disk completions and time.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use rumormill::Instant;
use tokio::sync::mpsc;

use super::ServeError;
use super::input::{Input, PendingRequest, Reply};
use super::metrics::WriteMetrics;
use super::peers::Peers;
use super::pubsub::PubSub;
use crate::cell::request::{CallId, Caller, ClientRequest};
use crate::cell::{Cell, Output};
use crate::consensus::CONTRADICTS;
use crate::disk::Disk;

/// Maximum number of inputs that are handled before any output, so that concurrent requests share one round of Raft.
const BATCH_MAX: usize = 1_024;

/// A client's request that waits for its response.
pub(super) struct OpenCall {
    reply: Reply,
    /// The arrival of a write. `None` for other requests, and for blocking commands, which may wait for any time.
    write_began_at: Option<Instant>,
}

/// The state machine with its I/O.
pub(super) struct Driver {
    /// Must be dropped first: the disk's thread may be blocked sending to this queue, and dropping `disk` joins that
    /// thread.
    pub(super) inputs: mpsc::Receiver<Input>,
    pub(super) cell: Cell,
    pub(super) disk: Disk,
    pub(super) peers: Peers,
    pub(super) pubsub: Arc<PubSub>,
    pub(super) metrics: Arc<WriteMetrics>,
    pub(super) started_at: tokio::time::Instant,
    pub(super) replies: BTreeMap<CallId, OpenCall>,
    pub(super) last_call: u64,
}

impl Driver {
    fn now(&self) -> Instant {
        Instant::ZERO + self.started_at.elapsed()
    }

    /// Runs until the server is stopped, all handles are dropped, or an error occurs.
    pub(super) async fn run(mut self) -> Result<(), ServeError> {
        loop {
            let due = Duration::from_micros(self.cell.deadline().as_micros());
            tokio::select! {
                biased;
                input = self.inputs.recv() => match input {
                    Some(Input::Stop) | None => return Ok(()),
                    Some(input) => self.handle_input(input)?,
                },
                () = tokio::time::sleep_until(self.started_at + due) => {}
            }
            for _ in 0..BATCH_MAX {
                match self.inputs.try_recv() {
                    Ok(Input::Stop) => return Ok(()),
                    Ok(input) => self.handle_input(input)?,
                    Err(_) => break,
                }
            }
            let now = self.now();
            if self.cell.deadline() <= now {
                self.cell.set_disk_full(self.disk.is_full());
                for server in self.peers.snapshots_under_way() {
                    self.cell.handle_snapshot_under_way(now, server);
                }
                self.cell.handle_tick(now);
            }
            self.handle_outputs();
            if let Some(failure) = self.cell.failure() {
                let differs = failure == CONTRADICTS;
                return Err(if differs {
                    ServeError::Differs(self.cell.divergence().unwrap_or_default())
                } else {
                    ServeError::Unreadable(failure)
                });
            }
        }
    }

    fn handle_input(&mut self, input: Input) -> Result<(), ServeError> {
        let now = self.now();
        match input {
            Input::ClientRequest(PendingRequest { request, timeout, reply }) => {
                self.last_call += 1;
                let caller = Caller { id: CallId(self.last_call), deadline: now + timeout };
                let is_write =
                    matches!(request, ClientRequest::Change(..) | ClientRequest::RunBatch(_));
                let write_began_at = is_write.then_some(now);
                self.replies.insert(caller.id, OpenCall { reply, write_began_at });
                self.cell.set_disk_full(self.disk.is_full());
                self.cell.handle_request(now, caller, request);
            }
            Input::Message(message) => {
                if let Err(error) = self.cell.handle_decoded(now, *message) {
                    tracing::warn!(%error, "invalid message from another server");
                }
            }
            Input::Unreachable(server) => self.cell.handle_unreachable(now, server),
            Input::Saved(Ok(number)) => self.cell.handle_saved(now, number),
            Input::Saved(Err(error)) => return Err(ServeError::Failed(error)),
            Input::View { servers, nodes } => self.cell.handle_view(now, servers, nodes),
            Input::Addresses(addresses) => self.peers.set_addresses(addresses),
            // Handled by the loop in `run`.
            Input::Stop => {}
        }
        Ok(())
    }

    fn handle_outputs(&mut self) {
        while let Some(output) = self.cell.poll_output() {
            match output {
                Output::Send(to, message) => self.peers.send(to, message),
                Output::Save(save) => self.disk.write(save),
                Output::RedisWrites(index, writes) => self.pubsub.forward_writes(index, writes),
                Output::Reply(id, response) => {
                    let Some(call) = self.replies.remove(&id) else { continue };
                    if let Some(began_at) = call.write_began_at {
                        let duration = self.now().saturating_since(began_at);
                        self.metrics.record_write(duration, response.is_err());
                    }
                    (call.reply)(response, &self.cell);
                }
            }
        }
    }
}
