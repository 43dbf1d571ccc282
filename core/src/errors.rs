//! The errors that a node's methods return to the application.
//!
//! The most common errors print their `Display` message for `Debug`, too. Both `unwrap` and a `main` that returns an
//! error show the `Debug` form. The derived form, such as `TooLong { len: 610, max: 512 }`, would hide the sentence
//! that explains the fix. No information is lost, because each message includes all fields of its error.

use thiserror::Error;

use crate::config::ConfigError;
use crate::identity::NameError;
use crate::wire::keyring::{KeyError, KeyringError};

/// Implements `Debug` for errors by printing their `Display` message. The runtime crates use this macro, too.
#[doc(hidden)]
#[macro_export]
macro_rules! debug_as_message {
    ($($error:ty),+ $(,)?) => {$(
        impl ::core::fmt::Debug for $error {
            fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                ::core::fmt::Display::fmt(self, f)
            }
        }
    )+};
}

debug_as_message! {
    AckPayloadTooLong,
    BroadcastError,
    ConfigError,
    KeyError,
    KeyringError,
    MetaError,
    NameError,
    SendError,
}

/// Maximum length of an ack's payload in bytes. Even the smallest allowed datagram then has room for the ack, the
/// longest label, and membership updates.
pub const ACK_PAYLOAD_MAX: usize = 512;

/// An error of [`Node::set_meta`](crate::Node::set_meta) or [`Node::set_tags`](crate::Node::set_tags). The member's
/// metadata is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MetaError {
    /// The metadata exceeds the maximum length.
    #[error("the tags or the meta take {len} bytes, {max} fit: keep the rest elsewhere")]
    TooLong {
        /// Length in bytes.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// The tag `rm` is reserved for this library.
    #[error("the tag rm is taken by the library itself; choose another name")]
    OwnTag,
    /// The node is leaving or has left.
    #[error("this member has left the cluster: start a new one to come back")]
    Left,
}

/// The error of [`Node::set_ack_payload`](crate::Node::set_ack_payload). The previous payload stays in effect.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[error("the payload has {len} bytes, an ack carries at most {ACK_PAYLOAD_MAX}")]
pub struct AckPayloadTooLong {
    /// Length in bytes.
    pub len: usize,
}

/// An error of [`Node::broadcast`](crate::Node::broadcast). Nothing was sent.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum BroadcastError {
    /// The payload is longer than [`Node::broadcast_len_max`](crate::Node::broadcast_len_max). By default, that limit
    /// is 5 MiB with [`Config::quick`](crate::Config::quick), and one datagram otherwise.
    #[error(
        "the payload has {len} bytes, and this node broadcasts at most {max}: split it, or broadcast a reference to it"
    )]
    TooLarge {
        /// Length in bytes.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// The channel is not 0, and the node runs in a thesis [`Mode`](crate::Mode), which supports only channel 0.
    #[error("the thesis modes broadcast on channel 0 only")]
    ChannelInThesisMode,
    /// The channel is not 0, and no other member advertises support for Rumormill's header, which carries the channel.
    #[error("no other member understands messages of any channel but 0")]
    NotUnderstood,
    /// The node is leaving or has left.
    #[error("this member has left the cluster: start a new one to come back")]
    Left,
}

/// An error of [`Node::send`](crate::Node::send). Nothing was sent.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SendError {
    /// No alive or suspect member has this name.
    #[error("no live member has this name")]
    UnknownMember,
    /// The channel is not 0, and the recipient does not advertise support for Rumormill's header, which carries the
    /// channel.
    #[error("the member understands messages of channel 0 only")]
    NotUnderstood,
    /// The payload exceeds the limit for the chosen kind of delivery.
    #[error("the payload has {len} bytes, at most {max} can be delivered this way")]
    TooLarge {
        /// Length in bytes.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// [`Config::streams_max`](crate::Config::streams_max) streams are open. No longer returned, because a message now
    /// waits for its stream.
    #[error("too many streams are open")]
    TooManyStreams,
    /// The recipient's queue of reliable messages is full, or all queues together have reached their shared limit.
    #[error(
        "the queued messages have reached the limit of {max} bytes: send again when some are acknowledged"
    )]
    BuffersFull {
        /// The limit in bytes.
        max: usize,
    },
    /// The node has left, so it could not report the outcome of a reliable message.
    #[error("this member has left the cluster: start a new one to come back")]
    Left,
}

#[cfg(test)]
mod tests {
    use alloc::boxed::Box;
    use alloc::format;
    use core::error::Error;

    use super::BroadcastError;
    use crate::NodeName;

    #[test]
    fn the_limit_of_broadcasts_is_named_as_that_of_the_node_since_it_may_exceed_a_datagram() {
        let message = format!("{}", BroadcastError::TooLarge { len: 1 << 20, max: 1 << 18 });
        assert!(message.contains("1048576 bytes, and this node broadcasts at most 262144"));
    }

    #[test]
    fn a_main_that_returns_an_error_shows_its_message() {
        let error: Box<dyn Error> = NodeName::new("").unwrap_err().into();
        assert_eq!(format!("{error:?}"), "a node name must not be empty");
    }
}
