//! Queries, each of which sends the same request to many members.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_core::Stream;
use rumormill::NodeName;
use rumormill_cluster::{Query, RequestError};
use tokio::sync::mpsc;

use crate::cluster::Cluster;
use crate::shared::waiters::{QueryAnswer, QueryInterest, QueryWaiter, Release, ReleaseGuard};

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
    /// let query = Query::new(Channel(100), b"load?", Duration::from_secs(5)).tag("role", "web");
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
    #[doc(alias("request_all", "ask_all", "scatter"))]
    pub fn query(&self, query: Query) -> Answers {
        let (answers, unread) = mpsc::unbounded_channel();
        let interest = Arc::new(Mutex::new(Some(self.interest.clone())));
        self.shared().call(|state, time| {
            let id = state.protocols.query(&mut state.node, time, query);
            state
                .waiters
                .queries
                .insert(id, QueryWaiter { answers, interest: Arc::downgrade(&interest) });
            state.dispatch();
            let remaining = unread.len() + state.protocols.count_unanswered(id);
            let _release = state.waiters.guard(Release::Query(id));
            Answers { unread, remaining, _interest: interest, _release }
        })
    }
}

/// The outcomes of a [query](Cluster::query), one for each recipient. Unread answers stay in memory.
///
/// Drop this value once you have enough answers. No further member is asked then, but sent requests may still run.
#[derive(Debug)]
#[must_use = "dropping the answers cancels the query"]
pub struct Answers {
    unread: mpsc::UnboundedReceiver<QueryAnswer>,
    remaining: usize,
    /// Keeps the member running until the last outcome has arrived.
    _interest: Arc<QueryInterest>,
    _release: ReleaseGuard,
}

impl Answers {
    /// Waits for the next recipient's answer or failure. Returns `None` after the last one.
    pub async fn next(&mut self) -> Option<(NodeName, Result<Bytes, RequestError>)> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the number of recipients whose outcome you have not read yet.
    #[must_use]
    pub const fn remaining(&self) -> usize {
        self.remaining
    }
}

impl Stream for Answers {
    type Item = (NodeName, Result<Bytes, RequestError>);

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.remaining == 0 {
            return Poll::Ready(None);
        }
        let answer = ready!(self.unread.poll_recv(cx));
        self.remaining -= 1;
        Poll::Ready(answer)
    }
}
