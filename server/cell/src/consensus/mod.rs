//! Log replication, as a wrapper around the `raft` crate.
//!
//! The wrapper draws election timeouts from a seed, so that simulations are repeatable. It rejects messages on which
//! `raft` would panic. It also holds back outgoing messages until the disk writes that they depend on are durable. The
//! caller polls for [`ConsensusOutput`], which lists the work to do.

mod acks;
mod electorate;
mod guard;
mod log;
mod membership;
mod message;
mod payload;
mod raft_log;
mod status;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng as _};
use raft::eraftpb::{ConfState, Entry, HardState, Message, MessageType, Snapshot};
use raft::{RawNode, StateRole};

pub(crate) use crate::server_id::ServerId;
pub(crate) use acks::{acknowledged_index, is_vote_request};
pub(crate) use electorate::{electorate, is_from_damaged_candidate};
pub(crate) use guard::CONTRADICTS;
pub(crate) use log::{Log, LossKind, size};
pub(crate) use membership::MembershipChange;
pub(crate) use message::{ENTRY_MAX, MessageWithSnapshot, is_peer_message};
pub(crate) use payload::SnapshotPayload;
use rumormill::codec::Malformed;
pub(crate) use status::LogRelation;

/// Maximum number of servers in a cell, including learners.
pub(crate) const PEERS_MAX: usize = 64;

/// Number of ticks between heartbeats.
const HEARTBEAT_TICKS: usize = 2;
/// Minimum number of ticks without a heartbeat after which a follower starts an election. The maximum is twice as many.
const ELECTION_TICKS: usize = 10;
/// Maximum number of ticks that a candidate waits for votes beyond its election timeout.
const EXTRA_TICKS_MAX: usize = 100;
/// Maximum size in bytes of the entries in a message, except for a single longer entry.
const MESSAGE_BYTES: u64 = 1 << 20;
/// Maximum number of unacknowledged messages with entries per follower.
const IN_FLIGHT: usize = 256;
/// Maximum size in bytes of uncommitted entries. Beyond this limit, the leader rejects proposals.
const UNCOMMITTED_BYTES: u64 = 64 << 20;
/// Maximum number of messages, without a write of their own, that may queue up behind a pending disk write. The oldest
/// are dropped. Otherwise a server with a hanging disk would accumulate a response to every heartbeat.
const HELD_MESSAGES_MAX: usize = 256;

/// Raft's state machine of one server.
pub(crate) struct Consensus {
    node: RawNode<Log>,
    logger: raft_log::ToTracing,
    rng: ChaCha8Rng,
    /// Term and role for which the current election timeout was drawn.
    timeout_drawn_for: (u64, StateRole),
    /// Number of elections that this server has started since it last knew a leader.
    elections: usize,
    /// Number of ticks by which this candidate's election timeout is still extended. Each voter must sync its vote, so
    /// with slow disks the votes would otherwise arrive after the election has timed out.
    extra_ticks: usize,
    /// Disk writes in progress, with the messages that wait for them.
    unsaved: VecDeque<Unsaved>,
    /// Messages that can be sent now.
    ready_messages: Vec<Message>,
    /// A leader whose log differs from this server's committed entries, with term and index of the last received entry.
    diverging_leader: Option<(ServerId, (u64, u64))>,
    /// Whether the next proposed entry should contain the table of acknowledgements. Once per tick is enough.
    is_ack_table_due: bool,
}

#[derive(Debug)]
struct Unsaved {
    number: u64,
    /// Set if there was nothing to write. The messages then wait only for earlier writes.
    is_empty: bool,
    /// Set if the write contains a vote, or a new term.
    is_promise: bool,
    /// Index of the last entry covered by a snapshot in this write.
    covered: Option<u64>,
    messages: Vec<Message>,
}

/// Output of Raft, to be handled in this order.
#[derive(Debug, Default)]
pub(crate) struct ConsensusOutput {
    /// A leader's snapshot, which replaces the state.
    pub(crate) restored: Option<(Snapshot, SnapshotPayload)>,
    /// Disk write. Confirm it by calling [`Consensus::on_saved`] with the number.
    pub(crate) save: Option<Save>,
    /// Messages to send now.
    pub(crate) messages: Vec<Message>,
    /// Committed entries to apply in this order.
    pub(crate) committed: Vec<Entry>,
    /// Confirmed reads: number, and index of the entry that must be applied first.
    pub(crate) reads: Vec<(u64, u64)>,
}

/// Changes of the persistent state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Save {
    pub(crate) number: u64,
    pub(crate) snapshot: Option<(Snapshot, SnapshotPayload)>,
    pub(crate) entries: Vec<Entry>,
    pub(crate) hard_state: HardState,
    /// Set if the server has voted, or entered a new term.
    pub(crate) is_promise: bool,
}

impl core::fmt::Debug for Consensus {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let raft = &self.node.raft;
        f.debug_struct("Consensus")
            .field("id", &raft.id)
            .field("term", &raft.term)
            .field("role", &raft.state)
            .finish_non_exhaustive()
    }
}

/// Creates a snapshot without payload.
pub(crate) fn snapshot(index: u64, term: u64, peers: ConfState) -> Snapshot {
    let mut snapshot = Snapshot::default();
    let meta = snapshot.mut_metadata();
    (meta.index, meta.term) = (index, term);
    meta.set_conf_state(peers);
    snapshot
}

impl Consensus {
    /// Creates a Raft node from a stored log. Entries covered by the snapshot count as applied. `names` maps server IDs
    /// to names for diagnostic output.
    pub(crate) fn new(
        id: ServerId,
        log: Log,
        seed: [u8; 32],
        names: &BTreeMap<ServerId, Bytes>,
    ) -> Self {
        let config = raft::Config {
            id: id.0,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: log.newest_snapshot().get_metadata().index,
            max_size_per_msg: MESSAGE_BYTES,
            max_inflight_msgs: IN_FLIGHT,
            check_quorum: true,
            pre_vote: true,
            // With batching, `raft` would add entries to a pending message even if they do not follow its last index.
            batch_append: false,
            max_uncommitted_size: UNCOMMITTED_BYTES,
            max_committed_size_per_ready: MESSAGE_BYTES,
            ..raft::Config::default()
        };
        let logger = raft_log::ToTracing::default();
        logger.set_names(names);
        let root = slog::Logger::root(logger.clone(), slog::o!());
        let node = RawNode::new(&config, log, &root).expect("the settings above are valid");
        let mut consensus = Self {
            node,
            logger,
            rng: ChaCha8Rng::from_seed(seed),
            timeout_drawn_for: (u64::MAX, StateRole::Follower),
            elections: 0,
            extra_ticks: 0,
            unsaved: VecDeque::new(),
            ready_messages: Vec::new(),
            diverging_leader: None,
            is_ack_table_due: true,
        };
        consensus.draw_election_timeout();
        consensus
    }

    /// Updates the names of servers in log messages.
    pub(crate) fn set_names(&self, names: &BTreeMap<ServerId, Bytes>) {
        self.logger.set_names(names);
    }

    /// Overrides the election timeout with a value from our seeded generator, whenever the term or role has changed.
    fn draw_election_timeout(&mut self) {
        let raft = &mut self.node.raft;
        let now = (raft.term, raft.state);
        if self.timeout_drawn_for != now {
            self.timeout_drawn_for = now;
            let more = usize::try_from(self.rng.next_u64() % ELECTION_TICKS as u64);
            raft.set_randomized_election_timeout(ELECTION_TICKS + more.unwrap_or_default());
            let is_candidate = raft.state == StateRole::Candidate;
            self.extra_ticks = if is_candidate {
                (self.elections * 2 * ELECTION_TICKS).min(EXTRA_TICKS_MAX)
            } else {
                0
            };
            self.elections += usize::from(is_candidate);
        }
        if raft.leader_id != raft::INVALID_ID {
            self.elections = 0;
        }
    }

    /// Returns whether a snapshot from the leader is still being written to disk. The server must not campaign during
    /// that time, because `raft` would look for entries that the snapshot has replaced.
    fn awaits_snapshot(&self) -> bool {
        self.unsaved.iter().any(|next| next.covered.is_some())
    }

    /// Returns whether the whole log is on disk. `raft` panics if a server becomes leader before that is the case.
    fn has_all_saved(&self) -> bool {
        let log = &self.node.raft.raft_log;
        self.unsaved.is_empty() && log.persisted == log.last_index()
    }

    /// Advances Raft's timers by one tick.
    ///
    /// A follower with pending disk writes skips the tick, so that it starts no election. It would make a poor leader,
    /// and `raft` panics if a sole voter elects itself before its entries are on disk.
    pub(crate) fn tick(&mut self) {
        if self.node.raft.state == StateRole::Candidate && !self.has_all_saved() {
            // The voters' disks are probably as slow as this one, and may have to finish another write first.
            self.extra_ticks = (self.extra_ticks + 2).min(EXTRA_TICKS_MAX);
        } else if self.extra_ticks > 0 {
            self.extra_ticks -= 1;
        } else if self.leads() || self.has_all_saved() {
            self.node.tick();
        }
        self.is_ack_table_due = true;
        self.draw_election_timeout();
    }

    /// Creates the Raft node of a new cell and campaigns at once, because no leader can exist yet.
    ///
    /// The caller must store the log, and then call [`on_saved`](Self::on_saved) with 0. No message is sent before
    /// then, because a crash could still lose the log.
    pub(crate) fn bootstrap(
        id: ServerId,
        log: Log,
        seed: [u8; 32],
        names: &BTreeMap<ServerId, Bytes>,
    ) -> Self {
        let mut consensus = Self::new(id, log, seed, names);
        let log = Unsaved {
            number: 0,
            is_empty: false,
            is_promise: true,
            covered: None,
            messages: Vec::new(),
        };
        consensus.unsaved.push_back(log);
        // Starting a campaign cannot fail.
        let _ = consensus.node.campaign();
        consensus.draw_election_timeout();
        consensus
    }

    /// Starts an election, beginning with pre-votes.
    pub(crate) fn campaign(&mut self) {
        if self.has_all_saved() && self.node.raft.promotable() {
            // Starting a campaign cannot fail.
            let _ = self.node.campaign();
            self.draw_election_timeout();
        }
    }

    /// Elects a sole voter, after raising its term by `skipped_terms`. If other voters exist after all, the two logs
    /// then have different terms, which makes the fork detectable.
    pub(crate) fn campaign_alone(&mut self, skipped_terms: u64) {
        if self.has_all_saved() {
            self.node.raft.become_follower(self.term() + skipped_terms, raft::INVALID_ID);
            self.campaign();
        }
    }

    /// Processes a message of another server, with the payload of its snapshot.
    ///
    /// # Errors
    ///
    /// Returns an error if the message violates the protocol.
    pub(crate) fn receive(
        &mut self,
        message: Message,
        payload: Option<SnapshotPayload>,
    ) -> Result<(), Malformed> {
        let from = ServerId(message.from);
        let last = message.entries.last().map(|entry| (entry.term, entry.index));
        let last = last.unwrap_or((message.log_term, message.index));
        let checked = guard::check(&self.node, message);
        if matches!(checked, Err(CONTRADICTS)) {
            self.diverging_leader = Some((from, last));
        }
        let mut message = checked?;
        if let Some(payload) = payload {
            message.mut_snapshot().data = self.node.mut_store().store_payload(payload);
        }
        let kind = message.get_msg_type();
        let could_win_election =
            kind == MessageType::MsgRequestVoteResponse && !self.has_all_saved();
        if could_win_election || kind == MessageType::MsgTimeoutNow && self.awaits_snapshot() {
            // Drop the message, because this server must not become leader before its pending writes are on disk.
            return Ok(());
        }
        if kind == MessageType::MsgReadIndex && self.has_quorum_with(&message) {
            self.ready_messages.push(self.read_index_response(message));
            return Ok(());
        }
        // Ignore errors. They only mean that the sender was removed, or that our role has changed since.
        let _ = self.node.step(message);
        self.draw_election_timeout();
        Ok(())
    }

    /// Appends entries to the log. Returns `false` if this server does not lead, or has too many uncommitted entries.
    pub(crate) fn propose(&mut self, entries: Vec<Bytes>) -> bool {
        if entries.is_empty() {
            return true;
        }
        let entries = entries.into_iter().map(|data| Entry { data, ..Entry::default() });
        let mut message = Message { from: self.node.raft.id, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.mut_entries().extend(entries);
        if !self.leads() {
            return false;
        }
        if core::mem::take(&mut self.is_ack_table_due) {
            message.mut_entries()[0].context = self.ack_table();
        }
        self.node.raft.step(message).is_ok()
    }

    /// Updates the table of acknowledgements and encodes it as the context of an entry.
    fn ack_table(&mut self) -> Bytes {
        let raft = &self.node.raft;
        let committed = raft.raft_log.committed;
        let all = raft.prs().iter().map(|(&server, progress)| (server, progress.matched));
        // Uncommitted entries may still be replaced.
        let all: BTreeMap<_, _> =
            all.map(|(server, index)| (server, index.min(committed))).collect();
        let acks = self.node.mut_store().acks_mut();
        all.iter().for_each(|(&server, &index)| acks.note(server, index));
        acks.write(|server| all.contains_key(&server))
    }

    /// Adds the receiver's acknowledged index to a vote request.
    pub(crate) fn add_acked_index_to_vote_request(&self, message: &mut Message) {
        self.node.store().acks().add_to(message);
    }

    /// Puts the leader's commit index into a heartbeat's otherwise unused `index` field.
    ///
    /// Raft caps the `commit` field at what the follower has acknowledged, so that field cannot show a
    /// follower its lag.
    pub(crate) fn add_commit_to_heartbeat(&self, message: &mut Message) {
        if message.get_msg_type() == MessageType::MsgHeartbeat {
            message.index = self.committed();
        }
    }

    /// Requests a read index: the leader's commit index, confirmed by a quorum. The result appears in
    /// [`ConsensusOutput::reads`] under `number`. The caller must retry if a message is lost.
    pub(crate) fn request_read_index(&mut self, number: u64) {
        // Include our ID, because the leader keeps the read requests of all servers in one table.
        let request = [self.node.raft.id.to_be_bytes(), number.to_be_bytes()].concat();
        let Some(leader) = self.leader().filter(|_| !self.leads()) else {
            return self.node.read_index(request);
        };
        // Build the message ourselves, because `raft` would hold it until the disk is synced and would omit our term.
        let raft = &self.node.raft;
        let data = request.into();
        let mut message =
            Message { from: raft.id, to: leader.0, log_term: raft.term, ..Message::default() };
        message.set_msg_type(MessageType::MsgReadIndex);
        message.mut_entries().push(Entry { data, ..Entry::default() });
        self.ready_messages.push(message);
    }

    /// Returns whether this leader can answer a read request without a round of heartbeats.
    ///
    /// That is the case if the leader and the sender form a quorum and are in the same term. No later leader can then
    /// have been elected before the request was sent.
    fn has_quorum_with(&self, request: &Message) -> bool {
        let raft = &self.node.raft;
        let both = [raft.id, request.from].into_iter().collect();
        self.leads()
            && request.log_term == raft.term
            && raft.commit_to_current_term()
            && raft.prs().has_quorum(&both)
    }

    fn read_index_response(&self, request: Message) -> Message {
        let raft = &self.node.raft;
        let mut response = Message {
            from: raft.id,
            to: request.from,
            term: raft.term,
            index: raft.raft_log.committed,
            entries: request.entries,
            ..Message::default()
        };
        response.set_msg_type(MessageType::MsgReadIndexResp);
        response
    }

    /// Starts a transfer of leadership.
    pub(crate) fn transfer_leadership(&mut self, to: ServerId) {
        self.node.transfer_leader(to.0);
    }

    /// Handles the confirmation that all disk writes up to this number are safe.
    pub(crate) fn on_saved(&mut self, number: u64) {
        self.release(Some(number));
    }

    fn release(&mut self, saved: Option<u64>) {
        let (mut last, mut covered) = (None, None);
        let is_saved = |next: &Unsaved| next.is_empty || Some(next.number) <= saved;
        while self.unsaved.front().is_some_and(is_saved) {
            let Some(next) = self.unsaved.pop_front() else { break };
            last = Some(next.number);
            covered = next.covered.or(covered);
            self.ready_messages.extend(next.messages);
        }
        if let Some(last) = last {
            self.node.on_persist_ready(last);
        }
        if let Some(covered) = covered {
            self.node.advance_apply_to(covered);
        }
    }

    /// Returns the next output, or `None` if there is nothing to do.
    pub(crate) fn poll_output(&mut self) -> Option<ConsensusOutput> {
        let mut output = ConsensusOutput {
            messages: core::mem::take(&mut self.ready_messages),
            ..ConsensusOutput::default()
        };
        if !self.node.has_ready() {
            return (!output.messages.is_empty()).then_some(output);
        }
        let mut ready = self.node.ready();
        // Drop read requests that `raft` would forward for other servers. Those servers retry with the new leader.
        let me = self.node.raft.id;
        let own = |messages: Vec<Message>| messages.into_iter().filter(move |m| m.from == me);
        let mut messages: Vec<_> = own(ready.take_messages()).collect();
        output.committed = ready.take_committed_entries();
        output.reads = ready.take_read_states().iter().filter_map(read_number).collect();
        let number = ready.number();
        let mut save = Save { number, entries: ready.take_entries(), ..Save::default() };
        let log = self.node.mut_store();
        if let Some(payload) = log.payload(ready.snapshot()) {
            log.restore(ready.snapshot().clone());
            save.snapshot = Some((ready.snapshot().clone(), payload));
            output.restored.clone_from(&save.snapshot);
        }
        log.append(&save.entries);
        if let Some(hard_state) = ready.hs() {
            let before = log.hard_state();
            save.is_promise = (before.term, before.vote) != (hard_state.term, hard_state.vote);
            log.set_hard_state(hard_state.clone());
        }
        // A new commit index alone is not worth a sync, so it is stored with the next entries. The only cost is that a
        // server that restarts in isolation may serve slightly older stale reads.
        save.hard_state = log.hard_state().clone();
        let covered = save.snapshot.as_ref().map(|(snapshot, _)| snapshot.get_metadata().index);
        let is_empty = !ready.must_sync();
        let is_promise = save.is_promise;
        let can_send = !is_promise && !self.unsaved.iter().any(|next| next.is_promise);
        // A leader may send entries before they are on its own disk, but not before its term is. A sole voter wins
        // before its vote is synced. If a crash lost that term, it could reuse the term for different entries.
        if can_send {
            output.messages.append(&mut messages);
        }
        let persisted_messages = own(ready.take_persisted_messages());
        self.node.advance_append_async(ready);
        // Heartbeat responses acknowledge no entries, so send them at once. Otherwise slow disks on the followers would
        // make the leader step down.
        let (heartbeats, persisted_messages): (Vec<_>, Vec<_>) = persisted_messages
            .partition(|m| can_send && m.get_msg_type() == MessageType::MsgHeartbeatResponse);
        output.messages.extend(heartbeats);
        messages.extend(persisted_messages);
        self.hold(Unsaved { number, is_empty, is_promise, covered, messages });
        if !is_empty {
            output.save = Some(save);
        }
        // Releases the messages at once if no write is in progress.
        self.release(None);
        Some(output)
    }

    /// Queues a write with its messages. Successive outputs without a write are merged, so that the queue stays short.
    fn hold(&mut self, next: Unsaved) {
        match self.unsaved.back_mut().filter(|last| last.is_empty && next.is_empty) {
            Some(last) => {
                (last.number, last.is_promise) = (next.number, last.is_promise || next.is_promise);
                last.messages.extend(next.messages);
                last.messages.drain(..last.messages.len().saturating_sub(HELD_MESSAGES_MAX));
            }
            None => self.unsaved.push_back(next),
        }
    }

    /// Reports that all entries up to this index were applied.
    pub(crate) fn on_applied(&mut self, index: u64) {
        self.node.advance_apply_to(index);
    }

    /// Payload of a snapshot that is about to be sent.
    pub(crate) fn payload(&self, snapshot: &Snapshot) -> Option<SnapshotPayload> {
        self.node.store().payload(snapshot)
    }

    /// Returns whether a follower waits for a newer snapshot.
    pub(crate) fn needs_snapshot(&self) -> bool {
        self.node.store().needs_snapshot()
    }

    /// Replaces the entries up to `index` with a snapshot, but keeps up to `kept` bytes of the log. Returns the
    /// snapshot, and the first index that the disk should keep.
    pub(crate) fn compact(
        &mut self,
        index: u64,
        state: SnapshotPayload,
        kept: usize,
    ) -> (Snapshot, u64) {
        let log = self.node.mut_store();
        let term = log.term_of(index).unwrap_or_default();
        let mut snapshot = snapshot(index, term, log.conf_state().clone());
        snapshot.data = log.store_payload(state);
        let keep_from = log.compact(snapshot.clone(), kept);
        (snapshot, keep_from)
    }

    /// Reports that a snapshot did not reach a follower. Success needs no report, because the follower acknowledges it.
    pub(crate) fn report_lost_snapshot(&mut self, to: ServerId) {
        self.node.report_snapshot(to.0, raft::SnapshotStatus::Failure);
    }

    /// Reports that a message was lost.
    pub(crate) fn report_unreachable(&mut self, server: ServerId) {
        self.node.report_unreachable(server.0);
    }
}

/// Returns the leader's commit index if the message contains it.
pub(crate) fn leader_commit(message: &Message) -> Option<u64> {
    match message.get_msg_type() {
        MessageType::MsgHeartbeat => Some(message.index.max(message.commit)),
        MessageType::MsgAppend => Some(message.commit),
        _ => None,
    }
}

fn read_number(read: &raft::ReadState) -> Option<(u64, u64)> {
    let number = read.request_ctx.last_chunk()?;
    Some((u64::from_be_bytes(*number), read.index))
}
