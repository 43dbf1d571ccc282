//! The table of open streams, with each stream's purpose, phase, buffers and deadline.
//!
//! The node does no I/O. To write, it hands its runtime one chunk of the outgoing buffer at a time, and waits until the
//! runtime reports that chunk as written. All streams share a limit on their number and a limit on buffered bytes.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use crate::context::Context;
use crate::identity::{SeqNo, StreamId};
use crate::outbox::Intent;
use crate::packing::Label;
use crate::time::Instant;
use crate::wire::stream::Inbox;

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) peer: SocketAddr,
    pub(super) role: Role,
    pub(super) phase: Phase,
    pub(super) label: Label,
    pub(super) inbox: Inbox,
    pub(super) outgoing: Vec<u8>,
    /// Bytes of `outgoing` that the network has taken.
    pub(super) written: usize,
    /// Length of the chunk that the runtime has been given but has not yet reported as written.
    pub(super) in_flight: usize,
    pub(super) deadline: Instant,
    /// `Some` for a duplex stream, whose `deadline` is not used.
    pub(super) framing: Option<Framing>,
}

impl Stream {
    fn timeout_at(&self) -> Option<Instant> {
        self.framing.is_none().then_some(self.deadline)
    }

    /// Returns whether the runtime has been given all outgoing bytes.
    pub(super) const fn is_flushed(&self) -> bool {
        self.written + self.in_flight == self.outgoing.len()
    }

    /// Returns whether the peer's request or answer is due.
    pub(super) const fn expects_bytes(&self) -> bool {
        match self.phase {
            Phase::Reading | Phase::Waiting => true,
            // If a runtime reads and writes on two threads, a quick answer can overtake the report of the last write.
            Phase::Writing => {
                !matches!(self.role, Role::Message | Role::Serve) && self.is_flushed()
            }
            Phase::Connecting | Phase::AwaitingVerdict => false,
        }
    }

    /// Sets the deadline for the next phase. Pings and name queries keep the fixed deadline that they started with.
    fn extend(&mut self, deadline: Instant) {
        if !matches!(self.role, Role::Ping { .. } | Role::Check { .. } | Role::NameQuery) {
            self.deadline = deadline;
        }
    }
}

/// The purpose of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// We began an exchange of state.
    PushPull { purpose: ExchangePurpose, sent: UserState },
    /// We deliver a message.
    Message,
    /// We send a fallback ping to a member that has not answered our datagram.
    Ping { seq: SeqNo },
    /// We ping a member to check whether streams reach it, after an earlier stream has failed.
    Check { seq: SeqNo },
    /// We ask a peer which node owns our name, to resolve a name conflict.
    NameQuery,
    /// We ping a member that was declared dead, to find out whether it still has its address.
    Search { seq: SeqNo },
    /// A peer opened the stream, and we answer its request.
    Serve,
}

/// Reason for an exchange of state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExchangePurpose {
    /// To join a cluster through a seed.
    Join { seed: SocketAddr },
    /// To finish a join with a second exchange. It carries the application state that the first exchange withheld, or
    /// the refutations that the first exchange caused. The peer's application sees it as a join.
    RestOfJoin,
    /// To reconnect to a peer that was believed dead, merging two parts of a cluster.
    Heal,
    /// To repair updates that gossip missed.
    AntiEntropy,
    /// To repair missed updates by exchanging only the records that differ.
    Difference,
}

impl ExchangePurpose {
    pub(crate) const fn is_join(self) -> bool {
        matches!(self, Self::Join { .. } | Self::RestOfJoin | Self::Heal)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Connecting,
    Writing,
    Waiting,
    Reading,
    /// The peer's push/pull request has arrived, and waits for the approval of our application.
    AwaitingVerdict,
}

/// Position of the reader in a duplex stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    /// In the answer to the first request, which has no length prefix.
    FirstAnswer,
    /// In the length prefix of a frame. `read` of its four bytes have arrived.
    Length { value: u32, read: u8 },
    /// In a frame, of which `left` bytes are missing.
    Frame { left: usize },
}

/// The format in which a push/pull carries the application's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UserState {
    /// One section per channel, for a peer that runs Rumormill.
    Sections,
    /// The raw state of channel 0, for a plain memberlist peer.
    Blob,
    /// No state, for example because we do not know yet which format the peer understands.
    Nothing,
}

/// All open streams.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    pub(super) open: BTreeMap<StreamId, Stream>,
    next_id: u64,
    /// Bytes in all inboxes and all that wait to be written.
    pub(super) buffered: usize,
    /// Bytes of member lists that wait for the application's approval. They count towards the buffer limit.
    pub(super) held: usize,
    /// Bytes of direct messages that the application has yet to poll. They count towards the limit, too.
    pub(super) undelivered: usize,
    /// Time of the last report about a peer with requests for another cluster.
    pub(super) stranger_reported_at: Option<Instant>,
}

impl Streams {
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    pub(crate) const fn buffered(&self) -> usize {
        self.buffered
    }

    pub(crate) const fn held_bytes(&self) -> usize {
        self.held
    }

    /// Counts a received message against the limit of the buffers, until [`release_bytes`](Self::release_bytes).
    pub(crate) const fn hold_bytes(&mut self, len: usize) {
        self.held += len;
    }

    pub(crate) const fn release_bytes(&mut self, len: usize) {
        self.held -= len;
    }

    pub(crate) const fn undelivered(&self) -> usize {
        self.undelivered
    }

    /// Counts received direct messages against the limit of the buffers, until they are
    /// [removed](Self::remove_undelivered).
    pub(crate) const fn add_undelivered(&mut self, len: usize) {
        self.undelivered += len;
    }

    pub(crate) const fn remove_undelivered(&mut self, len: usize) {
        self.undelivered -= len;
    }

    pub(crate) fn is_open(&self, id: StreamId) -> bool {
        self.open.contains_key(&id)
    }

    /// Returns whether an exchange of state that this node began with an address is under way.
    pub(crate) fn is_exchanging_with(&self, addr: SocketAddr) -> bool {
        let is_exchange = |stream: &Stream| matches!(stream.role, Role::PushPull { .. });
        self.open.values().any(|stream| stream.peer == addr && is_exchange(stream))
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.open.values().filter_map(Stream::timeout_at).min()
    }

    /// Extends the deadlines after a pause of the local process.
    pub(crate) fn postpone(&mut self, by: Duration) {
        for stream in self.open.values_mut() {
            stream.deadline += by;
        }
    }

    pub(crate) fn overdue(&self, now: Instant) -> Option<StreamId> {
        let is_overdue = |stream: &Stream| stream.timeout_at().is_some_and(|at| at <= now);
        self.open.iter().find(|(_, stream)| is_overdue(stream)).map(|(&id, _)| id)
    }

    /// Returns whether peers may open no more streams. The remaining streams are reserved for our exchanges and probes.
    pub(crate) fn is_full(&self, cx: &Context) -> bool {
        self.open.len() >= served_share(cx.params.streams_max)
    }

    /// Returns whether an address has opened as many streams as it may.
    pub(crate) fn is_full_for(&self, cx: &Context, ip: IpAddr) -> bool {
        let served = self.open.values().filter(|stream| stream.role == Role::Serve);
        served.filter(|stream| stream.peer.ip() == ip).count() >= cx.params.streams_per_peer_max
    }

    /// Accepts a stream that a peer has opened. `None` if a limit is reached, and no other stream has to yield.
    pub(crate) fn accept(&mut self, cx: &mut Context, from: SocketAddr) -> Option<StreamId> {
        let has_used_share = self.is_full_for(cx, from.ip());
        if has_used_share || self.is_full(cx) {
            // Either this stream or the displaced stream is turned away.
            cx.stats.streams_refused += 1;
            if has_used_share || !self.displace_for_stream(cx, from.ip()) {
                return None;
            }
        }
        let inbox = Inbox::for_request(cx.params.stream_message_max);
        Some(self.begin(cx, from, Role::Serve, Phase::Reading, inbox, Vec::new()))
    }

    /// Opens a stream and writes these bytes. Returns `None` if too many streams are open.
    pub(crate) fn dial(
        &mut self,
        cx: &mut Context,
        to: SocketAddr,
        role: Role,
        outgoing: Vec<u8>,
    ) -> Option<StreamId> {
        if self.open.len() >= cx.params.streams_max {
            cx.stats.streams_refused += 1;
            return None;
        }
        let inbox = Inbox::for_response(cx.params.stream_message_max);
        let stream = self.begin(cx, to, role, Phase::Connecting, inbox, outgoing);
        cx.intend(Intent::Connect { stream, to });
        Some(stream)
    }

    fn begin(
        &mut self,
        cx: &mut Context,
        peer: SocketAddr,
        role: Role,
        phase: Phase,
        inbox: Inbox,
        outgoing: Vec<u8>,
    ) -> StreamId {
        cx.stats.streams += 1;
        let id = StreamId(self.next_id);
        self.next_id += 1;
        self.buffered += outgoing.len();
        let stream = Stream {
            peer,
            role,
            phase,
            // For an incoming stream this is replaced when the request arrives.
            label: Label::sent(&cx.params),
            inbox,
            outgoing,
            written: 0,
            in_flight: 0,
            deadline: cx.now + cx.params.stream_timeout,
            framing: None,
        };
        self.open.insert(id, stream);
        id
    }

    /// Sets a fixed deadline for a stream.
    pub(crate) fn set_deadline(&mut self, id: StreamId, deadline: Instant) {
        if let Some(stream) = self.open.get_mut(&id) {
            stream.deadline = deadline;
        }
    }

    pub(super) fn start_writing(&mut self, cx: &mut Context, id: StreamId) {
        let Some(stream) = self.open.get_mut(&id) else { return };
        stream.phase = Phase::Writing;
        stream.extend(cx.now + cx.params.stream_timeout);
        cx.intend(Intent::Write { stream: id });
    }

    /// Handles the completion of the last write.
    pub(super) fn on_written(&mut self, cx: &mut Context, id: StreamId) {
        let Some(stream) = self.open.get_mut(&id) else { return };
        stream.written += core::mem::take(&mut stream.in_flight);
        if stream.written < stream.outgoing.len() {
            cx.intend(Intent::Write { stream: id });
            return;
        }
        match stream.role {
            Role::Message | Role::Serve if stream.framing.is_none() => self.close(cx, id),
            _ => {
                stream.phase = Phase::Waiting;
                stream.extend(cx.now + cx.params.stream_timeout);
                self.set_outgoing(id, Vec::new());
            }
        }
    }

    pub(crate) fn close(&mut self, cx: &mut Context, id: StreamId) {
        if self.remove(id).is_some() {
            cx.intend(Intent::Close { stream: id });
        }
    }

    /// Replaces what waits to be written to a stream.
    pub(super) fn set_outgoing(&mut self, id: StreamId, outgoing: Vec<u8>) {
        let Some(stream) = self.open.get_mut(&id) else { return };
        self.buffered -= stream.outgoing.len();
        self.buffered += outgoing.len();
        stream.outgoing = outgoing;
        stream.written = 0;
    }

    pub(super) fn remove(&mut self, id: StreamId) -> Option<Stream> {
        let stream = self.open.remove(&id)?;
        self.buffered -= stream.inbox.len() + stream.outgoing.len();
        Some(stream)
    }

    /// Copies the next bytes to be written into `buf`.
    pub(crate) fn next_chunk(&mut self, id: StreamId, buf: &mut [u8]) -> Option<usize> {
        let stream = self.open.get_mut(&id)?;
        let rest = &stream.outgoing[stream.written..];
        let len = rest.len().min(buf.len());
        buf[..len].copy_from_slice(&rest[..len]);
        stream.in_flight = len;
        (len > 0).then_some(len)
    }

    pub(crate) fn check(&self) {
        let held = |stream: &Stream| stream.inbox.len() + stream.outgoing.len();
        let buffered: usize = self.open.values().map(held).sum();
        assert_eq!(buffered, self.buffered, "the buffered bytes are counted");
    }
}

/// Returns the share of a limit that incoming streams may use.
///
/// An eighth is reserved for outgoing streams, so that a flood of connections cannot keep this node from joining.
pub(super) const fn served_share(limit: usize) -> usize {
    limit - limit / 8
}
