//! Reliable direct messages: the calls of the application, and the steps that concern more than one part.

use super::Node;
use super::user_messages::find_recipient;
use crate::delivery::MessageId;
use crate::direct::Direct;
use crate::errors::SendError;
use crate::event::{Event, StreamFailure};
use crate::identity::{Channel, NodeName};
use crate::streams::{FailedStream, Role, user_message_max};
use crate::time::Instant;

impl Node {
    /// Queues a reliable message for one member, like [`send`](Self::send) with
    /// [`Delivery::Reliable`](crate::Delivery::Reliable), and returns its id.
    ///
    /// The messages for one member share a stream, and arrive in order and at most once, also if the stream breaks and
    /// is dialled again. The recipient gets [`EventKind::Message`](crate::EventKind::Message) with this node's name,
    /// and acknowledges the message when its runtime has polled that event. For each message that is not acknowledged,
    /// this node reports [`EventKind::MessageFailed`](crate::EventKind::MessageFailed). Later messages go on after a
    /// failure, and may overtake a failed message that arrives after all.
    ///
    /// ```
    /// use rumormill::{Channel, Event, EventKind, Instant, MessageId, Node, NodeName, SendError};
    /// use std::collections::BTreeMap;
    ///
    /// /// Jobs by the message that assigned them.
    /// struct Jobs(BTreeMap<MessageId, u64>);
    ///
    /// impl Jobs {
    ///     fn assign(&mut self, node: &mut Node, now: Instant, to: &NodeName, job: u64) -> Result<(), SendError> {
    ///         self.0.insert(node.send_reliable(now, to, Channel(1), &job.to_be_bytes())?, job);
    ///         Ok(())
    ///     }
    ///
    ///     /// Returns a job that another worker can take without running it twice.
    ///     fn on_event(&mut self, event: &Event) -> Option<u64> {
    ///         match event.fact {
    ///             EventKind::MessageFailed { id, may_have_arrived: false, .. } => self.0.remove(&id),
    ///             _ => None,
    ///         }
    ///     }
    /// }
    /// ```
    ///
    /// Members of memberlist and of release 0.1.3 get one stream for each message, one after the other. They do not
    /// learn the sender's name, and they send no acknowledgement: a message counts as delivered when the member closes
    /// the stream, which a member that refuses the message may do, too.
    ///
    /// # Errors
    ///
    /// [`SendError`]; nothing was queued. After [`SendError::BuffersFull`], try again when messages have been
    /// acknowledged: the member has 8 MiB queued, or all members together
    /// [`stream_buffers_max`](crate::Config::stream_buffers_max). Each message counts 128 bytes more than its payload.
    pub fn send_reliable(
        &mut self,
        now: Instant,
        to: &NodeName,
        channel: Channel,
        payload: &[u8],
    ) -> Result<MessageId, SendError> {
        self.enter(now);
        self.enqueue_message(to, channel, payload)
    }

    /// Returns whether the outcome of a message for `to` is still open. Once this is false, the message was
    /// acknowledged, unless its [`EventKind::MessageFailed`](crate::EventKind::MessageFailed) has been polled. The
    /// messages for one member end in order, so a runtime needs to ask only about the oldest.
    #[must_use]
    pub fn is_message_pending(&self, to: &NodeName, id: MessageId) -> bool {
        self.direct.is_pending(to, id)
    }

    /// Bytes of the reliable messages for a member that are not yet acknowledged. A bulk sender can wait while this is
    /// high, so that the program's other messages do not queue behind its own.
    #[must_use]
    pub fn message_bytes_queued(&self, to: &NodeName) -> usize {
        self.direct.queued_bytes(to)
    }

    /// Pauses or resumes the events about reliable messages, both received and failed ones. A runtime pauses them while
    /// its application is behind, and senders then wait for their acknowledgements. A pause of
    /// [`stream_timeout`](crate::Config::stream_timeout) makes their messages fail. Messages from members of memberlist
    /// and of release 0.1.3 cannot be paused.
    pub const fn set_messages_paused(&mut self, is_paused: bool) {
        self.direct.set_paused(is_paused);
    }

    pub(super) fn enqueue_message(
        &mut self,
        to: &NodeName,
        channel: Channel,
        payload: &[u8],
    ) -> Result<MessageId, SendError> {
        // An application that sends each failed message again must not keep the node from leaving.
        let leaving = self.membership.leaving();
        if leaving.is_done() || leaving.deadline().is_some_and(|at| at <= self.cx.now) {
            return Err(SendError::Left);
        }
        let (id, record) = find_recipient(&self.membership, to, channel)?;
        let max = match record.takes_envelopes() {
            true => Direct::payload_max(&self.cx),
            false => user_message_max(&self.cx),
        };
        if payload.len() > max {
            return Err(SendError::TooLarge { len: payload.len(), max });
        }
        self.direct.enqueue(&mut self.cx, (id, record), channel, payload)
    }

    /// Returns the next event. Reliable messages and their failures follow all other events, one at a time, so that
    /// the event queue cannot drop them.
    pub(super) fn next_event(&mut self) -> Option<Event> {
        let Self { cx, membership, streams, direct, .. } = self;
        cx.events.pop(cx.now).or_else(|| {
            let fact = direct.next_event(cx, membership, streams)?;
            cx.emit(fact);
            cx.events.pop(cx.now)
        })
    }

    pub(super) fn run_direct_timers(&mut self) {
        for peer in self.direct.run_timers(&mut self.cx, &mut self.streams) {
            let failed =
                FailedStream { peer, role: Role::Message, failure: StreamFailure::TimedOut };
            self.membership.on_stream_failed(&mut self.cx, &mut self.streams, failed);
        }
    }
}
