//! The graceful leave of a node, which drains first and announces last, all within one time limit.
//!
//! 1. The node rejects new writes and messages, and withdraws its services.
//! 2. The node hands over its store, and passes the messages that it has acknowledged to the gossip layer.
//! 3. The gossip layer gets the remaining time to deliver its broadcasts, and then announces the leave.

use std::fmt;
use std::time::Duration;

use rumormill::{Abandoned, Instant, LEAVE_LIMIT, Node, drain_limit};
use tokio::sync::oneshot;

use super::name_conflicts::NameConflicts;
use super::store_service::{HandoffOutcome, StoreService};
use crate::channels::{ELECTION, INDEXES, NAMES, SERVICES, STORE};
use crate::resp::Clients;

/// The way in which a node has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The node has left, and its exit code has no loss to report.
    Left,
    /// A stop by a signal has lost keys that should have survived, or a second signal has made the node give up keys or
    /// messages that it had acknowledged.
    WithLosses,
}

/// The limit and the progress of a node's leave.
#[derive(Debug)]
pub(super) struct Leave {
    limit: Duration,
    step: Step,
    is_aborted: bool,
    /// Whether a client has asked for the leave.
    is_requested: bool,
    /// Whether a client has been sent the report.
    pub(super) has_replied: bool,
    /// Requests that wait for the report.
    replies: Vec<oneshot::Sender<LeaveReport>>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Staying,
    Draining {
        since: Instant,
    },
    /// The gossip layer is leaving. The report still lacks that layer's part.
    Announcing(LeaveReport),
}

impl Leave {
    pub(super) fn new(limit: Option<Duration>) -> Self {
        Self {
            limit: limit.unwrap_or(LEAVE_LIMIT),
            step: Step::Staying,
            is_aborted: false,
            is_requested: false,
            has_replied: false,
            replies: Vec::new(),
        }
    }

    pub(super) const fn has_begun(&self) -> bool {
        !matches!(self.step, Step::Staying)
    }

    pub(super) const fn begin(&mut self, now: Instant) {
        self.step = Step::Draining { since: now };
    }

    /// Takes away the remaining time of a leave that has begun, so that the leave ends in this turn with its usual report.
    pub(super) fn abort(&mut self, node: &mut Node, now: Instant) {
        self.is_aborted = true;
        self.limit = Duration::ZERO;
        node.shorten_leave(now, Duration::ZERO);
    }

    /// Returns whether a second signal has ended a wait for the disk. Closing that disk would only continue the wait.
    pub(super) const fn abandons_disk(&self) -> bool {
        self.is_aborted
            && matches!(self.step, Step::Announcing(report) if report.handoff.was_held_up_by_disk())
    }

    /// Returns how the node has stopped.
    pub(super) fn ending(&self, node: &Node) -> Ending {
        let has_losses = self.report(node).is_some_and(|report| {
            if self.is_aborted {
                return report.has_losses();
            }
            // A client gets the report itself, and a failure would make a supervisor restart the node against its will.
            !self.is_requested && report.handoff.may_lose_lasting_keys()
        });
        if has_losses { Ending::WithLosses } else { Ending::Left }
    }

    /// Returns the outcome of the leave, or `None` before the end of the drain.
    fn report(&self, node: &Node) -> Option<LeaveReport> {
        let Step::Announcing(report) = self.step else { return None };
        Some(LeaveReport { gossip: node.abandoned(), ..report })
    }

    /// Makes the leave succeed only if another node has all keys, because the disk will be deleted.
    pub(super) const fn decommission(&mut self, store: &mut StoreService) {
        store.discard_disk();
        // An earlier request may have ended the handoff already, and has then counted on the disk.
        if let Step::Announcing(report) = &mut self.step {
            report.handoff.discard_disk();
        }
    }

    /// Registers a request that gets the report when the node has left.
    pub(super) fn add_reply(&mut self, reply: oneshot::Sender<LeaveReport>) {
        self.is_requested = true;
        self.replies.push(reply);
    }

    /// Returns the time at which the node stops draining, or `None` if the node is not draining.
    pub(super) fn drain_deadline(&self) -> Option<Instant> {
        let Step::Draining { since } = self.step else { return None };
        Some(since + drain_limit(self.limit))
    }

    /// Makes the gossip layer leave once the node has drained, or has run out of time.
    pub(super) fn continue_drain(
        &mut self,
        node: &mut Node,
        now: Instant,
        store: &mut StoreService,
        clients: Option<&mut Clients>,
        conflicts: &NameConflicts,
    ) {
        let Step::Draining { since } = self.step else { return };
        let waited = now.saturating_since(since);
        // The handoff goes on for as long as messages wait, because its heir may leave in that time.
        let is_drained = store.continue_handoff(node, now, conflicts.claimants())
            && !clients.as_deref().is_some_and(Clients::has_unsent_messages);
        if !is_drained && waited < drain_limit(self.limit) {
            return;
        }
        let handoff = store.finish_handoff(now, waited);
        // The leave message withdraws the node's services and its vote anyway.
        for channel in [ELECTION, NAMES, SERVICES, INDEXES] {
            node.exempt_from_drain(channel);
        }
        // A member that misses a broadcast of the store fetches the write from a node that has confirmed it. Without such a
        // node, the broadcasts are the last chance of the writes.
        if handoff.is_confirmed() {
            node.exempt_from_drain(STORE);
        }
        self.step = Step::Announcing(LeaveReport {
            handoff,
            unsent: clients.map_or(0, Clients::drop_unsent_messages),
            gossip: Abandoned::default(),
        });
        node.leave_within(now, self.limit.saturating_sub(waited));
    }

    /// Logs what the leave has achieved and given up, and answers the waiting requests. Call this on `LeaveDone`.
    pub(super) fn finish(&mut self, node: &Node, store: &mut StoreService) {
        let Some(report) = self.report(node) else {
            debug_assert!(false, "the gossip layer leaves only after the drain");
            return;
        };
        if report.has_losses() {
            tracing::warn!("the node has left the cluster: {report}");
        } else {
            tracing::info!("the node has left the cluster: {report}");
            // After a failure the operator starts the node again, and the node then needs its saved members.
            store.forget_members_if_decommissioned();
        }
        for reply in self.replies.drain(..) {
            // The receiver is gone if the client has given up.
            self.has_replied |= reply.send(report).is_ok();
        }
    }
}

/// The outcome of a leave, for the log and for `kv-demo leave`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaveReport {
    handoff: HandoffOutcome,
    /// Number of acknowledged Pub/Sub messages that the gossip layer has not taken for all nodes.
    unsent: u64,
    gossip: Abandoned,
}

impl LeaveReport {
    /// Returns whether the node has given up keys or messages that it had acknowledged.
    pub(crate) const fn has_losses(&self) -> bool {
        self.handoff.may_lose_keys() || self.unsent > 0 || !self.gossip.is_empty()
    }
}

impl fmt::Display for LeaveReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handoff.fmt(f)?;
        let losses = [
            (self.unsent, "published message(s) that it had not sent yet"),
            (self.gossip.broadcasts, "broadcast(s) that a member may lack"),
            (self.gossip.messages, "message(s) to single members"),
        ];
        for (count, what) in losses.into_iter().filter(|&(count, _)| count > 0) {
            write!(f, "; it gave up {count} {what}")?;
        }
        Ok(())
    }
}
