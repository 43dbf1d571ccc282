//! The receiving side of reliable direct messages.
//!
//! Each sender numbers its messages within a *session*, and sends them in batches over a stream (a TCP connection).
//!
//! This node acknowledges a message when the application polls it, not when it arrives. This provides backpressure: if
//! the application pauses, the sender fills its window of unacknowledged bytes and then waits. If the windows of
//! many senders together exceed this node's memory, their streams are closed. They can reconnect once there is room.
//!
//! A long message on a slow link may take longer than the stream timeout. While its bytes arrive, this node repeats its
//! last acknowledgement, which tells the sender to keep waiting.
//!
//! A session outlives its stream, so a sender that reconnects can learn which messages were delivered. Every frame
//! contains the session's id. The id is unpredictable, so a recorded stream cannot be replayed into another session.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use bytes::{Buf as _, Bytes};

use super::{OUT_OF_SEQUENCE, PROGRESS_LEN, WINDOW, batch_room};
use crate::context::Context;
use crate::event::{Delivery, EventKind, Sender, StreamFailure};
use crate::hash::Keyed;
use crate::identity::{NodeName, StreamId};
use crate::streams::{Compression, Ending, Role, Streams, type_of};
use crate::time::Instant;
use crate::wire::session::{Batch, BatchAck, Hello, SessionId, Welcome, read_record};
use crate::wire::stream::{StreamError, StreamMessage, put_user_message};
use crate::wire::{Reader, encoded};

/// Maximum number of sessions, as a multiple of `streams_max`. At the limit, the least recently used session without a
/// stream is evicted.
const SESSIONS_PER_STREAM: usize = 8;

/// Bytes added to the length of each buffered batch when it is counted against the window. The sender adds a larger
/// overhead per message, so a correct sender stops before it reaches this node's limit.
const BATCH_OVERHEAD: usize = 64;

/// The stream of a session.
#[derive(Clone, Copy, Debug)]
struct Attachment {
    stream: StreamId,
    ip: IpAddr,
    /// Whether a message from this stream has been delivered. Only then may the stream be evicted. Otherwise, senders
    /// that compete for streams could evict each other forever without delivering anything.
    has_delivered: bool,
    /// Bytes that have arrived and have not yet been counted as progress.
    uncounted: usize,
    /// Time of the last acknowledgement, or of the handshake.
    acknowledged_at: Instant,
    /// Whether an acknowledgement is due even if no further message has been delivered.
    owes_progress: bool,
}

#[derive(Debug)]
struct Session {
    sender: NodeName,
    attachment: Option<Attachment>,
    /// Sequence numbers of the next message to arrive, to be delivered, and to be acknowledged.
    received: u64,
    delivered: u64,
    acknowledged: u64,
    /// The batches that the application has not polled yet. `bytes` is their size, including `BATCH_OVERHEAD`.
    batches: VecDeque<Bytes>,
    bytes: usize,
    active_at: Instant,
}

#[derive(Debug)]
pub(super) struct Sessions {
    by_id: BTreeMap<SessionId, Session>,
    by_stream: BTreeMap<StreamId, SessionId>,
    /// Sessions with messages for the application. They are served round-robin, so that one sender's burst does not
    /// delay other senders.
    ready: VecDeque<SessionId>,
    /// Sessions that may have an acknowledgement to write.
    unacknowledged: BTreeSet<SessionId>,
    ids: Keyed,
    ids_drawn: u64,
}

impl Sessions {
    pub(super) fn new(rng_seed: [u8; 32]) -> Self {
        Self {
            by_id: BTreeMap::new(),
            by_stream: BTreeMap::new(),
            ready: VecDeque::new(),
            unacknowledged: BTreeSet::new(),
            ids: Keyed::new(rng_seed, 13),
            ids_drawn: 0,
        }
    }

    pub(super) fn has_stream(&self, id: StreamId) -> bool {
        self.by_stream.contains_key(&id)
    }

    pub(super) fn on_hello(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        (stream, peer): (StreamId, SocketAddr),
        sender: NodeName,
        hello: Hello,
    ) -> Result<(), StreamError> {
        let known = self.by_id.get(&hello.session).filter(|session| session.sender == sender);
        // Without room, a welcome would only make the sender write bytes that must be discarded. The exception is a
        // sender whose messages have been delivered meanwhile, because it would time out without that news.
        let max = undelivered_max(cx);
        if streams.undelivered() >= max && known.is_none_or(|it| it.delivered <= hello.first) {
            let error = StreamError::BuffersFull { max };
            cx.stats.stream_buffers_full += 1;
            streams.fail(cx, stream, StreamFailure::Answer(error), Ending::Close);
            return Err(error);
        }
        // The sender has abandoned the messages before `first`. It retransmits all later undelivered messages.
        let resumed_at = known.map(|session| session.delivered.max(hello.first));
        let id = if resumed_at.is_some() { hello.session } else { self.draw_id(cx, streams) };
        self.remove(cx, streams, id);
        let next = resumed_at.unwrap_or(0);
        let session = Session {
            sender,
            attachment: Some(Attachment {
                stream,
                ip: peer.ip(),
                has_delivered: false,
                uncounted: 0,
                acknowledged_at: cx.now,
                owes_progress: false,
            }),
            received: next,
            delivered: next,
            acknowledged: next,
            batches: VecDeque::new(),
            bytes: 0,
            active_at: cx.now,
        };
        self.by_id.insert(id, session);
        self.by_stream.insert(stream, id);
        let room = u32::try_from(batch_room(cx)).unwrap_or(u32::MAX);
        let welcome = Welcome { session: id, next, room, is_resumed: resumed_at.is_some() };
        let accepted = streams.accept_duplex(cx, stream, encoded(|bytes| welcome.encode(bytes)));
        accepted.inspect_err(|_| self.close_stream(cx, streams, stream))
    }

    /// Returns the id for a new session. First evicts the oldest disconnected session if it is stale or space is short.
    fn draw_id(&mut self, cx: &mut Context, streams: &mut Streams) -> SessionId {
        let detached = self.by_id.iter().filter(|(_, session)| session.attachment.is_none());
        let oldest = detached.map(|(&id, session)| (session.active_at, id)).min();
        // A sender abandons its messages after one stream timeout, so it will not resume a much older session.
        if let Some((active_at, id)) = oldest
            && (self.by_id.len() >= SESSIONS_PER_STREAM * cx.params.streams_max
                || active_at + cx.params.stream_timeout * 4 <= cx.now)
        {
            self.remove(cx, streams, id);
        }
        self.ids_drawn += 1;
        let parts = [self.ids_drawn, cx.now.as_micros()].map(u64::to_be_bytes);
        SessionId(self.ids.bytes(parts.as_flattened()).max(1))
    }

    fn remove(&mut self, cx: &mut Context, streams: &mut Streams, id: SessionId) {
        let Some(session) = self.by_id.remove(&id) else { return };
        if let Some(Attachment { stream, .. }) = session.attachment {
            self.close_stream(cx, streams, stream);
        }
        streams.remove_undelivered(session.bytes);
        self.ready.retain(|&ready| ready != id);
        self.unacknowledged.remove(&id);
    }

    /// Closes `stream` if it belongs to a session. Messages that have already arrived are still delivered.
    pub(super) fn close_stream(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        stream: StreamId,
    ) {
        let Some(id) = self.by_stream.remove(&stream) else { return };
        streams.close(cx, stream);
        if let Some(session) = self.by_id.get_mut(&id) {
            session.attachment = None;
        }
    }

    /// Closes the least recently used stream that has delivered a message. If `ip` is given, considers only streams
    /// from that address. Returns `false` if no stream qualifies.
    pub(super) fn evict_stream(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        ip: Option<IpAddr>,
    ) -> bool {
        let evictable =
            self.attached().filter(|(_, it)| it.has_delivered && ip.is_none_or(|ip| ip == it.ip));
        let oldest = evictable.map(|(session, it)| (session.active_at, it.stream)).min();
        oldest.map(|(_, stream)| self.close_stream(cx, streams, stream)).is_some()
    }

    fn attached(&self) -> impl Iterator<Item = (&Session, Attachment)> {
        let sessions = self.by_stream.values().filter_map(|id| self.by_id.get(id));
        sessions.filter_map(|session| Some((session, session.attachment?)))
    }

    /// Restarts the stream timeout if `len` further bytes amount to progress. The start of a frame restarts it too, so
    /// that earlier idle time does not count against the frame.
    pub(super) fn on_bytes(
        &mut self,
        cx: &Context,
        stream: StreamId,
        len: usize,
        begins_frame: bool,
    ) {
        let Some(&id) = self.by_stream.get(&stream) else { return };
        let Some(session) = self.by_id.get_mut(&id) else { return };
        let Some(attachment) = &mut session.attachment else { return };
        attachment.uncounted += len;
        if attachment.uncounted >= PROGRESS_LEN {
            (attachment.uncounted, session.active_at) = (0, cx.now);
            // If earlier messages are waiting, the application is the obstacle, and the sender's timeout must run.
            if session.batches.is_empty()
                && attachment.acknowledged_at + cx.params.stream_timeout / 8 <= cx.now
            {
                attachment.owes_progress = true;
                self.unacknowledged.insert(id);
            }
        } else if begins_frame {
            session.active_at = cx.now;
        }
    }

    /// Buffers a received batch for the application. On an error, the caller must close the stream.
    pub(super) fn on_frame(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        stream: StreamId,
        message: &StreamMessage<'_>,
    ) -> Result<(), StreamError> {
        let StreamMessage::User(bytes) = message else {
            return Err(StreamError::UnexpectedAnswer(type_of(message).0));
        };
        let batch = Batch::decode(bytes)?;
        let is_own = self.by_stream.get(&stream) == Some(&batch.session);
        let session =
            self.by_id.get_mut(&batch.session).filter(|it| is_own && it.received == batch.first);
        let session = session.ok_or(OUT_OF_SEQUENCE)?;
        let received = batch.first.checked_add(batch.count).ok_or(OUT_OF_SEQUENCE)?;
        for (held, max) in [(session.bytes, WINDOW), (streams.undelivered(), undelivered_max(cx))] {
            if held >= max {
                cx.stats.stream_buffers_full += 1;
                return Err(StreamError::BuffersFull { max });
            }
        }
        let room = streams.check_buffers(cx, Role::Serve, batch.records.len());
        room.map_err(|max| StreamError::BuffersFull { max })?;
        if session.batches.is_empty() {
            self.ready.push_back(batch.session);
        }
        let cost = batch.records.len() + BATCH_OVERHEAD;
        session.batches.push_back(Bytes::copy_from_slice(batch.records));
        (session.received, session.active_at) = (received, cx.now);
        session.bytes += cost;
        streams.add_undelivered(cost);
        Ok(())
    }

    /// Takes the next message for the application, and counts it as delivered.
    pub(super) fn take_message(
        &mut self,
        cx: &Context,
        streams: &mut Streams,
    ) -> Option<EventKind> {
        let id = self.ready.pop_front()?;
        let session = self.by_id.get_mut(&id)?;
        let records = session.batches.front_mut()?;
        let (channel, payload) = read_record(&mut Reader::new(records)).ok()?;
        let mut cost = Batch::RECORD_OVERHEAD + payload.len();
        // Copy the payload, so that an application that keeps it does not keep the whole batch in memory.
        let payload = Bytes::copy_from_slice(payload);
        records.advance(cost);
        if records.is_empty() {
            session.batches.pop_front();
            cost += BATCH_OVERHEAD;
        }
        if !session.batches.is_empty() {
            self.ready.push_back(id);
        }
        session.bytes -= cost;
        streams.remove_undelivered(cost);
        session.delivered += 1;
        session.active_at = cx.now;
        if let Some(attachment) = &mut session.attachment {
            attachment.has_delivered = true;
        }
        self.unacknowledged.insert(id);
        let from = Sender::Member(session.sender.clone());
        Some(EventKind::Message { from, channel, payload, delivery: Delivery::Reliable })
    }

    pub(super) fn on_written(&mut self, stream: StreamId) {
        self.unacknowledged.extend(self.by_stream.get(&stream));
    }

    /// Acknowledges all delivered messages, with one frame for each session whose stream is not busy.
    pub(super) fn write_acks(&mut self, cx: &mut Context, streams: &mut Streams) {
        while let Some(id) = self.unacknowledged.pop_first() {
            let Some(session) = self.by_id.get_mut(&id) else { continue };
            let Some(attachment) = &mut session.attachment else { continue };
            let stream = attachment.stream;
            let is_due = attachment.owes_progress || session.acknowledged != session.delivered;
            if !is_due || streams.is_writing(stream) {
                continue;
            }
            (attachment.owes_progress, attachment.acknowledged_at) = (false, cx.now);
            session.acknowledged = session.delivered;
            let ack =
                encoded(|bytes| BatchAck { session: id, next: session.delivered }.encode(bytes));
            let ack = encoded(|bytes| put_user_message(bytes, &ack));
            if let Err(error) = streams.write_frame(cx, stream, ack, Compression::Never) {
                streams.fail(cx, stream, StreamFailure::Answer(error), Ending::Close);
                self.close_stream(cx, streams, stream);
            }
        }
    }

    /// Returns whether the acknowledgement of a delivered message has not been written completely yet.
    pub(super) fn owes_ack(&self, streams: &Streams) -> bool {
        self.attached().any(|(session, attachment)| {
            session.acknowledged != session.delivered || streams.is_writing(attachment.stream)
        })
    }

    pub(super) fn deadline(&self, cx: &Context) -> Option<Instant> {
        self.attached().map(|(session, _)| session.active_at + cx.params.stream_timeout).min()
    }

    /// Closes the streams that have been idle for the stream timeout. Receiving a frame, receiving `PROGRESS_LEN`
    /// bytes of a frame, and delivering a message count as activity.
    pub(super) fn close_silent_streams(&mut self, cx: &mut Context, streams: &mut Streams) {
        let silent =
            self.attached().filter(|(it, _)| it.active_at + cx.params.stream_timeout <= cx.now);
        for stream in silent.map(|(_, attachment)| attachment.stream).collect::<Vec<_>>() {
            streams.fail(cx, stream, StreamFailure::TimedOut, Ending::Close);
            self.close_stream(cx, streams, stream);
        }
    }

    pub(super) fn postpone(&mut self, by: Duration) {
        self.by_id.values_mut().for_each(|session| session.active_at += by);
    }

    pub(super) fn check(&self, streams: &Streams) {
        assert_eq!(self.attached().count(), self.by_stream.len(), "each stream has its session");
        assert!(self.by_stream.keys().all(|&id| streams.is_duplex(id)), "their streams are open");
        let ready = self.ready.iter().map(|id| self.by_id[id].bytes);
        assert_eq!(
            ready.sum::<usize>(),
            streams.undelivered(),
            "the bytes of waiting batches are counted"
        );
    }
}

/// Returns the limit in bytes on the undelivered messages of all sessions. It is half of the stream buffers, so that a
/// paused application cannot block push/pulls.
fn undelivered_max(cx: &Context) -> usize {
    cx.params.stream_buffers_max / 2
}
