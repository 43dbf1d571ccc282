//! memberlist's message types (`docs/reference/protocol.md#messages`).
//!
//! A decoded message borrows from its packet. The fields have Rust names, while the keys on the wire keep Go's names.
//!
//! For each struct, `decode` reads the body that follows the type byte. It ignores trailing bytes, as memberlist does
//! in datagrams. `encode` writes the type byte, if the message has one, and the body.

mod exchange;
mod probe;
mod statement;

use super::msgpack::put_raw;
use super::{DecodeError, Full, Reader, Sink};

pub use exchange::{Compress, NodeState, PushPullHeader, Refusal, UserHeader, WireState};
pub use probe::{Ack, IndirectPing, Nack, Ping, Source};
pub(crate) use statement::PlainAlive;
pub use statement::{
    Accusation, Alive, CAPABILITY_DIFFERENCES, CAPABILITY_ENVELOPE, CAPABILITY_LINKS,
    CAPABILITY_RELAYS, NodeAddr, Versions,
};

/// The first byte of a message. It can hold any value, and the code that dispatches on it rejects unknown types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct MessageType(pub u8);

impl MessageType {
    /// Direct probe.
    pub const PING: Self = Self(0);
    /// Request to probe another member.
    pub const INDIRECT_PING: Self = Self(1);
    /// Answer to a probe.
    pub const ACK: Self = Self(2);
    /// A member is suspected.
    pub const SUSPECT: Self = Self(3);
    /// A member is alive.
    pub const ALIVE: Self = Self(4);
    /// A member is dead, or left.
    pub const DEAD: Self = Self(5);
    /// Exchange of the whole state; streams only.
    pub const PUSH_PULL: Self = Self(6);
    /// Several messages in one datagram.
    pub const COMPOUND: Self = Self(7);
    /// The application's bytes.
    pub const USER: Self = Self(8);
    /// A compressed message.
    pub const COMPRESS: Self = Self(9);
    /// An encrypted frame; streams only.
    pub const ENCRYPT: Self = Self(10);
    /// An indirect probe got no answer.
    pub const NACK: Self = Self(11);
    /// A checksummed datagram.
    pub const HAS_CRC: Self = Self(12);
    /// A stream request was refused.
    pub const ERR: Self = Self(13);
    /// A label precedes the message.
    pub const HAS_LABEL: Self = Self(244);
}

/// A message that can appear in a datagram, alone or as a part of a compound message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    /// Type 0.
    Ping(Ping<'a>),
    /// Type 1.
    IndirectPing(IndirectPing<'a>),
    /// Type 2.
    Ack(Ack<'a>),
    /// Type 3.
    Suspect(Accusation<'a>),
    /// Type 4.
    Alive(Alive<'a>),
    /// Type 5.
    Dead(Accusation<'a>),
    /// Type 8: all bytes after the type.
    User(&'a [u8]),
    /// Type 11.
    Nack(Nack),
}

impl<'a> Message<'a> {
    /// Reads a message with its type byte.
    ///
    /// # Errors
    ///
    /// [`DecodeError::UnexpectedType`] for a type that is not in this enum, or another [`DecodeError`] for a malformed
    /// body.
    pub fn decode(part: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(part);
        let kind = MessageType(reader.u8("message type")?);
        match kind {
            MessageType::PING => Ping::decode(&mut reader).map(Self::Ping),
            MessageType::INDIRECT_PING => IndirectPing::decode(&mut reader).map(Self::IndirectPing),
            MessageType::ACK => Ack::decode(&mut reader).map(Self::Ack),
            MessageType::SUSPECT => Accusation::decode(&mut reader).map(Self::Suspect),
            MessageType::ALIVE => Alive::decode(&mut reader).map(Self::Alive),
            MessageType::DEAD => Accusation::decode(&mut reader).map(Self::Dead),
            MessageType::USER => Ok(Self::User(reader.rest())),
            MessageType::NACK => Nack::decode(&mut reader).map(Self::Nack),
            MessageType(other) => Err(DecodeError::UnexpectedType(other)),
        }
    }

    /// Writes the message with its type byte.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        match self {
            Self::Ping(ping) => ping.encode(sink),
            Self::IndirectPing(ping) => ping.encode(sink),
            Self::Ack(ack) => ack.encode(sink),
            Self::Suspect(accusation) => accusation.encode(MessageType::SUSPECT, sink),
            Self::Alive(alive) => alive.encode(sink),
            Self::Dead(accusation) => accusation.encode(MessageType::DEAD, sink),
            Self::User(bytes) => {
                sink.put(&[MessageType::USER.0])?;
                sink.put(bytes)
            }
            Self::Nack(nack) => nack.encode(sink),
        }
    }
}

/// Decodes a body, trying the fast path `sorted` first and falling back to the general decoder `any`.
///
/// The fast path expects all keys in sorted order, as Go and this crate write them, so it compares each key only once.
/// It returns `None` for any other form and for any error.
#[inline]
fn read_body<'a, T>(
    reader: &mut Reader<'a>,
    sorted: impl FnOnce(&mut Reader<'a>) -> Option<T>,
    any: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<T, DecodeError> {
    let mut ahead = *reader;
    match sorted(&mut ahead) {
        Some(body) => {
            *reader = ahead;
            Ok(body)
        }
        None => any(reader),
    }
}

fn put_key<S: Sink + ?Sized>(sink: &mut S, key: &str) -> Result<(), Full> {
    put_raw(sink, key.as_bytes())
}
