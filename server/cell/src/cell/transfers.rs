//! Snapshots on their way to followers. Raft sends a follower nothing else until its snapshot has been acknowledged or
//! reported as lost, and then sends the whole snapshot again. So a snapshot must never count as lost while it is only slow.

use core::time::Duration;

use rumormill::Instant;

use super::Cell;
use crate::consensus::ServerId;

/// Time for a follower to acknowledge a snapshot whose last byte has been sent.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of a snapshot for which the follower gets one more second, to decode and save them.
const BYTES_PER_SECOND: u64 = 10_000_000;

impl Cell {
    /// Reports that the connection to a server is still busy with a snapshot. Call it before each tick for as long as
    /// that is so: otherwise a snapshot on a slow link times out, and is sent again.
    pub fn handle_snapshot_under_way(&mut self, now: Instant, to: ServerId) {
        self.now = self.now.max(now);
        if self.sent_snapshots.contains_key(&to) {
            self.start_snapshot_timeout(to);
        }
    }

    pub(super) fn start_snapshot_timeout(&mut self, to: ServerId) {
        let to_save = Duration::from_secs(self.state.bytes() as u64 / BYTES_PER_SECOND);
        self.sent_snapshots.insert(to, self.now + SNAPSHOT_TIMEOUT + to_save);
    }

    /// Lets a snapshot time out at the next tick, unless it is still under way then. Snapshots have a connection of their
    /// own, which may outlast a failure of the other connection.
    pub(super) fn doubt_snapshot(&mut self, to: ServerId) {
        self.sent_snapshots.entry(to).and_modify(|until| *until = self.now);
    }

    /// Reports overdue snapshots as lost. A follower that cannot persist would drop another copy, so it gets none.
    pub(super) fn expire_snapshots(&mut self) {
        self.sent_snapshots.retain(|&server, until| {
            let is_lost = *until <= self.now && self.roster.announced_health(server).can_persist();
            if is_lost {
                self.consensus.report_lost_snapshot(server);
            }
            !is_lost
        });
    }
}
