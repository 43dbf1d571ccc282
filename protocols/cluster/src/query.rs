//! Queries, each of which sends the same request to many members.
//!
//! A query has a number of *places*. A request takes a place when it is sent, and frees it when it ends.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use rumormill::{Channel, Instant, MemberState, Node, NodeName};

use crate::error::RequestError;
use crate::event::{Outcomes, ProtocolEvent};
use crate::id::{QueryId, RequestId};
use crate::request::Exchange;

/// Default number of a query's requests in flight. Each needs a stream, so this leaves most streams to other work.
const CONCURRENCY: usize = 32;
/// Time after which an unanswered request gives up its place by default. Otherwise dead members could fill all places.
const PLACE_TIMEOUT: Duration = Duration::from_millis(500);
/// Length of payload for which a request gets one `PLACE_TIMEOUT`. Long requests may still be on the link, where further ones
/// would delay them all.
const BYTES_PER_PLACE_TIMEOUT: usize = 4 << 10;

/// A request for many members, for `query`.
#[derive(Clone, Debug)]
#[must_use = "pass the query to `query`"]
pub struct Query {
    channel: Channel,
    payload: Bytes,
    timeout: Duration,
    tags: Vec<(String, String)>,
    concurrency: Option<usize>,
}

impl Query {
    /// Creates a query for all members. `timeout` limits the whole query, and counts from the call of `query`.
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
        self.concurrency = Some(limit.max(1));
        self
    }
}

#[derive(Debug)]
struct RunningQuery {
    query: Query,
    deadline: Instant,
    unasked: VecDeque<NodeName>,
    /// Number of requests that wait for their answers.
    pending: usize,
    /// The requests that have a place, each with the time at which it gives the place up. A strict limit has no such time.
    places: BTreeMap<RequestId, Option<Instant>>,
}

impl RunningQuery {
    /// Returns the next recipient, if a place is free.
    fn take_recipient(&mut self, now: Instant) -> Option<NodeName> {
        let limit = self.query.concurrency.unwrap_or(CONCURRENCY);
        if self.query.concurrency.is_none() {
            self.places.retain(|_, until| until.is_some_and(|until| until > now));
        }
        if self.places.len() < limit { self.unasked.pop_front() } else { None }
    }

    fn ask(
        &mut self,
        node: &mut Node,
        now: Instant,
        to: &NodeName,
        requests: &mut Exchange,
    ) -> Result<RequestId, RequestError> {
        let Query { channel, payload, concurrency, .. } = &self.query;
        let remaining = self.deadline.saturating_since(now);
        if remaining.is_zero() {
            return Err(RequestError::NotAsked);
        }
        let id = requests.request(node, now, (to, *channel), payload, remaining)?;
        let timeouts =
            u32::try_from(payload.len() / BYTES_PER_PLACE_TIMEOUT + 1).unwrap_or(u32::MAX);
        self.places.insert(id, concurrency.is_none().then(|| now + PLACE_TIMEOUT * timeouts));
        self.pending += 1;
        Ok(id)
    }
}

/// The queries of this member that have not ended.
#[derive(Debug, Default)]
pub(crate) struct Queries {
    running: BTreeMap<QueryId, RunningQuery>,
    /// The query and the recipient of each pending request that belongs to a query.
    asked: BTreeMap<RequestId, (QueryId, NodeName)>,
    count: u64,
}

impl Queries {
    pub(crate) fn begin(&mut self, node: &Node, now: Instant, query: Query) -> QueryId {
        let mut recipients = node.members().live().by_name();
        recipients
            .retain(|it| query.tags.iter().all(|(key, value)| it.tag(key) == Some(value.as_str())));
        // Suspects probably stay silent, so they should not take the places of members that would answer.
        recipients.sort_by_key(|member| member.state != MemberState::Alive);
        let unasked = recipients.into_iter().map(|member| member.name).collect();
        let (deadline, places) = (now + query.timeout, BTreeMap::new());
        self.count += 1;
        let id = QueryId(self.count);
        self.running.insert(id, RunningQuery { query, deadline, unasked, pending: 0, places });
        id
    }

    pub(crate) fn count_unanswered(&self, id: QueryId) -> usize {
        self.running.get(&id).map_or(0, |query| query.unasked.len() + query.pending)
    }

    pub(crate) fn forget(&mut self, id: QueryId, requests: &mut Exchange) {
        if self.running.remove(&id).is_some() {
            self.asked.retain(|&request, (query, _)| {
                if *query == id {
                    requests.pending.remove(request);
                }
                *query != id
            });
        }
    }

    /// Reports the result of a request, as a part of its query if it has one.
    pub(crate) fn on_result(
        &mut self,
        request: RequestId,
        result: Result<Bytes, RequestError>,
        outcomes: &mut Outcomes,
    ) {
        let Some((id, member)) = self.asked.remove(&request) else {
            return outcomes.push_back(ProtocolEvent::Answered { id: request, result });
        };
        if let Some(query) = self.running.get_mut(&id) {
            query.places.remove(&request);
            query.pending -= 1;
        }
        outcomes.push_back(ProtocolEvent::QueryAnswered { id, member, result });
    }

    /// Fills the free places, and reports the queries that have ended. Returns whether a member was asked.
    pub(crate) fn advance(
        &mut self,
        node: &mut Node,
        now: Instant,
        requests: &mut Exchange,
        outcomes: &mut Outcomes,
    ) -> bool {
        let mut has_asked = false;
        self.running.retain(|&id, query| {
            while let Some(member) = query.take_recipient(now) {
                has_asked = true;
                match query.ask(node, now, &member, requests) {
                    Ok(request) => drop(self.asked.insert(request, (id, member))),
                    Err(error) => outcomes.push_back(ProtocolEvent::QueryAnswered {
                        id,
                        member,
                        result: Err(error),
                    }),
                }
            }
            // A query with unasked recipients has a request in each of its places.
            if query.pending == 0 {
                outcomes.push_back(ProtocolEvent::QueryEnded { id });
            }
            query.pending > 0
        });
        has_asked
    }

    /// Returns the time at which a waiting recipient gets a place. The requests end by their query's deadline by themselves.
    pub(crate) fn wake_at(&self) -> Option<Instant> {
        let waiting = self.running.values().filter(|query| !query.unasked.is_empty());
        waiting.filter_map(|query| *query.places.values().next()?).min()
    }
}
