//! Messages with which members measure hubs, and attach to a hub's tree.
//!
//! After the envelope's header of six bytes, with kind 15 and channel 0, follows by flags:
//!
//! | flags | message | body |
//! |---|---|---|
//! | 0, 1 | ping, pong | a number of 4 bytes |
//! | 2 | attach | the hub's address |
//! | 3 | accept | the recipient's depth, 1 byte |
//! | 4 | redirect | the address of a child of the sender |
//! | 5 | detach | |
//!
//! An address is an IPv6 address, mapped if it is IPv4, and the port: 18 bytes.

use core::net::SocketAddr;

use super::envelope::Header;
use super::nearby::{put_addr, read_addr};
use super::{DecodeError, Full, Sink};
use crate::identity::{Channel, SeqNo};

pub(super) const KIND: u8 = 15;

/// A message about hubs and their trees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HubMessage {
    /// Measures the round trip to a hub.
    Ping(SeqNo),
    /// Answers a ping.
    Pong(SeqNo),
    /// Asks to become, or to remain, the recipient's child in the tree of this hub.
    Attach { hub: SocketAddr },
    /// Accepts the recipient as a child, this many hops below the hub.
    Accept { depth: u8 },
    /// Names a child to ask instead, because the sender has enough children.
    Redirect { child: SocketAddr },
    /// Refuses a child, or ends the relation of parent and child from either side.
    Detach,
}

impl HubMessage {
    /// Reads what follows a header.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the message is truncated or invalid.
    pub(super) fn read(header: Header<'_>) -> Result<Self, DecodeError> {
        const WHAT: &str = "message about hubs";
        let Header { flags, mut body, .. } = header;
        Ok(match flags {
            0 => Self::Ping(SeqNo(body.u32(WHAT)?)),
            1 => Self::Pong(SeqNo(body.u32(WHAT)?)),
            2 => Self::Attach { hub: read_addr(&mut body, WHAT)? },
            3 => Self::Accept { depth: body.u8(WHAT)? },
            4 => Self::Redirect { child: read_addr(&mut body, WHAT)? },
            5 => Self::Detach,
            _ => return Err(DecodeError::OutOfRange { what: WHAT }),
        })
    }

    /// Writes the bytes of a user message, without memberlist's type byte.
    pub(crate) fn encode<S: Sink + ?Sized>(self, sink: &mut S) -> Result<(), Full> {
        let flags = match self {
            Self::Ping(_) => 0,
            Self::Pong(_) => 1,
            Self::Attach { .. } => 2,
            Self::Accept { .. } => 3,
            Self::Redirect { .. } => 4,
            Self::Detach => 5,
        };
        Header::put(sink, KIND, flags, Channel::BARE)?;
        match self {
            Self::Ping(number) | Self::Pong(number) => sink.put(&number.0.to_be_bytes()),
            Self::Attach { hub: addr } | Self::Redirect { child: addr } => put_addr(sink, addr),
            Self::Accept { depth } => sink.put(&[depth]),
            Self::Detach => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::encoded;
    use crate::wire::user::UserMessage;

    #[test]
    fn messages_have_these_bytes_and_are_refused_when_cut_off() {
        let addr = SocketAddr::from(([10, 0, 0, 1], 7946));
        let messages: [(HubMessage, &[u8]); 6] = [
            (HubMessage::Ping(SeqNo(7)), b"RM\x1f\0\0\0\0\0\0\x07"),
            (HubMessage::Pong(SeqNo(7)), b"RM\x1f\x01\0\0\0\0\0\x07"),
            (
                HubMessage::Attach { hub: addr },
                b"RM\x1f\x02\0\0\0\0\0\0\0\0\0\0\0\0\xff\xff\x0a\0\0\x01\x1f\x0a",
            ),
            (HubMessage::Accept { depth: 2 }, b"RM\x1f\x03\0\0\x02"),
            (
                HubMessage::Redirect { child: addr },
                b"RM\x1f\x04\0\0\0\0\0\0\0\0\0\0\0\0\xff\xff\x0a\0\0\x01\x1f\x0a",
            ),
            (HubMessage::Detach, b"RM\x1f\x05\0\0"),
        ];
        for (message, bytes) in messages {
            assert_eq!(encoded(|sink| message.encode(sink)), bytes);
            assert_eq!(UserMessage::decode(bytes), Ok(UserMessage::Hub(message)));
            assert!(UserMessage::decode(&bytes[..bytes.len() - 1]).is_err(), "{message:?}");
        }
        assert!(UserMessage::decode(b"RM\x1f\x06\0\0").is_err());
    }
}
