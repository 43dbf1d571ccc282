//! Tells a client that has only closed its sending side from a client that has gone.
//!
//! Client A sends a request and half-closes, as `nc -N` does. Client B sends a blocking query and is killed. The server
//! reads the same end of input from both, but A expects its response, while B's query would hold a connection for ten
//! minutes. Only sending data shows the difference: A's system accepts the data, and B's system resets the connection.
//!
//! Every response begins with the same bytes, whatever its status. So if a request is still unanswered a second after the
//! end of input, the server sends the first of these bytes early, as a probe, and leaves it out of the response later. A
//! receives an ordinary response, and B's request is cancelled when the reset arrives. Further probes follow at doubling
//! intervals, in case A goes later. After the last probe, TCP's keepalive causes the reset.

use core::pin::Pin;
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::io::{self, IoSlice};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::AnyStream;
use super::handshake::is_reset;
use crate::connection_limit::ConnectionSlot;

/// The bytes with which every response begins. Each of them can serve as one probe.
const RESPONSE_START: &[u8] = b"HTTP/1.";
/// Interval at which a connection is checked for a reset, once its input has ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Number of checks before the first probe. Most responses are ready earlier, and are then sent in one piece.
const CHECKS_BEFORE_PROBE: u32 = 4;

/// A connection that is watched for the end of its input while a request waits for its response. The HTTP library reads
/// and writes through a shared reference, and [`client_gone`](Self::client_gone) watches in the same task.
pub(super) struct WatchedStream<'a>(Mutex<StreamState<'a>>);

struct StreamState<'a> {
    stream: &'a mut Box<dyn AnyStream>,
    /// A byte that the watcher has read, and that the HTTP library has yet to receive.
    peeked: Option<u8>,
    has_input_ended: bool,
    /// Set while the HTTP library has unsent output. A probe would then land in the middle of an earlier response.
    is_writing: bool,
    /// Number of bytes of the next response that were already sent as probes.
    probes_sent: usize,
    /// Number of checks since the last output of the HTTP library.
    checks: u32,
    next_check: Option<Pin<Box<Sleep>>>,
}

impl<'a> WatchedStream<'a> {
    pub(super) const fn new(stream: &'a mut Box<dyn AnyStream>) -> Self {
        Self(Mutex::new(StreamState {
            stream,
            peeked: None,
            has_input_ended: false,
            is_writing: false,
            probes_sent: 0,
            checks: 0,
            next_check: None,
        }))
    }

    fn lock(&self) -> MutexGuard<'_, StreamState<'a>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Completes when the client of an unanswered request has gone. The caller must poll this future after each poll of
    /// the HTTP connection, because nothing else wakes it when a request begins.
    pub(super) async fn client_gone(&self, slot: &ConnectionSlot) {
        let watch = |context: &mut Context<'_>| {
            if slot.is_active() { self.lock().poll_gone(context, slot) } else { Poll::Pending }
        };
        core::future::poll_fn(watch).await;
    }
}

impl StreamState<'_> {
    fn poll_gone(&mut self, context: &mut Context<'_>, slot: &ConnectionSlot) -> Poll<()> {
        if !self.has_input_ended && self.peeked.is_none() {
            let mut byte = [0];
            let mut buffer = ReadBuf::new(&mut byte);
            if ready!(self.poll_read_stream(context, &mut buffer)).is_err() {
                return Poll::Ready(());
            }
            self.peeked = buffer.filled().first().copied();
            // The HTTP library may be waiting for this input, as part of a body.
            context.waker().wake_by_ref();
        }
        if !self.has_input_ended {
            return Poll::Pending;
        }
        if self.checks == 0 {
            // The client has probably gone, so its connection must not keep a new client out.
            slot.allow_eviction();
        }
        loop {
            let timer = self.next_check.get_or_insert_with(|| Box::pin(sleep(CHECK_INTERVAL)));
            ready!(timer.as_mut().poll(context));
            (self.next_check, self.checks) = (None, self.checks.saturating_add(1));
            if is_reset(self.stream, context) || self.probe_if_due(context).is_err() {
                return Poll::Ready(());
            }
        }
    }

    /// Sends the next byte of the response if it is time for a probe. If the socket is full, the next check tries again.
    fn probe_if_due(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let is_due = !self.is_writing && self.checks >= CHECKS_BEFORE_PROBE << self.probes_sent;
        let Some(&byte) = RESPONSE_START.get(self.probes_sent).filter(|_| is_due) else {
            return Ok(());
        };
        if let Poll::Ready(len) = Pin::new(&mut *self.stream).poll_write(context, &[byte])? {
            self.probes_sent += len;
            let _ = Pin::new(&mut *self.stream).poll_flush(context)?;
        }
        Ok(())
    }

    fn poll_read_stream(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        match ready!(Pin::new(&mut *self.stream).poll_read(context, buffer)) {
            // Many TLS clients close without `close_notify`. That is harmless, because a request specifies its length.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
            result => result?,
        }
        self.has_input_ended |= room > 0 && buffer.remaining() == room;
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for &WatchedStream<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.lock();
        match state.peeked.take_if(|_| buffer.remaining() > 0) {
            Some(byte) => {
                buffer.put_slice(&[byte]);
                // The watcher peeks after each piece of a body, so a long body would otherwise arrive byte by byte. If
                // this read fails, the next read reports the end of the connection.
                let _ = state.poll_read_stream(context, buffer);
            }
            None if state.has_input_ended => {}
            None => return state.poll_read_stream(context, buffer),
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for &WatchedStream<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.lock();
        (state.is_writing, state.checks) = (true, 0);
        if state.probes_sent > 0 {
            // The client already has these bytes, so they only count as written.
            let skipped = state.probes_sent.min(pieces.iter().map(|piece| piece.len()).sum());
            state.probes_sent -= skipped;
            return Poll::Ready(Ok(skipped));
        }
        Pin::new(&mut *state.stream).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.lock().stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.lock();
        state.is_writing = false;
        Pin::new(&mut *state.stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.lock().stream).poll_shutdown(context)
    }
}
