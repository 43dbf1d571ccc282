//! Writes of this server's clients that are not committed yet.
//!
//! The server retransmits a write to the leader until the write is applied or its caller times out. Each write carries
//! a *ticket* (a client ID and a request number), by which the state machine deduplicates the copies.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kv_common::tickets::{RequestNumbers, WINDOW};
use rumormill::Instant;

use super::request::{CallId, Caller};
use crate::command::{Batch, BatchRequest, Command, Entry, RequestId, Ticket};

/// Maximum number of writes that this server has accepted from its clients and has not answered yet.
const WRITES_MAX: usize = 16_384;
/// Time after which an unanswered write is retransmitted to the leader.
const RESEND_AFTER: Duration = Duration::from_millis(500);

/// All pending changes of this server.
#[derive(Debug)]
pub(super) struct PendingWrites {
    numbers: RequestNumbers,
    pending: BTreeMap<RequestId, PendingWrite>,
    /// Changes to send to the leader.
    unsent: BTreeSet<RequestId>,
    check_at: Instant,
}

#[derive(Debug)]
struct PendingWrite {
    callers: Vec<Caller>,
    payload: WritePayload,
    sent: Instant,
    /// Term of the last leader that received the change.
    term: u64,
    /// Set once a snapshot has replaced entries that this server has not applied, which may include this write.
    may_be_in_snapshot: bool,
}

#[derive(Debug)]
enum WritePayload {
    Entry(Bytes),
    Batch(BatchRequest),
}

/// Requests to send to the leader.
#[derive(Debug, Default)]
pub(super) struct Unsent {
    /// Entries for the log.
    pub(super) entries: Vec<Bytes>,
    /// Redis commands for the leader to execute.
    pub(super) batches: Vec<BatchRequest>,
}

impl PendingWrites {
    /// Creates an empty set whose tickets start at the client ID `first_client`.
    ///
    /// No other server, and no earlier run of this server, may have used that ID, because request numbers restart.
    pub(super) const fn new(first_client: u128) -> Self {
        Self {
            numbers: RequestNumbers::new(first_client, WINDOW),
            pending: BTreeMap::new(),
            unsent: BTreeSet::new(),
            check_at: Instant::ZERO,
        }
    }

    /// Adds a change. Returns `false` if there are too many.
    pub(super) fn add(
        &mut self,
        now: Instant,
        caller: Caller,
        command: Command,
        ticket: Option<Ticket>,
    ) -> bool {
        if let Some(write) = ticket.and_then(|t| self.pending.get_mut(&t.id())) {
            write.callers.push(caller);
            return true;
        }
        self.has_room() && {
            let ticket = ticket.unwrap_or_else(|| self.numbers.allocate());
            let mut entry = Vec::new();
            Entry { ticket: Some(ticket), command }.encode(&mut entry);
            // Boxing drops the spare capacity. It can be as large as the entry, and the log would keep it in memory.
            self.insert(now, caller, ticket, WritePayload::Entry(entry.into_boxed_slice().into()));
            true
        }
    }

    /// Adds a batch of Redis commands. Returns `false` if there are too many.
    pub(super) fn add_batch(&mut self, now: Instant, caller: Caller, batch: Arc<Batch>) -> bool {
        self.has_room() && {
            let ticket = self.numbers.allocate();
            self.insert(
                now,
                caller,
                ticket,
                WritePayload::Batch(BatchRequest { ticket, batch, blocked: None }),
            );
            true
        }
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    fn has_room(&self) -> bool {
        self.pending.len() < WRITES_MAX
    }

    fn insert(&mut self, now: Instant, caller: Caller, ticket: Ticket, payload: WritePayload) {
        let write = PendingWrite {
            callers: vec![caller],
            payload,
            sent: now,
            term: 0,
            may_be_in_snapshot: false,
        };
        self.pending.insert(ticket.id(), write);
        self.unsent.insert(ticket.id());
    }

    /// Handles the reply to a batch from the leader of `term`, and returns the callers to answer.
    ///
    /// Ignores the reply if the batch has since been sent to a newer leader. The old leader may report that the batch
    /// changed nothing, while the new leader executes it with a different result.
    pub(super) fn settle_batch(&mut self, term: u64, id: RequestId) -> Vec<Caller> {
        let is_current = self.pending.get(&id).is_some_and(|write| write.term == term);
        if is_current { self.settle(id) } else { Vec::new() }
    }

    /// Removes an applied or abandoned change, and returns the callers.
    pub(super) fn settle(&mut self, id: RequestId) -> Vec<Caller> {
        self.numbers.settle(id);
        self.pending.remove(&id).map(|write| write.callers).unwrap_or_default()
    }

    /// Notes that a snapshot from the leader has replaced the state.
    pub(super) fn on_snapshot(&mut self) {
        self.pending.values_mut().for_each(|write| write.may_be_in_snapshot = true);
    }

    /// Returns whether a copy of a pending write may have been applied without this server seeing the entry.
    pub(super) fn may_be_in_snapshot(&self, id: RequestId) -> bool {
        self.pending.get(&id).is_some_and(|write| write.may_be_in_snapshot)
    }

    /// Abandons all changes, and returns their callers.
    pub(super) fn abandon_all(&mut self) -> Vec<Caller> {
        let ids: Vec<_> = self.pending.keys().copied().collect();
        ids.into_iter().flat_map(|id| self.settle(id)).collect()
    }

    /// Returns the requests that are due for sending, and records that they went to the leader of `term`.
    pub(super) fn take_unsent(&mut self, now: Instant, term: u64) -> Unsent {
        let mut unsent = Unsent::default();
        for id in core::mem::take(&mut self.unsent) {
            if let Some(write) = self.pending.get_mut(&id) {
                (write.sent, write.term) = (now, term);
                match &write.payload {
                    WritePayload::Entry(entry) => unsent.entries.push(entry.clone()),
                    WritePayload::Batch(batch) => unsent.batches.push(batch.clone()),
                }
            }
        }
        unsent
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Schedules all changes for retransmission, as they may have been lost with the previous leader.
    pub(super) fn send_all_again(&mut self) {
        self.unsent = self.pending.keys().copied().collect();
    }

    /// Schedules overdue writes for retransmission, and returns the callers that have timed out. A write is abandoned
    /// when its last caller times out.
    pub(super) fn on_tick(&mut self, now: Instant) -> Vec<CallId> {
        if now < self.check_at {
            return Vec::new();
        }
        self.check_at = now + RESEND_AFTER / 10;
        let mut expired = Vec::new();
        let mut abandoned = Vec::new();
        for (&id, write) in &mut self.pending {
            write.callers.retain(|caller| {
                let is_waiting = now < caller.deadline;
                if !is_waiting {
                    expired.push(caller.id);
                }
                is_waiting
            });
            if write.callers.is_empty() {
                abandoned.push(id);
            } else if write.sent + RESEND_AFTER <= now {
                write.sent = now;
                self.unsent.insert(id);
            }
        }
        for id in abandoned {
            self.settle(id);
        }
        expired
    }
}
