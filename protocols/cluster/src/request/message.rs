//! Wire format of requests and answers. Each message begins with [`MAGIC`], and all numbers are big-endian.
//!
//! | message | layout |
//! |---|---|
//! | request | `0`, id (8 bytes), channel (2), timeout in milliseconds (4), payload |
//! | answer | `1`, id (8), payload |
//! | refusal | `2`, id (8), reason (1) |
//! | inquiry | [`INQUIRY`], id (8) |

use core::time::Duration;

use rumormill::Channel;

use crate::error::RequestError;
use crate::id::RequestId;

/// Prefix of each message. Earlier releases let applications use this channel, so messages without the prefix are still
/// delivered to the application.
const MAGIC: &[u8] = b"\xffreq";
/// Start of an inquiry. It looks like the refusal of a request that nobody has made, so the decoder must test for it first.
const INQUIRY: &[u8] = &[2, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff];
/// Bytes that precede the payload of a request.
pub(super) const REQUEST_OVERHEAD: usize = MAGIC.len() + 15;

/// Reason that the recipient sends back in place of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    NotServed = 0,
    Overloaded = 1,
    Dropped = 2,
    AnswerTooLarge = 3,
    /// The answer to an inquiry about a request that this process does not have.
    Unknown = 4,
}

impl From<Refusal> for RequestError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotServed => Self::NotServed,
            Refusal::Overloaded => Self::Overloaded,
            Refusal::Dropped => Self::Dropped,
            Refusal::AnswerTooLarge => Self::AnswerTooLarge,
            Refusal::Unknown => Self::MemberLost,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Message<'a> {
    Request {
        id: RequestId,
        channel: Channel,
        timeout: Duration,
        payload: &'a [u8],
    },
    Answer {
        id: RequestId,
        payload: &'a [u8],
    },
    Refusal {
        id: RequestId,
        reason: Refusal,
    },
    /// Asks a member that may have restarted to refuse the request, unless the member still has it.
    Inquiry {
        id: RequestId,
    },
}

impl<'a> Message<'a> {
    pub(super) fn encode(self) -> Vec<u8> {
        match self {
            Self::Request { id, channel, timeout, payload } => {
                // Rounded up, so that the member never skips a request whose caller still waits.
                let millis = timeout.as_nanos().div_ceil(1_000_000);
                let millis = u32::try_from(millis).unwrap_or(u32::MAX).to_be_bytes();
                [MAGIC, &[0], &id.0.to_be_bytes(), &channel.0.to_be_bytes(), &millis, payload]
                    .concat()
            }
            Self::Answer { id, payload } => [MAGIC, &[1], &id.0.to_be_bytes(), payload].concat(),
            Self::Inquiry { id } => [MAGIC, INQUIRY, &id.0.to_be_bytes()].concat(),
            Self::Refusal { id, reason } => {
                [MAGIC, &[2], &id.0.to_be_bytes(), &[reason as u8]].concat()
            }
        }
    }

    /// Returns `None` for a message that is truncated or of an unknown kind.
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let body = bytes.strip_prefix(MAGIC)?;
        if let Some(id) = body.strip_prefix(INQUIRY) {
            return Some(Self::Inquiry { id: RequestId(u64::from_be_bytes(*id.first_chunk()?)) });
        }
        let (kind, rest) = body.split_first()?;
        let (id, rest) = rest.split_first_chunk()?;
        let id = RequestId(u64::from_be_bytes(*id));
        match kind {
            0 => {
                let (channel, rest) = rest.split_first_chunk()?;
                let (millis, payload) = rest.split_first_chunk()?;
                let timeout = Duration::from_millis(u32::from_be_bytes(*millis).into());
                let channel = Channel(u16::from_be_bytes(*channel));
                Some(Self::Request { id, channel, timeout, payload })
            }
            1 => Some(Self::Answer { id, payload: rest }),
            2 => {
                let reason = match rest.first()? {
                    0 => Refusal::NotServed,
                    1 => Refusal::Overloaded,
                    3 => Refusal::AnswerTooLarge,
                    4 => Refusal::Unknown,
                    // A later release may add reasons. The caller must then assume that the request has run.
                    _ => Refusal::Dropped,
                };
                Some(Self::Refusal { id, reason })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: RequestId = RequestId(0x0102_0304_0506_0708);

    #[test]
    fn messages_have_these_bytes() {
        let (channel, timeout) = (Channel(7), Duration::from_millis(258));
        let request = Message::Request { id: ID, channel, timeout, payload: b"" };
        assert_eq!(request.encode().len(), REQUEST_OVERHEAD);
        for (message, kind, rest) in [
            (request, 0, &[0, 7, 0, 0, 1, 2][..]),
            (Message::Answer { id: ID, payload: b"yes" }, 1, b"yes"),
            (Message::Refusal { id: ID, reason: Refusal::NotServed }, 2, &[0]),
            (Message::Refusal { id: ID, reason: Refusal::Overloaded }, 2, &[1]),
            (Message::Refusal { id: ID, reason: Refusal::Dropped }, 2, &[2]),
            (Message::Refusal { id: ID, reason: Refusal::AnswerTooLarge }, 2, &[3]),
        ] {
            let bytes = [&[0xff, b'r', b'e', b'q', kind, 1, 2, 3, 4, 5, 6, 7, 8], rest].concat();
            assert_eq!(message.encode(), bytes);
            assert_eq!(Message::decode(&bytes), Some(message));
        }
    }

    #[test]
    fn truncated_and_unknown_messages_are_not_decoded() {
        let request = [MAGIC, &[0; 15]].concat();
        assert!(Message::decode(&request).is_some());
        for len in 0..request.len() {
            assert_eq!(Message::decode(&request[..len]), None, "{len} bytes");
        }
        assert_eq!(Message::decode(&[MAGIC, &[2; 9]].concat()), None);
        assert_eq!(Message::decode(&[MAGIC, &[3; 20]].concat()), None);
        assert_eq!(Message::decode(&[0; 40]), None);
    }

    #[test]
    fn an_unknown_refusal_counts_as_a_request_that_may_have_run() {
        let bytes = [MAGIC, &[2; 9], &[99]].concat();
        let Some(Message::Refusal { reason, .. }) = Message::decode(&bytes) else {
            panic!("the message is a refusal");
        };
        assert!(RequestError::from(reason).may_have_run());
    }
}
