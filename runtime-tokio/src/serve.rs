//! The application's handles for serving requests.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_core::Stream;
use rumormill::{Channel, NodeName};
use rumormill_cluster::{AlreadyServed, Caller};

use crate::Cluster;
use crate::shared::Shared;

impl Cluster {
    /// Starts serving the [requests](Self::request) that other members send on a channel.
    ///
    /// Call it before [`join`](Self::join). Requests that arrive before this call fail with
    /// [`NotServed`](crate::RequestError::NotServed).
    ///
    /// A [`Request`] can move to a task of its own, so that a slow answer delays no other:
    ///
    /// ```no_run
    /// use rumormill_tokio::rumormill::Channel;
    /// # async fn look_up(key: &[u8]) -> Vec<u8> { Vec::new() }
    /// # async fn serve(cluster: rumormill_tokio::Cluster) -> Result<(), rumormill_tokio::AlreadyServed> {
    /// let mut requests = cluster.serve(Channel(100))?;
    /// while let Some(request) = requests.next().await {
    ///     tokio::spawn(async move {
    ///         let value = look_up(&request.payload).await;
    ///         request.reply(value);
    ///     });
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// [`leave`](Self::leave) drains the member. It refuses unread and new requests, whose callers learn that these have
    /// not run and can try another member. It then waits for your replies to the requests that you have read, so reply
    /// to a request or drop it before you call `leave` in the same task. Store the result of a request before you reply,
    /// because a leave [closes the maps](Self::leave_within) after the last reply.
    ///
    /// A request that crosses the leave message fails with [`MemberLost`](crate::RequestError::MemberLost). To avoid
    /// that, let callers find this member by a tag, and remove the tag a moment earlier, as `examples/cache.rs` does.
    ///
    /// The channel numbers of requests are independent of those of broadcasts and messages. Requests do not appear
    /// among the [events](Self::events).
    ///
    /// # Errors
    ///
    /// [`AlreadyServed`] if an earlier [`Requests`] of this channel still exists.
    pub fn serve(&self, channel: Channel) -> Result<Requests, AlreadyServed> {
        self.shared().lock().protocols.serve(channel)?;
        Ok(Requests { shared: Arc::clone(self.shared()), channel })
    }
}

/// The requests on one channel; see [`Cluster::serve`]. Also a [`futures_core::Stream`].
///
/// At most 4096 requests, or 64 MiB, wait to be read. Further callers get
/// [`Overloaded`](crate::RequestError::Overloaded). A request that has waited here for longer than its timeout is
/// skipped. Dropping the `Requests` refuses the unread and all later requests with
/// [`NotServed`](crate::RequestError::NotServed).
pub struct Requests {
    shared: Arc<Shared>,
    channel: Channel,
}

impl Requests {
    /// Waits for the next request; `None` if the member has left or stopped. Cancel safe, as in `select!`.
    pub async fn next(&mut self) -> Option<Request> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Requests {
    type Item = Request;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Request>> {
        let mut state = self.shared.lock();
        if state.listeners.has_ended() {
            return Poll::Ready(None);
        }
        let Some((caller, payload)) = state.protocols.take_request(self.shared.now(), self.channel)
        else {
            state.waiters.servers.insert(self.channel, cx.waker().clone());
            return Poll::Pending;
        };
        let from = caller.name().clone();
        let responder = Responder { shared: Arc::clone(&self.shared), caller: Some(caller) };
        Poll::Ready(Some(Request { from, payload, responder }))
    }
}

impl Drop for Requests {
    fn drop(&mut self) {
        let (state, time) = (&mut *self.shared.lock(), self.shared.time());
        state.protocols.stop_serving(&mut state.node, time, self.channel);
        state.waiters.servers.remove(&self.channel);
        state.dispatch();
        self.shared.called.notify_one();
    }
}

impl fmt::Debug for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").field("channel", &self.channel).finish_non_exhaustive()
    }
}

/// A request that waits for its [`reply`](Self::reply). If it is dropped instead, the caller gets
/// [`Dropped`](crate::RequestError::Dropped).
#[non_exhaustive]
#[must_use = "the caller waits for a reply"]
pub struct Request {
    /// Member that has sent the request.
    pub from: NodeName,
    /// The caller's bytes.
    pub payload: Bytes,
    responder: Responder,
}

impl Request {
    /// Sends the answer, and returns at once.
    ///
    /// Failures are reported only to the caller. Its request fails if the answer is too large for a reliable message,
    /// or does not arrive in time. If 64 MiB of earlier answers are still waiting to be sent, this answer is dropped
    /// and a warning is logged. The caller then times out.
    pub fn reply(mut self, answer: impl AsRef<[u8]>) {
        self.responder.send(Some(answer.as_ref()));
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Request");
        fields.field("from", &self.from).field("payload", &self.payload).finish_non_exhaustive()
    }
}

/// Guard that sends a refusal if the application drops a request without replying.
struct Responder {
    shared: Arc<Shared>,
    caller: Option<Caller>,
}

impl Responder {
    fn send(&mut self, answer: Option<&[u8]>) {
        let Some(caller) = self.caller.take() else { return };
        let (state, time) = (&mut *self.shared.lock(), self.shared.time());
        match answer {
            Some(answer) => state.protocols.reply(&mut state.node, time, caller, answer),
            None => state.protocols.reject(&mut state.node, time, caller),
        }
        state.dispatch();
        self.shared.called.notify_one();
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        self.send(None);
    }
}
