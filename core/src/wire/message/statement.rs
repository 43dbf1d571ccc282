//! Statements about members: alive, suspect, dead.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::{DecodeError, Full, MessageType, Reader, Sink, put_key, read_body};
use crate::identity::Incarnation;
use crate::wire::msgpack::{
    Blob, plain_bytes, plain_bytes_or_nil, plain_uint, put_blob, put_map, put_raw, put_uint,
    read_bytes, read_struct, read_uint,
};

/// A member understands DATA and DIRECT envelopes.
pub const CAPABILITY_ENVELOPE: u16 = 1;

/// Capability of a member that sends rumours along links, and announces ids there (mode `matching`). Other members send
/// rumours to random members.
pub const CAPABILITY_LINKS: u16 = 2;

/// Capability of a member that compares digests of member tables, and exchanges their differences.
pub const CAPABILITY_DIFFERENCES: u16 = 4;

/// Capability of a member that relays the pieces of broadcasts to any member, and acknowledges them.
pub const CAPABILITY_RELAYS: u16 = 0x40;

/// An IP address and port exactly as stated by their owner.
///
/// The 4-byte form and the 16-byte mapped form of an IPv4 address are different values, because Go compares bytes
/// (`docs/reference/protocol.md#addresses`): both are stored and forwarded verbatim, and only [`socket_addr`](Self::socket_addr)
/// makes them equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeAddr {
    ip: IpBytes,
    /// The gossip port.
    pub port: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum IpBytes {
    V4([u8; 4]),
    V6([u8; 16]),
}

impl NodeAddr {
    /// The address for `addr`; `None` unless it has 4 or 16 bytes.
    #[must_use]
    pub fn from_wire(addr: &[u8], port: u16) -> Option<Self> {
        let ip = match addr.len() {
            4 => IpBytes::V4(addr.try_into().ok()?),
            16 => IpBytes::V6(addr.try_into().ok()?),
            _ => return None,
        };
        Some(Self { ip, port })
    }

    /// The bytes on the wire.
    #[must_use]
    pub const fn ip_bytes(&self) -> &[u8] {
        match &self.ip {
            IpBytes::V4(bytes) => bytes,
            IpBytes::V6(bytes) => bytes,
        }
    }

    /// Address for datagrams: mapped IPv4 becomes IPv4.
    #[must_use]
    pub fn socket_addr(&self) -> SocketAddr {
        let ip = match self.ip {
            IpBytes::V4(bytes) => IpAddr::V4(Ipv4Addr::from(bytes)),
            IpBytes::V6(bytes) => IpAddr::V6(Ipv6Addr::from(bytes)).to_canonical(),
        };
        SocketAddr::new(ip, self.port)
    }

    /// Returns whether [`socket_addr`](Self::socket_addr) is this address.
    #[inline]
    pub(crate) fn is_at(&self, addr: SocketAddr) -> bool {
        match (self.ip, addr) {
            (IpBytes::V4(ip), SocketAddr::V4(v4)) => {
                ip == v4.ip().octets() && self.port == v4.port()
            }
            _ => self.socket_addr() == addr,
        }
    }
}

impl From<SocketAddr> for NodeAddr {
    fn from(addr: SocketAddr) -> Self {
        let ip = match addr.ip() {
            IpAddr::V4(ip) => IpBytes::V4(ip.octets()),
            IpAddr::V6(ip) => IpBytes::V6(ip.octets()),
        };
        Self { ip, port: addr.port() }
    }
}

/// Body of suspect and dead messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accusation<'a> {
    /// The accused incarnation.
    pub incarnation: Incarnation,
    /// The accused.
    pub node: Blob<'a>,
    /// The accuser; equal to `node` in a dead message of a member that leaves.
    pub from: Blob<'a>,
}

impl<'a> Accusation<'a> {
    /// Reads the body.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        read_body(reader, Self::decode_sorted, Self::decode_any)
    }

    fn decode_sorted(r: &mut Reader<'a>) -> Option<Self> {
        r.skip_exact(b"\x83\xa4From")?;
        let from = plain_bytes(r)?.into();
        r.skip_exact(b"\xabIncarnation")?;
        let incarnation = Incarnation(plain_uint(r)?);
        r.skip_exact(b"\xa4Node")?;
        let node = plain_bytes(r)?.into();
        Some(Self { incarnation, node, from })
    }

    fn decode_any(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let mut accusation = Self::default();
        read_struct(reader, &["Incarnation", "Node", "From"], |index, r| {
            match index {
                0 => accusation.incarnation = Incarnation(read_uint(r, "Incarnation")?),
                1 => accusation.node = read_bytes(r, "Node")?,
                _ => accusation.from = read_bytes(r, "From")?,
            }
            Ok(())
        })?;
        Ok(accusation)
    }

    /// Writes `kind` ([`MessageType::SUSPECT`] or [`MessageType::DEAD`]) and the body.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, kind: MessageType, sink: &mut S) -> Result<(), Full> {
        sink.put(&[kind.0])?;
        put_map(sink, 3)?;
        put_key(sink, "From")?;
        put_raw(sink, &self.from)?;
        put_key(sink, "Incarnation")?;
        put_uint(sink, self.incarnation.0)?;
        put_key(sink, "Node")?;
        put_raw(sink, &self.node)
    }
}

/// The six version bytes of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Versions([u8; 6]);

impl Versions {
    /// Marks of the capabilities beside the highest version of memberlist's protocol, the first in the highest bit. Go
    /// peers only ask whether that number is high enough, and pass it on unchanged.
    const MARKS: [(u16, u8); 4] = [
        (CAPABILITY_ENVELOPE, 0x80),
        (CAPABILITY_LINKS, 0x40),
        (CAPABILITY_DIFFERENCES, 0x20),
        (CAPABILITY_RELAYS, 0x10),
    ];
    const ALL_MARKS: u8 = 0xf0;

    /// From (lowest, highest, spoken) of memberlist's protocol and of the application's.
    #[must_use]
    pub const fn new(protocol: [u8; 3], delegate: [u8; 3]) -> Self {
        let ([a, b, c], [d, e, f]) = (protocol, delegate);
        Self([a, b, c, d, e, f])
    }

    /// Versions in `vsn`; `None` if shorter than six bytes. Longer values are cut.
    #[must_use]
    pub fn from_wire(vsn: &[u8]) -> Option<Self> {
        vsn.first_chunk().copied().map(Self)
    }

    /// Lowest, highest and spoken version of memberlist's protocol.
    #[must_use]
    pub const fn protocol(self) -> [u8; 3] {
        let [a, b, c, ..] = self.0;
        [a, b & !Self::ALL_MARKS, c]
    }

    /// The same versions with exactly these capabilities.
    #[must_use]
    pub fn marked(self, capabilities: u16) -> Self {
        let [a, b, c, d, e, f] = self.0;
        let flags = Self::MARKS.iter().filter(|(capability, _)| capabilities & capability != 0);
        let flags: u8 = flags.map(|&(_, mark)| mark).sum();
        Self([a, b & !Self::ALL_MARKS | flags, c, d, e, f])
    }

    /// Capabilities stated here; a member with [our tag](crate::wire::tags) in its meta states them there instead.
    #[must_use]
    pub fn capabilities(self) -> u16 {
        let flags = Self::MARKS.iter().filter(|(_, mark)| self.0[1] & mark != 0);
        flags.map(|&(capability, _)| capability).sum()
    }

    /// Lowest, highest and spoken version of the application's protocol.
    #[must_use]
    pub const fn delegate(self) -> [u8; 3] {
        let [.., d, e, f] = self.0;
        [d, e, f]
    }

    /// The highest version of memberlist's protocol that the member understands.
    #[must_use]
    pub const fn protocol_max(self) -> u8 {
        self.protocol()[1]
    }

    /// The bytes on the wire.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 6] {
        &self.0
    }
}

/// A member is alive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alive<'a> {
    /// The stated incarnation.
    pub incarnation: Incarnation,
    /// Name of the member.
    pub node: Blob<'a>,
    /// IP address of the member, 4 or 16 bytes.
    pub addr: Blob<'a>,
    /// Port of the member; 0 from protocol 1, meaning the receiver's own.
    pub port: u16,
    /// The application's metadata of the member.
    pub meta: Blob<'a>,
    /// Version bytes of the member.
    pub vsn: Blob<'a>,
}

impl<'a> Alive<'a> {
    /// Reads the body.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        read_body(reader, Self::decode_sorted, Self::decode_any)
    }

    fn decode_sorted(reader: &mut Reader<'a>) -> Option<Self> {
        let PlainAlive { incarnation, node, addr, port, meta, vsn } = PlainAlive::read(reader)?;
        let (node, addr, vsn) = (node.into(), addr.into(), vsn.into());
        Some(Self { incarnation, node, addr, port, meta: meta.into(), vsn })
    }

    fn decode_any(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        const NAMES: [&str; 6] = ["Incarnation", "Node", "Addr", "Port", "Meta", "Vsn"];
        let mut alive = Self::default();
        read_struct(reader, &NAMES, |index, r| {
            match index {
                0 => alive.incarnation = Incarnation(read_uint(r, "Incarnation")?),
                1 => alive.node = read_bytes(r, "Node")?,
                2 => alive.addr = read_bytes(r, "Addr")?,
                3 => alive.port = read_uint(r, "Port")?,
                4 => alive.meta = read_bytes(r, "Meta")?,
                _ => alive.vsn = read_bytes(r, "Vsn")?,
            }
            Ok(())
        })?;
        Ok(alive)
    }

    /// Writes type byte and body.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[MessageType::ALIVE.0])?;
        put_map(sink, 6)?;
        put_key(sink, "Addr")?;
        put_blob(sink, &self.addr)?;
        put_key(sink, "Incarnation")?;
        put_uint(sink, self.incarnation.0)?;
        put_key(sink, "Meta")?;
        put_blob(sink, &self.meta)?;
        put_key(sink, "Node")?;
        put_raw(sink, &self.node)?;
        put_key(sink, "Port")?;
        put_uint(sink, self.port.into())?;
        put_key(sink, "Vsn")?;
        put_blob(sink, &self.vsn)
    }
}

/// An alive message in the usual form of Go and of this crate, without copying. Most of gossip contains no news, and
/// this suffices to detect that.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlainAlive<'a> {
    pub(crate) incarnation: Incarnation,
    pub(crate) node: &'a [u8],
    pub(crate) addr: &'a [u8],
    pub(crate) port: u16,
    /// `None` is nil.
    pub(crate) meta: Option<&'a [u8]>,
    pub(crate) vsn: &'a [u8],
}

impl<'a> From<&'a Alive<'_>> for PlainAlive<'a> {
    fn from(alive: &'a Alive<'_>) -> Self {
        let Alive { incarnation, node, addr, port, meta, vsn } = alive;
        let meta = (!meta.is_nil()).then_some(&**meta);
        Self { incarnation: *incarnation, node, addr, port: *port, meta, vsn }
    }
}

impl<'a> PlainAlive<'a> {
    /// Reads an alive message with its type byte; `None` for any other message or form.
    #[inline]
    pub(crate) fn find(part: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(part);
        reader.skip_exact(&[MessageType::ALIVE.0])?;
        Self::read(&mut reader)
    }

    #[inline]
    fn read(r: &mut Reader<'a>) -> Option<Self> {
        r.skip_exact(b"\x86\xa4Addr")?;
        let addr = plain_bytes(r)?;
        r.skip_exact(b"\xabIncarnation")?;
        let incarnation = Incarnation(plain_uint(r)?);
        r.skip_exact(b"\xa4Meta")?;
        let meta = plain_bytes_or_nil(r)?;
        r.skip_exact(b"\xa4Node")?;
        let node = plain_bytes(r)?;
        r.skip_exact(b"\xa4Port")?;
        let port = plain_uint(r)?.try_into().ok()?;
        r.skip_exact(b"\xa3Vsn")?;
        let vsn = plain_bytes(r)?;
        Some(Self { incarnation, node, addr, port, meta, vsn })
    }
}
