//! Errors of requests and of serving them.

use rumormill::{Channel, MessageFailure, SendError};
use thiserror::Error;

/// Reason why a request has no answer.
#[derive(Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The request has not left this member. For example, no live member has the name, or the payload is too large.
    #[error("the request was not sent: {0}")]
    NotSent(SendError),
    /// The member has certainly not received the request, and never will. For example, it has refused every connection.
    #[error("the request was not delivered: {0}")]
    NotDelivered(MessageFailure),
    /// The member does not serve the channel, not yet or no longer.
    #[error(
        "the member does not serve this channel: it must call `serve`, and on tokio keep the result"
    )]
    NotServed,
    /// The member has refused the request, because 4096 requests or 64 MiB wait for its application.
    #[error("the member has too many unread requests: try again later")]
    Overloaded,
    /// The member's application has taken the request, and dropped it without a reply, perhaps in a panic.
    #[error("the member has dropped the request without a reply")]
    Dropped,
    /// The member's application has replied with more bytes than a reliable message may have.
    #[error("the member's answer is too large for a message: it must reply with less")]
    AnswerTooLarge,
    /// The member was declared dead, has left or has restarted, or the connection to it has failed.
    #[error("the member has failed, left or restarted before it answered")]
    MemberLost,
    /// The request was sent, but no answer arrived within the timeout. You also get this error if the recipient does not
    /// support requests, because it runs a bare node.
    #[error("the member has not answered within the timeout")]
    TimedOut,
    /// This member has left or stopped while the request was under way.
    #[error("this member has left or stopped before the answer came")]
    Stopped,
    /// A query has timed out before it was this member's turn.
    #[error("the query has timed out before it asked the member: raise its timeout or concurrency")]
    NotAsked,
}

impl RequestError {
    /// Returns whether the recipient's application may have received the request, or may still receive it.
    ///
    /// If this returns `false`, you can safely retry even a request that is not idempotent, at the same or another
    /// member.
    #[must_use]
    pub const fn may_have_run(&self) -> bool {
        match self {
            Self::NotSent(_)
            | Self::NotDelivered(_)
            | Self::NotServed
            | Self::Overloaded
            | Self::NotAsked => false,
            Self::Dropped
            | Self::AnswerTooLarge
            | Self::MemberLost
            | Self::TimedOut
            | Self::Stopped => true,
        }
    }
}

/// Error of `serve`: this member serves the channel already.
#[derive(Clone, PartialEq, Eq, Error)]
#[error("this member serves channel {} already: stop serving it, on tokio by dropping the earlier `Requests`, or choose another channel", .channel.0)]
#[non_exhaustive]
pub struct AlreadyServed {
    /// Channel that was asked for.
    pub channel: Channel,
}

rumormill::debug_as_message!(RequestError, AlreadyServed);
