//! Subscribers of the channels that commands publish to.

use core::fmt::Debug;

use bytes::Bytes;

use crate::topics::TopicKind;

/// Information about subscribers that commands need.
pub trait Audience: Debug + Send + Sync {
    /// Number of clients that receive a message to a channel.
    fn count(&self, kind: TopicKind, channel: &Bytes) -> usize;

    /// Returns whether anyone subscribes to keyspace notifications. Without subscribers, none are published.
    fn hears_events(&self) -> bool;
}
