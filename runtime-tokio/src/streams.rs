//! Moves bytes between the node and its streams, which are TCP connections or streams of a custom transport.
//!
//! Each stream runs in its own task. The node writes one chunk at a time, and waits for `StreamInput::Written` before
//! it produces the next chunk.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rumormill::{StreamId, StreamInput};
use rumormill_net::canonical;
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf, split,
};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::shared::{Shared, State};

/// Maximum number of bytes read at once.
const CHUNK_LEN: usize = 16_384;
/// Delay after `accept` has failed, for example because the process has run out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A bidirectional byte stream.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for S {}

/// Chunks to be written to a stream. The channel closes when the node closes the stream.
pub(crate) type Chunks = mpsc::Receiver<Vec<u8>>;

impl State {
    /// Registers a new stream.
    pub(crate) fn open(&mut self, stream: StreamId) -> Chunks {
        let (sender, chunks) = mpsc::channel(1);
        self.streams.insert(stream, sender);
        chunks
    }
}

impl Shared {
    /// Passes an event of a stream to the node. A failed stream is removed.
    fn handle_stream_input(&self, stream: StreamId, input: StreamInput<'_>) {
        self.call(|state, time| {
            if matches!(input, StreamInput::Failed) {
                state.streams.remove(&stream);
            }
            state.guess.handle_stream(&mut state.node, time.now, stream, input);
        });
    }
}

/// Accepts streams until it is dropped.
pub(crate) async fn accept(shared: &Arc<Shared>, tcp: &TcpListener) {
    loop {
        match tcp.accept().await {
            Ok((tcp, from)) => {
                disable_nagle(&tcp);
                if let Ok(local) = tcp.local_addr() {
                    shared.call(|state, _| state.guess.on_accepted(from, local));
                }
                accept_stream(shared, canonical(from), tcp);
            }
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                tracing::warn!(%error, "failed to accept a stream");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Sets `TCP_NODELAY`. The node batches its writes already, and Nagle's algorithm would delay a message until the
/// previous one is acknowledged. Errors are ignored, because the socket also works without the option.
pub(crate) fn disable_nagle(tcp: &TcpStream) {
    let _ = tcp.set_nodelay(true);
}

/// Serves a stream that another member has opened. Closes the stream at once if the node has the maximum number
/// already.
pub(crate) fn accept_stream<S: Stream>(shared: &Arc<Shared>, from: SocketAddr, io: S) {
    let accepted = shared.call(|state, time| {
        let stream = state.node.handle_accept(time.now, from)?;
        Some((stream, state.open(stream)))
    });
    if let Some((stream, chunks)) = accepted {
        let shared = Arc::clone(shared);
        tokio::spawn(async move { serve(&shared, stream, io, chunks).await });
    }
}

/// Returns whether an error concerns a single connection, closed by the peer before being accepted.
fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
    matches!(error.kind(), ConnectionAborted | ConnectionReset | Interrupted)
}

/// Opens a stream, calls `on_open` and then serves the stream.
pub(crate) async fn dial<S: Stream>(
    shared: &Shared,
    stream: StreamId,
    mut chunks: Chunks,
    connect: impl Future<Output = io::Result<S>>,
    on_open: impl FnOnce(&S),
) {
    let connected = crate::environment::select! {
        connected = connect => connected,
        // The node has closed the stream before it was open.
        _ = chunks.recv() => return,
    };
    match connected {
        Ok(io) => {
            on_open(&io);
            shared.handle_stream_input(stream, StreamInput::Connected);
            serve(shared, stream, io, chunks).await;
        }
        Err(error) => {
            tracing::debug!(%stream, %error, "failed to open a stream");
            shared.handle_stream_input(stream, StreamInput::Failed);
        }
    }
}

/// Reads and writes a stream until the node closes it.
async fn serve<S: Stream>(shared: &Shared, stream: StreamId, io: S, chunks: Chunks) {
    let (reader, writer) = split(io);
    crate::environment::select! {
        () = read(shared, stream, reader) => {}
        () = write(shared, stream, writer, chunks) => {}
    }
}

/// Passes received bytes to the node. Returns only if the stream breaks. It does not return at EOF, because that would
/// also cancel the writer, and the node may still have something to write.
async fn read<S: Stream>(shared: &Shared, stream: StreamId, mut io: ReadHalf<S>) {
    let mut chunk = vec![0; CHUNK_LEN];
    loop {
        match io.read(&mut chunk).await {
            Ok(0) => {
                shared.handle_stream_input(stream, StreamInput::Closed);
                return pending().await;
            }
            Ok(len) => shared.handle_stream_input(stream, StreamInput::Bytes(&chunk[..len])),
            Err(_) => return shared.handle_stream_input(stream, StreamInput::Failed),
        }
    }
}

async fn write<S: Stream>(
    shared: &Shared,
    stream: StreamId,
    mut io: WriteHalf<S>,
    mut chunks: Chunks,
) {
    while let Some(chunk) = chunks.recv().await {
        let written = crate::environment::select! {
            written = write_out(&mut io, &chunk) => written,
            // The node sends no chunk while one is being written, so this completes only if the node closes the stream.
            _ = chunks.recv() => return,
        };
        match written {
            Ok(()) => shared.handle_stream_input(stream, StreamInput::Written),
            Err(_) => return shared.handle_stream_input(stream, StreamInput::Failed),
        }
    }
    // The node has nothing more to write.
    let _ = io.shutdown().await;
}

/// Writes a chunk and flushes it, because a custom transport may buffer writes.
async fn write_out<S: Stream>(io: &mut WriteHalf<S>, chunk: &[u8]) -> io::Result<()> {
    io.write_all(chunk).await?;
    io.flush().await
}
