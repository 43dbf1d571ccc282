//! Encodes and sends HTTP responses that may be large, or that many clients are waiting for.
//!
//! A response is encoded once, and all identical concurrent requests share the bytes. Both encoding and sending proceed
//! in chunks, so that a large response does not hold up other requests.
//!
//! The HTTP server limits the memory that its clients use, and *charges* each response body to the client that receives
//! it. A shared body exists only once in memory, so it is charged to only one of its clients.

use core::fmt;
use core::pin::Pin;
use core::task::{Context, Poll};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::CONTENT_LENGTH;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use kv_common::blocking::WakeQueue;
use kv_common::consul::json_text;
use kv_common::http_error::HttpError;
use tokio::sync::oneshot;
use tokio::task::yield_now;

use super::response::raw;
use super::topic_read::TopicData;

/// Approximate length of a chunk in bytes.
const CHUNK_LEN: usize = 64 << 10;
/// Maximum number of items that are examined for one chunk. Items that are left out of the response count too.
const ITEMS_MAX: usize = 1_000;

// ── Encoding ────────────────────────────────────────────────────────────────────────────────────

/// A read whose response can be shared among requests.
pub(super) trait ReadQuery: Sync {
    /// Prepares the response from the data that was read.
    fn prepare<'a>(&'a self, data: &'a TopicData) -> Result<PreparedResponse<'a>, HttpError>;

    /// Returns whether the response omits data that this client has no permission to read.
    ///
    /// If so, the response is not shared with other clients, and this client does not reuse their responses.
    fn is_filtered(&self) -> bool;
}

/// A response that is not encoded yet.
pub(super) enum PreparedResponse<'a> {
    /// A response with status 404.
    Missing,
    /// The value of one key, without any JSON around it.
    Raw(Bytes),
    /// JSON in chunks, each of which is quick to encode.
    Json(Box<dyn Iterator<Item = Result<Vec<u8>, HttpError>> + Send + 'a>),
}

impl<'a> PreparedResponse<'a> {
    /// Prepares a JSON array. `None` items are skipped, but count towards [`ITEMS_MAX`].
    pub(super) fn list<T>(
        mut items: impl Iterator<Item = Result<Option<T>, HttpError>> + Send + 'a,
        write: impl Fn(&T, &mut Vec<u8>) -> serde_json::Result<()> + Send + 'a,
    ) -> Self {
        let (mut separator, mut has_ended) = (b'[', false);
        Self::Json(Box::new(core::iter::from_fn(move || {
            let mut chunk = Vec::new();
            for _ in 0..ITEMS_MAX {
                if has_ended || chunk.len() >= CHUNK_LEN {
                    break;
                }
                match items.next() {
                    Some(Ok(Some(item))) => {
                        chunk.push(separator);
                        separator = b',';
                        if let Err(error) = write(&item, &mut chunk) {
                            return Some(Err(error.into()));
                        }
                    }
                    Some(Ok(None)) => {}
                    Some(Err(error)) => return Some(Err(error)),
                    None => {
                        chunk.extend_from_slice(if separator == b'[' { b"[]" } else { b"]" });
                        has_ended = true;
                        return Some(Ok(chunk));
                    }
                }
            }
            (!has_ended).then_some(Ok(chunk))
        })))
    }

    /// Encodes the response, and yields to other tasks between chunks.
    pub(super) async fn encode(self) -> Result<EncodedResponse, HttpError> {
        let chunks = match self {
            Self::Missing => return Ok(EncodedResponse::Missing),
            Self::Raw(value) => return Ok(EncodedResponse::Raw(Chunks::new(vec![value]))),
            Self::Json(chunks) => chunks,
        };
        let mut encoded = Vec::new();
        for chunk in chunks {
            let mut chunk = chunk?;
            if !chunk.is_empty() {
                // The client is charged for the chunk's length, but the allocation may be twice as large.
                chunk.shrink_to_fit();
                encoded.push(chunk.into());
            }
            if encoded.len() > 1 {
                yield_now().await;
            }
        }
        Ok(EncodedResponse::Json(Chunks::new(encoded)))
    }
}

/// An encoded response. Clones share the bytes.
#[derive(Clone, Debug)]
pub(super) enum EncodedResponse {
    Missing,
    Raw(Arc<Chunks>),
    Json(Arc<Chunks>),
}

/// The bytes of a response body, which several clients may share.
#[derive(Debug)]
pub(super) struct Chunks {
    bytes: Vec<Bytes>,
    /// Set if one of those clients has been charged for the memory.
    is_charged: AtomicBool,
}

impl Chunks {
    fn new(bytes: Vec<Bytes>) -> Arc<Self> {
        Arc::new(Self { bytes, is_charged: AtomicBool::new(false) })
    }
}

impl EncodedResponse {
    pub(super) fn into_response(self, wake_queue: &WakeQueue) -> Response {
        let (mut response, chunks) = match self {
            // The body stays empty, as in Consul.
            Self::Missing => return StatusCode::NOT_FOUND.into_response(),
            Self::Raw(chunks) => (raw(Bytes::new()), chunks),
            Self::Json(chunks) => (json_text(Body::empty()), chunks),
        };
        let remaining: u64 = chunks.bytes.iter().map(|chunk| chunk.len() as u64).sum();
        response.headers_mut().insert(CONTENT_LENGTH, remaining.into());
        let wake_queue = wake_queue.clone();
        let is_charged = !chunks.is_charged.swap(true, Ordering::Relaxed);
        let body = ChunkedBody { chunks, next: 0, remaining, is_charged, wake_queue, turn: None };
        *response.body_mut() = Body::new(body);
        response
    }
}

// ── Sharing ─────────────────────────────────────────────────────────────────────────────────────

/// A cache entry: the latest response to one query, and a `T` that identifies the data behind that response.
///
/// A request holds the lock while it encodes a new response, so identical requests wait and can then reuse the result.
type Slot<T> = tokio::sync::Mutex<Option<(T, EncodedResponse)>>;

/// The cache entries of the requests that are in progress, by cache key.
pub(super) struct ResponseCache<T>(Mutex<BTreeMap<String, Weak<Slot<T>>>>);

impl<T> Default for ResponseCache<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> fmt::Debug for ResponseCache<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ResponseCache")
    }
}

impl<T> ResponseCache<T> {
    /// Returns the entry for `cache_key`, creating it if necessary. The entry lives as long as a request holds it.
    pub(super) fn slot(&self, cache_key: String) -> Arc<Slot<T>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(slot) = all.get(&cache_key).and_then(Weak::upgrade) {
            return slot;
        }
        // Many cache keys are used only once. Remove dead entries from time to time, or the map would grow for ever.
        if all.len().is_power_of_two() {
            all.retain(|_, slot| slot.strong_count() > 0);
        }
        let slot = Arc::default();
        all.insert(cache_key, Arc::downgrade(&slot));
        slot
    }
}

// ── Sending ─────────────────────────────────────────────────────────────────────────────────────

/// A response body that is sent one chunk at a time. After each chunk, other responses get a turn.
struct ChunkedBody {
    chunks: Arc<Chunks>,
    next: usize,
    /// Number of bytes not sent yet.
    remaining: u64,
    /// Set if this client is charged for the chunks.
    is_charged: bool,
    wake_queue: WakeQueue,
    turn: Option<oneshot::Receiver<()>>,
}

impl Drop for ChunkedBody {
    /// Lets the next client be charged if this body was dropped unsent, as happens when the memory limit is reached.
    fn drop(&mut self) {
        if self.is_charged && self.next == 0 {
            self.chunks.is_charged.store(false, Ordering::Relaxed);
        }
    }
}

impl hyper::body::Body for ChunkedBody {
    type Data = Bytes;
    type Error = core::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Some(chunk) = self.chunks.bytes.get(self.next).cloned() else {
            return Poll::Ready(None);
        };
        if self.next > 0 {
            let mut turn = self.turn.take().unwrap_or_else(|| self.wake_queue.request());
            if Pin::new(&mut turn).poll(context).is_pending() {
                self.turn = Some(turn);
                return Poll::Pending;
            }
        }
        self.next += 1;
        self.remaining -= chunk.len() as u64;
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.next == self.chunks.bytes.len()
    }

    fn size_hint(&self) -> SizeHint {
        // The HTTP server uses this hint to charge the client for memory, so only the charged client reports a size.
        // Every client still learns the length from the `Content-Length` header.
        if self.is_charged { SizeHint::with_exact(self.remaining) } else { SizeHint::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(items: impl Iterator<Item = Option<u32>> + Send) -> Vec<Bytes> {
        let list =
            PreparedResponse::list(items.map(Ok), |item, out| serde_json::to_writer(out, item));
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        match runtime.block_on(list.encode()).unwrap() {
            EncodedResponse::Json(chunks) => chunks.bytes.clone(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_long_list_is_encoded_in_short_chunks() {
        assert_eq!(encode(core::iter::empty()).concat(), b"[]");
        assert_eq!(encode([None, Some(1), None, Some(2), None].into_iter()).concat(), b"[1,2]");
        let numbers: Vec<u32> = (0..100_000).collect();
        let chunks = encode(numbers.iter().copied().map(Some));
        assert!(chunks.len() > 2 && chunks.iter().all(|chunk| chunk.len() < 2 * CHUNK_LEN));
        assert_eq!(serde_json::from_slice::<Vec<u32>>(&chunks.concat()).unwrap(), numbers);
    }

    #[tokio::test]
    async fn a_shared_body_is_charged_to_the_first_client_that_is_not_refused() {
        let encoded = PreparedResponse::Raw(Bytes::from_static(b"value")).encode().await.unwrap();
        let wake_queue = WakeQueue::new();
        let respond = || encoded.clone().into_response(&wake_queue);
        let charge = |response: &Response| hyper::body::Body::size_hint(response.body()).exact();
        assert_eq!(charge(&respond()), Some(5), "this response is dropped");
        let (first, second) = (respond(), respond());
        assert_eq!((charge(&first), charge(&second)), (Some(5), None));
    }

    #[test]
    fn a_response_is_cached_while_a_request_holds_its_slot() {
        let cache = ResponseCache::<u32>::default();
        let (first, other) = (cache.slot("a".to_owned()), cache.slot("b".to_owned()));
        assert!(Arc::ptr_eq(&first, &cache.slot("a".to_owned())));
        *first.try_lock().unwrap() = Some((1, EncodedResponse::Missing));
        drop(first);
        assert!(cache.slot("a".to_owned()).try_lock().unwrap().is_none());
        drop(other);
        (0..1_000).for_each(|number| drop(cache.slot(number.to_string())));
        assert!(cache.0.lock().unwrap().len() < 600, "unused slots are removed");
    }
}
