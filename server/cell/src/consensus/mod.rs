//! Replication of the log by Raft. This is a wrapper of the crate `raft`: random numbers come from a seed, messages
//! that would cause a panic are rejected, and [`ConsensusOutput`] lists the work in the order in which to do it.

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

use crate::codec::Malformed;
pub(crate) use acks::{acknowledged_index, is_vote_request};
pub(crate) use electorate::{electorate, is_from_damaged_candidate};
pub(crate) use guard::CONTRADICTS;
pub(crate) use log::{Log, LossKind, size};
pub(crate) use membership::MembershipChange;
pub(crate) use message::{ENTRY_MAX, MessageWithSnapshot, is_peer_message};
pub(crate) use payload::SnapshotPayload;
pub(crate) use status::LogRelation;

/// Maximum number of servers in a cell, including learners.
pub(crate) const PEERS_MAX: usize = 64;

/// ID of a server in a cell. Never 0, and never used again by another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerId(pub u64);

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
/// Maximum number of messages that wait for the disk although they have no write of their own. Older ones are dropped:
/// a server whose disk hangs would otherwise collect a response to every heartbeat.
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
    /// Ticks by which this candidate's election timeout is still put off. Each vote needs a sync, and on slow disks all
    /// votes would otherwise arrive after the candidate has given up.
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
    /// Set if there was nothing to write: confirmed together with the previous write.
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
    /// Continues a log. The entries covered by its snapshot count as applied. `names` are for log messages.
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
            // Would merge entries into a message whose last index differs.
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

    /// Replaces the election timeout, which `raft` draws from its own random number generator.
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

    /// Returns whether a leader's snapshot is not on disk yet. Until then, this server must not campaign: `raft` would
    /// look for entries that the snapshot has replaced.
    fn awaits_snapshot(&self) -> bool {
        self.unsaved.iter().any(|next| next.covered.is_some())
    }

    /// Returns whether the whole log is on disk. `raft` panics if a leader still waits for writes of earlier terms.
    fn has_all_saved(&self) -> bool {
        let log = &self.node.raft.raft_log;
        self.unsaved.is_empty() && log.persisted == log.last_index()
    }

    /// Advances the time by one tick. A follower with unfinished disk writes skips the tick: it should not become
    /// leader, and `raft` panics if an only voter elects itself before older entries are saved.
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

    /// Starts a new log and campaigns at once, as the founder knows that there is no leader. Other servers are
    /// contacted after [`on_saved`](Self::on_saved) was called with 0: until then, a crash could undo the log.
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
        // Only messages of other servers can be rejected.
        let _ = consensus.node.campaign();
        consensus.draw_election_timeout();
        consensus
    }

    /// Starts an election, beginning with pre-votes.
    pub(crate) fn campaign(&mut self) {
        if self.has_all_saved() && self.node.raft.promotable() {
            // Only messages of other servers can be rejected.
            let _ = self.node.campaign();
            self.draw_election_timeout();
        }
    }

    /// Elects the only voter, after skipping this many terms. If other voters exist after all, the entries of both sides
    /// then have different terms, so that the divergence can be noticed.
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
    /// Returns an error if no correct server sends such a message.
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
            // Treated as lost.
            return Ok(());
        }
        if kind == MessageType::MsgReadIndex && self.has_quorum_with(&message) {
            self.ready_messages.push(self.read_index_response(message));
            return Ok(());
        }
        // `raft` still rejects messages of removed servers, and messages for a role that this server no longer has.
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

    /// Adds the leader's commit index to a heartbeat, in a field that Raft leaves unused. Raft's own field is capped at
    /// what the follower has, so a follower could not tell from it that it lags.
    pub(crate) fn add_commit_to_heartbeat(&self, message: &mut Message) {
        if message.get_msg_type() == MessageType::MsgHeartbeat {
            message.index = self.committed();
        }
    }

    /// Asks a quorum to confirm that this server knows all committed entries. The result is in
    /// [`ConsensusOutput::reads`], unless a message is lost.
    pub(crate) fn request_read_index(&mut self, number: u64) {
        // The leader keeps the requests of all servers in one table.
        let request = [self.node.raft.id.to_be_bytes(), number.to_be_bytes()].concat();
        let Some(leader) = self.leader().filter(|_| !self.leads()) else {
            return self.node.read_index(request);
        };
        // `raft` would delay the message until the disk is synced, and omit the term.
        let raft = &self.node.raft;
        let data = request.into();
        let mut message =
            Message { from: raft.id, to: leader.0, log_term: raft.term, ..Message::default() };
        message.set_msg_type(MessageType::MsgReadIndex);
        message.mut_entries().push(Entry { data, ..Entry::default() });
        self.ready_messages.push(message);
    }

    /// Returns whether the leader can answer a read request without asking other servers: leader and sender form a
    /// quorum, and both are in the leader's term. So nobody had been elected in a later term when the request was sent.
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
        // Read requests of other servers are not forwarded to the next leader, as those servers ask again.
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
        // A new commit index alone is not worth a sync, so the next entries are saved with it. Until then, a server
        // that starts without the others serves slightly older reads.
        save.hard_state = log.hard_state().clone();
        let covered = save.snapshot.as_ref().map(|(snapshot, _)| snapshot.get_metadata().index);
        let is_empty = !ready.must_sync();
        let is_promise = save.is_promise;
        let can_send = !is_promise && !self.unsaved.iter().any(|next| next.is_promise);
        // Leaders need not wait for the disk, as votes were saved before the election. An only voter, however, elects
        // itself: after a crash that loses the term, it would use the same term again for other entries.
        if can_send {
            output.messages.append(&mut messages);
        }
        let persisted_messages = own(ready.take_persisted_messages());
        self.node.advance_append_async(ready);
        // Responses to heartbeats confirm no entries, and are sent at once: a slow disk must not cost the cell its
        // leader.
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

    /// Replaces applied entries by a snapshot, except for the last `kept` bytes. Returns the snapshot, and the index
    /// from which on the disk should keep entries.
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

    /// Reports the loss of a snapshot. A received snapshot is confirmed by the follower.
    pub(crate) fn report_lost_snapshot(&mut self, to: ServerId) {
        self.node.report_snapshot(to.0, raft::SnapshotStatus::Failure);
    }

    /// Reports that a message was lost.
    pub(crate) fn report_unreachable(&mut self, server: ServerId) {
        self.node.report_unreachable(server.0);
    }
}

/// Returns the leader's commit index if the message tells it.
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
