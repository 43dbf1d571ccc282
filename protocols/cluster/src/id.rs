//! The values that pair a command with its later event.

use rumormill::{Instant, NodeName};

/// Number that pairs an answer with its request. It is unique among the requests of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub(crate) u64);

/// Identifies a call of [`Protocols::query`](crate::Protocols::query).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueryId(pub(crate) u64);

/// Identifies a call of [`Protocols::join`](crate::Protocols::join).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JoinId(pub(crate) u64);

/// Identifies the election or the key rotation that waits for [`Protocols::saved`](crate::Protocols::saved).
#[derive(Debug, PartialEq, Eq)]
#[must_use = "the protocol pauses until you pass the ticket to `saved`"]
pub struct SaveTicket(pub(crate) u64);

/// Destination of an answer: the calling member and its request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReturnAddress {
    pub(crate) member: NodeName,
    pub(crate) id: RequestId,
    /// Time by which the caller has certainly given up: the arrival time of the request plus its timeout.
    pub(crate) deadline: Instant,
    /// Arrival time of the request. It is `None` for a repeated answer and for the reply to an inquiry.
    pub(crate) received_at: Option<Instant>,
}

/// The sender of a request, who waits for [`reply`](crate::Protocols::reply) or [`reject`](crate::Protocols::reject).
///
/// You can keep this value and reply in a later turn. If you drop it, the request times out, and a leave waits for it until then.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "the caller waits for a reply"]
pub struct Caller(pub(crate) ReturnAddress);

impl Caller {
    /// Name of the member that has sent the request.
    #[must_use]
    pub const fn name(&self) -> &NodeName {
        &self.0.member
    }
}
