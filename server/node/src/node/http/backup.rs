//! `GET /backup`: a consistent copy of the store, in the format of `store.redb`.
//!
//! A node that is not ready, or that may be cut off, can lack acknowledged writes. Its copy would replace a better backup, so
//! such a node gives a copy only with `?stale`.
//!
//! The response has a `Content-Length`, so that every HTTP client notices a download that was cut off.

use std::fs::File;
use std::io::{self, Read as _};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Extension;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use hyper::body::Frame;
use kv_common::http_error::HttpError;
use kv_common::query::QueryParams;
use kv_status::answers::DISK_TIMEOUT;
use rumormill_mio::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::revocable_body::until_revoked;
use super::state::{read_node, read_store, send_command};
use crate::node::command::Command;
use crate::node::store_service::StoreService;
use crate::permit::Permit;

pub(super) const HELP: &str = "GET /backup            a copy of the store, for store.redb\n\
     GET /backup?stale      also while /readyz?connected fails\n";

/// Bytes that are read from the copy at a time.
const CHUNK_LEN: u64 = 256 << 10;
/// Time for which a request waits for the node to become ready. A starting node fetches the catalog just after its keys.
const READY_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two checks of the node's readiness.
const READY_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Allows one copy at a time, because each copy checks the free disk space before it begins.
static COPY_PERMIT: Semaphore = Semaphore::const_new(1);
/// Number of parts of copies that the disk has taken. While this number grows, the disk is slow but does not hang.
static COPIED_PARTS: AtomicU64 = AtomicU64::new(0);

pub(super) async fn backup(
    State(handle): State<Handle<Command>>,
    Extension(permit): Extension<Permit>,
    RawQuery(query): RawQuery,
) -> Result<Response, HttpError> {
    let accepts_stale =
        QueryParams::pick(query.as_deref(), &["stale"]).boolean("stale")? == Some(true);
    let failed = |why: &dyn core::fmt::Display| {
        let why = format!("this node cannot copy its store ({why}): back up another node");
        HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why)
    };
    // This also waits for the initial sync, since a store that is still loading would make an incomplete backup.
    if !read_store(&handle, StoreService::has_disk).await? {
        let why = "this node keeps its store in memory only: back up a node that has a --data-dir";
        return Err(HttpError::new(StatusCode::CONFLICT, why));
    }
    if !accepts_stale {
        check_connected(&handle).await?;
    }
    permit.record_change(None);
    let hangs = || failed(&"its disk hangs");
    let copying = unless_disk_hangs(COPY_PERMIT.acquire()).await.ok_or_else(hangs)?;
    let snapshot = send_command(&handle, Command::Snapshot);
    let snapshot = unless_disk_hangs(snapshot).await.ok_or_else(hangs)?;
    let snapshot =
        snapshot.map_err(|_| failed(&"its disk is failing, or it is busy or stopping"))?;
    let ((len_sender, len), (chunk_sender, chunks)) = (oneshot::channel(), mpsc::channel(2));
    // A copy may take a minute, for which it must not occupy one of the few threads for blocking work.
    let thread = std::thread::Builder::new().name("backup".to_owned()).spawn(move || {
        let copy = snapshot.copy(|| {
            COPIED_PARTS.fetch_add(1, Ordering::Relaxed);
        });
        let copy = copy.and_then(|file| Ok((file.metadata()?.len(), file)));
        drop(copying);
        match copy {
            Ok((len, file)) => {
                let _ = len_sender.send(Ok(len));
                send_chunks(&file, &chunk_sender);
            }
            Err(error) => drop(len_sender.send(Err(error))),
        }
    });
    thread.map_err(|error| failed(&error))?;
    let len = unless_disk_hangs(len).await.ok_or_else(hangs)?;
    let len = len.map_err(|error| failed(&error))?.map_err(|error| failed(&error))?;
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, len.to_string()),
    ];
    Ok((headers, until_revoked(Body::new(ChunkBody(chunks)), &permit.caller)).into_response())
}

/// Fails if `/readyz?connected` does. A node that is not ready gets a moment to become so.
async fn check_connected(handle: &Handle<Command>) -> Result<(), HttpError> {
    let deadline = Instant::now() + READY_TIMEOUT;
    let doubt = loop {
        let (unready, isolation) =
            read_node(handle, |node| (node.unready(), node.isolation.describe())).await?;
        match unready {
            Some(_) if Instant::now() < deadline => sleep(READY_CHECK_INTERVAL).await,
            _ => break unready.map(|why| why.to_string()).or(isolation),
        }
    };
    let Some(doubt) = doubt else { return Ok(()) };
    let why = format!(
        "this node may lack the latest writes ({doubt}). Back up another node, or add --stale (in a URL, ?stale) to save \
         what this node has"
    );
    Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why))
}

/// Waits for `work`. Returns `None` once no copy has made progress for [`DISK_TIMEOUT`].
async fn unless_disk_hangs<T>(work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(work);
    loop {
        let parts = COPIED_PARTS.load(Ordering::Relaxed);
        match timeout(DISK_TIMEOUT, &mut work).await {
            Ok(done) => return Some(done),
            Err(_) if COPIED_PARTS.load(Ordering::Relaxed) == parts => return None,
            Err(_) => {}
        }
    }
}

/// Sends a file in chunks, until its end, an error, or the client's disconnection.
fn send_chunks(file: &File, chunks: &mpsc::Sender<io::Result<Bytes>>) {
    loop {
        let mut chunk = Vec::new();
        let read = file.take(CHUNK_LEN).read_to_end(&mut chunk);
        let is_last = read.is_err();
        if matches!(read, Ok(0))
            || chunks.blocking_send(read.map(|_| chunk.into())).is_err()
            || is_last
        {
            return;
        }
    }
}

/// A response body that another thread produces. The channel is short, so a slow client slows that thread down.
struct ChunkBody(mpsc::Receiver<io::Result<Bytes>>);

impl HttpBody for ChunkBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.poll_recv(cx).map_ok(Frame::data)
    }
}
