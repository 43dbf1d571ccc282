//! Connections and request bodies that account for the memory of each client.

use core::fmt;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::io::{self, IoSlice};
use std::sync::{Arc, OnceLock};

use axum::body::{Body, Bytes, HttpBody};
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use hyper::body::{Buf as _, Frame, Incoming, SizeHint};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::connection_limit::ConnectionSlot;
use crate::error_texts;

/// Maximum time for the body of a request.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// Reason for an error response of the server itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestError {
    Timeout,
    OutOfMemory,
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Timeout => "the body took longer than a minute: send less at a time",
            Self::OutOfMemory => {
                "too much is being sent at once: try again in a moment, or send and ask for fewer values at a time"
            }
        })
    }
}

impl IntoResponse for RequestError {
    fn into_response(self) -> Response {
        let status = match self {
            Self::Timeout => StatusCode::REQUEST_TIMEOUT,
            Self::OutOfMemory => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, format!("{self}\n")).into_response()
    }
}

impl core::error::Error for RequestError {}

/// Maximum length in bytes of a single read. Each read that fills the HTTP server's buffer doubles the buffer for the
/// rest of the connection.
const READ_LEN_MAX: usize = 16 << 10;

/// A connection that accounts for received and sent bytes. It also adds [texts](error_texts) to error responses without
/// a body.
pub(crate) struct MeasuredStream<S> {
    stream: S,
    slot: Arc<ConnectionSlot>,
    /// Whether the last operation was a read: the next write begins a response.
    starts_response: bool,
    /// Unsent rest of an error response with an added text.
    error_response: Bytes,
}

impl<S> MeasuredStream<S> {
    pub(crate) const fn new(stream: S, slot: Arc<ConnectionSlot>) -> Self {
        Self { stream, slot, starts_response: false, error_response: Bytes::new() }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MeasuredStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let len = buffer.remaining().min(READ_LEN_MAX);
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(len));
        ready!(Pin::new(&mut self.stream).poll_read(context, &mut part))?;
        let read = part.filled().len();
        buffer.advance(read);
        self.starts_response |= read > 0;
        let has_room = self.slot.add_received(read);
        Poll::Ready(if has_room {
            Ok(())
        } else {
            Err(io::Error::other(RequestError::OutOfMemory))
        })
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MeasuredStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if core::mem::take(&mut self.starts_response) {
            self.error_response = error_texts::add_text(pieces).unwrap_or_default();
        }
        if self.error_response.is_empty() {
            let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, pieces))?;
            self.slot.on_sent(written);
            return Poll::Ready(Ok(written));
        }
        while !self.error_response.is_empty() {
            let Self { stream, error_response, .. } = &mut *self;
            match ready!(Pin::new(stream).poll_write(context, error_response))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => error_response.advance(written),
            }
        }
        Poll::Ready(Ok(pieces.iter().map(|piece| piece.len()).sum()))
    }

    /// Otherwise, the HTTP server would copy each response into a buffer that lasts as long as the connection.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Minimum length in bytes of a piece that is passed on, except for the last.
const PIECE_LEN: usize = 16 << 10;

/// A request body with a timeout and accounted memory.
///
/// The pieces are copies: received pieces share the whole buffer into which they were read, so a client that sends byte
/// by byte would take a thousand times the accounted memory.
pub(crate) struct MeasuredBody {
    body: Incoming,
    slot: Arc<ConnectionSlot>,
    timeout: Pin<Box<Sleep>>,
    error: Arc<OnceLock<RequestError>>,
    /// Received bytes that are too few to be passed on.
    buffered: Vec<u8>,
}

impl MeasuredBody {
    /// Wraps the body of a request. If the body fails, the second value contains the reason.
    pub(crate) fn of(
        request: Request<Incoming>,
        slot: &Arc<ConnectionSlot>,
    ) -> (Request<Body>, Arc<OnceLock<RequestError>>) {
        let error = Arc::default();
        if request.body().is_end_stream() {
            return (request.map(|_| Body::empty()), error);
        }
        let measure = |body| {
            let (slot, timeout) = (Arc::clone(slot), Box::pin(sleep(BODY_TIMEOUT)));
            let error = Arc::clone(&error);
            Body::new(Self { body, slot, timeout, error, buffered: Vec::new() })
        };
        (request.map(measure), error)
    }

    fn fail(&self, error: RequestError) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let _ = self.error.set(error);
        Poll::Ready(Some(Err(axum::Error::new(error))))
    }

    fn take_piece(&mut self) -> Option<Result<Frame<Bytes>, axum::Error>> {
        let piece = core::mem::take(&mut self.buffered).into_boxed_slice();
        (!piece.is_empty()).then(|| Ok(Frame::data(piece.into())))
    }
}

impl HttpBody for MeasuredBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        loop {
            match Pin::new(&mut self.body).poll_frame(context) {
                Poll::Ready(Some(Ok(_))) if self.slot.is_refused() => {
                    return self.fail(RequestError::OutOfMemory);
                }
                Poll::Ready(Some(Ok(frame))) => {
                    // Trailers are ignored.
                    let data = frame.into_data().unwrap_or_default();
                    self.buffered.extend_from_slice(&data);
                    if self.buffered.len() >= PIECE_LEN {
                        return Poll::Ready(self.take_piece());
                    }
                }
                Poll::Ready(Some(Err(error))) => {
                    return Poll::Ready(Some(Err(axum::Error::new(error))));
                }
                Poll::Ready(None) => return Poll::Ready(self.take_piece()),
                Poll::Pending if self.timeout.as_mut().poll(context).is_ready() => {
                    return self.fail(RequestError::Timeout);
                }
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.buffered.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let (buffered, mut hint) = (self.buffered.len() as u64, self.body.size_hint());
        if let Some(upper) = hint.upper() {
            hint.set_upper(upper + buffered);
        }
        hint.set_lower(hint.lower() + buffered);
        hint
    }
}
