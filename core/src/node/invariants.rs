//! Invariants of a drained node. Debug builds check them at every drain, and so do the simulator and the fuzzers.

use super::Node;

impl Node {
    /// Checks the whole state against itself.
    ///
    /// # Panics
    ///
    /// If anything is inconsistent: a bug of ours, whatever peers sent.
    pub fn check_invariants(&self) {
        self.membership.check(&self.cx, &self.streams);
        self.broadcast.check();
        self.cx.outbox.check();
        self.streams.check();
        self.direct.check(&self.streams);
    }
}
