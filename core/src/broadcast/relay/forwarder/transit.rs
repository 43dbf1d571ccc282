//! Passes a piece along its *subtree*, which is the part of the origin's [shortest-path tree](super::super::path_tree) that lies
//! behind this node.
//!
//! Suppose that this node gets a piece whose subtree is the chain of the stops B, C and D. A stop is a whole region, or one
//! member of a wide region.
//!
//! 1. The node chooses a member of B as the *transit relay*. That member must serve B, and gets the subtree of C and D.
//! 2. If B has no fit member, or its transit relay fails, the node *bypasses* B. It sends B an ordinary copy, and chooses a
//!    transit relay in C, which gets the subtree of D.
//! 3. If B has become much farther away than the origin has planned, the node's ack also reports the tree as *stale*.
//!
//! A fault therefore costs further copies, but never the delivery. Acks, detours and repair work as for any other copy.

use alloc::sync::Arc;
use core::time::Duration;

use super::super::anchors::RADIUS;
use super::super::duties::{DutyId, Task};
use super::super::fragment::{Fragment, message_room};
use super::super::peers::Fitness;
use super::{CENTRAL_CANDIDATES, Forwarder};
use crate::context::Context;
use crate::membership::member::MemberId;
use crate::membership::table::{Record, Table};
use crate::wire::paths::{Branch, Stop, Subtree};
use crate::wire::relay::{Scope, Span};

impl Forwarder {
    /// Sends a piece to the top stops of a subtree, each of which gets the subtree of the stops behind it.
    ///
    /// `bypassed_rtt` is the planned round trip to the stop that should have served the subtree. It is zero if that is this
    /// node's stop, and `None` if it is unknown.
    pub(super) fn dispatch_subtree(
        &mut self,
        cx: &mut Context,
        table: &Table,
        (duty, fragment): (DutyId, &Arc<Fragment>),
        subtree: Subtree<'_>,
        bypassed_rtt: Option<Duration>,
    ) {
        for branch in subtree.branches() {
            let planned_rtt =
                bypassed_rtt.zip(branch.planned_rtt).map(|(before, hop)| before + hop);
            let branch @ Branch { stop, behind, .. } = Branch { planned_rtt, ..branch };
            let span = self.find_span(stop);
            // If only the origin lists members at a stop, they get this piece through repair. The report makes the origin
            // serve them itself from then on.
            if (span.is_none() || self.has_receded(table, branch))
                && let Some(duty) = self.duties.get_open(duty)
            {
                duty.is_tree_stale = true;
            }
            let task = span.map(|span| Task {
                may_detour: true,
                ..Task::new(duty, Arc::clone(fragment), Scope::Span(span))
            });
            let relay = span
                .filter(|_| !behind.is_empty() && can_carry(cx, fragment, behind))
                .and_then(|span| self.choose_transit_relay(cx, table, branch, span, fragment));
            match (task, relay) {
                (Some(task), Some(relay)) => {
                    let task = Task { subtree: behind.0.into(), has_other_relays: true, ..task };
                    self.send(cx, table, relay, task);
                }
                (task, _) => {
                    cx.stats.regions_bypassed += u64::from(!behind.is_empty());
                    self.dispatch_subtree(cx, table, (duty, fragment), behind, planned_rtt);
                    task.into_iter().for_each(|task| self.dispatch(cx, table, task));
                }
            }
        }
    }

    /// Returns the span of a stop, if this node lists a member there.
    ///
    /// A member that has just moved is not sought in its new region. A forged subtree could otherwise name that member under
    /// many regions, and so give it many copies.
    fn find_span(&self, stop: Stop) -> Option<Span> {
        match stop.is_member() {
            true => Some(stop.span()).filter(|&span| self.layout.members(span).next().is_some()),
            false => self.layout.whole_region(stop.region, self.turn as usize),
        }
    }

    /// Takes the subtree from a failed task and serves it, so that those stops need not wait for the task's further attempts.
    pub(super) fn bypass_failed(&mut self, cx: &mut Context, table: &Table, task: &mut Task) {
        let subtree = core::mem::take(&mut task.subtree);
        let Some(relay) = task.relay.filter(|_| !subtree.is_empty()) else { return };
        // The relay may be a landmark that refuses subtrees, and would otherwise delay each further piece by two timeouts.
        if let Some(paths) = &mut self.paths {
            paths.transit_relays.require_survey(cx.now, relay);
        }
        cx.stats.regions_bypassed += 1;
        self.dispatch_subtree(cx, table, (task.duty, &task.fragment), Subtree(&subtree), None);
    }

    /// Chooses the member of a branch's `span` that passes a piece on to the stops behind it.
    ///
    /// In a whole region, the members near the anchor take turns. With anchors alone, the busiest member would send several
    /// times the average.
    fn choose_transit_relay(
        &mut self,
        cx: &Context,
        table: &Table,
        Branch { stop, planned_rtt, .. }: Branch<'_>,
        span: Span,
        fragment: &Fragment,
    ) -> Option<MemberId> {
        let transit_relays = &self.paths.as_ref()?.transit_relays;
        let is_on_path = |record: &Record| stop.is_member() || !record.is_remote();
        let is_fit = |&member: &MemberId| {
            table.get(member).is_some_and(|it| is_on_path(it) && it.name != fragment.origin)
                && self.fitness(cx, table, member) == Fitness::Good
                && !self.transport.is_blocked(member)
                && !self.is_farther_than(table, member, planned_rtt)
        };
        let candidates = || self.layout.members(span).take(CENTRAL_CANDIDATES).filter(is_fit);
        let in_turn = candidates().next()?;
        let relay = candidates()
            .find(|&it| transit_relays.accepts_subtrees(it, is_landmark(table, stop, it)));
        if relay != Some(in_turn) {
            self.paths.as_mut()?.transit_relays.require_survey(cx.now, in_turn);
        }
        relay
    }

    /// Returns whether the landmark of a branch's stop is much farther away than the origin has planned.
    fn has_receded(&self, table: &Table, Branch { stop, planned_rtt, .. }: Branch<'_>) -> bool {
        let landmark = self.layout.members(stop.span()).find(|&it| is_landmark(table, stop, it));
        landmark.is_some_and(|landmark| self.is_farther_than(table, landmark, planned_rtt))
    }

    /// Returns whether a member answers much later than planned, be it because of a queue or of a longer route.
    ///
    /// The margin is a quarter for jitter, and the radius of a region, because a region is measured at its anchor.
    fn is_farther_than(&self, table: &Table, member: MemberId, planned: Option<Duration>) -> bool {
        let times = self.transport.peers.present_rtt(table, member).zip(planned);
        times.is_some_and(|(present, planned)| present > planned + planned / 4 + RADIUS)
    }
}

/// Returns whether a member of a stop is the one that origins measure and survey.
fn is_landmark(table: &Table, stop: Stop, member: MemberId) -> bool {
    stop.is_member() || table.get(member).is_some_and(Record::is_anchor)
}

/// Returns whether a piece may travel with a subtree.
///
/// The piece must fit one datagram, because each hop would wait for the whole of a train. If it does not fit beside the subtree,
/// it is split, for which two datagrams must suffice.
pub(in super::super) fn can_carry(cx: &Context, fragment: &Fragment, subtree: Subtree<'_>) -> bool {
    let room = message_room(cx, fragment.overhead());
    let beside = room.saturating_sub(subtree.overhead());
    beside > 0 && fragment.bytes.len() <= room.min(2 * beside)
}
