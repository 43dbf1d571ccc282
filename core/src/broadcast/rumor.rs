//! The types for a *rumour*, which is a message that an application broadcasts to all members.
//!
//! A rumour has two forms on the wire. The *enveloped* form starts with our header, which names the origin and a
//! sequence number. The *bare* form is a plain memberlist user message, and is identified by a hash of its bytes. All
//! members use the same hash function, the *agreed hash*.

use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;

use bytes::Bytes;

use crate::hash;
use crate::identity::{BootEpoch, Channel, NodeName};
use crate::time::Instant;
use crate::wire::envelope::{Data, Envelope};
use crate::wire::message::MessageType;
use crate::wire::{Full, Sink};

/// Identifier of a rumour, unique in the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RumorId {
    /// The id of a rumour that arrived with Rumormill's header, in which its origin has numbered it.
    Numbered {
        /// Name of the member that started the rumour.
        origin: NodeName,
        /// The origin's boot epoch, which distinguishes its restarts.
        epoch: BootEpoch,
        /// Sequence number within that boot.
        sequence: u64,
    },
    /// The id of a plain memberlist user message, which is a hash of its bytes.
    ///
    /// Messages with equal bytes count as the same rumour for as long as the node remembers the id.
    Content(u128),
}

/// The first 8 bytes of the hash of a rumour's id. It identifies the rumour in control messages and in traces.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShortId(pub u64);

impl fmt::Display for ShortId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for ShortId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl RumorId {
    /// The id of a bare user message.
    #[must_use]
    pub fn of_content(payload: &[u8]) -> Self {
        Self::Content(content_key(payload).0)
    }

    /// Name of the member that started the rumour; `None` for a bare message, which names no origin.
    #[must_use]
    pub const fn origin(&self) -> Option<&NodeName> {
        match self {
            Self::Numbered { origin, .. } => Some(origin),
            Self::Content(_) => None,
        }
    }

    /// Returns the 8-byte form of this id.
    #[must_use]
    pub fn short(&self) -> ShortId {
        self.key().short()
    }

    pub(crate) fn key(&self) -> RumorKey {
        match self {
            Self::Numbered { origin, epoch, sequence } => {
                numbered_key(origin.as_bytes(), *epoch, *sequence)
            }
            Self::Content(hash) => RumorKey(*hash),
        }
    }
}

/// Agreed hash of an id, used as its key in tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RumorKey(pub(crate) u128);

impl RumorKey {
    pub(crate) fn short(self) -> ShortId {
        #[allow(clippy::cast_possible_truncation, reason = "the upper half fits")]
        ShortId((self.0 >> 64) as u64)
    }
}

/// Returns the key of a numbered rumour.
pub(super) fn numbered_key(origin: &[u8], epoch: BootEpoch, sequence: u64) -> RumorKey {
    BootKeys::new(origin, epoch).key(sequence)
}

/// The keys of the numbered rumours from one boot of an origin.
///
/// The hashed bytes start with the length of the name, which is never 0. Those of a bare message start with 0, so the
/// two kinds cannot have the same input.
#[derive(Clone, Copy, Debug)]
pub(super) struct BootKeys(hash::AgreedPrefix);

impl BootKeys {
    pub(super) fn new(origin: &[u8], epoch: BootEpoch) -> Self {
        let name_len = u8::try_from(origin.len()).unwrap_or(u8::MAX);
        Self(hash::AgreedPrefix::new(&[&[name_len], origin, &epoch.0.to_be_bytes()]))
    }

    pub(super) fn key(self, sequence: u64) -> RumorKey {
        RumorKey(self.0.finish(&sequence.to_be_bytes()))
    }

    /// Returns a hash that identifies the boot.
    pub(super) fn id(self) -> RumorKey {
        self.key(0)
    }
}

/// The key of a bare user message.
pub(super) fn content_key(payload: &[u8]) -> RumorKey {
    RumorKey(hash::agreed(&[&[0], payload]))
}

/// Derives a marker key from the key of a bare message. The marker is stored among the seen ids if the bare form
/// arrived first, so that the enveloped form is later recognised as a duplicate.
pub(super) const fn came_bare(content: RumorKey) -> RumorKey {
    RumorKey(!content.0)
}

/// An optional key that the application attaches to its own rumour. A new rumour replaces a queued rumour with the same
/// topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Topic {
    pub(crate) channel: Channel,
    pub(crate) key: u64,
}

/// A rumour that this node holds.
#[derive(Clone, Debug)]
pub(crate) struct Rumor {
    pub(crate) topic: Option<Topic>,
    pub(crate) id: RumorId,
    pub(crate) key: RumorKey,
    pub(crate) channel: Channel,
    pub(crate) payload: Bytes,
    /// Hops from its origin to us.
    pub(crate) hop: u8,
    /// Age of the rumour on arrival in milliseconds: the time that earlier members held it, without network delays.
    pub(crate) age_ms: u16,
    pub(crate) received_at: Instant,
    /// Whether this node has started the rumour. The id cannot tell, because a bare rumour names no origin.
    pub(crate) is_own: bool,
    /// The broadcast tree that the origin chose. If `None`, the tree is derived from the origin's name.
    pub(crate) tree: Option<u8>,
}

impl Rumor {
    /// Length of the user message with its type byte, in the longer of the two forms.
    pub(crate) fn message_len(&self) -> usize {
        let header = match &self.id {
            RumorId::Numbered { origin, .. } => Data::overhead(origin.as_bytes().len()),
            RumorId::Content(_) => 0,
        };
        1 + header + self.payload.len()
    }

    /// Writes the rumour as a user message in the given form. A rumour that arrived bare is always written bare.
    pub(crate) fn encode<S: Sink + ?Sized>(
        &self,
        form: Form,
        now: Instant,
        sink: &mut S,
    ) -> Result<(), Full> {
        self.encode_copy(form, now, false, sink)
    }

    /// Like [`encode`](Self::encode), but can set the `off_tree` flag, which marks a copy sent outside the broadcast
    /// tree.
    pub(crate) fn encode_copy<S: Sink + ?Sized>(
        &self,
        form: Form,
        now: Instant,
        off_tree: bool,
        sink: &mut S,
    ) -> Result<(), Full> {
        sink.put(&[MessageType::USER.0])?;
        let RumorId::Numbered { origin, epoch, sequence } = &self.id else {
            return sink.put(&self.payload);
        };
        if form == Form::Bare {
            return sink.put(&self.payload);
        }
        let held = now.saturating_since(self.received_at).as_millis();
        let age = u128::from(self.age_ms).saturating_add(held);
        Envelope::Data(Data {
            channel: self.channel,
            epoch: *epoch,
            sequence: *sequence,
            hop: self.hop.saturating_add(1),
            age_ms: u16::try_from(age).unwrap_or(u16::MAX),
            off_tree,
            origin: origin.as_bytes(),
            payload: &self.payload,
        })
        .encode_along(self.tree, sink)
    }

    /// Encodes the rumour for sending over TCP. The result omits memberlist's type byte.
    pub(super) fn reliable_message(&self, now: Instant, off_tree: bool) -> Option<Bytes> {
        let mut message = Vec::with_capacity(self.message_len());
        self.encode_copy(Form::Enveloped, now, off_tree, &mut message).ok()?;
        Some(Bytes::from(message).slice(1..))
    }

    /// Returns the form in which a recipient can parse this rumour. Returns `None` if the rumour's channel needs the
    /// envelope and the recipient does not support it.
    pub(crate) fn form_for(&self, takes_envelopes: bool) -> Option<Form> {
        match (&self.id, takes_envelopes) {
            (RumorId::Content(_), _) => Some(Form::Bare),
            (RumorId::Numbered { .. }, true) => Some(Form::Enveloped),
            (RumorId::Numbered { .. }, false) => {
                (self.channel == Channel::BARE).then_some(Form::Bare)
            }
        }
    }
}

/// The two ways in which a rumour travels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// In our envelope.
    Enveloped,
    /// As a plain memberlist user message.
    Bare,
}

/// A received copy of a rumour. It borrows from the message, so that a duplicate costs no allocation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival<'a> {
    pub(crate) key: RumorKey,
    pub(crate) source: Source<'a>,
    pub(crate) channel: Channel,
    pub(crate) payload: &'a [u8],
    pub(crate) hop: u8,
    pub(crate) age_ms: u16,
    /// Whether this copy was sent outside the broadcast tree, at this hop or an earlier one.
    pub(crate) off_tree: bool,
    /// Address that sent this copy.
    pub(crate) from: SocketAddr,
    /// The broadcast tree that the origin chose, as in [`Rumor::tree`].
    pub(crate) tree: Option<u8>,
}

/// The borrowed form of a rumour's id.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source<'a> {
    Numbered { origin: &'a [u8], epoch: BootEpoch, sequence: u64 },
    Content,
}

impl<'a> Arrival<'a> {
    /// Creates the arrival of a rumour in our envelope, with the tree that its origin chose.
    pub(crate) fn numbered(data: &Data<'a>, tree: Option<u8>, from: SocketAddr) -> Self {
        let (origin, epoch, sequence) = (data.origin, data.epoch, data.sequence);
        Self {
            key: numbered_key(origin, epoch, sequence),
            source: Source::Numbered { origin, epoch, sequence },
            channel: data.channel,
            payload: data.payload,
            hop: data.hop,
            age_ms: data.age_ms,
            off_tree: data.off_tree,
            from,
            tree,
        }
    }

    pub(crate) fn bare(payload: &'a [u8], from: SocketAddr) -> Self {
        let key = content_key(payload);
        let (channel, source) = (Channel::BARE, Source::Content);
        Self { key, source, channel, payload, hop: 0, age_ms: 0, off_tree: false, from, tree: None }
    }

    /// Copies the arrival into an owned rumour. Returns `None` if the origin's name is invalid.
    ///
    /// `known_origin` looks the origin up in the member table, so that the rumour can share the stored name.
    pub(super) fn to_rumor(
        self,
        now: Instant,
        known_origin: impl FnOnce(&[u8]) -> Option<NodeName>,
    ) -> Option<Rumor> {
        let id = match self.source {
            Source::Numbered { origin, epoch, sequence } => {
                let origin = known_origin(origin).or_else(|| NodeName::new(origin).ok())?;
                RumorId::Numbered { origin, epoch, sequence }
            }
            Source::Content => RumorId::Content(self.key.0),
        };
        Some(Rumor {
            topic: None,
            id,
            key: self.key,
            channel: self.channel,
            payload: Bytes::copy_from_slice(self.payload),
            hop: self.hop,
            age_ms: self.age_ms,
            received_at: now,
            is_own: false,
            tree: self.tree,
        })
    }
}

#[cfg(test)]
impl Rumor {
    pub(crate) fn sample(channel: Channel) -> Self {
        let id = RumorId::Numbered {
            origin: NodeName::new("node-a").unwrap(),
            epoch: BootEpoch(1),
            sequence: 2,
        };
        Self {
            topic: None,
            key: id.key(),
            id,
            channel,
            payload: Bytes::from_static(b"hi"),
            hop: 254,
            age_ms: 100,
            received_at: Instant::ZERO,
            is_own: false,
            tree: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recipient_gets_the_form_that_it_understands() {
        let bare = Rumor::sample(Channel::BARE);
        assert_eq!(bare.form_for(true), Some(Form::Enveloped));
        assert_eq!(bare.form_for(false), Some(Form::Bare));
        assert_eq!(Rumor::sample(Channel(1)).form_for(false), None);
    }

    #[test]
    fn hop_and_age_grow_on_the_way_and_saturate() {
        let rumor = Rumor::sample(Channel(1));
        let read = |now| {
            let mut bytes = Vec::new();
            rumor.encode(Form::Enveloped, now, &mut bytes).unwrap();
            assert_eq!(bytes.len(), rumor.message_len());
            let Ok(Some(Envelope::Data(data))) = Envelope::decode(&bytes[1..]) else { panic!() };
            (data.hop, data.age_ms)
        };
        assert_eq!(read(Instant::from_micros(50_999)), (255, 150));
        assert_eq!(read(Instant::from_micros(u64::MAX)), (255, u16::MAX));
    }

    #[test]
    fn ids_are_equal_exactly_when_their_keys_are() {
        let id = |name: &str, epoch, sequence| {
            let origin = NodeName::new(name).unwrap();
            RumorId::Numbered { origin, epoch: BootEpoch(epoch), sequence }.key()
        };
        let keys = [id("a", 1, 1), id("b", 1, 1), id("a", 2, 1), id("a", 1, 2), content_key(b"a")];
        for (i, a) in keys.iter().enumerate() {
            for (j, b) in keys.iter().enumerate() {
                assert_eq!(a == b, i == j);
            }
        }
    }
}
