//! The SPEAKER message, with which a member identifies itself as the sender of a datagram.
//!
//! Broadcasts and their control messages do not contain the sender's name, so the recipient looks up the source
//! address. That fails if the sender is behind NAT or has several addresses. The recipient then sends a SPEAKER message
//! without a name as a query, and the sender adds a SPEAKER message with its name to its next datagrams.
//!
//! The message is the six-byte envelope header, with kind 6, flags 0 and channel 0, followed by the name.

use super::envelope::Header;
use super::{Full, Sink};
use crate::identity::Channel;

pub(super) const KIND: u8 = 6;

/// States the sender's name, or asks for the recipient's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Speaker<'a> {
    /// The sender has this name.
    Name(&'a [u8]),
    /// The sender does not know which member uses the recipient's address, and requests that member's name.
    Query,
}

impl<'a> Speaker<'a> {
    /// Decodes the bytes after the header. Flags and channel are reserved for future use, and ignored.
    pub(super) fn read(header: &Header<'a>) -> Self {
        let name = header.body.rest();
        if name.is_empty() { Self::Query } else { Self::Name(name) }
    }

    /// Writes the bytes of a user message, without memberlist's type byte.
    pub(crate) fn encode<S: Sink + ?Sized>(self, sink: &mut S) -> Result<(), Full> {
        Header::put(sink, KIND, 0, Channel::BARE)?;
        sink.put(match self {
            Self::Name(name) => name,
            Self::Query => b"",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::envelope::Envelope;
    use super::super::user::UserMessage;
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn a_name_and_a_question_have_these_bytes() {
        for (speaker, bytes) in [
            (Speaker::Name(b"node-a"), &b"RM\x16\x00\x00\x00node-a"[..]),
            (Speaker::Query, b"RM\x16\x00\x00\x00"),
        ] {
            let mut written = Vec::new();
            speaker.encode(&mut written).unwrap();
            assert_eq!(written, bytes);
            assert_eq!(UserMessage::decode(bytes), Ok(UserMessage::Speaker(speaker)));
            assert!(Envelope::decode(bytes).is_err(), "others drop it");
        }
    }

    #[test]
    fn other_messages_and_half_a_header_are_none() {
        for bytes in [&b""[..], b"RM\x16\x00\x00", b"RM\x15\x00\x00\x00", b"hello node-a"] {
            let read = UserMessage::decode(bytes);
            assert!(!matches!(read, Ok(UserMessage::Speaker(_))), "{bytes:?}");
        }
    }
}
