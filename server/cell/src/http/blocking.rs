//! Serves HTTP reads of keys and sessions, including Consul's blocking queries.
//!
//! A blocking query carries the index from the client's previous response, and waits until the data changes after that
//! index. The data that a request reads, such as one key or all keys under a prefix, is called its *topic*.
//!
//! Many clients may watch the same topic, so they share the work. Suppose that clients A, B and C all wait for the same
//! prefix. A's request spawns one task that watches the topic for all three. When a key changes, that task reads the
//! topic once and wakes the three requests. The first request to wake encodes the response, and the others reuse it.

use core::time::Duration;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use kv_common::blocking::{BlockingParams, WakeQueue, Watch, Watchers};
use kv_common::consul::{Staleness, with_index};
use kv_common::http_error::HttpError;
use kv_common::query::QueryParams;
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};

use super::params::{self, READ_PARAMS};
use super::shared_response::{EncodedResponse, ReadQuery, ResponseCache};
use super::topic_read::{TopicRead, is_due, staleness};
use crate::cell::Cell;
use crate::cell::request::{AwaitedChange, Freshness, Topic};
use crate::serve::Handle;

/// Maximum number of waiting requests at one server. Each keeps a connection open.
const WAITING_MAX: usize = 10_000;
/// Time without a change after which a linearizable query checks with a quorum that this server is up to date.
///
/// Without the check, a client that watches its lock on a partitioned server would not learn for minutes that it has
/// lost the lock.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before sending a response whose index is lower than the index in the request.
///
/// Such a request does not block. Without the delay, a client that keeps sending the same index would poll in a tight
/// loop.
const INDEX_RESET_DELAY: Duration = Duration::from_millis(100);

/// Topic of a blocking query, and whether the read must be [linearizable](Freshness::Agreed).
type WatchKey = (Topic, bool);
/// Result of reading a topic.
type ReadResult = (Staleness, TopicRead);
/// The response encoded by the first request that a change wakes, together with that request's cache key.
///
/// The other requests woken by the same change reuse the response if they have the same cache key.
type FirstResponse = Arc<Mutex<Option<(String, EncodedResponse)>>>;

/// Serves reads, and makes blocking queries wait for changes.
#[derive(Debug)]
pub(super) struct BlockingQueries {
    handle: Handle,
    permits: Semaphore,
    cache: ResponseCache<TopicRead>,
    wake_queue: WakeQueue,
    watchers: Arc<Watchers<WatchKey, (ReadResult, FirstResponse)>>,
}

impl BlockingQueries {
    /// Creates the handler. Call this within the Tokio runtime that will serve the requests.
    pub(super) fn new(handle: Handle) -> Self {
        Self {
            handle,
            permits: Semaphore::const_new(WAITING_MAX),
            cache: ResponseCache::default(),
            wake_queue: WakeQueue::new(),
            watchers: Arc::default(),
        }
    }

    /// Reserves capacity for one waiting request until the permit is dropped. Fails with status 429 at the limit.
    pub(super) fn wait_permit(&self) -> Result<SemaphorePermit<'_>, HttpError> {
        let full = "too many requests wait at this server: try another server, or again later";
        self.permits.try_acquire().map_err(|_| HttpError::new(StatusCode::TOO_MANY_REQUESTS, full))
    }

    /// Responds to a read, first waiting for a change if the read is a blocking query.
    ///
    /// Concurrent requests with the same path and parameters share one encoded response. A response that is filtered
    /// by the client's permissions is never shared.
    pub(super) async fn respond(
        &self,
        path: &str,
        params: &QueryParams,
        topic: Topic,
        query: &impl ReadQuery,
    ) -> Result<Response, HttpError> {
        let (freshness, blocking) = (params::freshness(params)?, BlockingParams::read(params)?);
        let ((staleness, mut read), first) = match blocking {
            Some(blocking) => self.wait_for_change(&topic, freshness, blocking).await?,
            None => (self.handle.read_data(freshness, reader(&topic, freshness)).await?, None),
        };
        let respond = |encoded: EncodedResponse, index| {
            Ok(with_index(encoded.into_response(&self.wake_queue), index, staleness))
        };
        if query.is_filtered() || (blocking.is_none() && matches!(topic, Topic::Key(_))) {
            return respond(query.prepare(&read.data)?.encode().await?, read.index);
        }
        let cache_key = format!("{path:?} {:?}", params.without(READ_PARAMS));
        if let Some(first) = first {
            let mut first = first.lock().await;
            if let Some((_, encoded)) = first.as_ref().filter(|(key, _)| *key == cache_key) {
                return respond(encoded.clone(), read.index);
            }
            if first.is_none() {
                let encoded = query.prepare(&read.data)?.encode().await?;
                *first = Some((cache_key, encoded.clone()));
                return respond(encoded, read.index);
            }
        }
        // Identical requests share a cache slot, which keeps the response until the last of them has been served.
        let slot = self.cache.slot(cache_key);
        let mut last = slot.lock().await;
        if let Some((cached, encoded)) = &*last {
            if cached.data.is_same(&read.data, &topic) {
                return respond(encoded.clone(), read.index);
            }
            if cached.applied > read.applied {
                return respond(encoded.clone(), cached.index);
            }
        }
        let mut index = read.index;
        if Arc::strong_count(&slot) > 1 {
            // Other requests are waiting to reuse our response, and they may have read newer data than we did. Read
            // the topic again, so that the response is recent enough for all of them.
            let read_topic = reader(&topic, Freshness::Local);
            let (_, newest) = self.handle.read(Freshness::Local, None, read_topic).await?;
            if !newest.data.is_same(&read.data, &topic) {
                index = newest.index;
            }
            read = newest;
        }
        let encoded = query.prepare(&read.data)?.encode().await?;
        *last = Some((read, encoded.clone()));
        drop(last);
        respond(encoded, index)
    }

    /// Waits until the topic changes or the query times out, and then reads the topic.
    async fn wait_for_change(
        &self,
        topic: &Topic,
        freshness: Freshness,
        BlockingParams { after, wait }: BlockingParams,
    ) -> Result<(ReadResult, Option<FirstResponse>), HttpError> {
        let _permit = self.wait_permit()?;
        let deadline = Instant::now() + wait;
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let awaited = AwaitedChange { topic: topic.clone(), after };
            let read_topic = reader(topic, freshness);
            let read_if_due = move |cell: &Cell| {
                if is_due(&awaited, cell.state()) {
                    return Some(read_topic(cell));
                }
                // After a timeout, return the index that the client sent. Any other index would look like a change.
                let (staleness, read) = remaining.is_zero().then(|| read_topic(cell))?;
                Some((staleness, TopicRead { index: after, ..read }))
            };
            if let Some(result) = self.handle.read_data(freshness, read_if_due).await? {
                if result.1.index < after {
                    sleep(INDEX_RESET_DELAY.min(remaining)).await;
                }
                return Ok((result, None));
            }
            let key = (topic.clone(), freshness == Freshness::Agreed);
            let Some(Watch { change, is_first }) = self.watchers.watch(&key, after) else {
                continue;
            };
            if is_first {
                tokio::spawn(self.watch_topic(topic.clone(), freshness, after));
            }
            if let Ok(Ok((result, first))) = timeout(remaining, change).await {
                return Ok((result, Some(first)));
            }
        }
    }

    /// Returns the task that watches a topic and wakes the topic's blocking queries at each change.
    ///
    /// The task exits when no query is waiting any more. `after` is the index sent by the query that starts the task.
    fn watch_topic(
        &self,
        topic: Topic,
        freshness: Freshness,
        mut after: u64,
    ) -> impl Future<Output = ()> + Send + 'static {
        let (handle, wake_queue) = (self.handle.clone(), self.wake_queue.clone());
        let watchers = Arc::clone(&self.watchers);
        let key = (topic.clone(), freshness == Freshness::Agreed);
        async move {
            while watchers.has_watchers(&key) {
                let (own_topic, read_topic) = (topic.clone(), reader(&topic, freshness));
                let read =
                    move |cell: &Cell| (own_topic.changed_at(cell.state()), read_topic(cell));
                // A local read is linearizable in this case. Each waiting request has already read the topic and found
                // no change, so the change that wakes it is newer than the state at the request's arrival.
                let awaited =
                    (AwaitedChange { topic: topic.clone(), after }, QUORUM_CHECK_INTERVAL);
                let mut changed = handle.read(Freshness::Local, Some(awaited), read.clone()).await;
                if changed.as_ref().is_ok_and(|(changed_at, _)| *changed_at <= after) {
                    changed = handle.read(freshness, None, read).await;
                }
                // On an error, wake all requests without a result. Each request then repeats the read by itself, and
                // reports its own error.
                let Ok((changed_at, result)) = changed else { return watchers.close(&key) };
                after = changed_at;
                let change = (result, FirstResponse::default());
                watchers.notify(&key, changed_at, &change, &wake_queue).await;
            }
        }
    }
}

/// Returns a closure that reads a topic. The closure runs in the task that owns the server's state.
fn reader(topic: &Topic, freshness: Freshness) -> impl Fn(&Cell) -> ReadResult + Clone + use<> {
    let topic = topic.clone();
    move |cell| (staleness(cell, freshness), TopicRead::new(&topic, cell.state()))
}
