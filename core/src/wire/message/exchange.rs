//! memberlist's messages on streams (TCP connections): the records of a push/pull (an exchange of state), the header of
//! a reliable user message, and refusals. Also the compressed message, which can appear in datagrams, too.

use super::{Alive, DecodeError, Full, MessageType, Reader, Sink, put_key, read_body};
use crate::identity::Incarnation;
use crate::wire::msgpack::{
    Blob, plain_bytes, plain_bytes_or_nil, plain_uint, put_blob, put_bool, put_map, put_raw,
    put_uint, read_bool, read_bytes, read_raw_len, read_struct, read_uint,
};

/// The state of a member in a push/pull record. A record with an unknown state can be decoded, but is then ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct WireState(pub u32);

impl WireState {
    /// Answers probes.
    pub const ALIVE: Self = Self(0);
    /// Suspected after a failed probe.
    pub const SUSPECT: Self = Self(1);
    /// Declared dead.
    pub const DEAD: Self = Self(2);
    /// Left gracefully.
    pub const LEFT: Self = Self(3);

    /// Returns whether the sender counts the member as live.
    pub(crate) fn is_live(self) -> bool {
        [Self::ALIVE, Self::SUSPECT].contains(&self)
    }
}

/// A member's record in a push/pull. Unlike in an alive message, the name has the key `Name` instead of `Node`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeState<'a> {
    /// The fields that the record shares with an alive message.
    pub alive: Alive<'a>,
    /// State of the member as seen by the sender.
    pub state: WireState,
}

impl<'a> NodeState<'a> {
    /// Reads one record.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        read_body(reader, Self::decode_sorted, Self::decode_any)
    }

    fn decode_sorted(r: &mut Reader<'a>) -> Option<Self> {
        r.skip_exact(b"\x87\xa4Addr")?;
        let addr = plain_bytes(r)?.into();
        r.skip_exact(b"\xabIncarnation")?;
        let incarnation = Incarnation(plain_uint(r)?);
        r.skip_exact(b"\xa4Meta")?;
        let meta = plain_bytes_or_nil(r)?.into();
        r.skip_exact(b"\xa4Name")?;
        let node = plain_bytes(r)?.into();
        r.skip_exact(b"\xa4Port")?;
        let port = plain_uint(r)?.try_into().ok()?;
        r.skip_exact(b"\xa5State")?;
        let state = WireState(plain_uint(r)?);
        r.skip_exact(b"\xa3Vsn")?;
        let vsn = plain_bytes(r)?.into();
        Some(Self { alive: Alive { incarnation, node, addr, port, meta, vsn }, state })
    }

    fn decode_any(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        const NAMES: [&str; 7] = ["Name", "Addr", "Port", "Meta", "Incarnation", "State", "Vsn"];
        let mut node = Self::default();
        read_struct(reader, &NAMES, |index, r| {
            let alive = &mut node.alive;
            match index {
                0 => alive.node = read_bytes(r, "Name")?,
                1 => alive.addr = read_bytes(r, "Addr")?,
                2 => alive.port = read_uint(r, "Port")?,
                3 => alive.meta = read_bytes(r, "Meta")?,
                4 => alive.incarnation = Incarnation(read_uint(r, "Incarnation")?),
                5 => node.state = WireState(read_uint(r, "State")?),
                _ => alive.vsn = read_bytes(r, "Vsn")?,
            }
            Ok(())
        })?;
        Ok(node)
    }

    /// Writes one record.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        put_map(sink, 7)?;
        put_key(sink, "Addr")?;
        put_blob(sink, &self.alive.addr)?;
        put_key(sink, "Incarnation")?;
        put_uint(sink, self.alive.incarnation.0)?;
        put_key(sink, "Meta")?;
        put_blob(sink, &self.alive.meta)?;
        put_key(sink, "Name")?;
        put_raw(sink, &self.alive.node)?;
        put_key(sink, "Port")?;
        put_uint(sink, self.alive.port.into())?;
        put_key(sink, "State")?;
        put_uint(sink, self.state.0)?;
        put_key(sink, "Vsn")?;
        put_blob(sink, &self.alive.vsn)
    }
}

/// Header before the records of a push/pull.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PushPullHeader {
    /// Number of records.
    pub nodes: u32,
    /// Length in bytes of the user state after the records.
    pub user_state_len: u32,
    /// Whether the initiator is joining.
    pub join: bool,
}

impl PushPullHeader {
    /// Reads the header, after the type byte.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`]; a negative count is out of range.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut header = Self::default();
        read_struct(reader, &["Nodes", "UserStateLen", "Join"], |index, r| {
            match index {
                0 => header.nodes = read_uint(r, "Nodes")?,
                1 => header.user_state_len = read_uint(r, "UserStateLen")?,
                _ => header.join = read_bool(r, "Join")?,
            }
            Ok(())
        })?;
        Ok(header)
    }

    /// Writes type byte and header.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[MessageType::PUSH_PULL.0])?;
        put_map(sink, 3)?;
        put_key(sink, "Join")?;
        put_bool(sink, self.join)?;
        put_key(sink, "Nodes")?;
        put_uint(sink, self.nodes)?;
        put_key(sink, "UserStateLen")?;
        put_uint(sink, self.user_state_len)
    }
}

/// Header before the bytes of a reliable user message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UserHeader {
    /// Length of the message in bytes.
    pub len: u32,
}

impl UserHeader {
    /// Reads the header, after the type byte.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut header = Self::default();
        read_struct(reader, &["UserMsgLen"], |_, r| {
            header.len = read_uint(r, "UserMsgLen")?;
            Ok(())
        })?;
        Ok(header)
    }

    /// Writes type byte and header.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[MessageType::USER.0])?;
        put_map(sink, 1)?;
        put_key(sink, "UserMsgLen")?;
        put_uint(sink, self.len)
    }
}

/// A message with another, compressed message inside.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Compress<'a> {
    /// The compression algorithm. Only 0, LZW, is defined.
    pub algorithm: u8,
    /// The compressed message.
    pub buf: Blob<'a>,
}

impl<'a> Compress<'a> {
    /// Reads the body.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let mut compress = Self::default();
        read_struct(reader, &["Algo", "Buf"], |index, r| {
            match index {
                0 => compress.algorithm = read_uint(r, "Algo")?,
                _ => compress.buf = read_bytes(r, "Buf")?,
            }
            Ok(())
        })?;
        Ok(compress)
    }

    /// Reads the fields that precede the compressed bytes, and returns the algorithm and the number of those bytes.
    ///
    /// The caller thus learns the length of a message before all of it has arrived. Returns `None` unless the body has
    /// exactly the keys `Algo` and `Buf`, in that order.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    pub(crate) fn decode_head(reader: &mut Reader<'a>) -> Result<Option<(u8, usize)>, DecodeError> {
        const FIELDS: u8 = 0x82;
        if reader.u8("compressed message")? != FIELDS || *read_bytes(reader, "key")? != *b"Algo" {
            return Ok(None);
        }
        let algorithm = read_uint(reader, "Algo")?;
        if *read_bytes(reader, "key")? != *b"Buf" {
            return Ok(None);
        }
        Ok(read_raw_len(reader, "Buf")?.map(|len| (algorithm, len)))
    }

    /// Writes type byte and body.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[MessageType::COMPRESS.0])?;
        put_map(sink, 2)?;
        put_key(sink, "Algo")?;
        put_uint(sink, self.algorithm.into())?;
        put_key(sink, "Buf")?;
        put_blob(sink, &self.buf)
    }
}

/// Reason given by a peer for refusing a request on a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refusal<'a> {
    /// The peer's error message.
    pub error: Blob<'a>,
}

impl<'a> Refusal<'a> {
    /// Reads the body.
    ///
    /// # Errors
    ///
    /// Any [`DecodeError`].
    pub fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let mut refusal = Self::default();
        read_struct(reader, &["Error"], |_, r| {
            refusal.error = read_bytes(r, "Error")?;
            Ok(())
        })?;
        Ok(refusal)
    }

    /// Writes type byte and body.
    ///
    /// # Errors
    ///
    /// [`Full`].
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        sink.put(&[MessageType::ERR.0])?;
        put_map(sink, 1)?;
        put_key(sink, "Error")?;
        put_raw(sink, &self.error)
    }
}
