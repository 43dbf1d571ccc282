//! An encrypted byte stream from a node to the HTTP port of a cell's server.
//!
//! ```text
//! node:    greeting [16]  |  Noise's first message [48]  |  proof [49]  |  frames
//! server:  Noise's second message [48]  |  frames
//! frame   := length (16 bits) | Noise's transport message
//! ```
//!
//! The stream hides requests from the network, and shows the node that the server has the gossip key. The stream gives
//! the node no rights, because the server judges each request as if it had arrived in clear. Unlike a connection between
//! servers, the stream therefore sends no further proofs when the keys are rotated. The node reuses a connection for only
//! half a minute, and each new handshake takes the current keys.
//!
//! Both ends encrypt and decrypt in the task that runs HTTP, so a short request needs no more system calls than in clear.

use core::cell::RefCell;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::io::{self, IoSlice};

use rumormill::Key;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};

use super::{Initiator, Session, TAG_LEN, respond};

/// The first bytes that a node sends. Neither HTTP nor TLS begins with a zero byte. The line ends make any other HTTP
/// server refuse the greeting at once, instead of waiting for the rest of a request.
const GREETING: [u8; 16] = *b"\0rumormill 1\r\n\r\n";
/// The first byte of a [`NoiseStream`], by which a server tells the stream from HTTP in clear.
pub const FIRST_BYTE: u8 = GREETING[0];
/// Noise's prologue, which keeps a handshake from being diverted to the port for other servers.
const PROLOGUE: &[u8] = b"rumormill noise1 http";
/// Number of bytes in which a frame gives its length.
const HEADER_LEN: usize = 2;
/// Maximum length of a frame in bytes, with its header. As in TLS, frames are short, because a stream whose reader has
/// paused must keep the rest of a frame.
const FRAME_MAX: usize = 16 << 10;
/// Capacity of a buffer in bytes, and thus the maximum that one system call moves.
const BUFFER_LEN: usize = 16 * FRAME_MAX;
/// Maximum number of bytes that are encrypted before the socket has taken the earlier ones.
const UNSENT_MAX: usize = 8 * FRAME_MAX;
/// Maximum number of unused buffers that a thread keeps.
const SPARE_MAX: usize = 3;

thread_local! {
    /// Memory for the buffers of this thread's streams. Reuse saves filling a new buffer with zeros for each request.
    static SPARE: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// A queue of bytes that borrows a large buffer only during a call.
///
/// Suppose that a thousand blocking queries wake at once, and each gets a large value. Their streams take turns, and
/// between its turns each stream keeps only the bytes that it has queued.
#[derive(Default)]
struct Buffer {
    /// Has a length of [`BUFFER_LEN`] while the queue is in use, and otherwise holds just the queued bytes.
    bytes: Vec<u8>,
    start: usize,
    end: usize,
}

impl Buffer {
    const fn is_empty(&self) -> bool {
        self.start == self.end
    }

    fn filled(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }

    /// Returns the space behind the queued bytes. The caller must then call [`commit`](Self::commit).
    fn room(&mut self) -> &mut [u8] {
        if self.bytes.len() < BUFFER_LEN {
            let mut bytes = SPARE.with_borrow_mut(Vec::pop).unwrap_or_else(|| vec![0; BUFFER_LEN]);
            let end = self.filled().len();
            bytes[..end].copy_from_slice(self.filled());
            *self = Self { bytes, start: 0, end };
        }
        &mut self.bytes[self.end..]
    }

    /// Appends the first `len` bytes of the room to the queue.
    fn commit(&mut self, len: usize) {
        self.end += len;
    }

    /// Removes `len` bytes from the front of the queue.
    fn consume(&mut self, len: usize) {
        self.start += len;
        if self.is_empty() {
            (self.start, self.end) = (0, 0);
        }
    }

    fn move_to_front(&mut self) {
        self.bytes.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
    }

    /// Gives back the large buffer, and keeps only the queued bytes.
    fn shrink(&mut self) {
        if self.bytes.len() == BUFFER_LEN || self.is_empty() {
            let kept = Self { bytes: self.filled().to_vec(), start: 0, end: self.filled().len() };
            let Self { bytes, .. } = core::mem::replace(self, kept);
            SPARE.with_borrow_mut(|spare| {
                if bytes.len() == BUFFER_LEN && spare.len() < SPARE_MAX {
                    spare.push(bytes);
                }
            });
        }
    }
}

/// A connection that Noise encrypts. As with TLS, written bytes wait in a buffer until the caller flushes.
pub struct NoiseStream<S> {
    stream: S,
    session: Box<Session>,
    /// Frames that have arrived, the last of which may be incomplete.
    received: Buffer,
    /// Decrypted bytes that the caller has yet to read.
    decrypted: Buffer,
    /// Frames that the socket has yet to take.
    unsent: Buffer,
}

/// Leaves out the buffers, which may contain tokens.
impl<S> core::fmt::Debug for NoiseStream<S> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("NoiseStream").finish_non_exhaustive()
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> NoiseStream<S> {
    /// Performs the handshake of an outbound connection. The caller must limit the time.
    ///
    /// # Errors
    ///
    /// If the server lacks `key`, or the connection breaks.
    pub async fn connect(mut stream: S, key: Key) -> io::Result<Self> {
        let (initiator, first) = Initiator::start(PROLOGUE, key)?;
        stream.write_all(&[&GREETING[..], &first].concat()).await?;
        let session = initiator.finish(&mut stream).await?;
        Ok(Self::new(stream, session))
    }

    /// Performs the handshake of an inbound connection, with whichever of `keys` the node uses. The caller must limit
    /// the time.
    ///
    /// # Errors
    ///
    /// If the peer has none of the keys, or the connection breaks.
    pub async fn accept(mut stream: S, keys: &[Key]) -> io::Result<Self> {
        let mut greeting = [0; GREETING.len()];
        stream.read_exact(&mut greeting).await?;
        if greeting != GREETING {
            return Err(io::Error::other("the peer speaks neither HTTP nor Noise"));
        }
        let session = respond(&mut stream, PROLOGUE, keys).await?;
        Ok(Self::new(stream, session))
    }

    fn new(stream: S, session: Box<Session>) -> Self {
        let [received, decrypted, unsent] = <[Buffer; 3]>::default();
        Self { stream, session, received, decrypted, unsent }
    }

    /// Decrypts the next frame. Returns `false` if that frame has not arrived in full.
    fn decrypt_frame(&mut self) -> io::Result<bool> {
        let Some((header, rest)) = self.received.filled().split_first_chunk() else {
            return Ok(false);
        };
        let frame_len = HEADER_LEN + usize::from(u16::from_be_bytes(*header));
        if frame_len > FRAME_MAX {
            return Err(io::Error::other("a frame is too long"));
        }
        let Some(sealed) = rest.get(..frame_len - HEADER_LEN) else { return Ok(false) };
        let text_len = self.session.read_message(sealed, self.decrypted.room())?;
        self.decrypted.commit(text_len);
        self.received.consume(frame_len);
        Ok(true)
    }

    /// Encrypts as much of `text` as fits into the buffer, and returns the number of bytes taken.
    fn encrypt_frames(&mut self, text: &[u8]) -> io::Result<usize> {
        let mut taken = 0;
        while taken < text.len() {
            let allowed = UNSENT_MAX.saturating_sub(self.unsent.filled().len());
            let room = self.unsent.room();
            let fitting = allowed.min(FRAME_MAX).saturating_sub(HEADER_LEN + TAG_LEN);
            if fitting == 0 {
                break;
            }
            let part = &text[taken..text.len().min(taken + fitting)];
            let (header, sealed) = room.split_at_mut(HEADER_LEN);
            let len = self.session.write_message(part, sealed)?;
            header.copy_from_slice(&u16::try_from(len).map_err(io::Error::other)?.to_be_bytes());
            self.unsent.commit(HEADER_LEN + len);
            taken += part.len();
        }
        Ok(taken)
    }

    /// Reads from the socket, and returns the number of new bytes. The socket keeps whatever would exceed the `wanted`
    /// bytes by more than a frame.
    fn poll_receive(
        &mut self,
        context: &mut Context<'_>,
        wanted: usize,
    ) -> Poll<io::Result<usize>> {
        self.received.move_to_front();
        let limit = wanted.saturating_add(FRAME_MAX) - self.received.filled().len();
        let room = self.received.room();
        let limit = limit.min(room.len());
        let mut room = ReadBuf::new(&mut room[..limit]);
        let polled = Pin::new(&mut self.stream).poll_read(context, &mut room);
        let len = room.filled().len();
        self.received.commit(len);
        polled.map_ok(|()| len)
    }

    /// Decrypts into `buffer` until that is full or the stream has ended. The buffer may have got data whatever the result.
    fn poll_fill(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while buffer.remaining() > 0 {
            if !self.decrypted.is_empty() {
                let len = self.decrypted.filled().len().min(buffer.remaining());
                buffer.put_slice(&self.decrypted.filled()[..len]);
                self.decrypted.consume(len);
            } else if !self.decrypt_frame()?
                && ready!(self.poll_receive(context, buffer.remaining()))? == 0
            {
                if self.received.is_empty() {
                    break;
                }
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Writes all unsent frames to the socket.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = loop {
            if self.unsent.is_empty() {
                break Poll::Ready(Ok(()));
            }
            match Pin::new(&mut self.stream).poll_write(context, self.unsent.filled())? {
                Poll::Pending => break Poll::Pending,
                Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(len) => self.unsent.consume(len),
            }
        };
        self.unsent.shrink();
        polled
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for NoiseStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        let this = self.get_mut();
        let polled = this.poll_fill(context, buffer);
        this.received.shrink();
        this.decrypted.shrink();
        // A complete response may precede a reset. The caller gets the data first, and its next read fails or ends.
        if buffer.remaining() < room { Poll::Ready(Ok(())) } else { polled }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for NoiseStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    /// Gives each piece frames of its own, which is cheaper than copying a head and a body together.
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_send(context))?;
        let mut written = 0;
        for piece in pieces {
            let taken = this.encrypt_frames(piece)?;
            written += taken;
            if taken < piece.len() {
                break;
            }
        }
        if written == 0 {
            // The HTTP server finds out by an empty write whether the client has reset the connection.
            return Pin::new(&mut this.stream).poll_write(context, &[]);
        }
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    type Stream = NoiseStream<DuplexStream>;

    fn key(number: u8) -> Key {
        Key::new(&[number; 32]).unwrap()
    }

    /// Returns both ends of a connection that holds at most `capacity` bytes in flight.
    async fn connect(capacity: usize) -> (Stream, Stream) {
        let ((near, far), keys) = (duplex(capacity), [key(2), key(1)]);
        let (near, far) = tokio::join!(Stream::connect(near, key(1)), Stream::accept(far, &keys));
        (near.unwrap(), far.unwrap())
    }

    /// Returns the bytes that a stream puts on the wire for `text`.
    fn seal(stream: &mut Stream, text: &[u8]) -> Vec<u8> {
        stream.encrypt_frames(text).unwrap();
        core::mem::take(&mut stream.unsent).filled().to_vec()
    }

    #[tokio::test]
    async fn bytes_arrive_however_the_network_cuts_them_and_idle_streams_hold_no_buffers() {
        for capacity in [61, 50_000, 1 << 20] {
            let (mut near, mut far) = connect(capacity).await;
            for len in [1, FRAME_MAX - 18, FRAME_MAX - 17, BUFFER_LEN, 600_000] {
                let text: Vec<u8> = (0..=250).cycle().take(len).collect();
                let mut received = vec![0; len];
                let send = async { near.write_all(&text).await.and(near.flush().await) };
                tokio::try_join!(send, far.read_exact(&mut received)).unwrap();
                assert!(received == text, "{len} bytes in pieces of {capacity}");
                for buffer in [&near.unsent, &far.received, &far.decrypted] {
                    assert_eq!(buffer.bytes.capacity(), 0);
                }
                core::mem::swap(&mut near, &mut far);
            }
            near.shutdown().await.unwrap();
            assert_eq!(far.read(&mut [0]).await.unwrap(), 0);
        }
    }

    #[tokio::test]
    async fn a_stream_whose_reader_pauses_holds_little_more_than_a_frame() {
        let (mut near, mut far) = connect(1 << 20).await;
        near.write_all(&vec![7; 500_000]).await.and(near.flush().await).unwrap();
        for len in [1, 8_192, 100_000] {
            far.read_exact(&mut vec![0; len]).await.unwrap();
            let held = far.received.bytes.capacity() + far.decrypted.bytes.capacity();
            assert!(held <= 2 * FRAME_MAX, "{held} bytes after reading {len}");
        }
    }

    #[tokio::test]
    async fn another_key_fails_at_both_ends() {
        let ((near, far), keys) = (duplex(1_024), [key(2)]);
        let (near, far) = tokio::join!(Stream::connect(near, key(1)), Stream::accept(far, &keys));
        for error in [near.unwrap_err(), far.unwrap_err()] {
            assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
        }
    }

    #[tokio::test]
    async fn a_changed_repeated_or_truncated_frame_is_an_error() {
        let damages: [fn(&mut Vec<u8>); 5] = [
            |frame| frame[0] = u8::MAX,
            |frame| frame[HEADER_LEN] ^= 1,
            |frame| frame.extend_from_within(..),
            |frame| frame.truncate(10),
            |frame| frame[1] = 0,
        ];
        for damage in damages {
            let (mut near, mut far) = connect(1_024).await;
            let mut frame = seal(&mut near, b"secret");
            assert!(!frame.windows(6).any(|window| window == b"secret"));
            damage(&mut frame);
            near.stream.write_all(&frame).await.unwrap();
            drop(near);
            assert!(far.read_to_end(&mut Vec::new()).await.is_err());
        }
    }
}
