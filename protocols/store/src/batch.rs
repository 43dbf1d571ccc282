//! Builds and applies the batches in which a node fetches missing writes from another node.
//!
//! Each writer (an *origin*) numbers its writes. A *version vector* holds, for each origin, the number up to which a
//! node has all writes. An *item* is the state of one key, and a write is *current* while it is still part of an item.
//!
//! Suppose that A fetches from B. A sends its version vector. B begins a [transfer](crate::state::transfers), and
//! replies with batches that contain every item with a write that A lacks. Only the last batch contains the vector that
//! A may adopt, called the *cover*. So even if B dies halfway, A's vector never includes a write unless A has that
//! write or a later write to the same key. For the same reason, only the last batch lists the numbers of the writes that
//! B has received [beyond gaps](crate::coverage).
//!
//! Each batch also contains B's [floor](crate::floor), as far as it concerns the cover. If A's vector is below that
//! floor, A needs the list of B's [current writes](crate::current_writes) before it adopts the cover.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::floor::Floor;
use crate::log::RowId;
use crate::origin::{OriginId, OriginIndex, OriginState, Origins};
use crate::state::transfers::{OwedWrites, Position, Transfer};
use crate::store::Store;
use crate::vector::VersionVector;
use crate::wire::{
    self, BatchEnd, BatchRequest, LedgerPage, ORIGIN_LEN, Record, RecordEncoder, WritesBeyondGaps,
};

/// Size in bytes at which a batch is full, on a fast link.
pub(crate) const BATCH_LEN_MAX: usize = 256 << 10;

impl Store {
    /// Encodes this node's writes with numbers above `after` as messages for a broadcast.
    ///
    /// The records of a message exceed `room` bytes only if a single item is that large.
    #[must_use]
    pub fn news(&mut self, after: u64, room: usize) -> Vec<Bytes> {
        self.mark_published();
        let own = self.origins.get(Origins::OWN);
        let mut parts = Vec::new();
        let mut records = RecordEncoder::default();
        for (number, row) in own.log.after(after) {
            let Some(record) = self.record(row, Origins::OWN, number) else {
                continue;
            };
            let mut next = RecordEncoder::default();
            next.add(&record.0, &record.1);
            if !records.is_empty() && records.len() + next.len() > room {
                parts.push(wire::encode_news(&core::mem::take(&mut records), &self.origins));
            }
            records.add(&record.0, &record.1);
        }
        if !records.is_empty() {
            parts.push(wire::encode_news(&records, &self.origins));
        }
        parts
    }

    /// Returns the keys of this node's writes with numbers above `after`, except for writes that have been superseded.
    pub fn keys_written(&self, after: u64) -> impl Iterator<Item = &[u8]> {
        let own = self.origins.get(Origins::OWN);
        let is_current = |&(number, row): &_| self.table.has_dot(row, Origins::OWN, number);
        own.log.after(after).filter(is_current).filter_map(|(_, row)| self.table.key(row))
    }

    fn record(&self, row: RowId, writer: OriginIndex, number: u64) -> Option<Record> {
        if !self.table.has_dot(row, writer, number) {
            return None;
        }
        Some((Bytes::copy_from_slice(self.table.key(row)?), self.table.item(row)?))
    }

    /// Returns the origins whose writes the sender of a request may lack, each with the number up to which it has them.
    fn compared_origins(&self, want: &BatchRequest) -> Vec<(&OriginState, u64)> {
        let ledger = &self.origins.ledger;
        let epoch = ledger.epoch_of(want.ledger);
        let origins: Vec<_> = if want.ledger == ledger.checksum() {
            self.origins.iter().collect()
        } else {
            self.origins.iter_held().collect()
        };
        let compared = origins.into_iter().filter_map(|(_, known)| {
            let have = want.have.get(known.id).max(ledger.get_at(known.id, epoch));
            (known.is_active || have < known.retired).then_some((known, have))
        });
        compared.collect()
    }

    /// Encodes about `room` bytes of the ledger from the origin `first` on, for a node with the ledger `theirs`.
    pub(crate) fn ledger_page(&self, theirs: u64, first: OriginId, room: usize) -> Bytes {
        let ledger = &self.origins.ledger;
        let mut changed = ledger.changed_after(ledger.epoch_of(theirs), first);
        let entries = changed.by_ref().take(room / ORIGIN_LEN).collect();
        let page = LedgerPage {
            first,
            ledger: ledger.checksum(),
            entries,
            is_last: changed.next().is_none(),
        };
        wire::encode_ledger_page(&self.own().name, &page)
    }

    /// Plans the transfer of the writes that the sender of a request lacks. `id` must be a random number.
    pub(crate) fn begin_transfer(&self, want: &BatchRequest, id: u64) -> Transfer {
        // A superseded write is never sent, and the write that superseded it may lie beyond a gap. So we also send the
        // writes beyond gaps, unless the checksum shows that the receiver has the same ones.
        let is_rest_known = want.out_of_order == self.out_of_order_sum();
        let (mut owed, mut cover) = (Vec::new(), VersionVector::default());
        for (known, have) in self.compared_origins(want) {
            let frontier = known.received.frontier();
            let last = if is_rest_known { frontier } else { frontier.max(known.log.last()) };
            if last > have {
                owed.push(OwedWrites { origin: known.id, after: have, last });
            }
            if frontier > have {
                cover.raise(known.id, frontier);
            }
        }
        let beyond_gaps = self.list_beyond_gaps().into_iter().filter_map(|mut writes| {
            let origin = self.origins.get(writes.writer).id;
            let have = want.have.get(origin);
            writes.ranges.retain(|&(_, last)| last > have);
            (!writes.ranges.is_empty()).then_some((origin, writes.ranges))
        });
        Transfer::new(id, owed, cover, beyond_gaps.collect(), self.origins.ledger.checksum())
    }

    /// Encodes the batch at a transfer's position. Also returns whether that batch is the last one.
    pub(crate) fn next_batch(
        &mut self,
        transfer: &Transfer,
        want: &BatchRequest,
        room: usize,
    ) -> (Bytes, bool) {
        self.mark_published();
        let mut records = RecordEncoder::default();
        let mut added = BTreeSet::new();
        let mut next = None;
        for (position, row) in self.owed_rows(transfer) {
            if records.len() >= room {
                next = Some(position);
                break;
            }
            if let Some(key) = self.table.key(row).filter(|_| added.insert(row))
                && let Some(item) = self.table.item(row)
            {
                records.add(key, &item);
            }
        }
        let cover = next.is_none().then(|| self.name_cover(transfer, want));
        let beyond_gaps = if next.is_none() { self.name_beyond_gaps(transfer) } else { Vec::new() };
        let end = BatchEnd {
            ledger: transfer.ledger,
            sent: &next.map(|next| transfer.bookmark(next)).unwrap_or_default(),
            floor: &self.floor_within(&transfer.cover),
            cover: cover.as_deref(),
            beyond_gaps: &beyond_gaps,
        };
        (wire::encode_batch(want.exchange, records, &self.origins, &end), next.is_none())
    }

    /// Returns the rows that a transfer has yet to send, each with the position at which the transfer reaches it.
    fn owed_rows(&self, transfer: &Transfer) -> impl Iterator<Item = (Position, RowId)> {
        let start = transfer.position;
        let first_of = move |index| if index == start.index { start.next } else { 0 };
        let logged =
            transfer.owed.iter().enumerate().skip(start.index).flat_map(move |(index, owed)| {
                // An origin has lost its state if it was retired, and no item refers to it any more.
                self.origins.find(owed.origin).into_iter().flat_map(move |writer| {
                    let log = self
                        .origins
                        .get(writer)
                        .log
                        .after(owed.after.max(first_of(index).saturating_sub(1)));
                    log.take_while(|&(number, _)| number <= owed.last)
                        .filter(move |&(number, row)| self.table.has_dot(row, writer, number))
                        .map(move |(next, row)| (Position { index, next }, row))
                })
            });
        let index = transfer.owed.len();
        let first = RowId(u32::try_from(first_of(index)).unwrap_or(u32::MAX));
        let displaced = transfer.displaced.iter_from(first);
        logged.chain(displaced.map(move |row| (Position { index, next: row.0.into() }, row)))
    }

    /// Returns a transfer's cover in the form of a batch, which refers to origins by their names.
    fn name_cover(&self, transfer: &Transfer, want: &BatchRequest) -> Vec<(OriginIndex, u64)> {
        // Every origin is found, because `sweep_origins` keeps the origins of a running transfer.
        let named = |(origin, number)| Some((self.origins.find(origin)?, number));
        let mut cover: Vec<_> = transfer.cover.iter().filter_map(named).collect();
        if cover.is_empty() && want.ledger != transfer.ledger {
            // The receiver adopts our ledger only together with a cover, so we add an entry that changes nothing.
            cover.push((Origins::OWN, 0));
        }
        cover
    }

    /// Returns a transfer's writes beyond gaps in the form of a batch.
    fn name_beyond_gaps(&self, transfer: &Transfer) -> Vec<WritesBeyondGaps> {
        let named = transfer.beyond_gaps.iter().filter_map(|(origin, ranges)| {
            // The floor is the present one, because a tombstone may have gone before the transfer has reached it.
            let floor =
                self.collector.floor.writes.get(*origin).max(self.origins.ledger.get(*origin));
            Some(WritesBeyondGaps {
                writer: self.origins.find(*origin)?,
                ranges: ranges.clone(),
                floor,
            })
        });
        named.collect()
    }

    /// Returns the part of the floor that concerns the writes of a cover.
    fn floor_within(&self, cover: &VersionVector) -> Floor {
        let floor = &self.collector.floor;
        let writes = cover.iter().map(|(origin, number)| {
            // An older release has no ledger, so its floor must list the retired origins that its vector gains.
            let dropped = floor.writes.get(origin).max(self.origins.ledger.get(origin));
            (origin, dropped.min(number))
        });
        Floor { writes: writes.collect(), ..*floor }
    }

    /// Merges records. Returns the number of records for which there was no room, and the length of their keys and values.
    pub(crate) fn merge_records(&mut self, records: Vec<Record>) -> (u64, usize) {
        let refused = records.into_iter().filter_map(|(key, item)| {
            let len = key.len() + item.value_len();
            (!self.merge(&key, item)).then_some(len)
        });
        refused.fold((0, 0), |(count, total), len| (count + 1, total + len))
    }
}
