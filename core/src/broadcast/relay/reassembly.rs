//! Reassembles broadcast payloads from *pieces*, the datagram-sized parts in which the relay route sends them.
//!
//! A payload is identified by its position: its *feed* (one boot of one origin) and its *serial* number in that feed.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use crate::broadcast::rumor::RumorKey;
use crate::time::Instant;
use crate::wire::relay::{Piece, Position};

/// Bookkeeping bytes charged for each partial payload. `PART_OVERHEAD` is charged for each stored part. Without these
/// charges, a flood of tiny pieces could exceed the memory limit.
const PAYLOAD_OVERHEAD: usize = 4_096;
const PART_OVERHEAD: usize = 96;

/// A payload of which some bytes have arrived.
#[derive(Debug)]
pub(super) struct PartialPayload {
    key: RumorKey,
    total: u32,
    /// The received bytes by offset. Pieces can overlap, because any relay may split them. Only the new bytes of a
    /// piece are stored, so parts never overlap.
    parts: BTreeMap<u32, Vec<u8>>,
    missing_bytes: usize,
    cost: usize,
    /// Time at which new bytes last arrived.
    pub(super) progress_at: Instant,
    /// Whether the last piece answered a repair request. If so, recent progress does not mean that relays will deliver
    /// the rest, and repair continues without waiting.
    pub(super) is_being_repaired: bool,
}

impl PartialPayload {
    /// Returns the ranges within `range` that have not arrived.
    fn holes_in(&self, range: Range<u32>) -> impl Iterator<Item = Range<u32>> {
        let end_of = |(offset, part): (&u32, &Vec<u8>)| {
            offset + u32::try_from(part.len()).unwrap_or_default()
        };
        let before = self.parts.range(..range.start).next_back();
        let mut next = before.map_or(range.start, |part| end_of(part).max(range.start));
        let parts = self.parts.range(range.clone()).map(move |part| *part.0..end_of(part));
        parts.chain(core::iter::once(range.end..range.end)).filter_map(move |part| {
            let hole = core::mem::replace(&mut next, part.end)..part.start;
            (!hole.is_empty()).then_some(hole)
        })
    }

    /// The ranges of bytes that have not arrived.
    pub(super) fn holes(&self) -> impl Iterator<Item = Range<u32>> {
        self.holes_in(0..self.total)
    }

    fn insert(&mut self, now: Instant, offset: u32, bytes: &[u8]) {
        let end = offset + u32::try_from(bytes.len()).unwrap_or_default();
        for hole in self.holes_in(offset..end).collect::<Vec<_>>() {
            let part = &bytes[(hole.start - offset) as usize..(hole.end - offset) as usize];
            self.parts.insert(hole.start, part.to_vec());
            self.missing_bytes -= part.len();
            self.cost += part.len() + PART_OVERHEAD;
            self.progress_at = now;
        }
    }
}

/// The partial payloads of all origins. Only bytes that have arrived take memory, whatever length a piece claims.
#[derive(Debug, Default)]
pub(super) struct Reassembly {
    payloads: BTreeMap<Position, PartialPayload>,
    bytes: usize,
}

impl Reassembly {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The partial payloads of a feed within a range of serials.
    pub(super) fn in_range(
        &self,
        feed: u64,
        serials: Range<u32>,
    ) -> impl Iterator<Item = (u32, &PartialPayload)> {
        let range =
            Position { feed, serial: serials.start }..Position { feed, serial: serials.end };
        self.payloads.range(range).map(|(position, payload)| (position.serial, payload))
    }

    /// Adds a piece, and returns the payload if it is complete now.
    ///
    /// If the memory use exceeds `bytes_max`, the payload that lacks the most bytes is evicted, and must be requested
    /// later. That payload is the furthest from completion. The rule also evicts a forged, huge payload first.
    pub(super) fn insert(
        &mut self,
        now: Instant,
        key: RumorKey,
        piece: &Piece<'_>,
        bytes_max: usize,
    ) -> Option<Bytes> {
        let payload = self.payloads.entry(piece.position).or_insert_with(|| {
            self.bytes += PAYLOAD_OVERHEAD;
            let (total, missing_bytes) = (piece.total, piece.total as usize);
            PartialPayload {
                key,
                total,
                parts: BTreeMap::new(),
                missing_bytes,
                cost: PAYLOAD_OVERHEAD,
                progress_at: now,
                is_being_repaired: false,
            }
        });
        if (payload.key, payload.total) != (key, piece.total) {
            return None;
        }
        self.bytes -= payload.cost;
        payload.insert(now, piece.offset, piece.data.payload);
        payload.is_being_repaired = piece.data.off_tree;
        self.bytes += payload.cost;
        if payload.missing_bytes == 0 {
            let mut whole = Vec::with_capacity(piece.total as usize);
            self.remove(piece.position)?.parts.into_values().for_each(|part| whole.extend(part));
            return Some(whole.into());
        }
        while self.bytes > bytes_max {
            let (&farthest, _) =
                self.payloads.iter().max_by_key(|(_, payload)| payload.missing_bytes)?;
            self.remove(farthest);
        }
        None
    }

    pub(super) fn remove(&mut self, position: Position) -> Option<PartialPayload> {
        let payload = self.payloads.remove(&position)?;
        self.bytes -= payload.cost;
        Some(payload)
    }

    /// Drops the payloads that have made no progress since `then`.
    pub(super) fn expire(&mut self, then: Instant) {
        self.payloads.retain(|_, payload| {
            let stays = payload.progress_at >= then;
            self.bytes -= if stays { 0 } else { payload.cost };
            stays
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{BootEpoch, Channel};
    use crate::wire::envelope::Data;
    use crate::wire::relay::{Scope, Ticket};

    const TEXT: &[u8] = b"0123456789";

    fn piece(serial: u32, total: u32, range: Range<u32>) -> Piece<'static> {
        let payload = &TEXT[range.start as usize..range.end as usize];
        let (channel, epoch) = (Channel(1), BootEpoch(1));
        Piece {
            ticket: Ticket { number: 0, attempt: 0 },
            scope: Scope::Recipient,
            position: Position { feed: 1, serial },
            unsettled: 0,
            offset: range.start,
            total,
            data: Data {
                channel,
                epoch,
                sequence: 0,
                hop: 1,
                age_ms: 0,
                off_tree: false,
                origin: b"a",
                payload,
            },
        }
    }

    #[test]
    fn pieces_may_overlap_and_come_in_any_order() {
        let mut reassembly = Reassembly::default();
        let mut insert =
            |range| reassembly.insert(Instant::ZERO, RumorKey(1), &piece(0, 10, range), 1 << 20);
        assert_eq!([insert(4..6), insert(8..10), insert(4..6), insert(5..7)], [const { None }; 4]);
        let (_, payload) = reassembly.in_range(1, 0..1).next().unwrap();
        assert_eq!(Vec::from_iter(payload.holes()), [0..4, 7..8]);
        let whole = reassembly.insert(Instant::ZERO, RumorKey(1), &piece(0, 10, 0..9), 1 << 20);
        assert_eq!((whole.as_deref(), reassembly.bytes()), (Some(TEXT), 0));
    }

    #[test]
    fn a_piece_of_another_broadcast_at_the_same_position_is_ignored() {
        let mut reassembly = Reassembly::default();
        let mut insert = |key, total, range| {
            reassembly.insert(Instant::ZERO, RumorKey(key), &piece(0, total, range), 1 << 20)
        };
        assert_eq!(
            [insert(1, 10, 0..5), insert(2, 10, 5..10), insert(1, 11, 5..10)],
            [const { None }; 3]
        );
        assert_eq!(insert(1, 10, 5..10).as_deref(), Some(TEXT));
    }

    #[test]
    fn the_payload_that_lacks_most_makes_room() {
        let mut reassembly = Reassembly::default();
        for (serial, total) in [(0, 10), (1, u32::MAX), (2, 20)] {
            reassembly.insert(
                Instant::ZERO,
                RumorKey(1),
                &piece(serial, total, 0..5),
                3 * PAYLOAD_OVERHEAD,
            );
        }
        assert_eq!(Vec::from_iter(reassembly.in_range(1, 0..9).map(|(serial, _)| serial)), [0, 2]);
        reassembly.expire(Instant::from_micros(1));
        assert_eq!(reassembly.bytes(), 0);
    }
}
