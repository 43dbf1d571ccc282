//! Push/pull, reliable messages and probes over streams (`docs/protocol.md#streams`).
//!
//! ```text
//! we dial:    Connecting ─► Writing ─► Waiting ─► merged, closed
//! they dial:  Reading ─► (Judging ─►) Writing ─► closed
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `mod` | opening of streams, and handling of their inputs |
//! | `open` | the table of open streams, with their buffers |
//! | `serve` | requests of peers |
//! | `exchange` | exchanges of state |
//! | `difference` | exchanges of only the records that differ |
//! | `probe` | fallback probes |
//!
//! A stream is kept here from the request to open it until its `Close`; inputs for a closed stream are refused as
//! unknown.

mod difference;
mod exchange;
mod open;
mod probe;
mod serve;

use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use bytes::Bytes;

use crate::Node;
use crate::errors::SendError;
use crate::event::{EventKind, StreamFailure};
use crate::identity::StreamId;
use crate::membership::detection::ring::{Sampling, sample};
use crate::membership::member::{MemberId, MemberState};
use crate::outbox::Intent;
use crate::packing::Label;
use crate::wire::message::{Refusal, UserHeader};
use crate::wire::stream::{Inbox, Progress, StreamError, USER_MESSAGE_MAX, put_user_message};
use crate::wire::{encoded, encoded_len};
pub(crate) use open::Streams;
use open::{ExchangePurpose, Phase, Role, UserState, served_share};

/// Minimum interval between reports of peers whose requests are not for this cluster.
const STRANGER_REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// An event on a stream.
#[derive(Clone, Copy, Debug)]
pub enum StreamInput<'a> {
    /// The stream that we asked for is open.
    Connected,
    /// Bytes came, in pieces of any size.
    Bytes(&'a [u8]),
    /// The network has taken the bytes of the last [`Output::Write`](crate::Output::Write).
    Written,
    /// The peer will send no more. We may still write.
    Closed,
    /// The stream could not be opened, or broke. It is gone: no [`Output::Close`](crate::Output::Close)
    /// follows.
    Failed,
}

/// Context of a state exchange, needed when the peer's half has arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StateExchange {
    pub(crate) peer: SocketAddr,
    side: Side,
    /// The stream of a peer that waits for our half, which is sent after the verdict.
    waiting: Option<StreamId>,
}

/// Side that began an exchange.
#[derive(Clone, Copy, Debug)]
enum Side {
    Peer,
    Us { purpose: ExchangePurpose, sent: UserState },
}

impl StateExchange {
    /// An exchange that a peer began, and that has been answered.
    const fn served(peer: SocketAddr) -> Self {
        Self { peer, side: Side::Peer, waiting: None }
    }

    /// The seed that this node joins by the exchange.
    pub(crate) const fn seed(&self) -> Option<SocketAddr> {
        match self.side {
            Side::Us { purpose: ExchangePurpose::Join { seed }, .. } => Some(seed),
            Side::Us { .. } | Side::Peer => None,
        }
    }
}

impl Node {
    // ── Opening ─────────────────────────────────────────────────────────────────────────────────

    pub(crate) fn try_due_seeds(&mut self) {
        while let Some(seed) = self.seeds.due(self.cx.now) {
            let sent = self.state_form_for(self.table.find_addr(seed));
            let role = Role::PushPull { purpose: ExchangePurpose::Join { seed }, sent };
            match self.streams.dial(&mut self.cx, seed, role, Vec::new()) {
                Some(stream) => self.seeds.on_attempt_started(seed, stream),
                None => self.seed_failed(seed, StreamFailure::TooManyStreams),
            }
        }
    }

    /// Exchanges the application's state with a random member, and the members: only their difference if possible. A
    /// node whose name may be another's needs a whole list.
    pub(crate) fn exchange_state_periodically(&mut self) {
        let Some(member) = self.draw_alive_member() else { return };
        let is_able = self.table.get(member).is_some_and(|it| self.exchanges_differences_with(it));
        let purpose = match is_able && self.name_claim.is_known() {
            true => ExchangePurpose::Difference,
            false => ExchangePurpose::AntiEntropy,
        };
        self.push_pull_with(member, purpose);
    }

    pub(crate) fn push_pull_with_random_member(&mut self) {
        if let Some(member) = self.draw_alive_member() {
            self.pull_state_from(member);
        }
    }

    fn draw_alive_member(&mut self) -> Option<MemberId> {
        let me = self.me.id;
        let draw = sample(
            1,
            self.table.order(),
            &self.table,
            Sampling::Exhaustive,
            &mut self.cx.rngs.push_pull,
            |id, record| id != me && record.state == MemberState::Alive,
        );
        draw.first().copied()
    }

    /// Starts a push/pull with a member, to get its own statement.
    pub(crate) fn pull_state_from(&mut self, member: MemberId) {
        self.push_pull_with(member, ExchangePurpose::AntiEntropy);
    }

    /// Starts a push/pull with an address at which no member is known.
    pub(crate) fn pull_state_from_addr(&mut self, addr: SocketAddr) {
        let role =
            Role::PushPull { purpose: ExchangePurpose::AntiEntropy, sent: UserState::Nothing };
        self.streams.dial(&mut self.cx, addr, role, Vec::new());
    }

    /// Starts a push/pull with the address of a lost peer or a seed.
    pub(crate) fn heal(&mut self, addr: SocketAddr) {
        self.cx.stats.heals_tried += 1;
        let sent = self.state_form_for(self.table.find_addr(addr));
        self.streams.dial(
            &mut self.cx,
            addr,
            Role::PushPull { purpose: ExchangePurpose::Heal, sent },
            Vec::new(),
        );
    }

    fn push_pull_with(&mut self, member: MemberId, purpose: ExchangePurpose) {
        let Some(addr) = self.table.get(member).map(|record| record.addr.socket_addr()) else {
            return;
        };
        let sent = self.state_form_for(Some(member));
        self.streams.dial(&mut self.cx, addr, Role::PushPull { purpose, sent }, Vec::new());
    }

    /// Maximum length of a message that peers take over a stream, if their limits are ours.
    fn stream_room(&self) -> usize {
        let params = &self.cx.params;
        let bytes_max = params.stream_message_max.min(served_share(params.stream_buffers_max));
        self.cx.packing.stream_room(params, bytes_max)
    }

    /// Maximum payload length of a user message that peers take over a stream.
    pub(crate) fn user_message_max(&self) -> usize {
        let max = USER_MESSAGE_MAX as usize;
        let header = encoded_len(|sink| UserHeader { len: USER_MESSAGE_MAX }.encode(sink));
        max.min(self.stream_room() - header)
    }

    pub(crate) fn send_reliably(&mut self, to: MemberId, message: &Bytes) -> Result<(), SendError> {
        let addr = self.table.get(to).map(|record| record.addr.socket_addr());
        let addr = addr.ok_or(SendError::UnknownMember)?;
        let message = encoded(|bytes| put_user_message(bytes, message));
        let outgoing = self.cx.frame_request(message);
        self.check_buffers(Role::Message, outgoing.len())
            .map_err(|max| SendError::BuffersFull { max })?;
        let stream = self.streams.dial(&mut self.cx, addr, Role::Message, outgoing);
        stream.map(drop).ok_or(SendError::TooManyStreams)
    }

    // ── Inputs ──────────────────────────────────────────────────────────────────────────────────

    pub(crate) fn on_stream(
        &mut self,
        id: StreamId,
        input: StreamInput<'_>,
    ) -> Result<(), StreamError> {
        let stream = self.streams.open.get_mut(&id).ok_or(StreamError::UnknownStream)?;
        match (input, stream.phase) {
            (StreamInput::Connected, Phase::Connecting) => {
                self.on_connected(id);
                Ok(())
            }
            (StreamInput::Bytes(bytes), Phase::Reading | Phase::Waiting) => {
                self.on_bytes(id, bytes)
            }
            (StreamInput::Written, Phase::Writing) => {
                self.streams.on_written(&mut self.cx, id);
                Ok(())
            }
            (StreamInput::Closed, Phase::Reading) if stream.inbox.is_empty() => {
                self.streams.close(&mut self.cx, id);
                Ok(())
            }
            (StreamInput::Closed, Phase::Reading | Phase::Waiting) => {
                let failure = match stream.inbox.is_empty() {
                    true => StreamFailure::HungUp,
                    false => StreamFailure::Answer(StreamError::Unfinished),
                };
                self.fail(id, failure, Ending::Close);
                Err(StreamError::Unfinished)
            }
            (StreamInput::Failed, _) => {
                self.fail(id, StreamFailure::Connection, Ending::Gone);
                Ok(())
            }
            // Bytes after a request do not matter, nor does the early end of a peer that only
            // reads.
            (_, _) => Ok(()),
        }
    }

    fn on_connected(&mut self, id: StreamId) {
        let Some(stream) = self.streams.open.get(&id) else { return };
        let is_ours = stream.peer == self.me.addr.socket_addr();
        if is_ours && matches!(stream.role, Role::PushPull { .. }) {
            // A seed at our own current address: this node has connected to itself.
            return self.streams.close(&mut self.cx, id);
        }
        let Role::PushPull { purpose, sent } = stream.role else {
            return self.streams.start_writing(&mut self.cx, id);
        };
        let half = match purpose {
            ExchangePurpose::Difference => self.difference_request(sent),
            _ => self.push_pull(purpose.is_join(), sent, &self.tombstones_for(purpose)),
        };
        let request = self.cx.frame_request(half);
        // On failure the stream has ended, which has been reported.
        let _ = self.write_all(id, request);
    }

    /// Answers a peer's request.
    fn write_answer(&mut self, id: StreamId, message: Vec<u8>) -> Result<(), StreamError> {
        let Some(stream) = self.streams.open.get(&id) else { return Ok(()) };
        let answer = self.cx.packing.answer(&self.cx.params, stream.label, message);
        self.write_all(id, answer)
    }

    /// Writes a whole message, if the buffers have room for it; else the stream ends.
    fn write_all(&mut self, id: StreamId, bytes: Vec<u8>) -> Result<(), StreamError> {
        let Some(stream) = self.streams.open.get(&id) else { return Ok(()) };
        if let Err(max) = self.check_buffers(stream.role, bytes.len()) {
            let error = StreamError::BuffersFull { max };
            self.fail(id, StreamFailure::Answer(error), Ending::Close);
            return Err(error);
        }
        self.streams.set_outgoing(id, bytes);
        self.streams.start_writing(&mut self.cx, id);
        Ok(())
    }

    /// Checks whether `more` bytes may be held for a stream of this role; the error is the limit.
    fn check_buffers(&mut self, role: Role, more: usize) -> Result<(), usize> {
        let all = self.cx.params.stream_buffers_max;
        let max = if role == Role::Serve { served_share(all) } else { all };
        if self.streams.buffered + self.approvals.merge_bytes() + more > max {
            self.cx.stats.stream_buffers_full += 1;
            return Err(max);
        }
        Ok(())
    }

    fn on_bytes(&mut self, id: StreamId, bytes: &[u8]) -> Result<(), StreamError> {
        let stream = self.streams.open.get(&id).ok_or(StreamError::UnknownStream)?;
        let room = self.check_buffers(stream.role, bytes.len());
        let stream = self.streams.open.get_mut(&id).ok_or(StreamError::UnknownStream)?;
        let before = stream.inbox.len();
        if stream.role == Role::Serve && before == 0 {
            stream.label = Label::received(&self.cx.params, bytes);
        }
        let protection = self.cx.packing.protection(&self.cx.params, stream.label);
        let progress = match room {
            Ok(()) => stream.inbox.push(bytes, protection),
            Err(max) => Err(StreamError::BuffersFull { max }),
        };
        // The inbox may have become shorter: layers are taken off.
        self.streams.buffered = self.streams.buffered - before + stream.inbox.len();
        match progress {
            Ok(Progress::Incomplete) => Ok(()),
            Ok(Progress::Complete) => self.on_message_complete(id),
            Err(error) => {
                self.refuse(id, error);
                Err(error)
            }
        }
    }

    fn on_message_complete(&mut self, id: StreamId) -> Result<(), StreamError> {
        // The inbox is taken out, so that the message may borrow from it while the node changes.
        let Some(stream) = self.streams.open.get_mut(&id) else { return Ok(()) };
        let inbox = core::mem::replace(&mut stream.inbox, Inbox::for_response(0));
        self.streams.buffered -= inbox.len();
        let (role, peer) = (stream.role, stream.peer);
        let Some(message) = inbox.message() else { return Ok(()) };
        if role != Role::Serve {
            self.reachability.on_stream_answered(&mut self.cx, &self.table, peer);
        }
        let held = match role {
            Role::Serve => self.serve(id, peer, message)?,
            Role::PushPull { purpose, sent } => {
                let exchange =
                    StateExchange { peer, side: Side::Us { purpose, sent }, waiting: None };
                self.on_answer(id, exchange, message)?
            }
            Role::Ping { seq } | Role::Check { seq } => {
                self.on_probe_answer(id, seq, &message)?;
                None
            }
            Role::NameQuery => {
                self.streams.close(&mut self.cx, id);
                self.on_inquiry_answer(peer, Some(&message));
                None
            }
            Role::Message => {
                self.streams.close(&mut self.cx, id);
                None
            }
        };
        if let Some(exchange) = held {
            self.ask_merge(exchange, inbox);
        }
        Ok(())
    }

    // ── Ending ──────────────────────────────────────────────────────────────────────────────────

    pub(crate) fn run_stream_deadlines(&mut self) {
        while let Some(id) = self.streams.overdue(self.cx.now) {
            self.fail(id, StreamFailure::TimedOut, Ending::Close);
        }
    }

    /// Tells a peer that its request was not understood, where memberlist does: when the failure
    /// lies before the message's type is known and is not about the label.
    fn refuse(&mut self, id: StreamId, error: StreamError) {
        let served = self.streams.open.get(&id).is_some_and(|stream| stream.role == Role::Serve);
        self.cx.stats.undecryptable += u64::from(matches!(error, StreamError::Sealed(_)));
        if served {
            self.report_stranger(id, error);
        }
        let should_answer = matches!(
            error,
            StreamError::Encrypted
                | StreamError::Plaintext
                | StreamError::Sealed(_)
                | StreamError::Compressed(_)
        );
        if !served || !should_answer {
            self.fail(id, StreamFailure::Answer(error), Ending::Close);
            return;
        }
        self.send_refusal(id, &error.to_string());
    }

    /// Tells the application of a refused request. An operator of both clusters would otherwise look for the cause at
    /// the other end only.
    fn report_stranger(&mut self, id: StreamId, reason: StreamError) {
        let is_strange = matches!(
            reason,
            StreamError::LabelMismatch
                | StreamError::Encrypted
                | StreamError::Plaintext
                | StreamError::Sealed(_)
        );
        let reported_at = self.streams.stranger_reported_at;
        let due = reported_at.is_none_or(|at| at + STRANGER_REPORT_INTERVAL <= self.cx.now);
        let Some(stream) = self.streams.open.get(&id).filter(|_| is_strange && due) else { return };
        let from = stream.peer;
        self.streams.stranger_reported_at = Some(self.cx.now);
        self.cx.emit(EventKind::StrangerRefused { from, reason });
    }

    /// Answers a peer's request with an error.
    fn send_refusal(&mut self, id: StreamId, why: &str) {
        let refusal = Refusal { error: why.as_bytes().into() };
        let answer = encoded(|bytes| refusal.encode(bytes));
        if self.write_answer(id, answer).is_ok() {
            self.cx.stats.streams_failed += 1;
        }
    }

    fn fail(&mut self, id: StreamId, failure: StreamFailure, ending: Ending) {
        let Some(stream) = self.streams.remove(id) else { return };
        self.cx.stats.streams_failed += 1;
        if ending == Ending::Close {
            self.cx.intend(Intent::Close { stream: id });
        }
        let is_network = matches!(failure, StreamFailure::Connection | StreamFailure::TimedOut);
        // If a probe's stream fails too, the member may be dead, and streams need not be at fault. And at an address
        // known for our name, there is mostly no node.
        if is_network && !matches!(stream.role, Role::Serve | Role::Ping { .. } | Role::NameQuery) {
            let (table, me) = (&self.table, self.me.id);
            self.reachability.on_stream_failed(&mut self.cx, table, me, stream.peer);
        }
        if stream.role == Role::NameQuery {
            self.on_inquiry_answer(stream.peer, None);
        }
        if let Role::PushPull { purpose: ExchangePurpose::Join { seed }, .. } = stream.role {
            self.seed_failed(seed, failure);
        }
    }

    pub(crate) fn seed_failed(&mut self, seed: SocketAddr, reason: StreamFailure) {
        if self.leaving.has_begun() {
            return;
        }
        let (first, max) = (self.cx.params.join_retry, self.cx.params.join_retry_max);
        let failed = self.seeds.on_attempt_failed(
            seed,
            self.cx.now,
            first,
            max,
            &mut self.cx.rngs.push_pull,
        );
        if let Some((attempts, retry_after)) = failed {
            self.cx.emit(EventKind::SeedFailed { seed, attempts, retry_after, reason });
        }
    }
}

/// Whether the embedder still holds the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Close,
    Gone,
}
