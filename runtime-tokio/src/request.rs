//! Asking another member, and awaiting its answer.

use std::mem;
use std::time::Duration;

use bytes::Bytes;
use rumormill::{Channel, NodeName};
use rumormill_cluster::{PreparedRequest, RequestError, RequestId};
use tokio::sync::oneshot;

use crate::Cluster;
use crate::shared::{Shared, State};

impl Cluster {
    /// Sends a request to the member `to`, and returns its answer. That member must [serve](Self::serve) the channel.
    /// A member may also ask itself.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use rumormill_tokio::rumormill::Channel;
    /// use rumormill_tokio::{Cluster, NodeOptions};
    ///
    /// const UPPERCASE: Channel = Channel(100);
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let ada = Cluster::start(NodeOptions::quick("ada", "127.0.0.1:0")?).await?;
    /// let mut requests = ada.serve(UPPERCASE)?;
    /// tokio::spawn(async move {
    ///     while let Some(request) = requests.next().await {
    ///         let answer = request.payload.to_ascii_uppercase();
    ///         request.reply(answer);
    ///     }
    /// });
    ///
    /// let bob = Cluster::start(NodeOptions::quick("bob", "127.0.0.1:0")?).await?;
    /// bob.join(&[ada.local_addr()]).await?;
    /// let answer = bob.request(&ada.name(), UPPERCASE, b"hello", Duration::from_secs(10)).await?;
    /// assert_eq!(answer, "HELLO");
    /// # Ok(()) }
    /// ```
    ///
    /// The recipient's application gets each request at most once. Requests from one member arrive in the order in
    /// which they were sent, and any number of them may be in flight. Requests share a connection and a queue with
    /// [`send`](Self::send), so they wait while that queue is full. `timeout` includes this wait. To let requests
    /// pass large messages, [set those apart](Self::set_bulk).
    ///
    /// A request is never retried automatically. Before you retry a request that is not idempotent, check
    /// [`RequestError::may_have_run`]. Dropping the future discards the answer, but does not cancel the request.
    ///
    /// ```no_run
    /// # use rumormill_tokio::rumormill::Channel;
    /// # async fn submit(cluster: rumormill_tokio::Cluster) -> Result<(), rumormill_tokio::RequestError> {
    /// # let (jobs, timeout) = (Channel(100), std::time::Duration::from_secs(1));
    /// // This job must not run twice, so the next worker is asked only if the last one cannot have started it.
    /// for worker in cluster.members_with("role", "worker") {
    ///     match cluster.request(&worker.name, jobs, b"send the invoices", timeout).await {
    ///         Ok(_) => break,
    ///         Err(error) if error.may_have_run() => return Err(error),
    ///         Err(error) => eprintln!("{}: {error}", worker.name),
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// [`RequestError`]. The call fails before the timeout if the recipient is declared dead, leaves or restarts. A request
    /// that has not been written to a connection by then is withdrawn, and fails with
    /// [`NotDelivered`](RequestError::NotDelivered). Requests wait until this member [is accepted](Self::is_accepted).
    pub async fn request(
        &self,
        to: &NodeName,
        channel: Channel,
        payload: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        self.shared().request(to, channel, payload, timeout).await
    }

    /// This member's name, by which others address [requests](Self::request) and [messages](Self::send) to it.
    #[must_use]
    pub fn name(&self) -> NodeName {
        self.shared().name.clone()
    }
}

impl Shared {
    async fn request(
        &self,
        to: &NodeName,
        channel: Channel,
        payload: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        let (caller, mut answer) = oneshot::channel();
        let request = {
            let mut state = self.lock();
            let request = state.protocols.prepare_request((to, channel), payload, timeout)?;
            state.waiters.requests.insert(request.id(), caller);
            request
        };
        let pending = PendingGuard { shared: self, id: request.id() };
        let send =
            |state: &mut State, now| state.protocols.send_prepared(&mut state.node, now, &request);
        let answered = async {
            if *to == self.name {
                let state = &mut *self.lock();
                send(state, self.now()).map_err(PreparedRequest::convert_error)?;
                state.dispatch();
            } else {
                let queued =
                    self.send_when_room(to, PreparedRequest::CHANNEL, request.message(), send);
                tokio::select! {
                    biased;
                    // The recipient may fail, or this member may stop, while the request waits for room in the queue.
                    outcome = &mut answer => return outcome.unwrap_or(Err(RequestError::Stopped)),
                    queued = queued => queued.map_err(PreparedRequest::convert_error)?,
                }
            }
            (&mut answer).await.unwrap_or(Err(RequestError::Stopped))
        };
        if let Ok(outcome) = tokio::time::timeout(timeout, answered).await {
            if outcome.is_ok() {
                // The answer has removed the request already, so the guard would only contend for the lock.
                mem::forget(pending);
            }
            return outcome;
        }
        let error = self.call(|state, time| {
            state.protocols.cancel_request(&mut state.node, time, request.id())
        });
        error.map_or_else(|| answer.try_recv().unwrap_or(Err(RequestError::Stopped)), Err)
    }
}

/// Forgets a pending request when its caller stops waiting.
struct PendingGuard<'a> {
    shared: &'a Shared,
    id: RequestId,
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.protocols.forget_request(self.id);
        state.waiters.requests.remove(&self.id);
    }
}
