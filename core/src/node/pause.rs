//! Recovery of a node from a pause: its process was suspended, its machine slept, or its scheduler was starved.
//!
//! No answer could arrive meanwhile. By the clock alone, the node would declare all members dead on waking. So all
//! timeouts are extended by the lost time, and the node's health score rises for a while.
//!
//! The node's view and the datagrams in its socket are stale too. Suspects have refuted or been declared dead long ago,
//! and other members no longer gossip that. So the node asks a member for the whole state, and suspicions last until
//! the answer can arrive. Reports of deaths may be as old as the pause: they only raise a suspicion until a probe begun
//! after the pause is answered, because that answer comes behind all waiting datagrams.

use core::time::Duration;

use super::Node;

impl Node {
    /// Handles a pause. The last call was `lost` ago, and the process may have been paused since then, not only since
    /// the missed deadline. So timeouts are extended by all of that time, and none expires before pending input is
    /// read.
    pub(super) fn recover_from_pause(&mut self, lost: Duration) {
        self.cx.stats.pauses += 1;
        if self.membership.is_stale_after(&self.cx, lost) {
            self.ticks.sync_at(self.cx.now);
        }
        self.membership.postpone(&self.cx, lost);
        self.streams.postpone(lost);
        self.broadcast.postpone(lost);
        self.direct.postpone(lost);
    }
}
