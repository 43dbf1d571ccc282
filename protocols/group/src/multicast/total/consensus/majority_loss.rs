//! Detects that an order has lost its majority for good, so that its members can refuse messages.
//!
//! Suppose that A, B and C hold the seats, and that B and C restart at once. Only their former boots may have known the last entries, so
//! the order cannot go on. A dead voter proves nothing of the kind, because it may be alive behind a partition.
//!
//! 1. A sees later boots of B and C, and *suspects* the loss. A cannot be sure, because it may have been away while the seats moved.
//! 2. A polls all live members with a [`MemberReport`](crate::multicast::total::message::MemberReport), which mentions the suspicion.
//! 3. Once each of them has answered that it has no order or suspects the loss too, A refuses messages.
//! 4. B and C know nothing of their former seats. They refuse messages once A reports that certainty, for as long as A runs.

use alloc::collections::BTreeSet;

use rumormill::Instant;

use super::Consensus;
use crate::machine::Peer;
use crate::multicast::total::message::Certainty;

/// This member's knowledge that its order has lost the majority.
#[derive(Clone, Copy, Debug)]
pub(super) struct MajorityLoss {
    pub(super) certainty: Certainty,
    /// The time since which too many of the voters that this member knows have restarted.
    since: Instant,
}

impl Consensus {
    /// Returns whether the order can never deliver another message.
    pub(crate) fn has_lost_majority(&self, now: Instant) -> bool {
        if self.log.is_founded() {
            return self.majority_loss.is_some_and(|loss| loss.certainty == Certainty::Confirmed);
        }
        let is_led = self.following.lease_until.is_some_and(|until| now < until);
        !is_led && self.departures.has_report_of_lost_majority()
    }

    pub(crate) fn update_majority_loss(&mut self, now: Instant) {
        let is_suspected = !self.serves(now)
            && self.log.seats().is_some_and(|seats| self.has_too_many_restarts(seats))
            && self.log.last_seats().is_some_and(|seats| self.has_too_many_restarts(seats));
        let is_confirmed = |since| {
            let mut others = self.live.iter().filter(|peer| **peer != self.own);
            others.all(|peer| self.departures.has_reported_no_working_order(peer, since))
        };
        self.majority_loss = match self.majority_loss {
            _ if !is_suspected => None,
            None => Some(MajorityLoss { certainty: Certainty::Suspected, since: now }),
            Some(MajorityLoss { since, .. }) if is_confirmed(since) => {
                Some(MajorityLoss { certainty: Certainty::Confirmed, since })
            }
            unchanged => unchanged,
        };
    }

    /// Returns whether so many holders of these seats run in another boot that the others are no majority.
    fn has_too_many_restarts(&self, seats: &BTreeSet<Peer>) -> bool {
        let has_restarted = |seat: &&Peer| self.live.iter().any(|peer| peer.name == seat.name);
        2 * seats.difference(&self.live).filter(has_restarted).count() >= seats.len()
    }
}
