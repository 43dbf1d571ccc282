//! Maintains each writer's log of writes, and the checksum of the writes that arrived out of order.
//!
//! A writer's *frontier* is the sequence number up to which all of its writes have arrived. A write with a higher
//! number is *beyond a gap*. The checksum covers the writes beyond a gap that have not been superseded.

use super::Store;
use crate::log::RowId;
use crate::origin::{Dot, OriginIndex, OriginState};
use crate::out_of_order::OutOfOrderSum;
use crate::received::ReceivedWrites;

impl Store {
    /// Checksum of all writes beyond a gap. 0 if there are none. Two nodes with the same version vector and the same
    /// checksum have the same writes.
    pub(crate) fn out_of_order_sum(&self) -> u64 {
        self.origins.iter().fold(0, |sum, (_, known)| sum.wrapping_add(known.out_of_order.sum()))
    }

    /// Records that a write has become part of the item in `row`.
    pub(crate) fn index_dot(&mut self, dot: Dot, row: RowId) {
        let OriginState { id, received, log, out_of_order, recency, .. } =
            self.origins.get_mut(dot.writer);
        let before = log.insert(dot.number, row);
        if dot.number > received.frontier() {
            recency.on_reordered(self.now.steady_ms);
            // A faulty peer may use one sequence number for two keys. The checksum must count that number only once.
            let is_elsewhere = |&before: &RowId| {
                before != row && self.table.has_dot(before, dot.writer, dot.number)
            };
            if before.filter(is_elsewhere).is_none() {
                out_of_order.add(id.0, dot.number);
            }
        }
    }

    /// Records that a write is no longer part of the item in `row`.
    pub(crate) fn note_superseded(&mut self, dot: Dot, row: RowId) {
        let OriginState { id, received, log, out_of_order, .. } = self.origins.get_mut(dot.writer);
        if dot.number > received.frontier() && log.get(dot.number) == Some(row) {
            out_of_order.remove(id.0, dot.number);
        }
        for transfer in self.transfers.values_mut() {
            transfer.on_superseded(*id, dot.number, row);
        }
        let table = &self.table;
        log.note_superseded(dot.number, |number, row| table.has_dot(row, dot.writer, number));
    }

    /// Lets `learn` update a writer's received numbers, and removes from the checksum the writes that the frontier
    /// passes.
    pub(crate) fn learn(&mut self, writer: OriginIndex, learn: impl FnOnce(&mut ReceivedWrites)) {
        self.origins.activate(writer);
        let OriginState { received, out_of_order, recency, .. } = self.origins.get_mut(writer);
        let (before, had_gap) = (received.frontier(), received.has_gap());
        learn(received);
        let (after, has_gap) = (received.frontier(), received.has_gap());
        if after > before {
            recency.on_advance(self.now.steady_ms, before, after);
        }
        let is_checksum_unchanged = after == before || out_of_order.is_empty();
        if has_gap != had_gap {
            self.origins.set_gapped(writer, has_gap);
        }
        if is_checksum_unchanged {
            return;
        }
        let known = self.origins.get(writer);
        let is_held = |&(number, row): &_| self.table.has_dot(row, writer, number);
        // The frontier may pass a million writes at once. So we either subtract the passed writes or sum up the
        // remaining writes again, whichever is less work.
        let are_fewer_left = known.log.last().saturating_sub(after) < after - before;
        let out_of_order = if are_fewer_left {
            let mut out_of_order = OutOfOrderSum::default();
            let left = known.log.after(after).filter(is_held);
            left.for_each(|(number, _)| out_of_order.add(known.id.0, number));
            out_of_order
        } else {
            let mut out_of_order = known.out_of_order;
            let passed = known.log.after(before).take_while(|&(number, _)| number <= after);
            passed.filter(is_held).for_each(|(number, _)| out_of_order.remove(known.id.0, number));
            out_of_order
        };
        self.origins.get_mut(writer).out_of_order = out_of_order;
    }
}
