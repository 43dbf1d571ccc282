//! The messages with which a member discovers nearby members and sets up *links* to them for forwarding broadcasts.
//!
//! Distance is estimated from Vivaldi network coordinates, which are encoded as in acks. Each message starts with the
//! six-byte envelope header, with kind 9 and channel 0. The header's flags select the message:
//!
//! | flags | message | body |
//! |---|---|---|
//! | 0 | query for nearby members | a sequence number of 4 bytes, the sender's coordinate |
//! | 1 | answer | the same number, the sender's coordinate, and for each member 22 bytes |
//! | 2 | request or confirm a link | |
//! | 3 | accept a link | |
//! | 4 | reject or end a link | |
//!
//! Each entry of 22 bytes holds the member's IPv6 or IPv4-mapped address (16 bytes), its port (2 bytes), and the
//! estimated round trip between that member and the recipient in microseconds (4 bytes).

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use super::control::{Entries, Entry};
use super::envelope::Header;
use super::message::NodeAddr;
use super::serf_coordinate::{COORDINATE_LEN, put_coordinate, read_coordinate};
use super::{DecodeError, Full, Reader, Sink};
use crate::identity::{Channel, SeqNo};
use crate::membership::coordinates::vivaldi::Coordinate;

pub(super) const KIND: u8 = 9;

/// A message about near members or links.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Nearby<'a> {
    /// Asks which members are near `at`, the sender's coordinate.
    Query { number: SeqNo, at: Coordinate },
    /// The sender's coordinate, and members near the recipient.
    Answer { number: SeqNo, at: Coordinate, members: Entries<'a, Neighbor> },
    /// A step in the negotiation of a link.
    Link(LinkStep),
}

/// A step in the negotiation of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkStep {
    /// Requests a link, or confirms an existing link.
    Request,
    /// Accepts a link.
    Accept,
    /// Rejects or ends a link.
    Close,
}

/// A member that an answer lists as near the sender of the query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Neighbor {
    pub(crate) addr: SocketAddr,
    /// The estimated round trip between this member and the sender of the query.
    pub(crate) rtt: Duration,
}

impl Entry for Neighbor {
    const LEN: usize = 22;

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        const WHAT: &str = "near member";
        let addr = read_addr(reader, WHAT)?;
        let rtt = Duration::from_micros(reader.u32(WHAT)?.into());
        Ok(Self { addr, rtt })
    }

    fn put<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        put_addr(sink, self.addr)?;
        let micros = u32::try_from(self.rtt.as_micros()).unwrap_or(u32::MAX);
        sink.put(&micros.to_be_bytes())
    }
}

/// Reads an IPv6 or IPv4-mapped address of 16 bytes, followed by a port.
pub(super) fn read_addr(
    reader: &mut Reader<'_>,
    what: &'static str,
) -> Result<SocketAddr, DecodeError> {
    let (ip, port) = (reader.take(16, what)?, reader.u16(what)?);
    let addr = NodeAddr::from_wire(ip, port).ok_or(DecodeError::OutOfRange { what })?;
    Ok(addr.socket_addr())
}

/// Writes an address for [`read_addr`].
pub(super) fn put_addr<S: Sink + ?Sized>(sink: &mut S, addr: SocketAddr) -> Result<(), Full> {
    let ip = match addr.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    sink.put(&ip.octets())?;
    sink.put(&addr.port().to_be_bytes())
}

impl<'a> Nearby<'a> {
    /// Decodes the bytes after the envelope's header.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the message is truncated or invalid.
    pub(super) fn read(header: Header<'a>) -> Result<Self, DecodeError> {
        const WHAT: &str = "message of the vicinity";
        let Header { flags, body: mut reader, .. } = header;
        Ok(match flags {
            0 | 1 => {
                let number = SeqNo(reader.u32(WHAT)?);
                let at = read_coordinate(reader.take(COORDINATE_LEN, WHAT)?)?;
                let at = at.ok_or(DecodeError::OutOfRange { what: WHAT })?;
                if flags == 0 {
                    Self::Query { number, at }
                } else {
                    Self::Answer { number, at, members: Entries::decode(reader.rest())? }
                }
            }
            2 => Self::Link(LinkStep::Request),
            3 => Self::Link(LinkStep::Accept),
            4 => Self::Link(LinkStep::Close),
            _ => return Err(DecodeError::OutOfRange { what: WHAT }),
        })
    }

    /// Writes the bytes of a user message, without memberlist's type byte. For an answer, pass its entries as
    /// `members`.
    pub(crate) fn encode<S: Sink + ?Sized>(
        &self,
        members: &[Neighbor],
        sink: &mut S,
    ) -> Result<(), Full> {
        let flags = match self {
            Self::Query { .. } => 0,
            Self::Answer { .. } => 1,
            Self::Link(LinkStep::Request) => 2,
            Self::Link(LinkStep::Accept) => 3,
            Self::Link(LinkStep::Close) => 4,
        };
        Header::put(sink, KIND, flags, Channel::BARE)?;
        if let Self::Query { number, at } | Self::Answer { number, at, .. } = self {
            sink.put(&number.0.to_be_bytes())?;
            put_coordinate(sink, at)?;
        }
        members.iter().try_for_each(|member| member.put(sink))
    }
}

#[cfg(test)]
mod tests {
    use super::super::envelope::Envelope;
    use super::super::user::UserMessage;
    use super::*;
    use alloc::vec::Vec;

    fn decode(user: &[u8]) -> Result<Option<Nearby<'_>>, DecodeError> {
        UserMessage::decode(user).map(|message| match message {
            UserMessage::Nearby(nearby) => Some(nearby),
            _ => None,
        })
    }

    fn encoded(nearby: &Nearby<'_>, members: &[Neighbor]) -> Vec<u8> {
        let mut bytes = Vec::new();
        nearby.encode(members, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn what_is_said_of_links_has_these_bytes() {
        for (step, flags) in [(LinkStep::Request, 2), (LinkStep::Accept, 3), (LinkStep::Close, 4)] {
            let bytes = encoded(&Nearby::Link(step), &[]);
            assert_eq!(bytes, [b'R', b'M', 0x19, flags, 0, 0]);
            assert_eq!(decode(&bytes), Ok(Some(Nearby::Link(step))));
            assert!(Envelope::decode(&bytes).is_err(), "others drop it");
        }
        assert!(decode(b"RM\x19\x05\0\0").is_err());
        assert_eq!(decode(b"RM\x18\0\0\0"), Ok(None));
    }

    #[test]
    fn an_answer_is_read_as_it_was_written_and_refused_if_it_is_cut_off() {
        let at = Coordinate::new([0.25; 8], 0.5, 0.0, 1.0).unwrap();
        let neighbor = |ip: &str, micros| Neighbor {
            addr: SocketAddr::new(ip.parse().unwrap(), 7_946),
            rtt: Duration::from_micros(micros),
        };
        let written = [neighbor("192.0.2.1", 4_000), neighbor("2001:db8::1", 250_000)];
        let number = SeqNo(7);
        let bytes = encoded(&Nearby::Answer { number, at, members: Entries::none() }, &written);
        assert_eq!(bytes.len(), 6 + 4 + COORDINATE_LEN + 2 * Neighbor::LEN);
        let Ok(Some(Nearby::Answer { members, .. })) = decode(&bytes) else { panic!() };
        assert!(members.iter().eq(written));
        assert!(decode(&bytes[..bytes.len() - 1]).is_err());
        assert!(decode(&bytes[..100]).is_err());
        let question = encoded(&Nearby::Query { number, at }, &[]);
        assert_eq!(decode(&question), Ok(Some(Nearby::Query { number, at })));
    }
}
