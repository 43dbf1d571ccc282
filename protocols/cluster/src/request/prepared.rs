//! A request that has its id, but is not sent yet.

use bytes::Bytes;
use rumormill::{Channel, NodeName, SendError};

use super::message::REQUEST_OVERHEAD;
use crate::channels::REQUESTS;
use crate::error::RequestError;
use crate::id::RequestId;

/// A request from [`Protocols::prepare_request`](crate::Protocols::prepare_request).
#[derive(Debug)]
pub struct PreparedRequest {
    pub(super) id: RequestId,
    pub(super) to: NodeName,
    pub(super) message: Bytes,
}

impl PreparedRequest {
    /// The node's channel for all requests, which determines the queue that they wait for.
    pub const CHANNEL: Channel = REQUESTS;

    /// The id in the request's [`Answered`](crate::ProtocolEvent::Answered).
    #[must_use]
    pub const fn id(&self) -> RequestId {
        self.id
    }

    /// The encoded request, for [`Node::check_message`](rumormill::Node::check_message).
    #[must_use]
    pub fn message(&self) -> &[u8] {
        &self.message
    }

    /// Converts the node's error. Its lengths include our header, which we subtract so that they refer to the payload.
    #[must_use]
    pub const fn convert_error(error: SendError) -> RequestError {
        RequestError::NotSent(match error {
            SendError::TooLarge { len, max } => SendError::TooLarge {
                len: len.saturating_sub(REQUEST_OVERHEAD),
                max: max.saturating_sub(REQUEST_OVERHEAD),
            },
            other => other,
        })
    }
}
