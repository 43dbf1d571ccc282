//! Serf's join and leave intents (`docs/how-to/interop.md#with-serf`).
//!
//! Serf agents keep their own status for each member, on top of memberlist's. A member changes that status by
//! broadcasting an *intent* with a Lamport time, and the intent with the highest time wins. Without a leave intent, the
//! agents would list a node that left gracefully as failed.

use alloc::vec::Vec;

use super::Serf;
use crate::broadcast::rumor::RumorKey;
use crate::context::Context;
use crate::membership::Membership;
use crate::time::Instant;
use crate::wire::encoded;
use crate::wire::serf::{put_join_intent, put_leave_intent, read_times};

/// Amount by which the Lamport time of a join intent exceeds the highest time that we know.
///
/// An increment of 1 is not enough. Agents add 1 to a departed member's time with each push/pull, so some of them hold
/// a higher time than the one that we have seen.
const LEAP: u64 = 16;

/// Serf's clock, and the intents of this node.
#[derive(Debug, Default)]
pub(super) struct Intents {
    /// Highest Lamport time received from the cluster.
    ltime: u64,
    /// Lamport time of this node's last join intent.
    joined: u64,
    /// The leave intent, while it is being sent.
    leave: Option<OwnIntent>,
}

#[derive(Debug)]
struct OwnIntent {
    key: RumorKey,
    until: Instant,
}

impl Intents {
    /// Returns the highest Lamport time that we have received or used.
    fn latest(&self) -> u64 {
        self.ltime.max(self.joined)
    }
}

impl Serf {
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.intents.leave.as_ref().map(|intent| intent.until)
    }

    /// Returns whether this node's leave intent is being sent.
    const fn is_leaving(&self) -> bool {
        self.intents.leave.is_some()
    }

    /// Advances the Lamport clock to the times in a Serf message or push/pull state.
    ///
    /// Returns `true` if the bytes hold a status for this node that is newer than its last join intent. Such a status
    /// is forged or predates a restart, and the caller must override it with a new join intent.
    pub(crate) fn observe_times(&mut self, membership: &Membership, bytes: &[u8]) -> bool {
        let Ok(Some(times)) = read_times(bytes, membership.me().name.as_bytes()) else {
            return false;
        };
        self.intents.ltime = self.intents.ltime.max(times.clock).max(times.status);
        times.status > self.intents.joined
    }

    /// Returns a join intent that supersedes everything that Serf's agents know of this node; `None` if this node
    /// sends no intents, or is leaving.
    pub(crate) fn next_join_intent(
        &mut self,
        cx: &Context,
        membership: &Membership,
    ) -> Option<Vec<u8>> {
        if !cx.params.serf_intents || membership.leaving().has_begun() || self.is_leaving() {
            return None;
        }
        self.intents.joined = self.intents.latest() + LEAP;
        Some(encoded(|bytes| {
            put_join_intent(bytes, self.intents.joined, membership.me().name.as_bytes())
        }))
    }

    /// Returns this node's leave intent; `None` if this node sends no intents, or another node owns its name.
    pub(crate) fn leave_intent(&self, cx: &Context, membership: &Membership) -> Option<Vec<u8>> {
        let (time, name) = (self.intents.latest() + 1, membership.me().name.as_bytes());
        let may_send = cx.params.serf_intents && !membership.has_lost_name();
        may_send.then(|| encoded(|bytes| put_leave_intent(bytes, time, name)))
    }

    /// Records the rumour that carries the leave intent, and the time until which the leave message waits for it.
    pub(crate) fn on_leave_intent_started(&mut self, key: RumorKey, until: Instant) {
        self.intents.leave = Some(OwnIntent { key, until });
    }

    /// Stops waiting for the leave intent at the time `until` at the latest.
    pub(crate) fn shorten_leave_intent(&mut self, until: Instant) {
        if let Some(intent) = &mut self.intents.leave {
            intent.until = until.min(intent.until);
        }
    }

    /// Stops waiting for the leave intent once `is_waiting` returns false for its broadcast, or the timeout has passed.
    ///
    /// Returns `true` if the wait has ended in this call.
    pub(crate) fn end_leave_intent(
        &mut self,
        now: Instant,
        is_waiting: impl FnOnce(RumorKey) -> bool,
    ) -> bool {
        self.intents
            .leave
            .take_if(|intent| !is_waiting(intent.key) || intent.until <= now)
            .is_some()
    }
}
