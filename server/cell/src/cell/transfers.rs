//! Timeouts for snapshots that the leader sends to followers.
//!
//! After sending a snapshot, Raft sends that follower no entries until the snapshot is acknowledged or reported as
//! lost. A lost snapshot is sent again in full. So a slow transfer must not time out, or it would restart forever.

use core::time::Duration;

use rumormill::Instant;

use super::Cell;
use crate::consensus::ServerId;

/// Time for a follower to acknowledge a snapshot whose last byte has been sent.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);
/// Assumed speed at which a follower decodes and stores a snapshot. The timeout is extended accordingly.
const BYTES_PER_SECOND: u64 = 10_000_000;

impl Cell {
    /// Reports that a snapshot is still being sent to the server `to`.
    ///
    /// Call this before each tick until the transfer ends. Otherwise a snapshot on a slow link times out and restarts.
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

    /// Makes a snapshot time out at the next tick, unless the caller reports before then that it is still being sent.
    /// Snapshots use a separate connection, which may survive a failure of the main connection.
    pub(super) fn doubt_snapshot(&mut self, to: ServerId) {
        self.sent_snapshots.entry(to).and_modify(|until| *until = self.now);
    }

    /// Reports timed-out snapshots to Raft as lost, so that Raft resends them. Followers with a full or stalled disk
    /// are skipped, because they could not store another copy either.
    pub(super) fn expire_snapshots(&mut self) {
        self.sent_snapshots.retain(|&server, until| {
            let is_lost =
                *until <= self.now && self.membership.announced_health(server).can_persist();
            if is_lost {
                self.consensus.report_lost_snapshot(server);
            }
            !is_lost
        });
    }
}
