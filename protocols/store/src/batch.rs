//! Builds and applies the batches in which a node fetches missing writes from another node.
//!
//! Each writer (an *origin*) numbers its writes. A *version vector* holds, for each origin, the number up to which a
//! node has all writes. An *item* is the state of one key, and a write is *current* while it is still part of an item.
//!
//! Suppose that A fetches from B. A sends its version vector. B replies with batches that contain every item with a
//! write that A lacks. If an item changes during the fetch, the change has a higher number, so B sends the item again.
//! Only the last batch contains the vector that A may adopt, called the *cover*. So even if B dies halfway, A's vector
//! never includes a write unless A has that write or a later write to the same key.
//!
//! B's *floor* is the vector up to which B has dropped tombstones. If A's vector is below that floor, A may hold keys
//! that were deleted while A was away. A then first fetches the list of B's current writes. At the end of the fetch, A
//! drops the writes that B has received but no longer lists.

use std::collections::BTreeSet;
use std::iter;

use bytes::Bytes;

use crate::log::RowId;
use crate::origin::{Dot, OriginId, OriginIndex, OriginState, Origins};
use crate::store::Store;
use crate::vector::VersionVector;
use crate::wire::{
    self, BatchRequest, CurrentWrites, LedgerPage, Record, RecordEncoder, WriteRange,
};

/// Size in bytes at which a batch is full, on a fast link.
pub(crate) const BATCH_LEN_MAX: usize = 256 << 10;
/// Approximate length of an origin in a list or a vector, in bytes.
const ORIGIN_LEN: usize = 12;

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
    fn compared_origins(&self, want: &BatchRequest) -> Vec<(OriginIndex, &OriginState, u64)> {
        let ledger = &self.origins.ledger;
        let epoch = ledger.epoch_of(want.ledger);
        let origins: Vec<_> = if want.ledger == ledger.checksum() {
            self.origins.iter().collect()
        } else {
            self.origins.iter_held().collect()
        };
        let compared = origins.into_iter().filter_map(|(writer, known)| {
            let have = want.have.get(known.id).max(ledger.get_at(known.id, epoch));
            (known.is_active || have < known.retired).then_some((writer, known, have))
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

    /// Encodes the next batch that answers a request.
    pub(crate) fn next_batch(&mut self, want: &BatchRequest, room: usize) -> Bytes {
        self.mark_published();
        let BatchRequest { exchange, out_of_order, sent, .. } = want;
        // Every batch repeats `sent`, which must not outweigh the records.
        let room = room.max(sent.len().min(Origins::MAX) * ORIGIN_LEN);
        let compared = self.compared_origins(want);
        let mut records = RecordEncoder::default();
        let mut sent = sent.clone();
        let mut added = BTreeSet::new();
        let mut add = |records: &mut RecordEncoder, row, writer, number| {
            if let Some((key, item)) = self.record(row, writer, number)
                && added.insert(row)
            {
                records.add(&key, &item);
            }
        };
        let floor = self.collector.floor();
        let encode_part = |records, sent: &_| {
            wire::encode_batch(*exchange, records, &self.origins, sent, floor, None)
        };
        for &(writer, known, have) in &compared {
            let after = have.max(sent.get(known.id));
            let frontier = known.received.frontier();
            for (number, row) in known.log.after(after) {
                if number > frontier {
                    break;
                }
                if records.len() >= room {
                    sent.raise(known.id, number - 1);
                    return encode_part(records, &sent);
                }
                add(&mut records, row, writer, number);
            }
            sent.raise(known.id, frontier);
        }
        // The loop above skipped superseded writes, and the writes that superseded them may lie beyond a gap. So we
        // also send the writes beyond gaps, unless the checksum shows that the receiver has the same ones.
        let is_rest_known = *out_of_order == self.out_of_order_sum();
        let mut cover: Vec<(OriginIndex, u64)> = Vec::new();
        let mut is_in_parts = false;
        for &(writer, known, have) in &compared {
            let frontier = known.received.frontier();
            let sent_before = sent.get(known.id);
            is_in_parts |= sent_before > frontier;
            let after = frontier.max(sent_before).max(have);
            for (number, row) in known.log.after(after).filter(|_| !is_rest_known) {
                if records.len() >= 2 * BATCH_LEN_MAX {
                    sent.raise(known.id, number - 1);
                    return encode_part(records, &sent);
                }
                add(&mut records, row, writer, number);
            }
            if frontier > have {
                cover.push((writer, frontier));
            }
        }
        if cover.is_empty() && want.ledger != self.origins.ledger.checksum() {
            // The receiver adopts our ledger only together with a cover.
            cover.push((Origins::OWN, self.last_write()));
        }
        // An older release has no ledger, so its floor must list the retired origins that its vector gains.
        let mut floor = floor.clone();
        for known in cover.iter().map(|&(writer, _)| self.origins.get(writer)) {
            floor.raise(known.id, known.retired);
        }
        if is_in_parts {
            // The writes beyond a gap took several batches, and more may have arrived since the first batch. The
            // receiver may lack those writes, so it must not advance its vector before its next fetch.
            cover.clear();
        }
        wire::encode_batch(*exchange, records, &self.origins, &sent, &floor, Some(&cover))
    }

    /// Merges records. Returns `false` if there was no room for all.
    pub(crate) fn merge_records(&mut self, records: Vec<Record>) -> bool {
        records.into_iter().all(|(key, item)| self.merge(&key, item))
    }

    /// Drops writes whose keys other nodes have deleted and whose tombstones they have already collected.
    pub(crate) fn drop_missing(&mut self, missing: &[(RowId, Dot)]) {
        for &(row, dot) in missing {
            if self.table.has_dot(row, dot.writer, dot.number) {
                self.drop_dot(row, dot);
            }
        }
    }

    /// Completes a fetch by adopting the version vector and the floor from the last batch.
    pub(crate) fn complete(&mut self, cover: &[(OriginIndex, u64)], floor: &VersionVector) {
        for &(writer, number) in cover {
            self.learn(writer, |received| received.raise(number));
        }
        if !cover.is_empty() {
            self.is_cover_raised = true;
            // Ignore origins that we do not know, since a peer could send any number of ids. An honest peer's floor
            // only refers to origins that its batches have introduced.
            let is_known = |(id, _): &(OriginId, u64)| self.origins.find(*id).is_some();
            self.collector.raise_floor(&floor.iter().filter(is_known).collect());
            self.collector.drop_retired(&self.origins.ledger);
        }
    }

    /// Lists the writes that are current at this node, starting after the given write.
    ///
    /// The list takes about `room` bytes in a message, at one byte for each write.
    pub(crate) fn current_writes(&self, start: (OriginId, u64), mut room: usize) -> CurrentWrites {
        let mut left = CurrentWrites::default();
        for mut run in self.received_ranges(start, room / ORIGIN_LEN + 1) {
            let Some(rest) = room.checked_sub(ORIGIN_LEN) else {
                left.next = Some((run.origin, run.after));
                break;
            };
            room = rest;
            let Some(writer) = self.origins.find(run.origin) else {
                // The writer is retired, and none of its writes is current.
                left.runs.push(run);
                continue;
            };
            for (number, row) in self.origins.get(writer).log.after(run.after) {
                if number > run.last {
                    break;
                }
                if room == 0 {
                    run.last = number - 1;
                    left.next = Some((run.origin, number - 1));
                    break;
                }
                if self.table.has_dot(row, writer, number) {
                    run.numbers.push(number);
                    room -= 1;
                }
            }
            left.runs.push(run);
            if left.next.is_some() {
                break;
            }
        }
        left
    }

    /// Returns the first `count` ranges of writes that have arrived here after the write `start`, without numbers.
    ///
    /// The ranges beyond gaps are included, because this store never accepts such a write again. A returning node
    /// that kept the write would differ from this store for ever.
    fn received_ranges(
        &self,
        start: (OriginId, u64),
        count: usize,
    ) -> impl Iterator<Item = WriteRange> {
        let (first, number) = start;
        // The ledger may be long, so we read only the entries that we can need. The first one may have no range left.
        let retired = self.origins.ledger.changed_after(0, first).take(count + 1);
        let held = self.origins.iter_held().map(|(_, known)| known);
        let unretired =
            held.filter(|known| known.has_unretired_writes() || known.received.has_gap());
        let origins: BTreeSet<OriginId> = retired
            .map(|(origin, _)| origin)
            .chain(unretired.map(|known| known.id).filter(|&origin| origin >= first))
            .collect();
        let ranges = origins.into_iter().flat_map(move |origin| {
            let known = self.origins.find(origin).map(|writer| self.origins.get(writer));
            let beyond_gaps = known.map_or(&[][..], |known| known.received.ranges_beyond_gaps());
            let skipped = if origin == first { number } else { 0 };
            let ranges = iter::once((1, self.origins.frontier(origin)));
            ranges.chain(beyond_gaps.iter().copied()).map(move |(lowest, last)| WriteRange {
                origin,
                after: skipped.max(lowest - 1),
                last,
                numbers: Vec::new(),
            })
        });
        ranges.filter(|range| range.after < range.last).take(count)
    }

    /// Returns up to `count` writes from the local log that lie in the range `run` and have numbers above `after`.
    pub(crate) fn logged_writes(
        &self,
        run: &WriteRange,
        after: u64,
        count: usize,
    ) -> Vec<(RowId, Dot)> {
        let Some(writer) = self.origins.find(run.origin) else { return Vec::new() };
        let noted = self.origins.get(writer).log.after(run.after.max(after));
        let noted = noted.take_while(|&(number, _)| number <= run.last).take(count);
        noted.map(|(number, row)| (row, Dot { writer, number })).collect()
    }

    /// Filters `noted` down to the writes that are current here but absent from the other node's list `run`.
    pub(crate) fn missing_from(
        &self,
        run: &WriteRange,
        noted: Vec<(RowId, Dot)>,
    ) -> impl Iterator<Item = (RowId, Dot)> {
        noted.into_iter().filter(|&(row, dot)| {
            run.numbers.binary_search(&dot.number).is_err()
                && self.table.has_dot(row, dot.writer, dot.number)
        })
    }
}
