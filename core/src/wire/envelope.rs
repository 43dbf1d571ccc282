//! The *envelope*: Rumormill's header inside a memberlist user message.
//!
//! The envelope adds a *kind*, which selects one of Rumormill's message types, and a *channel*, which selects one of
//! the application's protocols. A message of kind DATA carries a *rumour* (an application broadcast), and the member
//! that started the rumour is its *origin*. All integers are big endian.
//!
//! | offset | size | field |
//! |---|---|---|
//! | 0 | 2 | magic `52 4d` |
//! | 2 | 1 | version (high nibble, 1) and kind (low nibble) |
//! | 3 | 1 | flags, which depend on the kind; unknown flags are ignored |
//! | 4 | 2 | channel |
//! | 6 | 4 | DATA: the origin's boot epoch, a number that differs at each start |
//! | 10 | 8 | DATA: sequence number since that start |
//! | 18 | 1 | DATA: hops that this copy has travelled when it arrives, saturating |
//! | 19 | 2 | DATA: age in milliseconds when it was sent, saturating |
//! | 21 | 1+n | DATA: the origin's name |
//! | 22+n | .. | payload |
//!
//! DATA has two flags. Flag 1 means that this copy did not travel along a broadcast tree. Flag 2 means that the upper
//! six bits of the flags hold the tree that the origin chose.
//!
//! | kind | message |
//! |---|---|
//! | 0 | DATA |
//! | 1 | DIRECT: a message for one member, whose payload starts at offset 6 |
//! | 2 to 5, 7, 8 | see [`control`](super::control) |
//! | 6 | see `speaker` |
//! | 9 | see `nearby` |
//! | 10 | see `difference` |
//! | 11, 12 | see `relay` |
//! | 13 | see `session` and `tunnel` |
//! | 14 | see `bundle` |
//!
//! A node counts and drops a message of an unknown kind. Envelopes are sent only to members that advertise support (see
//! [`tags`](super::tags)), so a memberlist peer never sees one. However, if such a peer sends a user message that
//! happens to begin with the magic bytes, the node mistakes it for an envelope.

use super::control::{Control, Entry, TREES};
use super::{DecodeError, Full, Reader, Sink};
use crate::identity::{BootEpoch, Channel, NAME_LEN_MAX};

/// First bytes of every envelope.
pub const MAGIC: [u8; 2] = *b"RM";

const VERSION: u8 = 1;
const KIND_DATA: u8 = 0;
const KIND_DIRECT: u8 = 1;

/// Flag of DATA: this copy did not travel along a broadcast tree.
const OFF_TREE: u8 = 1;

/// Flag of DATA: the upper six bits of the flags hold the rumour's tree.
const TREE_CHOSEN: u8 = 2;
const TREE_SHIFT: u32 = 2;
const _: () = assert!(TREES <= 1 << (u8::BITS - TREE_SHIFT));

/// Header of every envelope, with the bytes after it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header<'a> {
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) channel: Channel,
    pub(super) body: Reader<'a>,
}

impl<'a> Header<'a> {
    /// Bytes of a header.
    pub(super) const LEN: usize = MAGIC.len() + 4;

    /// Reads the bytes of a user message; `None` if they do not begin with the magic.
    pub(super) fn read(user: &'a [u8]) -> Result<Option<Self>, DecodeError> {
        const WHAT: &str = "envelope";
        let Some(rest) = user.strip_prefix(&MAGIC) else { return Ok(None) };
        let mut body = Reader::new(rest);
        let version_and_kind = body.u8(WHAT)?;
        let flags = body.u8(WHAT)?;
        let channel = Channel(body.u16(WHAT)?);
        if version_and_kind >> 4 != VERSION {
            return Err(DecodeError::UnknownEnvelope(version_and_kind));
        }
        Ok(Some(Self { kind: version_and_kind & 0x0f, flags, channel, body }))
    }

    pub(super) fn put<S: Sink + ?Sized>(
        sink: &mut S,
        kind: u8,
        flags: u8,
        channel: Channel,
    ) -> Result<(), Full> {
        sink.put(&MAGIC)?;
        sink.put(&[VERSION << 4 | kind, flags])?;
        sink.put(&channel.0.to_be_bytes())
    }

    /// Returns the tree that the origin chose for a [`Data`] message, if the flags specify a tree.
    pub(super) fn chosen_tree(&self) -> Option<u8> {
        (self.flags & TREE_CHOSEN != 0).then_some(self.flags >> TREE_SHIFT)
    }
}

/// A rumour in transit between two members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Data<'a> {
    /// Channel of the application's protocol.
    pub channel: Channel,
    /// The origin's boot epoch when it started the rumour.
    pub epoch: BootEpoch,
    /// The rumour's sequence number within that epoch.
    pub sequence: u64,
    /// Number of hops that this copy has travelled when it arrives. A copy sent by the origin has 1.
    pub hop: u8,
    /// Milliseconds since the origin first sent the rumour, excluding the time in transit on the network.
    pub age_ms: u16,
    /// Whether this copy, or the copy that its sender first received, was sent in reply to a request. Such a copy did
    /// not follow a tree, so the recipient must not adjust its trees because of it.
    pub off_tree: bool,
    /// The origin's name, 1 to 255 bytes.
    pub origin: &'a [u8],
    /// The application's bytes.
    pub payload: &'a [u8],
}

impl Data<'_> {
    /// Length of the header in bytes for an origin's name of `name_len` bytes.
    #[must_use]
    pub const fn overhead(name_len: usize) -> usize {
        22 + name_len
    }
}

/// A decoded user message that has an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Envelope<'a> {
    /// A rumour.
    Data(Data<'a>),
    /// A message for this node alone.
    Direct {
        /// Channel of the application's protocol.
        channel: Channel,
        /// The application's bytes.
        payload: &'a [u8],
    },
    /// A control message of the overlay.
    Control(Control<'a>),
}

impl<'a> Envelope<'a> {
    /// Bytes of the header of a [`Control`], before its entries.
    pub(crate) const CONTROL_OVERHEAD: usize = Header::LEN;

    /// Length of the header of a message for a single node, in bytes.
    pub(crate) const DIRECT_OVERHEAD: usize = Header::LEN;

    /// Decodes a user message. Returns `None` if the message does not begin with the magic bytes, and so has no
    /// envelope.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] for an envelope that is cut off, unknown, or without an origin.
    pub fn decode(user: &'a [u8]) -> Result<Option<Self>, DecodeError> {
        Header::read(user)?.map(Self::read).transpose()
    }

    /// Reads what follows a header.
    pub(super) fn read(header: Header<'a>) -> Result<Self, DecodeError> {
        let Header { kind, flags, channel, mut body } = header;
        match kind {
            KIND_DATA => decode_data(channel, flags, &mut body).map(Self::Data),
            KIND_DIRECT => Ok(Self::Direct { channel, payload: body.rest() }),
            _ => {
                let control = Control::decode(kind, flags, body.rest())?.map(Self::Control);
                control.ok_or(DecodeError::UnknownEnvelope(VERSION << 4 | kind))
            }
        }
    }

    /// Writes the bytes of a user message, without memberlist's type byte.
    ///
    /// # Errors
    ///
    /// [`Full`], also for an origin's name longer than 255 bytes.
    pub fn encode<S: Sink + ?Sized>(&self, sink: &mut S) -> Result<(), Full> {
        self.encode_along(None, sink)
    }

    /// Like [`encode`](Self::encode), but also writes the tree that the origin chose for a [`Data`] message.
    pub(crate) fn encode_along<S: Sink + ?Sized>(
        &self,
        tree: Option<u8>,
        sink: &mut S,
    ) -> Result<(), Full> {
        let ((kind, flags), channel) = match self {
            Self::Data(data) => {
                let tree = tree.map_or(0, |tree| tree << TREE_SHIFT | TREE_CHOSEN);
                let off_tree = if data.off_tree { OFF_TREE } else { 0 };
                ((KIND_DATA, tree | off_tree), data.channel)
            }
            Self::Direct { channel, .. } => ((KIND_DIRECT, 0), *channel),
            Self::Control(control) => (control.kind_and_flags(), Channel::BARE),
        };
        Header::put(sink, kind, flags, channel)?;
        match self {
            Self::Data(data) => encode_data(data, sink),
            Self::Direct { payload, .. } => sink.put(payload),
            Self::Control(control) => sink.put(control.entries()),
        }
    }

    /// Writes the header of a [`Control`], followed by `entries`. The list in `control` itself should be empty.
    pub(crate) fn encode_control<E: Entry, S: Sink + ?Sized>(
        control: &Control<'_>,
        mut entries: impl Iterator<Item = E>,
        sink: &mut S,
    ) -> Result<(), Full> {
        Envelope::Control(*control).encode(sink)?;
        entries.try_for_each(|entry| entry.put(sink))
    }
}

pub(super) fn decode_data<'a>(
    channel: Channel,
    flags: u8,
    reader: &mut Reader<'a>,
) -> Result<Data<'a>, DecodeError> {
    const WHAT: &str = "rumour header";
    let epoch = BootEpoch(reader.u32(WHAT)?);
    let sequence = reader.u64(WHAT)?;
    let hop = reader.u8(WHAT)?;
    let age_ms = reader.u16(WHAT)?;
    let name_len = usize::from(reader.u8(WHAT)?);
    let origin = reader.take(name_len, WHAT)?;
    if origin.is_empty() {
        return Err(crate::identity::NameError::Empty.into());
    }
    let (off_tree, payload) = (flags & OFF_TREE != 0, reader.rest());
    Ok(Data { channel, epoch, sequence, hop, age_ms, off_tree, origin, payload })
}

pub(super) fn encode_data<S: Sink + ?Sized>(data: &Data<'_>, sink: &mut S) -> Result<(), Full> {
    debug_assert!(data.origin.len() <= NAME_LEN_MAX, "names are checked when they are made");
    let name_len = u8::try_from(data.origin.len()).map_err(|_| Full)?;
    sink.put(&data.epoch.0.to_be_bytes())?;
    sink.put(&data.sequence.to_be_bytes())?;
    sink.put(&[data.hop])?;
    sink.put(&data.age_ms.to_be_bytes())?;
    sink.put(&[name_len])?;
    sink.put(data.origin)?;
    sink.put(data.payload)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    fn data() -> Data<'static> {
        Data {
            channel: Channel(7),
            epoch: BootEpoch(0x0102_0304),
            sequence: 9,
            hop: 2,
            age_ms: 300,
            off_tree: false,
            origin: b"node-a",
            payload: b"hi",
        }
    }

    #[test]
    fn a_rumour_has_these_bytes() {
        let mut bytes = Vec::new();
        Envelope::Data(data()).encode(&mut bytes).unwrap();
        let expected = [
            &b"RM\x10\x00"[..],
            b"\x00\x07",
            b"\x01\x02\x03\x04",
            b"\x00\x00\x00\x00\x00\x00\x00\x09",
            b"\x02",
            b"\x01\x2c",
            b"\x06node-a",
            b"hi",
        ]
        .concat();
        assert_eq!(bytes, expected);
        assert_eq!(bytes.len(), Data::overhead(6) + 2);
        assert_eq!(Envelope::decode(&bytes), Ok(Some(Envelope::Data(data()))));
    }

    #[test]
    fn a_direct_message_has_these_bytes() {
        let direct = Envelope::Direct { channel: Channel(258), payload: b"yo" };
        let mut bytes = Vec::new();
        direct.encode(&mut bytes).unwrap();
        assert_eq!(bytes, b"RM\x11\x00\x01\x02yo");
        assert_eq!(bytes.len(), Envelope::DIRECT_OVERHEAD + 2);
        assert_eq!(Envelope::decode(&bytes), Ok(Some(direct)));
    }

    #[test]
    fn bytes_without_the_magic_are_a_bare_message() {
        assert_eq!(Envelope::decode(b""), Ok(None));
        assert_eq!(Envelope::decode(b"R"), Ok(None));
        assert_eq!(Envelope::decode(b"hello"), Ok(None));
    }

    #[test]
    fn a_header_cut_off_anywhere_is_an_error() {
        let mut bytes = Vec::new();
        Envelope::Data(data()).encode(&mut bytes).unwrap();
        for len in 2..bytes.len() - 2 {
            assert!(Envelope::decode(&bytes[..len]).is_err(), "{len} bytes");
        }
    }

    #[test]
    fn an_unknown_version_or_kind_is_told_apart_from_a_bare_message() {
        for byte in [0x00, 0x16, 0x19, 0x1f, 0x20] {
            let bytes = [b'R', b'M', byte, 0, 0, 0];
            assert_eq!(Envelope::decode(&bytes), Err(DecodeError::UnknownEnvelope(byte)));
        }
    }

    #[test]
    fn a_rumour_without_origin_is_refused() {
        let mut bytes = Vec::new();
        Envelope::Data(Data { origin: b"", ..data() }).encode(&mut bytes).unwrap();
        assert!(matches!(Envelope::decode(&bytes), Err(DecodeError::Name(_))));
    }
}
