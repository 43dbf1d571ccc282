//! Blocking Redis commands, such as `BLPOP`, that this server has forwarded to the leader for its own clients.
//!
//! The leader queues the clients in [`BlockedClients`](super::blocked_clients::BlockedClients). This server retransmits
//! each command until it gets a reply, because a message may be lost and a new leader starts with an empty queue.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kv_common::tickets::RequestNumbers;
use rumormill::Instant;

use super::request::{CallId, Caller};
use crate::command::{Batch, BatchRequest, BlockedState, End, RequestId};

/// Maximum number of blocked clients of this server.
const COMMANDS_MAX: usize = 16_384;
/// Interval of retransmission to a leader that has not responded.
const RESEND_AFTER: Duration = Duration::from_millis(500);
/// Interval of retransmission once the leader has confirmed that the client is blocked.
const CONFIRM_EVERY: Duration = Duration::from_secs(5);
/// Maximum span of outstanding request numbers under one client ID.
///
/// The state machine keeps the replies to all requests after a client ID's oldest outstanding request. A command may
/// block forever, so the window is small.
const WINDOW: u64 = 8;

#[derive(Debug)]
pub(super) struct BlockingCommands {
    numbers: RequestNumbers,
    commands: BTreeMap<RequestId, BlockingCommand>,
    by_client: BTreeMap<u64, RequestId>,
    /// Commands by time of the next retransmission.
    resends: BTreeSet<(Instant, RequestId)>,
    unsent: BTreeSet<RequestId>,
}

#[derive(Debug)]
struct BlockingCommand {
    client: u64,
    caller: Caller,
    /// Maximum time until the leader responds.
    timeout: Duration,
    request: BatchRequest,
    since: Instant,
    /// Term of the last leader that received the command.
    term: u64,
    is_blocked: bool,
    resend_at: Instant,
}

impl BlockingCommands {
    /// Creates an empty set whose requests use client IDs from `first_client` upwards. Nothing else may use those IDs.
    pub(super) const fn new(first_client: u128) -> Self {
        Self {
            numbers: RequestNumbers::new(first_client, WINDOW),
            commands: BTreeMap::new(),
            by_client: BTreeMap::new(),
            resends: BTreeSet::new(),
            unsent: BTreeSet::new(),
        }
    }

    /// Number of clients that the leader has confirmed as blocked.
    pub(super) fn blocked(&self) -> usize {
        self.commands.values().filter(|command| command.is_blocked).count()
    }

    /// Adds a client's command. Returns `false` if the client is blocked already, or at the limit.
    pub(super) fn add(
        &mut self,
        now: Instant,
        caller: Caller,
        client: u64,
        batch: Arc<Batch>,
    ) -> bool {
        if self.commands.len() >= COMMANDS_MAX || self.by_client.contains_key(&client) {
            return false;
        }
        let ticket = self.numbers.allocate();
        let id = ticket.id();
        let request = BatchRequest {
            ticket,
            batch,
            blocked: Some(BlockedState { waited: Duration::ZERO, end: None }),
        };
        let (timeout, resend_at) = (caller.deadline.saturating_since(now), now + RESEND_AFTER);
        let command = BlockingCommand {
            client,
            caller,
            timeout,
            request,
            since: now,
            term: 0,
            is_blocked: false,
            resend_at,
        };
        self.commands.insert(id, command);
        self.by_client.insert(client, id);
        self.resends.insert((resend_at, id));
        self.unsent.insert(id);
        true
    }

    /// Asks the leader to unblock a client. The client may still get an element, if the leader served it first.
    ///
    /// Returns `false` if the client is not blocked, or if this was already requested.
    pub(super) fn unblock(&mut self, now: Instant, client: u64, end: End) -> bool {
        let Some(&id) = self.by_client.get(&client) else { return false };
        let Some(blocked) =
            self.commands.get_mut(&id).and_then(|command| command.request.blocked.as_mut())
        else {
            return false;
        };
        let is_first = blocked.end.is_none();
        blocked.end.get_or_insert(end);
        self.unsent.insert(id);
        self.schedule_resend(id, now + RESEND_AFTER);
        is_first
    }

    fn schedule_resend(&mut self, id: RequestId, due: Instant) {
        if let Some(command) = self.commands.get_mut(&id) {
            self.resends.remove(&(command.resend_at, id));
            command.resend_at = due;
            self.resends.insert((due, id));
        }
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Commands to send to the leader of this term, longest wait first.
    pub(super) fn take_unsent(&mut self, now: Instant, term: u64) -> Vec<BatchRequest> {
        let mut requests = Vec::new();
        for id in core::mem::take(&mut self.unsent) {
            let Some(command) = self.commands.get_mut(&id) else { continue };
            command.is_blocked &= command.term == term;
            command.term = term;
            let mut request = command.request.clone();
            if let Some(blocked) = &mut request.blocked {
                blocked.waited = now.saturating_since(command.since);
            }
            requests.push((command.since, request));
        }
        requests.sort_by_key(|(since, _)| *since);
        requests.into_iter().map(|(_, request)| request).collect()
    }

    /// Schedules all commands for retransmission, after an election or if the leader is unreachable.
    pub(super) fn send_all_again(&mut self) {
        self.unsent.extend(self.commands.keys());
    }

    /// Handles a leader's confirmation that these clients are blocked.
    pub(super) fn on_blocked(&mut self, now: Instant, term: u64, ids: &[RequestId]) {
        for &id in ids {
            let command = self.commands.get_mut(&id);
            let is_waiting = |command: &&mut BlockingCommand| {
                command.term == term
                    && command.request.blocked.is_some_and(|blocked| blocked.end.is_none())
            };
            if let Some(command) = command.filter(is_waiting) {
                command.is_blocked = true;
                command.caller.deadline = now + CONFIRM_EVERY + command.timeout;
                self.schedule_resend(id, now + CONFIRM_EVERY);
            }
        }
    }

    /// Handles the reply from the leader of `term`, and returns the caller to answer.
    ///
    /// Ignores the reply if the command has since been sent to a newer leader, for the reason given at
    /// [`PendingWrites::settle_batch`](super::writes::PendingWrites::settle_batch).
    pub(super) fn settle(&mut self, term: u64, id: RequestId) -> Option<Caller> {
        let is_current = self.commands.get(&id).is_some_and(|command| command.term == term);
        is_current.then(|| self.remove(id)).flatten()
    }

    fn remove(&mut self, id: RequestId) -> Option<Caller> {
        let command = self.commands.remove(&id)?;
        self.numbers.settle(id);
        self.by_client.remove(&command.client);
        self.resends.remove(&(command.resend_at, id));
        Some(command.caller)
    }

    /// Schedules overdue commands for retransmission. Returns the callers that have waited too long for a leader's
    /// response.
    pub(super) fn on_tick(&mut self, now: Instant) -> Vec<CallId> {
        let mut expired = Vec::new();
        while let Some(&(due, id)) = self.resends.first()
            && due <= now
        {
            if self.commands.get(&id).is_some_and(|command| now < command.caller.deadline) {
                self.unsent.insert(id);
                self.schedule_resend(id, now + RESEND_AFTER);
            } else {
                self.resends.remove(&(due, id));
                expired.extend(self.remove(id).map(|caller| caller.id));
            }
        }
        expired
    }
}
