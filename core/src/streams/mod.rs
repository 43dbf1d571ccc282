//! The node's streams, such as TCP connections, with their buffers and limits (`docs/reference/protocol.md#streams`).
//!
//! The node opens no sockets itself. It asks its runtime to connect, write and close, and the runtime reports back with
//! a [`StreamInput`]. Streams carry push/pull exchanges, fallback probes, broadcasts that exceed a datagram, reliable
//! direct messages, and tunnels. Most streams carry one request and its answer, and pass through these phases:
//!
//! ```text
//! we dial:    Connecting ─► Writing ─► Waiting ─► merged, closed
//! they dial:  Reading ─► (AwaitingVerdict ─►) Writing ─► closed
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `mod` | inputs of streams, whole messages, refusals and failures |
//! | `open` | the table of open streams, with their buffers |
//! | `displacement` | the unfinished requests that are closed when other streams need room |
//! | `duplex` | streams that stay open and carry frames in both directions |
//!
//! `AwaitingVerdict` occurs only if the application must approve the peer's push/pull. A closed stream is forgotten at
//! once, so later input for it is rejected as unknown.

mod displacement;
mod duplex;
mod open;

use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use bytes::Bytes;

use crate::context::Context;
use crate::errors::SendError;
use crate::event::{EventKind, StreamFailure};
use crate::identity::StreamId;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::outbox::Intent;
use crate::packing::Label;
use crate::wire::message::{MessageType, Refusal, UserHeader};
use crate::wire::stream::{
    Inbox, Progress, StreamError, StreamMessage, USER_MESSAGE_MAX, put_user_message,
};
use crate::wire::{encoded, encoded_len};
pub(crate) use duplex::Compression;
pub(crate) use open::{ExchangePurpose, Role, Streams, UserState};
use open::{Phase, served_share};

/// Minimum interval between two events that report a peer with the wrong label or encryption.
const STRANGER_REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// An event on a stream.
#[derive(Clone, Copy, Debug)]
pub enum StreamInput<'a> {
    /// The stream that we asked for is open.
    Connected,
    /// Bytes were received. They may be split into chunks at any point, and an answer may come before the
    /// [`Written`](Self::Written) of its request.
    Bytes(&'a [u8]),
    /// The bytes of the last [`Output::Write`](crate::Output::Write) have been written to the socket.
    Written,
    /// The peer will send no more. We may still write.
    Closed,
    /// The stream could not be opened, or has broken. The node forgets the stream without emitting an
    /// [`Output::Close`](crate::Output::Close).
    Failed,
}

/// The consequence of an input on a stream, for the node to act on.
#[derive(Debug)]
pub(crate) enum StreamOutcome {
    /// Nothing is left to do.
    Handled,
    /// The stream for a push/pull has connected. The node must now write its request.
    ExchangeOpened { peer: SocketAddr, purpose: ExchangePurpose, sent: UserState },
    /// A whole message has arrived; [`Streams::take_message`] returns it.
    MessageComplete,
    /// The network reported the stream as broken.
    Broken(Option<FailedStream>),
    /// The peer's bytes were rejected. The second field is `None` if the stream is unknown, or stays open to send an
    /// error message.
    Refused(StreamError, Option<FailedStream>),
}

/// A stream that has ended without success.
#[derive(Debug)]
pub(crate) struct FailedStream {
    pub(crate) peer: SocketAddr,
    pub(crate) role: Role,
    pub(crate) failure: StreamFailure,
}

impl Streams {
    /// Sends a broadcast payload to a member over a new stream.
    ///
    /// The member sends no acknowledgement. If the stream fails, the broadcast protocol repairs the loss later.
    pub(crate) fn send_reliably(
        &mut self,
        cx: &mut Context,
        table: &Table,
        to: MemberId,
        message: &Bytes,
    ) -> Result<(), SendError> {
        let addr = table.get(to).map(|record| record.addr.socket_addr());
        let addr = addr.ok_or(SendError::UnknownMember)?;
        let message = encoded(|bytes| put_user_message(bytes, message));
        let outgoing = cx.frame_request(message);
        self.check_buffers(cx, Role::Message, outgoing.len())
            .map_err(|max| SendError::BuffersFull { max })?;
        let stream = self.dial(cx, addr, Role::Message, outgoing);
        stream.map(drop).ok_or(SendError::TooManyStreams)
    }

    // ── Inputs ──────────────────────────────────────────────────────────────────────────────────

    /// Applies an input to a stream.
    pub(crate) fn on_input(
        &mut self,
        cx: &mut Context,
        id: StreamId,
        input: StreamInput<'_>,
    ) -> StreamOutcome {
        let Some(stream) = self.open.get(&id) else {
            return StreamOutcome::Refused(StreamError::UnknownStream, None);
        };
        match (input, stream.phase) {
            (StreamInput::Connected, Phase::Connecting) => {
                if let Role::PushPull { purpose, sent } = stream.role {
                    return StreamOutcome::ExchangeOpened { peer: stream.peer, purpose, sent };
                }
                self.start_writing(cx, id);
            }
            (StreamInput::Bytes(bytes), _) if stream.expects_bytes() => {
                match self.on_bytes(cx, id, bytes) {
                    Ok(Progress::Incomplete) => {}
                    Ok(Progress::Complete) => return StreamOutcome::MessageComplete,
                    Err(error) => return StreamOutcome::Refused(error, self.refuse(cx, id, error)),
                }
            }
            (StreamInput::Written, Phase::Writing) => self.on_written(cx, id),
            (StreamInput::Closed, Phase::Reading) if stream.inbox.is_empty() => {
                self.close(cx, id);
            }
            (StreamInput::Closed, _) if stream.expects_bytes() => {
                let failure = match stream.inbox.is_empty() {
                    true => StreamFailure::HungUp,
                    false => StreamFailure::Answer(StreamError::Unfinished),
                };
                let failed = self.fail(cx, id, failure, Ending::Close);
                return StreamOutcome::Refused(StreamError::Unfinished, failed);
            }
            (StreamInput::Failed, _) => {
                return StreamOutcome::Broken(self.fail(
                    cx,
                    id,
                    StreamFailure::Connection,
                    Ending::Gone,
                ));
            }
            // Ignore other inputs, such as extra bytes after a request, or a half-close while we write the answer.
            (_, _) => {}
        }
        StreamOutcome::Handled
    }

    /// Takes the inbox with a complete message out of a stream, and returns it with the stream's peer and role.
    ///
    /// The decoded message borrows from the inbox. Moving the inbox out lets its handler mutate the node.
    pub(crate) fn take_message(&mut self, id: StreamId) -> Option<(SocketAddr, Role, Inbox)> {
        let stream = self.open.get_mut(&id)?;
        let inbox = core::mem::replace(&mut stream.inbox, Inbox::for_response(0));
        self.buffered -= inbox.len();
        Some((stream.peer, stream.role, inbox))
    }

    /// Keeps a peer's stream open while the application is asked about its request, which takes at most `timeout`.
    pub(crate) fn await_verdict(&mut self, cx: &Context, id: StreamId, timeout: Duration) {
        let Some(stream) = self.open.get_mut(&id) else { return };
        stream.phase = Phase::AwaitingVerdict;
        // Allow the full time for the verdict, plus the usual time for writing the answer.
        stream.deadline = cx.now + timeout + cx.params.stream_timeout;
    }

    /// Answers a peer's request. If the buffers have no room for the answer, the stream fails.
    pub(crate) fn write_answer(
        &mut self,
        cx: &mut Context,
        id: StreamId,
        message: Vec<u8>,
    ) -> Result<(), StreamError> {
        let Some(stream) = self.open.get(&id) else { return Ok(()) };
        let answer = cx.packing.answer(&cx.params, stream.label, message);
        let written = self.write_all(cx, id, answer);
        if let Err(error) = written {
            self.fail(cx, id, StreamFailure::Answer(error), Ending::Close);
        }
        written
    }

    /// Writes a whole message, if the buffers have room for it. On an error the caller must end the stream.
    pub(crate) fn write_all(
        &mut self,
        cx: &mut Context,
        id: StreamId,
        bytes: Vec<u8>,
    ) -> Result<(), StreamError> {
        let Some(stream) = self.open.get(&id) else { return Ok(()) };
        self.check_buffers(cx, stream.role, bytes.len())
            .map_err(|max| StreamError::BuffersFull { max })?;
        self.set_outgoing(id, bytes);
        self.start_writing(cx, id);
        Ok(())
    }

    /// Checks that `more` bytes fit into the buffer limit for a stream of this role. Returns that limit as the error.
    ///
    /// If the buffers are full, larger unfinished requests of peers are closed to make room.
    pub(crate) fn check_buffers(
        &mut self,
        cx: &mut Context,
        role: Role,
        more: usize,
    ) -> Result<(), usize> {
        self.make_room(cx, role, None, more)
    }

    /// Implements [`check_buffers`](Self::check_buffers). `receiver` is the stream on which the bytes have arrived.
    fn make_room(
        &mut self,
        cx: &mut Context,
        role: Role,
        receiver: Option<StreamId>,
        more: usize,
    ) -> Result<(), usize> {
        let all = cx.params.stream_buffers_max;
        loop {
            let needed = self.buffered + self.held + self.undelivered + more;
            let mut max = all;
            if role == Role::Serve && needed > served_share(all) {
                // Peers get their share of what our own messages leave. A few large ones would otherwise lock all peers out.
                let own = self.open.values().filter(|stream| stream.role == Role::Message);
                let own = own.map(|stream| stream.outgoing.len()).sum::<usize>().min(all);
                max = own + served_share(all - own);
            }
            let shortage = needed.saturating_sub(max);
            if shortage == 0 {
                return Ok(());
            }
            cx.stats.stream_buffers_full += 1;
            if !self.displace_for_bytes(cx, receiver, more, shortage) {
                return Err(max);
            }
        }
    }

    fn on_bytes(
        &mut self,
        cx: &mut Context,
        id: StreamId,
        bytes: &[u8],
    ) -> Result<Progress, StreamError> {
        let stream = self.open.get(&id).ok_or(StreamError::UnknownStream)?;
        let room = self.make_room(cx, stream.role, Some(id), bytes.len());
        let stream = self.open.get_mut(&id).ok_or(StreamError::UnknownStream)?;
        let before = stream.inbox.len();
        if stream.role == Role::Serve && before == 0 && stream.framing.is_none() {
            stream.label = Label::received(&cx.params, bytes);
        }
        let protection = cx.packing.protection(&cx.params, stream.label);
        let progress = match room {
            Ok(()) => stream.inbox.push(bytes, protection),
            Err(max) => Err(StreamError::BuffersFull { max }),
        };
        // Recompute the total, because the inbox can also shrink, for example when it decrypts a message.
        self.buffered = self.buffered - before + stream.inbox.len();
        progress
    }

    // ── Ending ──────────────────────────────────────────────────────────────────────────────────

    /// Rejects the bytes that a peer has sent.
    ///
    /// As in memberlist, the peer gets an error message if its request could not be decrypted or decompressed. In all
    /// other cases the stream is just closed, and is returned as failed.
    pub(crate) fn refuse(
        &mut self,
        cx: &mut Context,
        id: StreamId,
        error: StreamError,
    ) -> Option<FailedStream> {
        let served = self.open.get(&id).is_some_and(|stream| stream.role == Role::Serve);
        if matches!(error, StreamError::Sealed(_)) {
            cx.count_undecryptable();
        }
        if served {
            self.report_stranger(cx, id, error);
        }
        let should_answer = matches!(
            error,
            StreamError::Encrypted
                | StreamError::Plaintext
                | StreamError::Sealed(_)
                | StreamError::Compressed(_)
        );
        if !served || !should_answer {
            return self.fail(cx, id, StreamFailure::Answer(error), Ending::Close);
        }
        self.send_refusal(cx, id, &error.to_string());
        None
    }

    /// Emits a rate-limited event about a request with the wrong label or encryption.
    ///
    /// Without the event, only the requesting node would show a sign of the misconfiguration.
    fn report_stranger(&mut self, cx: &mut Context, id: StreamId, reason: StreamError) {
        let is_strange = matches!(
            reason,
            StreamError::LabelMismatch
                | StreamError::Encrypted
                | StreamError::Plaintext
                | StreamError::Sealed(_)
        );
        let reported_at = self.stranger_reported_at;
        let due = reported_at.is_none_or(|at| at + STRANGER_REPORT_INTERVAL <= cx.now);
        let Some(stream) = self.open.get(&id).filter(|_| is_strange && due) else { return };
        let from = stream.peer;
        self.stranger_reported_at = Some(cx.now);
        cx.emit(EventKind::StrangerRefused { from, reason });
    }

    /// Answers a peer's request with an error.
    pub(crate) fn send_refusal(&mut self, cx: &mut Context, id: StreamId, why: &str) {
        let refusal = Refusal { error: why.as_bytes().into() };
        let answer = encoded(|bytes| refusal.encode(bytes));
        if self.write_answer(cx, id, answer).is_ok() {
            cx.stats.streams_failed += 1;
        }
    }

    /// Removes a failed stream. If this node opened the stream, the caller must pass the result to membership.
    pub(crate) fn fail(
        &mut self,
        cx: &mut Context,
        id: StreamId,
        failure: StreamFailure,
        ending: Ending,
    ) -> Option<FailedStream> {
        let stream = self.remove(id)?;
        cx.stats.streams_failed += 1;
        if ending == Ending::Close {
            cx.intend(Intent::Close { stream: id });
        }
        Some(FailedStream { peer: stream.peer, role: stream.role, failure })
    }
}

/// Whether the runtime must still be told to close a failed stream (`Close`), or has already dropped it (`Gone`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Close,
    Gone,
}

/// Returns the maximum length of a message that a peer accepts over a stream, assuming that it has our limits.
pub(crate) fn stream_room(cx: &Context) -> usize {
    let params = &cx.params;
    let bytes_max = params.stream_message_max.min(served_share(params.stream_buffers_max));
    cx.packing.stream_room(params, bytes_max)
}

/// Maximum payload length of a user message that peers take over a stream.
pub(crate) fn user_message_max(cx: &Context) -> usize {
    let max = USER_MESSAGE_MAX as usize;
    let header = encoded_len(|sink| UserHeader { len: USER_MESSAGE_MAX }.encode(sink));
    max.min(stream_room(cx) - header)
}

/// Returns the type byte of a message.
pub(crate) const fn type_of(message: &StreamMessage<'_>) -> MessageType {
    match message {
        StreamMessage::Ping(_) => MessageType::PING,
        StreamMessage::Ack(_) => MessageType::ACK,
        StreamMessage::PushPull(_) => MessageType::PUSH_PULL,
        StreamMessage::User(_) => MessageType::USER,
        StreamMessage::Refusal(_) => MessageType::ERR,
    }
}
