//! The messages that declare a member alive, suspect or dead, with the addresses and versions that they contain.
//!
//! This file also defines the *capabilities*: bits with which a member advertises the Rumormill extensions that it
//! supports. A *rumour* is an application broadcast.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::{DecodeError, Full, MessageType, Reader, Sink, put_key, read_body};
use crate::identity::Incarnation;
use crate::wire::msgpack::{
    Blob, plain_bytes, plain_bytes_or_nil, plain_uint, put_blob, put_map, put_raw, put_uint,
    read_bytes, read_struct, read_uint,
};

/// Capability of a member that understands Rumormill's header in user messages (the *envelope*), for the kinds DATA and
/// DIRECT.
pub const CAPABILITY_ENVELOPE: u16 = 1;

/// Capability of a member that forwards rumours and their ids along links to fixed neighbours (mode `matching`). A
/// member without it sends rumours to random members.
pub const CAPABILITY_LINKS: u16 = 2;

/// Capability of a member that compares digests of member tables, and exchanges their differences.
pub const CAPABILITY_DIFFERENCES: u16 = 4;

/// Capability of a member that relays the pieces of broadcasts to any member, and acknowledges them.
pub const CAPABILITY_RELAYS: u16 = 0x40;

/// An IP address and port, in exactly the form in which the member sent them.
///
/// An IPv4 address can be written in 4 bytes or, IPv4-mapped, in 16 bytes. memberlist compares the bytes, and so treats
/// the two forms as different addresses (`docs/reference/protocol.md#addresses`). This type therefore preserves the
/// form. Only [`socket_addr`](Self::socket_addr) normalises it.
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
    /// Creates an address from its wire form. Returns `None` unless `addr` has 4 or 16 bytes.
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

    /// Returns the address to send to. An IPv4-mapped address is converted to IPv4.
    #[must_use]
    pub fn socket_addr(&self) -> SocketAddr {
        let ip = match self.ip {
            IpBytes::V4(bytes) => IpAddr::V4(Ipv4Addr::from(bytes)),
            IpBytes::V6(bytes) => IpAddr::V6(Ipv6Addr::from(bytes)).to_canonical(),
        };
        SocketAddr::new(ip, self.port)
    }

    /// Returns whether [`socket_addr`](Self::socket_addr) equals `addr`.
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
    /// Incarnation of the accused member.
    pub incarnation: Incarnation,
    /// Name of the accused member.
    pub node: Blob<'a>,
    /// Name of the accuser. A dead message in which `from` equals `node` means that the member has left voluntarily.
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

/// The six version bytes of a member: the lowest, highest and spoken version of memberlist's protocol, then the same
/// three for the application's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Versions([u8; 6]);

impl Versions {
    /// For each capability, the bit that advertises it in the byte of the highest memberlist version. Go peers only
    /// check that this byte is high enough, and forward it unchanged, so its upper four bits are free.
    const MARKS: [(u16, u8); 4] = [
        (CAPABILITY_ENVELOPE, 0x80),
        (CAPABILITY_LINKS, 0x40),
        (CAPABILITY_DIFFERENCES, 0x20),
        (CAPABILITY_RELAYS, 0x10),
    ];
    const ALL_MARKS: u8 = 0xf0;

    /// Creates the versions from `[lowest, highest, spoken]` of memberlist's protocol and of the application's
    /// protocol.
    #[must_use]
    pub const fn new(protocol: [u8; 3], delegate: [u8; 3]) -> Self {
        let ([a, b, c], [d, e, f]) = (protocol, delegate);
        Self([a, b, c, d, e, f])
    }

    /// Reads the first six bytes of `vsn`. Returns `None` if there are fewer.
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

    /// Returns the same versions with the capability bits replaced by `capabilities`.
    #[must_use]
    pub fn marked(self, capabilities: u16) -> Self {
        let [a, b, c, d, e, f] = self.0;
        let flags = Self::MARKS.iter().filter(|(capability, _)| capabilities & capability != 0);
        let flags: u8 = flags.map(|&(_, mark)| mark).sum();
        Self([a, b & !Self::ALL_MARKS | flags, c, d, e, f])
    }

    /// Returns the capabilities encoded in the version bytes. A member whose metadata has [our tag](crate::wire::tags)
    /// advertises its capabilities in that tag instead.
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
    /// Port of the member. Peers that speak protocol 1 send 0, which means the same port as the receiver's.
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

/// A borrowed view of an alive message whose keys are in sorted order, as Go and this crate write them.
///
/// Most gossip repeats known information. This view is enough to detect that cheaply, without the general decoder.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlainAlive<'a> {
    pub(crate) incarnation: Incarnation,
    pub(crate) node: &'a [u8],
    pub(crate) addr: &'a [u8],
    pub(crate) port: u16,
    /// The member's metadata, or `None` if it is nil on the wire.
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
