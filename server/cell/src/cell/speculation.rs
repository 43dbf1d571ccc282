//! Speculative execution of Redis commands on the leader.
//!
//! The log contains the writes that commands produce, not the commands. Suppose that a client sends `INCR n` to
//! follower B. B forwards the command to leader A. A executes it on *speculative* data, which already includes
//! all uncommitted writes, and proposes the resulting write. A also keeps a cheap copy of the data for that
//! entry. When the entry is committed, the copy becomes A's state, and A sends the reply to B. If A loses
//! leadership, it drops all copies.
//!
//! A reply is held back until every entry that it depends on is committed. A command that wrote nothing has no entry of
//! its own. Its reply also waits for a quorum to confirm that A still leads, because a newer leader may
//! have newer data.
//!
//! B retransmits the request until it gets a reply, to a new leader if necessary. Each request has a *ticket* (a client
//! ID and a request number) for deduplication. Writes are logged with their replies, so any leader can answer a
//! duplicate. But only A knows about a command that wrote nothing, and a new leader would execute it again. So once B
//! has sent a request to a newer leader, B ignores A's reply.

use core::cmp::Reverse;
use core::mem::take;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use rumormill::Instant;
use rumormill_redis::data::{Context, Dataset, sweep, upgrade};
use rumormill_redis::reply::Fault;

use super::blocked_clients::{BlockedClient, BlockedClients, Unblocked};
use super::clock::LeaderClock;
use super::message::{FORWARDED_MAX, MessageBody};
use super::proposal::{Proposal, SpeculativeData};
use super::reads::PendingRead;
use super::request::ClientResponse;
use super::{Cell, seed_half};
use crate::command::{
    BatchReply, BatchRequest, FUNCTIONS_LEVEL, REDIS_LEVEL, RequestId, Runner, Ticket,
};
use crate::consensus::ServerId;
use crate::state::RedisData;

/// Maximum number of expired keys that are deleted at once.
const EXPIRED_MAX: usize = 1_000;
/// Time for which a new leader collects blocked clients without serving them. Servers report their clients in any
/// order, and the client that has waited longest must be served first.
const COLLECT_FOR: Duration = Duration::from_millis(300);
/// Maximum size in bytes of a reply that the leader keeps in case the request is retransmitted.
const KEPT_REPLY_MAX: usize = 64 << 10;
/// Maximum number of collected clients that a new leader moves to the queue in one call, longest wait first. The limit
/// keeps a large backlog from delaying other requests.
const ADMITTED_MAX: usize = 1_000;

/// State of the Redis data after all entries that this leader has proposed.
#[derive(Debug)]
pub(super) struct SpeculativeState {
    term: u64,
    data: SpeculativeData,
    pub(super) clock: LeaderClock,
    /// Index of the last entry that this leader has proposed.
    last_proposed: u64,
    /// Data after each proposed entry, by index.
    datasets: VecDeque<(u64, Dataset)>,
    client_sessions: BTreeMap<u128, ClientSession>,
    /// Requests with replies that wait for the commit of the entry at this index.
    awaiting_commit: BTreeMap<u64, Vec<RequestId>>,
    /// Clients whose blocking commands have found nothing yet.
    pub(super) queue: BlockedClients,
    /// Until this time, blocking commands are collected in `arrivals` instead of being executed.
    collect_until: Instant,
    /// Collected blocking commands, each with its time of arrival and the server that sent it.
    arrivals: Vec<(Instant, ServerId, BatchRequest)>,
    /// Time when collected clients were last added to the queue.
    admitted_at: Instant,
}

/// The requests that this leader has executed for one client ID, kept for deduplication.
#[derive(Debug, Default)]
struct ClientSession {
    /// Replies up to this request number are no longer needed.
    acknowledged: u64,
    requests: BTreeMap<u64, ExecutedRequest>,
}

/// An executed request and the reply.
#[derive(Debug)]
struct ExecutedRequest {
    server: ServerId,
    reply: BatchReply,
    is_committed: bool,
}

impl SpeculativeState {
    /// Removes and returns the data after an entry, if this leader has proposed the entry.
    pub(super) fn take_dataset(&mut self, term: u64, index: u64) -> Option<Dataset> {
        let is_next =
            term == self.term && self.datasets.front().is_some_and(|first| first.0 == index);
        is_next.then(|| self.datasets.pop_front()).flatten().map(|(_, dataset)| dataset)
    }

    /// Returns the requests to execute now.
    ///
    /// Shortly after an election, blocking commands are held back. They are then released by longest wait first.
    fn admit(
        &mut self,
        now: Instant,
        requests: Vec<(ServerId, BatchRequest)>,
    ) -> Vec<(ServerId, BatchRequest)> {
        if now < self.collect_until {
            let (waiting, others): (Vec<_>, _) =
                requests.into_iter().partition(|(_, request)| request.blocked.is_some());
            self.arrivals
                .extend(waiting.into_iter().map(|(server, request)| (now, server, request)));
            return others;
        }
        if self.arrivals.is_empty() {
            return requests;
        }
        for (arrived, _, BatchRequest { blocked, .. }) in &mut self.arrivals {
            blocked.iter_mut().for_each(|it| it.waited += now.saturating_since(*arrived));
            *arrived = now;
        }
        let (waiting, others): (Vec<_>, _) =
            requests.into_iter().partition(|(_, request)| request.blocked.is_some());
        self.arrivals.extend(waiting.into_iter().map(|(server, request)| (now, server, request)));
        if self.admitted_at == now {
            return others;
        }
        self.admitted_at = now;
        self.arrivals.sort_by_key(|(.., request)| Reverse(request.blocked.map(|it| it.waited)));
        let first = self.arrivals.drain(..self.arrivals.len().min(ADMITTED_MAX));
        first.map(|(_, server, request)| (server, request)).chain(others).collect()
    }

    /// Retries the blocked commands whose keys are touched by the writes in `ctx`.
    fn serve_blocked(
        &mut self,
        unblocked: &mut Vec<Unblocked>,
        runner: &mut Runner,
        ctx: &mut Context,
    ) {
        self.queue.serve(unblocked, 0, runner, &mut self.data.dataset, ctx);
    }

    /// Stores the reply to an executed request.
    fn record(&mut self, (client, number): RequestId, server: ServerId, reply: BatchReply) {
        let executed = ExecutedRequest { server, reply, is_committed: false };
        self.client_sessions.entry(client).or_default().requests.insert(number, executed);
    }

    fn executed(&mut self, id: RequestId) -> Option<&mut ExecutedRequest> {
        self.client_sessions.get_mut(&id.0)?.requests.get_mut(&id.1)
    }

    /// Returns whether a request has not been executed in this term. Also drops replies that the client has
    /// acknowledged.
    fn is_new(&mut self, ticket: &Ticket) -> bool {
        let session = self.client_sessions.entry(ticket.asker).or_default();
        if ticket.done > session.acknowledged {
            session.acknowledged = ticket.done;
            session.requests = session.requests.split_off(&(ticket.done + 1));
        }
        ticket.number > session.acknowledged && !session.requests.contains_key(&ticket.number)
    }
}

impl Cell {
    /// Redis data, and the cell's time in milliseconds since 1970. `None` if some servers of the cell do not support
    /// Redis data yet.
    #[must_use]
    pub fn data(&self) -> Option<(Dataset, u64)> {
        (self.state.level() >= REDIS_LEVEL)
            .then(|| (self.state.data().dataset.clone(), self.time_ms()))
    }

    pub(super) fn begin_speculation(&self) -> SpeculativeState {
        let RedisData { now_ms, dataset, .. } = self.state.data();
        let random = (seed_half(self.settings.seed, 0) >> 64) as u64 ^ self.consensus.term();
        SpeculativeState {
            term: self.consensus.term(),
            data: SpeculativeData { dataset: dataset.clone(), now_ms: *now_ms, random },
            clock: self.start_leader_clock(),
            last_proposed: 0,
            datasets: VecDeque::new(),
            client_sessions: BTreeMap::new(),
            awaiting_commit: BTreeMap::new(),
            queue: BlockedClients::default(),
            collect_until: self.now + COLLECT_FOR,
            arrivals: Vec::new(),
            admitted_at: self.now,
        }
    }

    /// Expires keys and blocked clients, and records the time in the log at intervals.
    pub(super) fn log_time(&mut self) {
        let Some(speculation) = &self.speculation else { return };
        let ends = speculation.data.dataset.next_end(0);
        let logs_time = ends.is_some_and(|end| speculation.clock.needs_entry(self.now, end));
        if logs_time || speculation.queue.next_deadline().is_some_and(|end| end <= self.now) {
            self.execute_and_propose(Vec::new(), logs_time);
        }
        self.log_clock_lag();
    }

    /// Executes pending requests, once this server has applied all entries of earlier terms.
    pub(super) fn execute_pending(&mut self) {
        let Some(speculation) = &mut self.speculation else { return };
        let requests = speculation.admit(self.now, take(&mut self.pending_batches));
        if !requests.is_empty() && self.state.level() >= REDIS_LEVEL {
            // The wall-clock time of the cell's first Redis request starts the cell's clock.
            speculation.clock.start_once(self.now, requests[0].1.batch.wall_ms);
            self.log_clock_lag();
            self.execute_and_propose(requests, false);
        }
    }

    /// Takes the speculative state, if this server still leads in the same term.
    fn take_speculation(&mut self) -> Option<SpeculativeState> {
        let (term, leads) = (self.consensus.term(), self.consensus.leads());
        self.speculation.take_if(|speculation| leads && speculation.term == term)
    }

    fn execute_and_propose(&mut self, requests: Vec<(ServerId, BatchRequest)>, logs_time: bool) {
        let Some(mut speculation) = self.take_speculation() else { return };
        let before = speculation.data.clone();
        speculation.data.now_ms = speculation.clock.time_ms(self.now);
        let mut proposal = self.execute(&mut speculation, requests);
        if logs_time || !(proposal.writes.is_empty() && proposal.replies.is_empty()) {
            proposal.end_entry(&speculation.data);
        }
        let count = proposal.entries.len();
        if count == 0 {
            if !proposal.unchanged.is_empty() {
                let (term, last_proposed) = (speculation.term, speculation.last_proposed);
                self.reads.add_internal(PendingRead::Unchanged {
                    term,
                    ids: proposal.unchanged,
                    last_proposed,
                });
            }
        } else if self.consensus.propose(proposal.entries) {
            speculation.clock.on_logged(self.now);
            speculation.last_proposed = self.consensus.log_end().1;
            let before_first = speculation.last_proposed - count as u64;
            let datasets = proposal.datasets.into_iter();
            speculation.datasets.extend(
                datasets.map(|(position, dataset)| (before_first + position as u64, dataset)),
            );
            // Committing these entries proves leadership, so commands that wrote nothing need no separate confirmation.
            proposal.changed.append(&mut proposal.unchanged);
            speculation.awaiting_commit.insert(speculation.last_proposed, proposal.changed);
        } else {
            // Raft rejected the proposal, so undo the execution. The servers will retransmit the requests.
            take(&mut proposal.blocked)
                .into_iter()
                .for_each(|(_, id)| drop(speculation.queue.remove(id)));
            proposal.unblocked.into_iter().for_each(|client| speculation.queue.add(client));
            for (client, number) in proposal.changed.into_iter().chain(proposal.unchanged) {
                speculation
                    .client_sessions
                    .get_mut(&client)
                    .map(|session| session.requests.remove(&number));
            }
            speculation.data = before;
        }
        self.speculation = Some(speculation);
        self.send_replies(proposal.repeated);
        self.send_blocked_notices(proposal.blocked);
    }

    /// Converts the Redis data to its second format, once all servers can read that format.
    ///
    /// The conversion is logged as an ordinary write. If it happened when the log level is raised, it could change the
    /// results of commands that the leader has already executed speculatively.
    fn upgrade_data(&self, dataset: &mut Dataset, ctx: &mut Context) {
        if self.state.level() >= FUNCTIONS_LEVEL {
            upgrade(dataset, ctx);
        }
    }

    /// Executes all new requests.
    fn execute(
        &mut self,
        speculation: &mut SpeculativeState,
        requests: Vec<(ServerId, BatchRequest)>,
    ) -> Proposal {
        let SpeculativeData { now_ms, random, .. } = speculation.data;
        let audience = self.audience.clone();
        let mut ctx = Context { now_ms, chance: random, audience, ..Context::default() };
        let mut proposal = Proposal::default();
        self.upgrade_data(&mut speculation.data.dataset, &mut ctx);
        sweep(&mut speculation.data.dataset, &mut ctx, EXPIRED_MAX);
        let mut expired = speculation.queue.take_expired(self.now);
        speculation.serve_blocked(&mut expired, &mut self.runner, &mut ctx);
        self.record_unblocked(speculation, &mut proposal, &mut ctx, expired);
        for (server, request) in requests {
            let BatchRequest { ticket, batch, blocked } = &request;
            let (id, end) = (ticket.id(), blocked.and_then(|it| it.end));
            if speculation.queue.contains(id) {
                match end {
                    Some(end) => {
                        let ended = speculation.queue.unblock(id, end).into_iter().collect();
                        self.record_unblocked(speculation, &mut proposal, &mut ctx, ended);
                    }
                    None => proposal.blocked.push((server, id)),
                }
                continue;
            }
            if !speculation.is_new(ticket) {
                let executed = speculation.executed(id).filter(|it| it.is_committed);
                proposal.repeated.extend(executed.map(|it| (server, id, it.reply.clone())));
                continue;
            }
            if let Some(reply) = self.state.batch_reply(ticket) {
                proposal.repeated.push((server, id, reply));
                continue;
            }
            let (mut unblocked, mut examined) = (Vec::new(), 0);
            let (queue, dataset) = (&mut speculation.queue, &mut speculation.data.dataset);
            let mut serve = |runner: &mut Runner, dataset: &mut Dataset, ctx: &mut Context| {
                queue.serve(&mut unblocked, examined, runner, dataset, ctx);
                examined = ctx.writes.len();
            };
            let mut reply = match end {
                Some(end) => batch.unblocked_reply(end),
                None if batch.lists_blocked_clients() => {
                    batch.blocked_clients_reply(&queue.most_awaited_keys())
                }
                None => batch.run_with(&mut self.runner, dataset, &mut ctx, &mut serve),
            };
            if ctx.writes.is_empty() {
                match BlockedClient::new(self.now, server, &request, &reply)
                    .filter(|_| end.is_none())
                {
                    Some(client) if speculation.queue.has_room() => {
                        speculation.queue.add(client);
                        proposal.blocked.push((server, id));
                        continue;
                    }
                    Some(_) => {
                        let message = "too many clients are blocked";
                        reply = batch.error_reply(Fault::new("TRYAGAIN", message));
                    }
                    None => {}
                }
                proposal.unchanged.push(id);
            } else {
                proposal.add_writes(&take(&mut ctx.writes));
                proposal.add_reply(*ticket, &reply, blocked.is_some());
            }
            speculation.record(id, server, reply);
            self.record_unblocked(speculation, &mut proposal, &mut ctx, unblocked);
        }
        speculation.data.random = ctx.chance;
        proposal
    }

    /// Records the replies to unblocked clients. Their commands may write, so this repeats until no
    /// more clients wake up.
    fn record_unblocked(
        &mut self,
        speculation: &mut SpeculativeState,
        proposal: &mut Proposal,
        ctx: &mut Context,
        mut unblocked: Vec<Unblocked>,
    ) {
        loop {
            proposal.add_writes(&take(&mut ctx.writes));
            for Unblocked { client, reply, has_changed } in unblocked.drain(..) {
                let id = client.ticket.id();
                if has_changed {
                    proposal.add_reply(client.ticket, &reply, true);
                } else {
                    proposal.unchanged.push(id);
                }
                speculation.record(id, client.server, reply);
                proposal.unblocked.push(client);
            }
            if proposal.is_full() {
                proposal.end_entry(&speculation.data);
            }
            if !speculation.queue.has_written_keys() {
                return;
            }
            speculation.serve_blocked(&mut unblocked, &mut self.runner, ctx);
        }
    }

    /// Handles a quorum's confirmation that this server was still leader after it executed the requests `ids`.
    ///
    /// The replies are sent once the log is committed up to `last_proposed`, because they may depend on those entries.
    pub(super) fn on_leadership_confirmed(
        &mut self,
        term: u64,
        ids: Vec<RequestId>,
        last_proposed: u64,
    ) {
        if let Some(speculation) = self.speculation.as_mut().filter(|it| it.term == term) {
            speculation.awaiting_commit.entry(last_proposed).or_default().extend(ids);
            self.send_committed_replies();
        }
    }

    /// Sends the replies whose entries have been applied. Comparing indexes is enough, because no other server can
    /// overwrite this leader's entries during its term.
    pub(super) fn send_committed_replies(&mut self) {
        let Some(mut speculation) = self.take_speculation() else { return };
        let mut replies = Vec::new();
        while let Some(first) = speculation.awaiting_commit.first_entry()
            && *first.key() <= self.applied
        {
            for id in first.remove() {
                let Some(executed) = speculation.executed(id) else { continue };
                executed.is_committed = true;
                replies.push((executed.server, id, executed.reply.clone()));
                if executed.reply.len() > KEPT_REPLY_MAX {
                    executed.reply = BatchReply::LOST;
                }
            }
        }
        self.speculation = Some(speculation);
        self.send_replies(replies);
    }

    fn send_replies(&mut self, replies: Vec<(ServerId, RequestId, BatchReply)>) {
        let Some(term) = self.speculation.as_ref().map(|it| it.term) else { return };
        let mut by_server = BTreeMap::<_, Vec<_>>::new();
        for (server, id, reply) in replies {
            by_server.entry(server).or_default().push((id, reply));
        }
        for (server, replies) in by_server {
            if server == self.settings.id {
                self.on_batch_replies(term, replies);
                continue;
            }
            for replies in replies.chunks(FORWARDED_MAX) {
                self.send_to_cell(
                    server,
                    MessageBody::BatchReply { term, replies: replies.to_vec() },
                );
            }
        }
    }

    /// Confirms to the servers that their clients are blocked.
    fn send_blocked_notices(&mut self, all: Vec<(ServerId, RequestId)>) {
        let mut by_server = BTreeMap::<_, Vec<_>>::new();
        for (server, id) in all {
            by_server.entry(server).or_default().push(id);
        }
        let term = self.consensus.term();
        for (server, ids) in by_server {
            if server == self.settings.id {
                self.blocking_commands.on_blocked(self.now, term, &ids);
                continue;
            }
            for ids in ids.chunks(FORWARDED_MAX) {
                self.send_to_cell(server, MessageBody::Blocked { term, ids: ids.to_vec() });
            }
        }
    }

    /// Handles replies of a leader.
    pub(super) fn on_batch_replies(&mut self, term: u64, replies: Vec<(RequestId, BatchReply)>) {
        for (id, reply) in replies {
            let waited = self.blocking_commands.settle(term, id);
            for caller in self.writes.settle_batch(term, id).into_iter().chain(waited) {
                self.reply(caller.id, Ok(ClientResponse::BatchReply(reply.clone())));
            }
        }
    }
}
