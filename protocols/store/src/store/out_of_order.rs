//! Updates the checksum of out-of-order writes when items change or writes arrive.

use super::Store;
use crate::log::CellId;
use crate::origin::{Dot, OriginIndex, OriginState};
use crate::out_of_order::OutOfOrderSum;
use crate::received::ReceivedWrites;

impl Store {
    /// Checksum of all writes beyond a gap. 0 if there are none. Two nodes with the same version vector and the same
    /// checksum have the same writes.
    pub(crate) fn out_of_order_sum(&self) -> u64 {
        self.origins.iter().fold(0, |sum, (_, known)| sum.wrapping_add(known.out_of_order.sum()))
    }

    /// Logs a write that an item now consists of.
    pub(crate) fn index_dot(&mut self, dot: Dot, cell: CellId) {
        let OriginState { id, received, log, out_of_order, recency, .. } =
            self.origins.get_mut(dot.writer);
        let before = log.insert(dot.number, cell);
        if dot.number > received.frontier() {
            recency.on_reordered(self.now.steady_ms);
            // A peer may name one write under two keys.
            let is_elsewhere = |&before: &CellId| {
                before != cell && self.table.has_dot(before, dot.writer, dot.number)
            };
            if before.filter(is_elsewhere).is_none() {
                out_of_order.add(id.0, dot.number);
            }
        }
    }

    /// Notes that an item does not consist of a write any more.
    pub(crate) fn note_superseded(&mut self, dot: Dot, cell: CellId) {
        let OriginState { id, received, log, out_of_order, .. } = self.origins.get_mut(dot.writer);
        if dot.number > received.frontier() && log.get(dot.number) == Some(cell) {
            out_of_order.remove(id.0, dot.number);
        }
        let table = &self.table;
        log.note_superseded(dot.number, |number, cell| table.has_dot(cell, dot.writer, number));
    }

    /// Updates the numbers of an origin's received writes. Writes that were beyond a gap may follow without one now.
    pub(crate) fn learn(&mut self, writer: OriginIndex, learn: impl FnOnce(&mut ReceivedWrites)) {
        let OriginState { received, out_of_order, recency, .. } = self.origins.get_mut(writer);
        let before = received.frontier();
        learn(received);
        let after = received.frontier();
        if after > before {
            recency.on_advance(self.now.steady_ms, before, after);
        }
        if after == before || out_of_order.is_empty() {
            return;
        }
        let known = self.origins.get(writer);
        let is_held = |&(number, cell): &_| self.table.has_dot(cell, writer, number);
        // Either the writes that the frontier has passed are subtracted, or the remaining ones are added up, whichever
        // are fewer: a million may be passed at once.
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
