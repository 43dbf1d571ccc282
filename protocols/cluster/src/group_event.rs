//! The events that a multicast group queues for the application.

use bytes::Bytes;
use rumormill_group::Peer;

/// Event of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupEvent {
    /// Message of a member, possibly of this member itself.
    Message {
        /// The sender.
        from: Peer,
        /// Content of the message.
        message: Bytes,
    },
    /// This member has missed some messages.
    ///
    /// That happens if it joined late, left 64 MiB unread, or was partitioned from the sender. A sender keeps messages
    /// for only 30 s after declaring a recipient dead, so both sides of a longer partition may get this event.
    Missed,
    /// Whether this member can reach a majority. Without one, totally ordered messages are not delivered.
    Serves(bool),
}

impl GroupEvent {
    pub(crate) fn len(&self) -> usize {
        // The 128 bytes approximate the memory that an event needs besides its content.
        let text = if let Self::Message { message, .. } = self { message.len() } else { 0 };
        text + 128
    }
}
