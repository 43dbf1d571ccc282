//! Queries, each of which sends the same request to many members.

use std::collections::HashMap;
use std::future::poll_fn;
use std::mem;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use rumormill::{Channel, MemberState, NodeName};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{self, JoinSet};
use tokio::time::{self, Instant};

use crate::RequestError;
use crate::cluster::Cluster;

/// Default number of a query's requests in flight. Each needs a stream, so this leaves most streams to other work.
const CONCURRENCY: usize = 32;
/// Time after which an unanswered request gives up its place by default. Otherwise dead members could fill all places.
const PLACE_TIMEOUT: Duration = Duration::from_millis(500);
/// Length of payload for which a request gets one `PLACE_TIMEOUT`. Long requests may still be on the link, where further ones
/// would delay them all.
const BYTES_PER_PLACE_TIMEOUT: usize = 4 << 10;

/// A request for many members; see [`Cluster::query`].
#[derive(Clone, Debug)]
#[must_use = "pass the query to `Cluster::query`"]
pub struct Query {
    channel: Channel,
    payload: Bytes,
    timeout: Duration,
    tags: Vec<(String, String)>,
    concurrency: Option<usize>,
}

impl Query {
    /// Creates a query for all members. `timeout` limits the whole query, and counts from [`Cluster::query`].
    pub fn new(channel: Channel, payload: &[u8], timeout: Duration) -> Self {
        let payload = Bytes::copy_from_slice(payload);
        Self { channel, payload, timeout, tags: Vec::new(), concurrency: None }
    }

    /// Asks only the members whose tag `key` has this value. If you give several tags, a member must have them all.
    pub fn tag(mut self, key: &str, value: &str) -> Self {
        self.tags.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Sets the maximum number of requests in flight. 0 counts as 1.
    ///
    /// By default, a query has 32 places, and a request gives up its place after 500 ms while it keeps waiting for its answer.
    /// Each 4 KiB of payload add another 500 ms. Large answers then share the caller's link, so that fewer of them are complete by
    /// the timeout. Call `concurrency(32)` for such a query.
    ///
    /// With this call the limit is strict, which also suits handlers that must not all work at once. However, a silent member then
    /// keeps its place until it is declared dead or the query times out. If such members fill all places, the remaining ones are
    /// [not asked](RequestError::NotAsked).
    pub fn concurrency(mut self, limit: usize) -> Self {
        self.concurrency = Some(limit.clamp(1, Semaphore::MAX_PERMITS));
        self
    }
}

impl Cluster {
    /// Sends a [request](Self::request) to all members that the query selects, and yields each answer or failure as it
    /// comes. The recipients [serve](Self::serve) it like any other request.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// use rumormill_tokio::Query;
    /// use rumormill_tokio::rumormill::Channel;
    ///
    /// # async fn ask(cluster: rumormill_tokio::Cluster) {
    /// let query = Query::new(Channel(1), b"load?", Duration::from_secs(5)).tag("role", "web");
    /// let mut answers = cluster.query(query);
    /// while let Some((name, outcome)) = answers.next().await {
    ///     match outcome {
    ///         Ok(load) => println!("{name}: {}", load.escape_ascii()),
    ///         Err(error) => eprintln!("{name}: {error}"),
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// The recipients are chosen once, among the current [`members`](Self::members), which include this member. Each
    /// recipient has exactly one outcome by the timeout. A member that has crashed fails only when it is declared dead,
    /// or at that timeout. Every call asks anew, so make the call before your loop.
    ///
    /// # Panics
    ///
    /// Panics outside a tokio runtime.
    #[doc(alias("request_all", "ask_all", "scatter"))]
    pub fn query(&self, query: Query) -> Answers {
        let Query { channel, payload, timeout, tags, concurrency } = query;
        let mut recipients = self.members();
        recipients.retain(|it| tags.iter().all(|(key, value)| it.tag(key) == Some(value.as_str())));
        // Suspects probably stay silent, so they should not take the places of members that would answer.
        recipients.sort_by_key(|member| member.state != MemberState::Alive);

        let timeouts =
            u32::try_from(payload.len() / BYTES_PER_PLACE_TIMEOUT + 1).unwrap_or(u32::MAX);
        let place_timeout = PLACE_TIMEOUT * timeouts;
        let started_at = Instant::now();
        let places = Arc::new(Semaphore::new(concurrency.unwrap_or(CONCURRENCY)));
        let mut answers = Answers { requests: JoinSet::new(), names: HashMap::new() };
        // Tokio starts tasks in any order, so each task queues for a place only once the previous task has its own.
        let (_, mut next_turn) = oneshot::channel::<()>();
        for member in recipients {
            let (end_turn, following_turn) = oneshot::channel();
            let turn = mem::replace(&mut next_turn, following_turn);
            let cluster = self.clone();
            let places = Arc::clone(&places);
            let name = member.name.clone();
            let payload = payload.clone();
            // Each request is a task, so that a slow reader of the answers does not use up the time of the others.
            let request = answers.requests.spawn(async move {
                // These waits need no timer, because the requests that hold the places end by the same deadline.
                let _ = turn.await;
                let place = places.acquire().await;
                drop(end_turn);
                let remaining = timeout.saturating_sub(started_at.elapsed());
                if remaining.is_zero() {
                    return Err(RequestError::NotAsked);
                }
                let mut request = pin!(cluster.request(&name, channel, &payload, remaining));
                if concurrency.is_none() {
                    if let Ok(outcome) = time::timeout(place_timeout, &mut request).await {
                        return outcome;
                    }
                    drop(place);
                }
                request.await
            });
            answers.names.insert(request.id(), member.name);
        }
        answers
    }
}

/// The outcomes of a [query](Cluster::query), one for each recipient. Unread answers stay in memory.
///
/// Drop this value once you have enough answers. No further member is asked then, but sent requests may still run.
#[derive(Debug)]
#[must_use = "dropping the answers cancels the query"]
pub struct Answers {
    requests: JoinSet<Result<Bytes, RequestError>>,
    /// The recipient of each request. A task that is cancelled cannot return the name itself.
    names: HashMap<task::Id, NodeName>,
}

impl Answers {
    /// Waits for the next recipient's answer or failure. Returns `None` after the last one.
    pub async fn next(&mut self) -> Option<(NodeName, Result<Bytes, RequestError>)> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the number of recipients whose outcome you have not read yet.
    #[must_use]
    pub fn remaining(&self) -> usize {
        self.names.len()
    }
}

impl Stream for Answers {
    type Item = (NodeName, Result<Bytes, RequestError>);

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(ended) = ready!(self.requests.poll_join_next_with_id(cx)) else {
            return Poll::Ready(None);
        };
        // A runtime that shuts down cancels its tasks.
        let (id, outcome) = ended.unwrap_or_else(|error| (error.id(), Err(RequestError::Stopped)));
        let name = self.names.remove(&id).expect("each task was spawned with a name");
        Poll::Ready(Some((name, outcome)))
    }
}
