//! Moves bytes between the socket of one Redis client and that client's [`Session`].
//!
//! The session holds the protocol state of the connection, including its input and output buffers, but does no I/O.
//! (It is unrelated to the sessions that hold locks.) A [`Connection`] does the I/O for the session. The connection
//! also delivers pub/sub messages, and reports the size of the client's buffers, because all clients of a server share
//! one memory limit.

use std::io;

use kv_common::access::RedisCaller;
use kv_common::client_memory::EVICTION_ERROR;
use rumormill_redis::session::Session;
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf, split,
};
use tokio::time::timeout;

use super::message_queue::{MessageReceiver, ReceivedMessage};
use super::{LINGER_TIMEOUT, SharedState};

/// Maximum number of bytes that one read takes from the socket.
const READ_LEN: usize = 16 << 10;

/// A byte stream, with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Stream for T {}

/// The socket of one Redis client, together with the queue of pub/sub messages for that client.
pub(super) struct Connection<'a> {
    shared: &'a SharedState,
    reader: ReadHalf<Box<dyn Stream>>,
    writer: WriteHalf<Box<dyn Stream>>,
    /// Pub/sub messages that have not been copied into the session's output yet.
    messages: MessageReceiver,
    /// The client's identity, which determines its permissions.
    pub(super) caller: RedisCaller,
    buffer: Vec<u8>,
    /// Set while the TLS layer may hold bytes that still need a flush.
    has_unsent: bool,
    /// Total size in bytes of the commands that are being executed. It counts towards the client's memory use.
    pub(super) in_flight_len: usize,
    /// The client's memory use in bytes, as last reported. Queued pub/sub messages are counted separately.
    counted_memory: usize,
}

impl<'a> Connection<'a> {
    pub(super) fn new(
        stream: Box<dyn Stream>,
        messages: MessageReceiver,
        caller: RedisCaller,
        shared: &'a SharedState,
    ) -> Self {
        let (reader, writer) = split(stream);
        let buffer = vec![0; READ_LEN];
        Self {
            shared,
            reader,
            writer,
            messages,
            caller,
            buffer,
            has_unsent: false,
            in_flight_len: 0,
            counted_memory: 0,
        }
    }

    /// Waits for one I/O event and handles it. Call this in a loop to keep the connection going.
    ///
    /// An event is a completed read or write, a pub/sub message, or the expiry of one of the session's timers. Returns
    /// `false` if the connection has ended or the client's access token was revoked. This method is cancel safe.
    pub(super) async fn drive_io(&mut self, session: &mut Session) -> bool {
        if self.caller.is_revoked() {
            return false;
        }
        while !session.must_read(false)
            && let Some(received) = self.messages.try_recv()
        {
            self.push(received, session);
        }
        let is_memory_low = self.shared.is_memory_low();
        let timer = session.update_timers(self.shared.now_ms(), is_memory_low);
        let has_output = !session.output().is_empty();
        let is_sending = has_output || self.has_unsent;
        if session.is_aborted() || !is_sending && (session.is_finished() || session.is_refused()) {
            return false;
        }
        tokio::select! {
            biased;
            sent = send(&mut self.writer, session.output()), if is_sending => match sent {
                Ok(0) if !has_output => self.has_unsent = false,
                Ok(len @ 1..) => {
                    self.has_unsent = self.shared.tls.is_some();
                    session.on_sent(len);
                    self.update_memory(session);
                }
                _ => return false,
            },
            read = self.reader.read(&mut self.buffer), if session.wants_input(is_memory_low) => match read {
                Ok(len) => {
                    session.receive(&self.buffer[..len]);
                    self.update_memory(session);
                }
                // Many TLS clients half-close the connection without sending `close_notify`, and still expect their
                // replies. We therefore treat this error as a normal end of input.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => session.receive(&[]),
                Err(_) => return false,
            },
            message = self.messages.recv(!has_output) => match message {
                Some(received) => self.push(received, session),
                None => return false,
            },
            () = self.shared.sleep_until(timer.unwrap_or_default()), if timer.is_some() => {}
            () = self.caller.wait_until_revoked() => return false,
        }
        true
    }

    /// Closes the connection. If the session ended with an error, the client first gets time to read that error.
    pub(super) async fn close(mut self, session: &Session) {
        // The client may have disconnected already.
        let _ = self.writer.shutdown().await;
        if session.is_refused() {
            // Closing a socket that has unread input sends a TCP reset, and the reset could discard our error reply
            // before the client reads it. We therefore drain the input until the client closes or the timeout expires.
            let discard =
                async { while matches!(self.reader.read(&mut self.buffer).await, Ok(1..)) {} };
            let _ = timeout(LINGER_TIMEOUT, discard).await;
        }
    }

    /// Moves all queued pub/sub messages into the session's output.
    pub(super) fn flush_messages(&mut self, session: &mut Session) {
        while let Some(received) = self.messages.try_recv() {
            self.push(received, session);
        }
    }

    /// Accounts for a pub/sub message that has left the queue, and appends the message to the session's output if the
    /// client has permission to receive it.
    fn push(
        &self,
        ReceivedMessage { message, memory: [before, after] }: ReceivedMessage,
        session: &mut Session,
    ) {
        self.shared.count_memory(session.client, before, after);
        if self.caller.may_receive(&message) {
            session.push(&message);
        }
    }

    /// Reports the client's current memory use, and enforces the memory limit that all clients share.
    ///
    /// If this client's use has grown and the total exceeds the limit, the clients that use the most memory are
    /// evicted. This client may be among them.
    pub(super) fn update_memory(&mut self, session: &mut Session) {
        let now = session.memory() + self.in_flight_len;
        let before = core::mem::replace(&mut self.counted_memory, now);
        let has_grown = self.shared.count_memory(session.client, before, now);
        if has_grown && self.shared.evict(Some(session.client)) {
            session.evict(EVICTION_ERROR);
        }
    }
}

/// Writes some of `bytes`, and returns how many were written. If `bytes` is empty, flushes the TLS layer and returns 0.
async fn send(writer: &mut WriteHalf<Box<dyn Stream>>, bytes: &[u8]) -> io::Result<usize> {
    if bytes.is_empty() { writer.flush().await.map(|()| 0) } else { writer.write(bytes).await }
}
