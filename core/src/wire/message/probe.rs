//! The messages of SWIM's failure detector: ping, indirect ping, ack and nack. A *relay* is the member that probes a
//! target on behalf of another member.

use core::net::SocketAddr;

use super::{DecodeError, Full, MessageType, NodeAddr, Reader, Sink, put_key, read_body};
use crate::identity::SeqNo;
use crate::wire::msgpack::{
    Blob, plain_bytes, plain_bytes_or_nil, plain_uint, put_blob, put_bool, put_map, put_raw,
    put_uint, read_bool, read_bytes, read_struct, read_uint,
};

/// The return address and name of a ping's sender. memberlist before 0.2.0 does not send these fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Source<'a> {
    /// IP address of 4 or 16 bytes. Empty if absent.
    pub addr: Blob<'a>,
    /// Port. 0 if absent.
    pub port: u16,
    /// Name of the sender. Empty if absent.
    pub node: Blob<'a>,
}

impl Source<'_> {
    /// Returns the address for the answer, if the peer sent both a valid IP address and a port.
    #[must_use]
    pub fn socket_addr(&self) -> Option<SocketAddr> {
        self.node_addr().map(|addr| addr.socket_addr())
    }

    /// The return address in its wire form.
    pub(crate) fn node_addr(&self) -> Option<NodeAddr> {
        if self.port == 0 { None } else { NodeAddr::from_wire(&self.addr, self.port) }
    }

    fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        put_unless(self.addr.is_empty(), sink, "SourceAddr", |s| put_raw(s, &self.addr))?;
        put_unless(self.node.is_empty(), sink, "SourceNode", |s| put_raw(s, &self.node))?;
        put_unless(self.port == 0, sink, "SourcePort", |s| put_uint(s, self.port.into()))
    }

    fn keys(&self) -> u8 {
        u8::from(!self.addr.is_empty()) + u8::from(!self.node.is_empty()) + u8::from(self.port != 0)
    }
}

fn put_unless<S: Sink + ?Sized>(
    absent: bool,
    sink: &mut S,
    key: &str,
    value: impl FnOnce(&mut S) -> Result<(), Full>,
) -> Result<(), Full> {
    if absent {
        return Ok(());
    }
    put_raw(sink, key.as_bytes())?;
    value(sink)
}

/// Direct probe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ping<'a> {
    /// Sequence number, which the ack echoes.
    pub seq: SeqNo,
    /// Name of the intended recipient; empty for any recipient.
    pub node: Blob<'a>,
    /// Return address for the ack.
    pub source: Source<'a>,
}

impl<'a> Ping<'a> {
    /// Reads the body.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    #[inline]
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        read_body(reader, Self::decode_sorted, Self::decode_any)
    }

    #[inline(always)]
    fn decode_sorted(r: &mut Reader<'a>) -> Option<Self> {
        r.skip_exact(b"\x85\xa4Node")?;
        let node = plain_bytes(r)?.into();
        r.skip_exact(b"\xa5SeqNo")?;
        let seq = SeqNo(plain_uint(r)?);
        r.skip_exact(b"\xaaSourceAddr")?;
        let addr = plain_bytes(r)?.into();
        r.skip_exact(b"\xaaSourceNode")?;
        let name = plain_bytes(r)?.into();
        r.skip_exact(b"\xaaSourcePort")?;
        let port = plain_uint(r)?.try_into().ok()?;
        Some(Self { seq, node, source: Source { addr, port, node: name } })
    }

    fn decode_any(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        const NAMES: [&str; 5] = ["SeqNo", "Node", "SourceAddr", "SourcePort", "SourceNode"];
        let mut ping = Self::default();
        read_struct(reader, &NAMES, |index, r| {
            match index {
                0 => ping.seq = SeqNo(read_uint(r, "SeqNo")?),
                1 => ping.node = read_bytes(r, "Node")?,
                2 => ping.source.addr = read_bytes(r, "SourceAddr")?,
                3 => ping.source.port = read_uint(r, "SourcePort")?,
                _ => ping.source.node = read_bytes(r, "SourceNode")?,
            }
            Ok(())
        })?;
        Ok(ping)
    }

    /// Writes type byte and body.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[MessageType::PING.0])?;
        put_map(sink, 2 + self.source.keys())?;
        put_key(sink, "Node")?;
        put_raw(sink, &self.node)?;
        put_key(sink, "SeqNo")?;
        put_uint(sink, self.seq.0)?;
        self.source.encode(sink)
    }
}

/// Request to probe another member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndirectPing<'a> {
    /// Sequence number, which the ack or nack echoes.
    pub seq: SeqNo,
    /// IP address of the member to probe.
    pub target: Blob<'a>,
    /// Port of the target. Peers that speak protocol 1 send 0, which means the same port as the relay's.
    pub port: u16,
    /// Name of the target.
    pub node: Blob<'a>,
    /// Whether the relay should report a missing answer.
    pub nack: bool,
    /// Return address for the ack or nack.
    pub source: Source<'a>,
}

impl<'a> IndirectPing<'a> {
    /// Reads the body.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        const NAMES: [&str; 8] =
            ["SeqNo", "Target", "Port", "Node", "Nack", "SourceAddr", "SourcePort", "SourceNode"];
        let mut ping = Self::default();
        read_struct(reader, &NAMES, |index, r| {
            match index {
                0 => ping.seq = SeqNo(read_uint(r, "SeqNo")?),
                1 => ping.target = read_bytes(r, "Target")?,
                2 => ping.port = read_uint(r, "Port")?,
                3 => ping.node = read_bytes(r, "Node")?,
                4 => ping.nack = read_bool(r, "Nack")?,
                5 => ping.source.addr = read_bytes(r, "SourceAddr")?,
                6 => ping.source.port = read_uint(r, "SourcePort")?,
                _ => ping.source.node = read_bytes(r, "SourceNode")?,
            }
            Ok(())
        })?;
        Ok(ping)
    }

    /// Writes type byte and body.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[MessageType::INDIRECT_PING.0])?;
        put_map(sink, 5 + self.source.keys())?;
        put_key(sink, "Nack")?;
        put_bool(sink, self.nack)?;
        put_key(sink, "Node")?;
        put_raw(sink, &self.node)?;
        put_key(sink, "Port")?;
        put_uint(sink, self.port.into())?;
        put_key(sink, "SeqNo")?;
        put_uint(sink, self.seq.0)?;
        self.source.encode(sink)?;
        put_key(sink, "Target")?;
        put_raw(sink, &self.target)
    }
}

/// Answer to a probe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ack<'a> {
    /// Sequence number of the ping.
    pub seq: SeqNo,
    /// The application's payload, or the sender's network coordinate in Serf's format. Nil if the sender has neither.
    pub payload: Blob<'a>,
}

impl<'a> Ack<'a> {
    /// Reads the body.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        read_body(reader, Self::decode_sorted, Self::decode_any)
    }

    fn decode_sorted(r: &mut Reader<'a>) -> Option<Self> {
        r.skip_exact(b"\x82\xa7Payload")?;
        let payload = plain_bytes_or_nil(r)?.into();
        r.skip_exact(b"\xa5SeqNo")?;
        Some(Self { seq: SeqNo(plain_uint(r)?), payload })
    }

    fn decode_any(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let mut ack = Self::default();
        read_struct(reader, &["SeqNo", "Payload"], |index, r| {
            match index {
                0 => ack.seq = SeqNo(read_uint(r, "SeqNo")?),
                _ => ack.payload = read_bytes(r, "Payload")?,
            }
            Ok(())
        })?;
        Ok(ack)
    }

    /// Writes type byte and body.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[MessageType::ACK.0])?;
        sink.put(b"\x82\xa7Payload")?;
        put_blob(sink, &self.payload)?;
        sink.put(b"\xa5SeqNo")?;
        put_uint(sink, self.seq.0)
    }
}

/// A relay's report that the target of an indirect probe did not answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Nack {
    /// Sequence number of the indirect ping.
    pub seq: SeqNo,
}

impl Nack {
    /// Reads the body.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut nack = Self::default();
        read_struct(reader, &["SeqNo"], |_, r| {
            nack.seq = SeqNo(read_uint(r, "SeqNo")?);
            Ok(())
        })?;
        Ok(nack)
    }

    /// Writes type byte and body.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[MessageType::NACK.0])?;
        put_map(sink, 1)?;
        put_key(sink, "SeqNo")?;
        put_uint(sink, self.seq.0)
    }
}
