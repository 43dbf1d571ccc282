//! Errors of calls by the application, and the form in which errors print.
//!
//! Errors that programs meet first print their message in `Debug`, too.
//!
//! A `main` that returns an error shows its `Debug` form, and so does `unwrap`. The derived form, such as `TooLong {
//! len: 610, max: 512 }`, would hide the sentence that names the fix. Nothing is lost: the messages name all values,
//! and programs tell errors apart by their variants.

use thiserror::Error;

use crate::config::ConfigError;
use crate::identity::NameError;
use crate::wire::keyring::{KeyError, KeyringError};

/// Gives errors a `Debug` that prints their message. Also used by the runtimes.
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

/// Maximum length of an ack's payload in bytes. The smallest datagram then has room for the longest label and for news.
pub const ACK_PAYLOAD_MAX: usize = 512;

/// Reason for which [`Node::set_meta`](crate::Node::set_meta) or [`Node::set_tags`](crate::Node::set_tags) failed;
/// nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MetaError {
    /// Longer than a member's meta may be.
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
    /// The node has left.
    #[error("this member has left the cluster: start a new one to come back")]
    Left,
}

/// Refusal of [`Node::set_ack_payload`](crate::Node::set_ack_payload); nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[error("the payload has {len} bytes, an ack carries at most {ACK_PAYLOAD_MAX}")]
pub struct AckPayloadTooLong {
    /// Length in bytes.
    pub len: usize,
}

/// Reason for which [`Node::broadcast`](crate::Node::broadcast) failed; nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum BroadcastError {
    /// The payload is longer than [`Node::broadcast_len_max`](crate::Node::broadcast_len_max): one datagram, or with
    /// [`Config::quick`](crate::Config::quick) 5 MiB by default.
    #[error(
        "the payload has {len} bytes, and this node broadcasts at most {max}: split it, or broadcast a reference to it"
    )]
    TooLarge {
        /// Length in bytes.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// The thesis modes know plain memberlist messages only.
    #[error("the thesis modes broadcast on channel 0 only")]
    ChannelInThesisMode,
    /// No other member advertises our envelope, without which only channel 0 travels.
    #[error("no other member understands messages of any channel but 0")]
    NotUnderstood,
    /// The node has left.
    #[error("this member has left the cluster: start a new one to come back")]
    Left,
}

/// Reason for which [`Node::send`](crate::Node::send) failed; nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SendError {
    /// Nobody of this name is alive or suspect.
    #[error("no live member has this name")]
    UnknownMember,
    /// The member does not advertise our envelope, and only channel 0 travels without it.
    #[error("the member understands messages of channel 0 only")]
    NotUnderstood,
    /// Longer than the kind of delivery allows.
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
    /// The queue of reliable messages for this member is full, or the queues for all members together are.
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
