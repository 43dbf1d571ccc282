//! Rejects gossip with implausibly high incarnations.
//!
//! An incarnation is a 32-bit counter that never decreases. An attacker could declare a member dead at an incarnation
//! near the maximum, and soon leave the member no higher value to refute with (memberlist #358).
//!
//! Each node therefore keeps a reference clock: its own first incarnation plus the seconds since its start. It accepts
//! gossip only up to a fixed window above that clock. For a higher incarnation, the node *verifies* the report: it
//! starts a push/pull with the member concerned, and accepts the incarnation from the member itself.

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

/// Maximum amount by which an incarnation may exceed the reference clock.
///
/// The window is ample, because a node refutes at most a few times per second. Accepted incarnations do not move the
/// window, since an attacker could then raise it step by step.
const WINDOW: u32 = 1 << 16;

/// Maximum accepted increase of a member's incarnation, once that incarnation is beyond the window.
///
/// A member is beyond the window if its incarnations start at Unix time while ours start at 1. The step allows for
/// several refutations between two probes.
const STEP: u32 = 64;

/// Highest incarnation that is accepted without verification for an unknown member or a free name.
///
/// Unix time reaches this value in 2105. The values above it are reserved for refutations.
const UNKNOWN_MAX: u32 = u32::MAX - (1 << 24);

/// Minimum interval between verifications that concern other members. Each one costs a full state exchange.
const ASK_PAUSE: Duration = Duration::from_secs(10);

/// Minimum interval between verifications that concern this node.
///
/// These are more urgent: the cluster may consider this node dead at an incarnation that it forgot in a restart.
const ASK_PAUSE_SELF: Duration = Duration::from_secs(2);

/// The reference clock for incarnations, and the rate limits for verifications.
#[derive(Debug)]
pub(crate) struct Plausibility {
    started_at: Instant,
    /// This node's incarnation at `started_at`.
    first: Incarnation,
    /// Time of the last verification that concerned this node. It has its own rate limit, so that reports about other
    /// members cannot delay it.
    asked_about_us: Option<Instant>,
    asked_about_others: Option<Instant>,
}

impl Plausibility {
    pub(crate) const fn new(started_at: Instant, first: Incarnation) -> Self {
        Self { started_at, first, asked_about_us: None, asked_about_others: None }
    }

    /// Returns the reference clock: our first incarnation plus the seconds since the start.
    fn clock(&self, now: Instant) -> Incarnation {
        let seconds = now.saturating_since(self.started_at).as_secs();
        let seconds = u32::try_from(seconds).unwrap_or(u32::MAX);
        Incarnation(self.first.0.saturating_add(seconds))
    }

    /// Returns whether the rate limit allows a verification now, and if so records it.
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

/// The origin of a report about a member, which decides how far the report is trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provenance {
    /// The report may be forged. Holds the source address of its datagram, or `None` if it came in a member list.
    Hearsay(Option<SocketAddr>),
    /// The report came in an exchange that we started, and describes either the peer that we dialled or this node.
    FirstHand,
}

impl Membership {
    /// Returns whether the incarnation `stated` is too high to accept, and if so starts a verification.
    ///
    /// `home` is the member's address in an alive message, and `None` for other messages.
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

    /// Returns the highest incarnation of a known member that we accept from gossip.
    pub(super) fn horizon(&self, cx: &Context, record: &Record) -> Incarnation {
        let window = self.plausibility.clock(cx.now).0.saturating_add(WINDOW);
        Incarnation(window.max(record.incarnation.0.saturating_add(STEP)))
    }

    /// Returns whether the member is gone and another address may take its name.
    ///
    /// The window does not apply to a free name. The next owner may start at any incarnation, and cannot be verified
    /// at the old address.
    fn is_free(&self, cx: &Context, record: &Record) -> bool {
        if record.state.is_live() {
            return false;
        }
        let left_after = self.suspicion_bounds(cx).min;
        let reclaim = Reclaim { dead_after: cx.params.reclaim_after, left_after };
        judge_takeover(record, record.incarnation, reclaim, cx.now).is_none()
    }

    /// Starts a push/pull with member `id` to learn its real incarnation. If `id` is this node, the push/pull goes to
    /// the `sender` of the report, or else to a random member.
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

    /// Starts a push/pull with an unknown node at the address from its alive message.
    fn verify_unknown_node(&mut self, cx: &mut Context, streams: &mut Streams, home: SocketAddr) {
        let may_be_there = cx.params.allows(home.ip()) && home != self.me.addr.socket_addr();
        if may_be_there && self.plausibility.may_ask(cx.now, false) {
            self.pull_state_from_addr(cx, streams, home);
        }
    }
}
