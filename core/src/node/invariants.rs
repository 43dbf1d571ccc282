//! Consistency checks of the whole node.
//!
//! Debug builds run them whenever `poll_output` has no more output. The simulator and the fuzzers run them too.

use super::Node;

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
    }
}
