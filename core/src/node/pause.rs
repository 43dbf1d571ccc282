//! Recovery of a node from a pause: its process was suspended, its machine slept, or its scheduler was starved.
//!
//! A paused node cannot read answers. If it simply went by the clock on waking, all its timeouts would expire and it
//! would declare healthy members dead. The node therefore takes two steps:
//!
//! 1. It extends all timeouts by the length of the pause, and raises its local health score.
//! 2. After a long pause, it starts a push/pull, because it has missed gossip that nobody will repeat. Running
//!    suspicions are extended until the answer can arrive.

use core::time::Duration;

use super::Node;

impl Node {
    /// Handles a pause of the process. `lost` is the time since the previous call to the node.
    ///
    /// The pause may have begun right after that call, well before the missed deadline. Timeouts are therefore extended
    /// by all of `lost`, so that none expires before the pending input has been read.
    pub(super) fn recover_from_pause(&mut self, lost: Duration) {
        self.cx.stats.pauses += 1;
        if self.membership.is_stale_after(&self.cx, lost) {
            self.ticks.sync_at(self.cx.now);
        }
        self.membership.postpone(&self.cx, lost);
        self.streams.postpone(lost);
        self.broadcast.postpone(&self.cx, lost);
        self.direct.postpone(lost);
        self.tunnels.postpone(lost);
        if let Some(leave) = &mut self.leave {
            leave.postpone(lost);
        }
    }
}
