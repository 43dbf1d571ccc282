//! Finds the keys that were deleted while a node was away, after their tombstones are gone.
//!
//! A write is *current* while it is still part of an item. Suppose that C's version vector is below A's
//! [floor](crate::floor). A then sends the list of its current writes. C drops each write that A has received but does
//! not list, because that write was superseded or deleted. C keeps the writes that A has never received.

use std::collections::BTreeSet;
use std::iter;

use bytes::Bytes;

use crate::floor::Floor;
use crate::item::Expiry;
use crate::log::RowId;
use crate::origin::{Dot, OriginId};
use crate::store::Store;
use crate::vector::VersionVector;
use crate::wire::{CurrentWrites, ORIGIN_LEN, WriteRange};

impl Store {
    /// Drops the writes that are missing from another node's list.
    ///
    /// `received` is that node's version vector as the list has shown it, and `floor` is that node's floor.
    pub(crate) fn drop_missing(
        &mut self,
        missing: &[(RowId, Dot)],
        received: &VersionVector,
        floor: &Floor,
    ) {
        // That node has dropped the keys that expired up to this time. If such a key has not expired here, a wrong
        // clock may be the only reason why it is missing. It stays, and the self-check returns it to that node.
        let expired_early = self.now.wall_ms + 1..=floor.expired_until_ms;
        for &(row, dot) in missing {
            let key =
                self.table.key(row).filter(|_| self.table.has_dot(row, dot.writer, dot.number));
            let Some(key) = key.map(Bytes::copy_from_slice) else { continue };
            self.settle(&key);
            let mut item = self.table.item(row).unwrap_or_default();
            // That node may also have dropped a key at an expiry that a client has extended elsewhere. It then accepts
            // the key again, by the same rule.
            let is_extended = |end: Expiry| {
                end.number > received.get(self.origins.get(end.writer).id)
                    && end.may_have_come_too_late(floor.expired_until_ms)
            };
            let dropped =
                item.remove(dot, |end| expired_early.contains(&end.expires) || is_extended(end));
            if dropped.is_empty() {
                continue;
            }
            // An expired part is its own tombstone, and we inherit that node's floor only for the writes that we lacked.
            // Without this entry, a member that has missed the expiry would fetch from us and keep its older version.
            self.raise_floor(dropped, floor.expired_until_ms);
            if item.is_empty() {
                self.forget(row);
            } else {
                self.put(&key, item);
            }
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
