//! Consistency checks of the whole node.
//!
//! Debug builds run them when `poll_output` has no more output: each time while the state is small, and less often as it
//! grows. The explorer and the fuzzers run them after every step.

use super::Node;

/// Average number of entries that a debug build may check per drain. A quiet cluster of twenty stays below it.
const ENTRIES_PER_DRAIN: usize = 32;

/// # Consistency checks
impl Node {
    /// Checks that the node's internal state is consistent.
    ///
    /// # Panics
    ///
    /// Panics on any inconsistency. That is always a bug in this crate, because no input from peers may cause one.
    pub fn check_invariants(&self) {
        self.membership.check(&self.cx, &self.streams);
        self.broadcast.check();
        self.cx.outbox.check();
        self.streams.check();
        self.direct.check(&self.streams);
        self.tunnels.check(&self.streams);
    }

    /// Counts a drain, and checks the invariants if enough drains have passed to pay for that.
    pub(super) fn check_invariants_if_due(&mut self) {
        self.unchecked_drains += 1;
        // A check walks every queue, so checking at each drain would make a burst of messages take quadratic time. A
        // wrong count stays wrong, and a later check still finds it.
        let cost = self.membership.check_cost() + self.broadcast.check_cost();
        if cost <= self.unchecked_drains * ENTRIES_PER_DRAIN {
            self.unchecked_drains = 0;
            self.check_invariants();
        }
    }
}
