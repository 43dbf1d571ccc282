//! The in-memory form of a *piece*, which is a part of a broadcast that fits one datagram.
//!
//! A relay stores a received piece as a fragment until all copies that it forwards are acknowledged.

use core::ops::Range;
use core::time::Duration;

use bytes::Bytes;

use crate::broadcast::rumor::{Rumor, RumorId, RumorKey};
use crate::identity::{BootEpoch, Channel, NodeName};
use crate::time::Instant;
use crate::wire::envelope::Data;
use crate::wire::relay::{Piece, Position, Scope, Ticket};

/// Approximate size of the IP, UDP and memberlist headers in bytes. Congestion control adds it to each piece.
const DATAGRAM_OVERHEAD: usize = 34;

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
    total: u32,
    pub(super) bytes: Bytes,
    hop: u8,
    /// Estimated time at which the origin sent the piece. The estimate ignores network delays.
    started_at: Instant,
    /// Whether the piece answers a repair request.
    pub(super) is_requested: bool,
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
            started_at: now.before(Duration::from_millis(data.age_ms.into())),
            is_requested: data.off_tree,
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
            started_at,
            is_requested: false,
        })
    }

    /// Returns a part of this fragment. The range is relative to the fragment's bytes, and must lie within them.
    pub(super) fn slice(&self, range: Range<usize>) -> Self {
        let offset = self.offset + u32::try_from(range.start).unwrap_or_default();
        Self { offset, bytes: self.bytes.slice(range), ..self.clone() }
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
