//! Plausibility of incarnations in statements.
//!
//! An incarnation counts up to 2^32 and never back. So a liar could state a value that the member itself cannot exceed,
//! and silence it for good (memberlist #358). An incarnation must therefore lie within a window above the value of a
//! clock. A higher value is believed only from the member itself.

use core::net::SocketAddr;
use core::time::Duration;

use super::Membership;
use super::member::MemberId;
use super::precedence::{Reclaim, judge_takeover};
use super::table::Record;
use crate::context::Context;
use crate::identity::Incarnation;
use crate::streams::Streams;
use crate::time::Instant;

/// Allowed distance of an incarnation above our own start value and the seconds since. A node refutes at most a few
/// times per second. Known incarnations do not move the window, or a liar could move it step by step.
const WINDOW: u32 = 1 << 16;

/// Allowed distance above a known incarnation beyond the window, for members that count calendar seconds while this
/// node counts from one. It leaves room for some refutations between two probes.
const STEP: u32 = 64;

/// Highest incarnation believed of an unknown member, or for a free name, before a question to that member. Wall-clock
/// seconds reach the value in 2105; the range above is kept for refutations.
const UNKNOWN_MAX: u32 = u32::MAX - (1 << 24);

/// Minimum interval between checks of implausible statements about other members: each costs a full state exchange.
const ASK_PAUSE: Duration = Duration::from_secs(10);

/// Minimum interval between checks of implausible statements about this node. Shorter, because its last incarnation may
/// be forgotten, and the node may count as dead.
const ASK_PAUSE_SELF: Duration = Duration::from_secs(2);

/// Reference for incarnations, and the time of the last questions about implausible ones.
#[derive(Debug)]
pub(crate) struct Plausibility {
    started_at: Instant,
    /// The incarnation of this node then.
    first: Incarnation,
    /// Time of the last question about this node. It is kept apart, so that questions about other members do not block
    /// it.
    asked_about_us: Option<Instant>,
    asked_about_others: Option<Instant>,
}

impl Plausibility {
    pub(crate) const fn new(started_at: Instant, first: Incarnation) -> Self {
        Self { started_at, first, asked_about_us: None, asked_about_others: None }
    }

    /// Incarnation that this node would have if it had counted seconds.
    fn clock(&self, now: Instant) -> Incarnation {
        let seconds = now.saturating_since(self.started_at).as_secs();
        let seconds = u32::try_from(seconds).unwrap_or(u32::MAX);
        Incarnation(self.first.0.saturating_add(seconds))
    }

    /// Returns whether a question may be asked now, and counts the question.
    fn may_ask(&mut self, now: Instant, is_about_us: bool) -> bool {
        let (asked_at, pause) = if is_about_us {
            (&mut self.asked_about_us, ASK_PAUSE_SELF)
        } else {
            (&mut self.asked_about_others, ASK_PAUSE)
        };
        let may = asked_at.is_none_or(|at| now >= at + pause);
        if may {
            *asked_at = Some(now);
        }
        may
    }
}

/// Source of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provenance {
    /// From any peer, perhaps forged; in a datagram from this address, or in a peer's list.
    Hearsay(Option<SocketAddr>),
    /// From an exchange that this node began: from the member in question at its address, or, about this node, from a
    /// member that this node chose.
    FirstHand,
}

impl Membership {
    /// Returns whether a statement's incarnation is too high to be believed, and if so asks the member. `home` is the
    /// stated address, if the statement says that the member is alive.
    pub(super) fn is_implausible(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        name: &[u8],
        stated: Incarnation,
        home: Option<SocketAddr>,
        provenance: Provenance,
    ) -> bool {
        let known = self.table.find(name);
        let known = known.and_then(|id| Some((id, self.table.get(id)?)));
        let Some((id, record)) = known.filter(|(_, record)| !self.is_free(cx, record)) else {
            if stated.0 <= UNKNOWN_MAX || provenance == Provenance::FirstHand {
                return false;
            }
            cx.stats.implausible_incarnations += 1;
            home.into_iter().for_each(|home| self.verify_unknown_node(cx, streams, home));
            return true;
        };
        let sender = match provenance {
            Provenance::Hearsay(from) if stated > self.horizon(cx, record) => from,
            Provenance::Hearsay(_) | Provenance::FirstHand => return false,
        };
        cx.stats.implausible_incarnations += 1;
        self.verify_member(cx, streams, id, sender.and_then(|from| self.table.find_addr(from)));
        true
    }

    /// Highest incarnation of a known member that is believed of others.
    pub(super) fn horizon(&self, cx: &Context, record: &Record) -> Incarnation {
        let window = self.plausibility.clock(cx.now).0.saturating_add(WINDOW);
        Incarnation(window.max(record.incarnation.0.saturating_add(STEP)))
    }

    /// Returns whether a name is free. The next owner may count from another start, and a member that moved while it
    /// counted as dead cannot be asked at its old address.
    fn is_free(&self, cx: &Context, record: &Record) -> bool {
        if record.state.is_live() {
            return false;
        }
        let left_after = self.suspicion_bounds(cx).min;
        let reclaim = Reclaim { dead_after: cx.params.reclaim_after, left_after };
        judge_takeover(record, record.incarnation, reclaim, cx.now).is_none()
    }

    /// Asks a member for its own state. About this node, asks the member that made the statement, or any other.
    fn verify_member(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        id: MemberId,
        sender: Option<MemberId>,
    ) {
        if !self.plausibility.may_ask(cx.now, id == self.me.id) {
            return;
        }
        let to_ask =
            if id == self.me.id { sender.filter(|&member| member != id) } else { Some(id) };
        match to_ask {
            Some(member) => self.pull_state_from(cx, streams, member),
            None => self.push_pull_with_random_member(cx, streams),
        }
    }

    /// Asks an unknown node at its stated address.
    fn verify_unknown_node(&mut self, cx: &mut Context, streams: &mut Streams, home: SocketAddr) {
        let may_be_there = cx.params.allows(home.ip()) && home != self.me.addr.socket_addr();
        if may_be_there && self.plausibility.may_ask(cx.now, false) {
            self.pull_state_from_addr(cx, streams, home);
        }
    }
}
