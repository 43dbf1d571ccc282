//! The commands for requests and queries.

use core::time::Duration;

use bytes::Bytes;
use rumormill::{Channel, Instant, Node, NodeName, SendError};

use crate::error::{AlreadyServed, RequestError};
use crate::id::{Caller, QueryId, RequestId};
use crate::protocols::Protocols;
use crate::query::Query;
use crate::request::PreparedRequest;
use crate::time::Time;

/// Requests and queries.
impl Protocols {
    /// Starts serving the requests on a channel, each of which becomes a [`ProtocolEvent::Request`](crate::ProtocolEvent::Request).
    ///
    /// Call it before [`join`](Self::join), because earlier requests fail with [`RequestError::NotServed`]. The channel numbers
    /// of requests are independent of those of broadcasts and messages, so any number is free.
    ///
    /// # Errors
    ///
    /// [`AlreadyServed`] if this member serves the channel already.
    pub fn serve(&mut self, channel: Channel) -> Result<(), AlreadyServed> {
        self.requests.serve(channel)
    }

    /// Refuses the unread and all later requests on a channel with [`RequestError::NotServed`].
    pub fn stop_serving(&mut self, node: &mut Node, time: Time, channel: Channel) {
        self.note_input(time);
        self.requests.stop_serving(node, time.now, channel);
    }

    /// Sends the answer to a request.
    ///
    /// Failures are reported only to the caller. Its request fails if the answer is too large for a reliable message, or does not
    /// arrive in time. If 64 MiB of earlier answers are still waiting to be sent, this answer is dropped and a warning is logged.
    pub fn reply(&mut self, node: &mut Node, time: Time, caller: Caller, answer: &[u8]) {
        self.note_input(time);
        self.requests.reply(node, time.now, caller, Some(answer));
    }

    /// Ends a request without an answer. The caller gets [`RequestError::Dropped`].
    pub fn reject(&mut self, node: &mut Node, time: Time, caller: Caller) {
        self.note_input(time);
        self.requests.reply(node, time.now, caller, None);
    }

    /// Sends a request to the member `to`, which may be this member. Exactly one
    /// [`ProtocolEvent::Answered`](crate::ProtocolEvent::Answered) follows within the timeout.
    ///
    /// The recipient's application gets each request at most once, and the requests of one member in their order. A request is
    /// held back while the node's queue for the recipient is full, and until this member [is accepted](Node::is_accepted). A request
    /// is never retried. Before you retry one that is not idempotent, check [`RequestError::may_have_run`].
    ///
    /// # Errors
    ///
    /// [`RequestError::NotSent`], after which no event follows for this request. Its reason is [`SendError::BuffersFull`] while
    /// 64 MiB of requests are held back, and [`ProtocolEvent::Writable`](crate::ProtocolEvent::Writable) follows then.
    pub fn request(
        &mut self,
        node: &mut Node,
        time: Time,
        (to, channel): (&NodeName, Channel),
        payload: &[u8],
        timeout: Duration,
    ) -> Result<RequestId, RequestError> {
        self.requests.check_room()?;
        self.note_input(time);
        self.requests.request(node, time.now, (to, channel), payload, timeout)
    }

    /// Gives up a request before its timeout, and withdraws it if it has not been written to a connection.
    ///
    /// Returns [`RequestError::NotDelivered`] if the request was withdrawn, and otherwise [`RequestError::TimedOut`]. No event
    /// follows. The result is `None` if the request had ended already, in which case its event still comes.
    pub fn cancel_request(
        &mut self,
        node: &mut Node,
        time: Time,
        id: RequestId,
    ) -> Option<RequestError> {
        self.on_call(node, time);
        self.requests.pending.cancel(node, id)
    }

    /// Discards the answer to a request. The request may still run, unless it is held back.
    pub fn forget_request(&mut self, id: RequestId) {
        self.requests.pending.remove(id);
    }

    /// Sends a request to all live members that the query selects, which may include this member.
    ///
    /// Each recipient has exactly one [`ProtocolEvent::QueryAnswered`](crate::ProtocolEvent::QueryAnswered) by the timeout, and
    /// [`ProtocolEvent::QueryEnded`](crate::ProtocolEvent::QueryEnded) follows the last of them.
    pub fn query(&mut self, node: &mut Node, time: Time, query: Query) -> QueryId {
        self.note_input(time);
        let id = self.queries.begin(node, time.now, query);
        self.advance_queries(node, time);
        id
    }

    /// Returns the number of a query's recipients that have neither answered nor failed yet.
    #[must_use]
    pub fn count_unanswered(&self, id: QueryId) -> usize {
        self.queries.count_unanswered(id)
    }

    /// Ends a query that has enough answers. No further member is asked, but sent requests may still run.
    pub fn forget_query(&mut self, id: QueryId) {
        self.route_answers();
        self.queries.forget(id, &mut self.requests);
    }
}

/// Requests in a runtime whose tasks wait for room and for their timeouts by themselves.
impl Protocols {
    /// Registers a request without sending it, and without a timer. It fails like any other if its recipient goes away.
    ///
    /// Pass the result to [`send_prepared`](Self::send_prepared) until the node has room. Call
    /// [`cancel_request`](Self::cancel_request) at the timeout, or [`forget_request`](Self::forget_request) after an error.
    ///
    /// # Errors
    ///
    /// [`RequestError::NotSent`] if the member has stopped.
    pub fn prepare_request(
        &mut self,
        (to, channel): (&NodeName, Channel),
        payload: &[u8],
        timeout: Duration,
    ) -> Result<PreparedRequest, RequestError> {
        self.requests.prepare((to, channel), payload, timeout, None)
    }

    /// Passes a prepared request to the node, or to this member's own inbox.
    ///
    /// For another member, wait until this member [is accepted](Node::is_accepted), or the answer would go to its old address.
    ///
    /// # Errors
    ///
    /// The error of [`Node::send_reliable`]. Try again after [`SendError::BuffersFull`].
    pub fn send_prepared(
        &mut self,
        node: &mut Node,
        now: Instant,
        request: &PreparedRequest,
    ) -> Result<(), SendError> {
        self.requests.send(node, now, request)
    }

    /// Returns whether a request to this member is held back. Let it have the next room in the node's queue.
    #[must_use]
    pub fn holds_request(&self, to: &NodeName) -> bool {
        self.requests.pending.holds_request(to)
    }

    /// Returns the number of this member's requests that wait for their answers.
    #[must_use]
    pub fn count_pending_requests(&self) -> usize {
        self.requests.pending.len()
    }

    /// Returns whether [`take_request`](Self::take_request) may find a request.
    #[must_use]
    pub fn has_request(&self, channel: Channel) -> bool {
        self.requests.has_request(channel)
    }

    /// Takes the oldest request on a channel whose caller may still wait; see [`poll_outcome`](Self::poll_outcome).
    pub fn take_request(&mut self, now: Instant, channel: Channel) -> Option<(Caller, Bytes)> {
        self.requests.take(now, channel)
    }
}
