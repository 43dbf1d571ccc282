//! The in-memory form of a *piece*, which is a part of a broadcast that fits one datagram.
//!
//! A relay stores a received piece as a fragment until all copies that it forwards are acknowledged.

use core::ops::Range;
use core::time::Duration;

use bytes::Bytes;

use crate::broadcast::rumor::{Rumor, RumorId, RumorKey};
use crate::context::Context;
use crate::identity::{BootEpoch, Channel, NodeName};
use crate::time::Instant;
use crate::wire::envelope::Data;
use crate::wire::relay::{MissingRange, Piece, Position, SAFE_DATAGRAM, Scope, Ticket};

/// Approximate size of the IP, UDP and memberlist headers in bytes. Congestion control adds it to each datagram.
pub(super) const DATAGRAM_OVERHEAD: usize = 34;

/// The longest UDP payload on Ethernet with IPv4. Only an operator whose network has jumbo frames allows more.
const ETHERNET_DATAGRAM: usize = 1_472;

/// Returns the length of the route's longest datagram. It fits any path, unless jumbo frames are configured.
pub(super) fn datagram_len_max(cx: &Context) -> usize {
    let configured = cx.params.packet_size_max();
    if configured > ETHERNET_DATAGRAM { configured } else { configured.min(SAFE_DATAGRAM) }
}

/// Returns the bytes that fit one of the route's datagrams after a header of `header` bytes. The result is at least 1.
pub(super) fn message_room(cx: &Context, header: usize) -> usize {
    cx.datagram_room(header + cx.params.packet_size_max() - datagram_len_max(cx)).max(1)
}

/// The owned form of a [`Piece`], without the fields that differ between its copies.
#[derive(Clone, Debug)]
pub(super) struct Fragment {
    pub(super) key: RumorKey,
    pub(super) origin: NodeName,
    epoch: BootEpoch,
    sequence: u64,
    channel: Channel,
    position: Position,
    pub(super) unsettled: u16,
    pub(super) offset: u32,
    pub(super) total: u32,
    pub(super) bytes: Bytes,
    hop: u8,
    /// Estimated time at which the origin sent the piece. The estimate ignores network delays.
    started_at: Instant,
    /// Whether the piece answers a repair request.
    pub(super) is_requested: bool,
    /// Whether this node has started the broadcast.
    pub(super) is_own: bool,
    /// Whether the piece is a short broadcast of this node that goes ahead of the queued pieces of a busier feed.
    pub(super) is_urgent: bool,
}

impl Fragment {
    /// Copies a piece that has arrived.
    pub(super) fn received(
        now: Instant,
        piece: &Piece<'_>,
        key: RumorKey,
        origin: NodeName,
    ) -> Self {
        let Piece { position, unsettled, offset, total, data, .. } = *piece;
        Self {
            key,
            origin,
            epoch: data.epoch,
            sequence: data.sequence,
            channel: data.channel,
            position,
            unsettled,
            offset,
            total,
            bytes: Bytes::copy_from_slice(data.payload),
            hop: data.hop,
            is_own: false,
            started_at: now.before(Duration::from_millis(data.age_ms.into())),
            is_requested: false,
            is_urgent: false,
        }
    }

    /// Creates a fragment that spans a rumour's whole payload, without copying it.
    ///
    /// Returns `None` for a plain memberlist message, which has no origin and never takes the relay route.
    pub(super) fn whole(rumor: &Rumor, position: Position, started_at: Instant) -> Option<Self> {
        let RumorId::Numbered { origin, epoch, sequence } = &rumor.id else { return None };
        Some(Self {
            key: rumor.key,
            origin: origin.clone(),
            epoch: *epoch,
            sequence: *sequence,
            channel: rumor.channel,
            position,
            unsettled: 0,
            offset: 0,
            total: u32::try_from(rumor.payload.len()).ok()?,
            bytes: rumor.payload.clone(),
            hop: rumor.hop,
            is_own: rumor.is_own,
            started_at,
            is_requested: false,
            is_urgent: false,
        })
    }

    /// Returns a part of this fragment. The range is relative to the fragment's bytes, and must lie within them.
    pub(super) fn slice(&self, range: Range<usize>) -> Self {
        let offset = self.offset + u32::try_from(range.start).unwrap_or_default();
        Self { offset, bytes: self.bytes.slice(range), ..self.clone() }
    }

    /// Returns up to `len_max` of the requested bytes of a whole payload, or `None` if the payload has none of them.
    ///
    /// The bytes are copied, because a shared slice would keep the whole payload in memory after its eviction.
    pub(super) fn answer(self, range: MissingRange, len_max: usize) -> Option<Self> {
        let wanted =
            self.bytes.get(range.first_byte as usize..self.total.min(range.end_byte) as usize)?;
        let bytes = Bytes::copy_from_slice(&wanted[..wanted.len().min(len_max)]);
        (!bytes.is_empty() || self.total == 0).then_some(Self {
            offset: range.first_byte,
            bytes,
            is_requested: true,
            ..self
        })
    }

    /// Length of the piece's header.
    pub(super) fn overhead(&self) -> usize {
        Piece::overhead(self.origin.as_bytes().len())
    }

    /// Size of the fragment on the wire in bytes, if it is sent in a datagram of its own.
    pub(super) fn wire_len(&self) -> usize {
        DATAGRAM_OVERHEAD + self.overhead() + self.bytes.len()
    }

    /// Returns the [`wire_len`](Self::wire_len) of a received piece, without creating a fragment.
    pub(super) const fn wire_len_of(piece: &Piece<'_>) -> usize {
        DATAGRAM_OVERHEAD + Piece::overhead(piece.data.origin.len()) + piece.data.payload.len()
    }

    /// Returns the piece for one transmission.
    pub(super) fn to_piece(&self, now: Instant, ticket: Ticket, scope: Scope) -> Piece<'_> {
        let age = now.saturating_since(self.started_at).as_millis();
        let data = Data {
            channel: self.channel,
            epoch: self.epoch,
            sequence: self.sequence,
            hop: self.hop.saturating_add(1),
            age_ms: u16::try_from(age).unwrap_or(u16::MAX),
            off_tree: self.is_requested,
            origin: self.origin.as_bytes(),
            payload: &self.bytes,
        };
        let Self { position, unsettled, offset, total, .. } = *self;
        Piece { ticket, scope, position, unsettled, offset, total, data }
    }
}
