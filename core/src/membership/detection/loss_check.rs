//! Measures the packet loss of a member that has answered a probe only late or through a relay
//! (`docs/reference/protocol.md#loss-checks`).
//!
//! Indirect probes hide moderate loss. A member that loses half of its packets fails only one probe in 25, so the
//! steady view would learn of that member too rarely. Suppose that A probes B:
//!
//! 1. B's direct ack is lost, but a relay gets an answer. The probe succeeds, and A begins a *loss check* of B.
//! 2. A pings B a few times at each of its next probe ticks. A stops as soon as most of these pings are answered.
//! 3. If B answers some of the pings, but at most half, A suspects B. B refutes the suspicion, and every member counts
//!    a strike against B.
//!
//! B is probed about once per interval in a cluster of any size, so the checks put a constant load on B.

use smallvec::SmallVec;

use crate::context::Context;
use crate::identity::SeqNo;
use crate::log::debug;
use crate::membership::Membership;
use crate::membership::member::{MemberId, MemberState};
use crate::outbox::Intent;

/// Number of pings at each probe tick.
const PINGS_PER_TICK: usize = 4;

/// Number of pings in a complete check.
///
/// A member that loses 50 % of its packets fails 60 % of such checks. A member that loses 10 % in each direction fails
/// one in 200.
const PINGS_MAX: usize = 16;

/// A check ends early when less than one in this many pings is unanswered. That keeps a single lost packet cheap.
const PINGS_PER_LOSS_MAX: usize = 4;

/// A running check of one member.
#[derive(Debug)]
pub(crate) struct LossCheck {
    target: MemberId,
    sent: usize,
    /// The pings that have no ack yet. A late ack counts too, so that a slow member does not look lossy.
    unanswered: SmallVec<SeqNo, PINGS_MAX>,
}

/// Next action of a loss check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CheckStep {
    Ping,
    Pass,
    Fail,
}

impl LossCheck {
    fn next_step(&self) -> CheckStep {
        let lost = self.unanswered.len();
        if lost * PINGS_PER_LOSS_MAX < self.sent {
            CheckStep::Pass
        } else if self.sent < PINGS_MAX {
            CheckStep::Ping
        } else if 2 * lost >= self.sent && lost < self.sent {
            CheckStep::Fail
        } else {
            // If no ping was answered, only the path from this node may be broken. Probes will find a dead member.
            CheckStep::Pass
        }
    }

    /// Counts an ack. Returns `false` if the ack answers no ping of this check.
    pub(super) fn on_ack(&mut self, seq: SeqNo) -> bool {
        let index = self.unanswered.iter().position(|&unanswered| unanswered == seq);
        index.map(|index| self.unanswered.swap_remove(index)).is_some()
    }

    pub(super) fn check(&self) {
        assert!(self.sent <= PINGS_MAX, "the pings of a loss check stay within their limit");
    }
}

impl Membership {
    /// Begins a check of a member, unless another check is running or this node could not blame the member anyway.
    pub(super) fn begin_loss_check(&mut self, cx: &mut Context, target: MemberId) {
        if self.prober.loss_check.is_none() && self.hears_others_well(cx, target) {
            cx.stats.loss_checks += 1;
            self.prober.loss_check =
                Some(LossCheck { target, sent: 0, unanswered: SmallVec::new() });
        }
    }

    /// Sends the next pings of the running check, or ends the check.
    pub(super) fn continue_loss_check(&mut self, cx: &mut Context) {
        let Some(mut check) = self.prober.loss_check.take() else { return };
        let target = check.target;
        let Some(record) = self.table.get(target).filter(|record| record.state.is_live()) else {
            return;
        };
        match check.next_step() {
            CheckStep::Ping => {
                for _ in 0..PINGS_PER_TICK {
                    let seq = cx.pings.next();
                    check.unanswered.push(seq);
                    cx.intend(Intent::LossCheckPing { target, seq });
                }
                check.sent += PINGS_PER_TICK;
                self.prober.loss_check = Some(check);
            }
            // A member that is a suspect already gets its strike anyway. A confirmation would only hasten its death.
            CheckStep::Fail
                if record.state == MemberState::Alive && self.hears_others_well(cx, target) =>
            {
                debug!(
                    member = %record.name,
                    lost = check.unanswered.len(),
                    sent = check.sent,
                    "loss check failed"
                );
                self.suspect_member(cx, target, record.incarnation, self.me.name.clone());
            }
            CheckStep::Pass | CheckStep::Fail => {}
        }
    }

    /// Ends the running check of a member that has moved, restarted or returned, because its pings prove nothing.
    pub(in crate::membership) fn cancel_loss_check(&mut self, member: MemberId) {
        self.prober.loss_check.take_if(|check| check.target == member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::table::Table;

    #[test]
    fn a_check_fails_if_at_least_half_but_not_all_of_its_pings_are_lost() {
        let target = Table::sample(1).0.find(b"0").unwrap();
        for (sent, lost, step) in [
            (0, 0, CheckStep::Ping),
            (4, 0, CheckStep::Pass),
            (4, 1, CheckStep::Ping),
            (8, 1, CheckStep::Pass),
            (12, 12, CheckStep::Ping),
            (16, 7, CheckStep::Pass),
            (16, 8, CheckStep::Fail),
            (16, 15, CheckStep::Fail),
            (16, 16, CheckStep::Pass),
        ] {
            let check = LossCheck { target, sent, unanswered: (0..lost).map(SeqNo).collect() };
            assert_eq!(check.next_step(), step, "{lost} of {sent}");
        }
    }
}
