//! Refutes false reports about this node (`docs/reference/protocol.md#refutation`).
//!
//! An *accusation* is a suspect or dead message. A node refutes an accusation against itself by gossiping an alive
//! message with a higher incarnation. Refutations are rate-limited, so that accusations cannot flood the cluster.

use core::time::Duration;

use crate::context::Context;
use crate::event::EventKind;
use crate::identity::{Incarnation, NodeName};
use crate::membership::Membership;
use crate::time::Instant;

/// Initial pause between refutations on a node without gossip ticks.
const PAUSE: Duration = Duration::from_millis(200);

/// The rate limiter for refutations.
///
/// The first accusation is refuted at once, and starts a pause of one gossip interval. Accusations that arrive during
/// the pause share one refutation at its end, and the next pause is twice as long. A pause lasts at most half of the
/// minimum suspicion timeout, so a delayed refutation still arrives in time.
#[derive(Debug, Default)]
pub(crate) struct Refutations {
    quiet_until: Option<Instant>,
    pause: Duration,
    /// Highest accused incarnation during the pause, with the accuser.
    accused: Option<(Incarnation, Option<NodeName>)>,
    /// The earliest time at which `repeat_refutation` may send again.
    unrepeated_until: Option<Instant>,
    /// The schedule for repeating our alive message while other members still know this node at an old address.
    repeats: Option<RepeatSchedule>,
}

/// The schedule on which this node repeats its alive message, until the message is accepted or `until` has passed.
#[derive(Clone, Copy, Debug)]
struct RepeatSchedule {
    next: Instant,
    pause: Duration,
    until: Instant,
}

impl Refutations {
    /// Time at which delayed accusations are refuted, or a statement is repeated.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let refuted_at = self.quiet_until.filter(|_| self.accused.is_some());
        let repeated_at = self.repeats.map(|repeats| repeats.next);
        refuted_at.into_iter().chain(repeated_at).min()
    }

    pub(crate) fn repeat_every(&mut self, pause: Duration, now: Instant, until: Instant) {
        self.repeats = Some(RepeatSchedule { next: now + pause, pause, until });
    }

    pub(crate) const fn stop_repeating(&mut self) {
        self.repeats = None;
    }

    /// Returns whether the last statement is to be repeated now, and schedules the next repetition.
    fn take_repeat(&mut self, now: Instant) -> bool {
        let Some(repeats) = self.repeats.filter(|repeats| repeats.next <= now) else {
            return false;
        };
        let next = now + repeats.pause;
        self.repeats = (next <= repeats.until).then_some(RepeatSchedule { next, ..repeats });
        true
    }

    /// Returns whether a refutation may be sent now, and if so starts the next pause.
    fn try_begin(&mut self, now: Instant, shortest: Duration, longest: Duration) -> bool {
        if self.quiet_until.is_some_and(|until| now < until) {
            return false;
        }
        let flooded = self.accused.take().is_some();
        self.pause = if flooded { self.pause.saturating_mul(2) } else { shortest };
        self.pause = self.pause.min(longest).max(shortest);
        self.quiet_until = Some(now + self.pause);
        true
    }

    fn defer(&mut self, accused: Incarnation, accuser: Option<NodeName>) {
        if self.accused.as_ref().is_none_or(|(highest, _)| *highest < accused) {
            self.accused = Some((accused, accuser));
        }
    }
}

impl Membership {
    /// Refutes a statement about this node, with an incarnation above the accused one.
    pub(in crate::membership) fn refute(
        &mut self,
        cx: &mut Context,
        accused: Incarnation,
        accuser: Option<NodeName>,
    ) {
        if self.leaving.has_begun() {
            return;
        }
        let shortest = cx.params.gossip_interval.unwrap_or(PAUSE);
        let longest = self.suspicion_bounds(cx).min / 2;
        if !self.refutations.try_begin(cx.now, shortest, longest) {
            self.refutations.defer(accused, accuser);
            return;
        }
        let highest = self.my_record().incarnation.max(accused);
        // Accusations at `u32::MAX` are rejected on arrival, so this overflows only if our own incarnation is there.
        let Some(next) = highest.0.checked_add(1) else { return };
        cx.stats.refutations += 1;
        self.prober.awareness.apply(1);
        self.announce_as(cx, Incarnation(next));
        cx.emit(EventKind::Refuted { accuser, incarnation: Incarnation(next) });
    }

    /// Repeats our last refutation, because a member still considers an older incarnation of this node dead.
    ///
    /// That happens if most members reject our incarnation as too high (see `plausibility`), and so do not forward
    /// the refutation. We repeat it at most once per half of the minimum suspicion timeout.
    ///
    /// Call this only if the member has just acknowledged a probe. For a member that cannot receive our datagrams, the
    /// repetitions would never end.
    pub(in crate::membership) fn repeat_refutation(&mut self, cx: &mut Context) {
        let quiet = self.refutations.unrepeated_until.is_some_and(|until| cx.now < until);
        if quiet || self.leaving.has_begun() {
            return;
        }
        self.refutations.unrepeated_until = Some(cx.now + self.suspicion_bounds(cx).min / 2);
        cx.stats.refutations_repeated += 1;
        self.announce_myself(cx);
    }

    /// Refutes the accusations collected during the pause, and repeats a statement that has not been accepted yet.
    pub(crate) fn run_refutation(&mut self, cx: &mut Context) {
        if self.refutations.take_repeat(cx.now) && !self.leaving.has_begun() {
            self.announce_myself(cx);
        }
        let Some((accused, accuser)) = self.refutations.accused.clone() else { return };
        // A later statement of this node, such as new meta, may have refuted it already.
        if accused >= self.my_record().incarnation && !self.leaving.has_begun() {
            self.refute(cx, accused, accuser);
        } else {
            self.refutations.accused = None;
        }
    }
}
