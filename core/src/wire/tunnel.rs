//! The messages of a *tunnel*, which carries datagrams over a stream (`docs/reference/protocol.md#tunnels`).
//!
//! The handshake works like that of a [session](super::session), so a member without tunnels answers with an ordinary ack.
//!
//! | message | bytes | travels as |
//! |---|---|---|
//! | [`TunnelHello`] | the envelope's header with kind 13 and flags 4, then the sender's advertised IP address | `SourceAddr` of a ping on a new stream |
//! | welcome | the same header | `Payload` of the ack of that ping |
//! | frame | for each datagram: its length u16, its bytes with all their layers | user message |

use alloc::vec::Vec;

use super::message::{Ack, NodeAddr, Ping, Source};
use super::{Full, Reader, Sink};
use crate::identity::{NodeName, SeqNo};

/// The envelope's header for kind 13, flags 4 and channel 0.
const HEADER: &[u8] = b"RM\x1d\x04\0\0";
const WHAT: &str = "tunnel frame";

/// Bytes that a frame adds to each datagram.
pub(crate) const DATAGRAM_OVERHEAD: usize = 2;

/// A frame with one empty datagram, which the recipient skips.
pub(crate) const EMPTY_FRAME: &[u8] = &[0; DATAGRAM_OVERHEAD];

/// The request to open a tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TunnelHello {
    /// The sender's advertised address. The source of the stream does not show that address, least of all behind a proxy.
    pub(crate) addr: NodeAddr,
}

impl TunnelHello {
    /// Reads the hello in a ping; `None` for any other ping.
    pub(crate) fn find(ping: &Ping<'_>) -> Option<Self> {
        // An IPv6 address could start with the header, but its remaining ten bytes are no address.
        let ip = ping.source.addr.strip_prefix(HEADER)?;
        NodeAddr::from_wire(ip, ping.source.port).map(|addr| Self { addr })
    }

    /// Writes the ping that carries this hello.
    pub(crate) fn encode<S: Sink + ?Sized>(self, to: &NodeName, sink: &mut S) -> Result<(), Full> {
        let addr = [HEADER, self.addr.ip_bytes()].concat();
        let source = Source { addr: addr[..].into(), port: self.addr.port, ..Source::default() };
        Ping { seq: SeqNo(0), node: to.as_bytes().into(), source }.encode(sink)
    }
}

/// Writes the ack that accepts a hello.
pub(crate) fn put_welcome<S: Sink + ?Sized>(sink: &mut S) -> Result<(), Full> {
    Ack { seq: SeqNo(0), payload: HEADER.into() }.encode(sink)
}

/// Returns `false` if the member has answered the hello as an ordinary ping.
pub(crate) fn is_welcome(ack: &Ack<'_>) -> bool {
    ack.payload.starts_with(HEADER)
}

/// Appends a datagram to a frame.
pub(crate) fn put_datagram(frame: &mut Vec<u8>, datagram: &[u8]) {
    let len = u16::try_from(datagram.len()).expect("the settings limit a datagram to 64 KiB");
    frame.extend_from_slice(&len.to_be_bytes());
    frame.extend_from_slice(datagram);
}

/// Iterates over the datagrams of a frame, without empty ones. A truncated datagram at the end is ignored.
pub(crate) fn read_datagrams(frame: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut reader = Reader::new(frame);
    let datagrams = core::iter::from_fn(move || {
        let len = reader.u16(WHAT).ok()?;
        reader.take(len.into(), WHAT).ok()
    });
    datagrams.filter(|datagram| !datagram.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::encoded;

    #[test]
    fn the_handshake_is_a_ping_and_an_ack() {
        let hello = TunnelHello { addr: NodeAddr::from_wire(&[10, 0, 0, 1], 7).unwrap() };
        let bytes = encoded(|bytes| hello.encode(&NodeName::new("b").unwrap(), bytes));
        let mut ping = Ping::decode(&mut Reader::new(&bytes[1..])).unwrap();
        assert_eq!(*ping.source.addr, *b"RM\x1d\x04\0\0\x0a\0\0\x01");
        assert_eq!((TunnelHello::find(&ping), ping.source.socket_addr()), (Some(hello), None));
        ping.source.addr = b"RM\x1d\x04\0\0 an IPv6  "[..].into();
        assert_eq!(TunnelHello::find(&ping), None);

        let bytes = encoded(put_welcome);
        let ack = Ack::decode(&mut Reader::new(&bytes[1..])).unwrap();
        assert!(is_welcome(&ack) && !is_welcome(&Ack::default()));
    }

    #[test]
    fn a_frame_yields_only_whole_datagrams() {
        let mut frame = EMPTY_FRAME.to_vec();
        put_datagram(&mut frame, b"ab");
        put_datagram(&mut frame, b"c");
        assert_eq!(frame, b"\0\0\0\x02ab\0\x01c");
        let counts = (0..=frame.len()).map(|len| read_datagrams(&frame[..len]).count());
        assert!(counts.eq([0, 0, 0, 0, 0, 0, 1, 1, 1, 2]));
    }
}
