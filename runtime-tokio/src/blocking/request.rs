//! Request and response, with blocking calls.

use std::time::Duration;

use bytes::Bytes;
use rumormill::{Channel, NodeName};

use super::{Blocking, Cluster};
use crate::{AlreadyServed, Query, Request, RequestError};

/// Iterator over the requests on one channel; see [`Cluster::serve`].
///
/// [`next`](Iterator::next) blocks until a request arrives, and returns `None` once the member has left or stopped.
/// See [`rumormill_tokio::Requests`](crate::Requests) for the limits of the queue.
pub type Requests = Blocking<crate::Requests>;

impl Iterator for Requests {
    type Item = Request;

    fn next(&mut self) -> Option<Request> {
        self.runtime.block_on(self.inner.next())
    }
}

/// Iterator over the outcomes of a query; see [`Cluster::query`]. [`next`](Iterator::next) blocks until a recipient has
/// answered or failed.
pub type Answers = Blocking<crate::Answers>;

impl Iterator for Answers {
    type Item = (NodeName, Result<Bytes, RequestError>);

    fn next(&mut self) -> Option<Self::Item> {
        self.runtime.block_on(self.inner.next())
    }
}

impl Cluster {
    /// Sends a request to all members that the query selects; see [`rumormill_tokio::Cluster`](crate::Cluster::query).
    #[must_use = "dropping the answers cancels the query"]
    pub fn query(&self, query: Query) -> Answers {
        Answers { inner: self.inner.query(query), runtime: self.runtime.clone() }
    }

    /// Sends a request to the member `to`, and blocks until its answer has arrived; see
    /// [`rumormill_tokio::Cluster`](crate::Cluster::request).
    ///
    /// # Errors
    ///
    /// [`RequestError`], which also tells whether the request may have run.
    pub fn request(
        &self,
        to: &NodeName,
        channel: Channel,
        payload: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        // Spawn the request on the member's thread. If we polled it on this thread, its timer would panic when the
        // member's runtime shuts down during the wait.
        let (cluster, to, payload) = (self.inner.clone(), to.clone(), payload.to_vec());
        let request = async move { cluster.request(&to, channel, &payload, timeout).await };
        self.runtime.block_on(self.runtime.spawn(request)).unwrap_or(Err(RequestError::Stopped))
    }

    /// Serves the requests that members send to this one on a channel; see
    /// [`rumormill_tokio::Cluster`](crate::Cluster::serve).
    ///
    /// ```no_run
    /// # use rumormill_tokio::rumormill::Channel;
    /// # fn serve(cluster: rumormill_tokio::blocking::Cluster) -> Result<(), rumormill_tokio::AlreadyServed> {
    /// for request in cluster.serve(Channel(100))? {
    ///     let answer = request.payload.to_ascii_uppercase();
    ///     request.reply(answer);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`AlreadyServed`] if an earlier [`Requests`] of this channel still exists.
    pub fn serve(&self, channel: Channel) -> Result<Requests, AlreadyServed> {
        Ok(Requests { inner: self.inner.serve(channel)?, runtime: self.runtime.clone() })
    }

    /// This member's name, by which others address requests and messages to it.
    #[must_use]
    pub fn name(&self) -> NodeName {
        self.inner.name()
    }
}
