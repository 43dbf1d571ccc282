//! A response body that another thread writes as fast as the client reads it, so that its length costs no memory.

use core::pin::Pin;
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::io::{self, BufWriter, Write};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::Frame;
use kv_common::access::Caller;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Usual length of a chunk in bytes.
const CHUNK_LEN: usize = 64 << 10;
/// Maximum number of chunks in each of the two queues between the thread and the client.
const CHUNKS_MAX: usize = 4;
/// Time after which a client that reads nothing loses its response. Until then the thread keeps its snapshot, and thus
/// the memory of all values that have been replaced since.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// A chunk of the body, or `None` for its regular end.
type Chunk = Option<Bytes>;

/// Returns a body with the bytes that `write` produces on another thread.
///
/// If the client stalls or its token is revoked, the body ends with an error. The HTTP server then closes the connection
/// without the last chunk, so that no client takes a part for the whole.
pub(super) fn stream(
    caller: Caller,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> Body {
    let (to_task, mut from_thread) = mpsc::channel(CHUNKS_MAX);
    let (to_client, from_task) = mpsc::channel(CHUNKS_MAX);
    tokio::task::spawn_blocking(move || {
        let mut out = BufWriter::with_capacity(CHUNK_LEN, ChunkWriter(&to_task));
        if write(&mut out).and_then(|()| out.flush()).is_ok() {
            let _ = to_task.blocking_send(None);
        }
    });
    // The thread cannot wait with a timeout. This task does, and its end makes the thread's next write fail.
    tokio::spawn(async move {
        let forward = async {
            while let Some(chunk) = from_thread.recv().await
                && !caller.is_revoked()
                && matches!(timeout(STALL_TIMEOUT, to_client.send(chunk)).await, Ok(Ok(())))
            {
            }
        };
        let _ = caller.unless_revoked(forward).await;
    });
    Body::new(ChannelBody(from_task))
}

struct ChunkWriter<'a>(&'a mpsc::Sender<Chunk>);

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Some(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct ChannelBody(mpsc::Receiver<Chunk>);

impl hyper::body::Body for ChannelBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        Poll::Ready(match ready!(self.0.poll_recv(ctx)) {
            Some(chunk) => chunk.map(|bytes| Ok(Frame::data(bytes))),
            None => Some(Err(io::ErrorKind::UnexpectedEof.into())),
        })
    }
}
