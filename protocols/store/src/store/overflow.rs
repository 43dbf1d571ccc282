//! Detects that a store is too full to converge.
//!
//! A and B are cut off from each other, and each fills two thirds of its store. Afterwards neither has room for all the
//! writes of the other. Each fetch then refuses some writes, until keys are deleted.

use super::Store;
use crate::origin::Dot;
use crate::state::overflow::RefusedWrite;

/// Time for which a rejected write marks the store as overfull, in milliseconds.
///
/// While any member has the write, a fetch rejects it again every ten seconds. If no fetch has offered the write for
/// this long, the members that had it are presumably gone.
const REFUSAL_COUNTS_MS: u64 = 30_000;

impl Store {
    /// Returns whether the store lacks writes of other nodes because it had no room for them.
    #[must_use]
    pub fn is_overfull(&self) -> bool {
        self.refused.is_some_and(|RefusedWrite { dot, at }| {
            !self.origins.covers(dot) && self.now.steady_ms < at + REFUSAL_COUNTS_MS
        })
    }

    /// Records that an item was rejected for lack of room. `dots` identifies the item's writes.
    pub(super) fn note_refused(&mut self, dots: &[Dot]) {
        if let Some(&dot) = dots.iter().find(|&&dot| !self.origins.covers(dot)) {
            // The reference keeps the writer known although none of its writes may be stored.
            self.origins.add_reference(dot.writer);
            if let Some(earlier) = self.refused {
                self.origins.remove_reference(earlier.dot.writer);
            }
            self.refused = Some(RefusedWrite { dot, at: self.now.steady_ms });
        }
    }
}
