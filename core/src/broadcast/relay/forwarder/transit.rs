//! Passes a piece along its *subtree*, which is the part of the origin's [shortest-path tree](super::super::path_tree) that lies
//! behind this node.
//!
//! Suppose that this node gets a piece whose subtree is the chain of the regions B, C and D:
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
use crate::wire::paths::{Branch, Subtree};
use crate::wire::relay::{Scope, Span};

impl Forwarder {
    /// Sends a piece to the top regions of a subtree, each of which gets the subtree of the regions behind it.
    ///
    /// `bypassed_rtt` is the planned round trip to the region that should have served the subtree. It is zero if that is this
    /// node's region, and `None` if it is unknown.
    pub(super) fn dispatch_subtree(
        &mut self,
        cx: &mut Context,
        table: &Table,
        (duty, fragment): (DutyId, &Arc<Fragment>),
        subtree: Subtree<'_>,
        bypassed_rtt: Option<Duration>,
    ) {
        for Branch { region, planned_rtt, behind } in subtree.branches() {
            let planned_rtt = bypassed_rtt.zip(planned_rtt).map(|(before, hop)| before + hop);
            let span = self.layout.whole_region(region, self.turn as usize);
            // If only the origin lists members in a region, they get this piece through repair. The report makes the origin
            // serve them itself from then on.
            if span.is_none_or(|span| self.has_receded(table, span, planned_rtt))
                && let Some(duty) = self.duties.get_open(duty)
            {
                duty.is_tree_stale = true;
            }
            let task = span.map(|span| Task {
                may_detour: true,
                ..Task::new(duty, Arc::clone(fragment), Scope::Span(span))
            });
            let relay = span
                .filter(|_| !behind.is_empty() && fits_with(cx, fragment, behind))
                .and_then(|span| self.choose_transit_relay(cx, table, span, planned_rtt, fragment));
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

    /// Takes the subtree from a failed task and serves it, so that those regions need not wait for the task's further attempts.
    pub(super) fn bypass_failed(&mut self, cx: &mut Context, table: &Table, task: &mut Task) {
        let subtree = core::mem::take(&mut task.subtree);
        let Some(relay) = task.relay.filter(|_| !subtree.is_empty()) else { return };
        // The relay may be an anchor that refuses subtrees, and would otherwise delay each further piece by two timeouts.
        self.transit_relays.require_survey(cx.now, relay);
        cx.stats.regions_bypassed += 1;
        self.dispatch_subtree(cx, table, (task.duty, &task.fragment), Subtree(&subtree), None);
    }

    /// Chooses the member of a region that passes a piece on to the regions behind it.
    ///
    /// The members near the anchor take turns. With anchors alone, the busiest member would send several times the average.
    fn choose_transit_relay(
        &mut self,
        cx: &Context,
        table: &Table,
        region: Span,
        planned_rtt: Option<Duration>,
        fragment: &Fragment,
    ) -> Option<MemberId> {
        let is_fit = |&member: &MemberId| {
            table.get(member).is_some_and(|it| !it.is_remote() && it.name != fragment.origin)
                && self.fitness(cx, table, member) == Fitness::Good
                && !self.transport.is_blocked(member)
                && !self.is_farther_than(table, member, planned_rtt)
        };
        let candidates = || self.layout.members(region).take(CENTRAL_CANDIDATES).filter(is_fit);
        let in_turn = candidates().next()?;
        let relay = candidates().find(|&it| self.transit_relays.accepts_subtrees(table, it));
        if relay != Some(in_turn) {
            self.transit_relays.require_survey(cx.now, in_turn);
        }
        relay
    }

    /// Returns whether the anchor of a region is much farther away than the origin has planned.
    fn has_receded(&self, table: &Table, region: Span, planned_rtt: Option<Duration>) -> bool {
        let is_anchor = |&member: &MemberId| table.get(member).is_some_and(Record::is_anchor);
        let anchor = self.layout.members(region).find(is_anchor);
        anchor.is_some_and(|anchor| self.is_farther_than(table, anchor, planned_rtt))
    }

    /// Returns whether a member answers much later than planned, be it because of a queue or of a longer route.
    ///
    /// The margin is a quarter for jitter, and the radius of a region, because the plan was measured between anchors.
    fn is_farther_than(&self, table: &Table, member: MemberId, planned: Option<Duration>) -> bool {
        let times = self.transport.peers.present_rtt(table, member).zip(planned);
        times.is_some_and(|(present, planned)| present > planned + planned / 4 + RADIUS)
    }
}

/// Returns whether a piece and a subtree fit one datagram. A train never has a subtree, because each hop would wait for all of it.
pub(in super::super) fn fits_with(cx: &Context, fragment: &Fragment, subtree: Subtree<'_>) -> bool {
    fragment.bytes.len() <= message_room(cx, fragment.overhead() + subtree.overhead())
}
