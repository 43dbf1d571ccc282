//! The last step of a graceful leave: the node gossips a leave message, and reports when it has been sent often enough.

use super::Membership;
use super::member::MemberState;
use super::updates::Update;
use crate::context::Context;
use crate::event::EventKind;
use crate::outbox::Load;
use crate::time::Instant;

/// Progress of the leave message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Leaving {
    /// The node is not leaving, or is still draining.
    #[default]
    No,
    /// The leave message is being sent, until this time at the latest.
    Until(Instant),
    /// The leave message has been sent.
    Done,
}

impl Leaving {
    pub(crate) fn has_begun(self) -> bool {
        self != Self::No
    }

    pub(crate) fn is_done(self) -> bool {
        self == Self::Done
    }

    pub(crate) const fn deadline(self) -> Option<Instant> {
        match self {
            Self::Until(at) => Some(at),
            Self::No | Self::Done => None,
        }
    }
}

impl Membership {
    /// Begins to send the leave message, until the time `until` at the latest.
    pub(crate) fn begin_leaving(&mut self, cx: &mut Context, until: Instant) {
        debug_assert!(!self.leaving.has_begun(), "a node announces its leave once");
        self.leaving = Leaving::Until(until);
        self.seeds.clear();
        self.healer.clear();
        self.table.set_state(self.me.id, MemberState::Left, cx.now);
        self.end_arbitration(cx);
        if self.name_claim.is_lost() {
            // The leave message would apply to the name's new owner.
            self.updates.remove(self.me.id);
            return;
        }
        let leave = Update::Dead { member: self.me.id, from: self.me.name.clone() };
        self.updates.add_urgent(cx, &self.table, leave);
        self.gossip_if_hurried(cx, until);
    }

    /// Sends the leave message at once if the leave may end before the next gossip tick.
    fn gossip_if_hurried(&self, cx: &mut Context, until: Instant) {
        if cx.params.gossip_interval.is_some_and(|interval| until <= cx.now + interval) {
            self.gossip(cx, Load::Updates);
        }
    }

    /// Stops sending the leave message at the time `until` at the latest, if the message is being sent.
    pub(crate) fn shorten_leaving(&mut self, cx: &mut Context, until: Instant) {
        if let Leaving::Until(deadline) = &mut self.leaving {
            *deadline = until.min(*deadline);
            self.gossip_if_hurried(cx, until);
        }
    }

    /// Returns whether the leave message has been sent often enough, or nobody is left to receive it.
    pub(crate) fn is_leave_announced(&self) -> bool {
        !self.updates.has(self.me.id) || self.table.live() == 0
    }

    /// Reports the end of leaving.
    pub(crate) fn finish_leaving(&mut self, cx: &mut Context) {
        self.leaving = Leaving::Done;
        cx.emit(EventKind::LeaveDone);
    }
}
