//! Changes the number of seats: a leaving voter gives up its seat, and a member that stays refills it.
//!
//! Each change adds or removes one seat, as in Raft's single-server changes. A leader never removes itself. If it lost
//! its leadership halfway, it would have the longest log but could not stand for election, which would block a group of
//! two. A leaving leader therefore hands over to a voter that stays, and is then removed like any other voter.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use rumormill::Instant;

use super::Consensus;
use crate::machine::Peer;
use crate::multicast::total::departures::{POLL_INTERVAL, SLOW_POLL_INTERVAL};
use crate::multicast::total::message::{MemberReport, OrderMessage, Stage};
use crate::multicast::total::wire::SEATS_MAX;
use crate::votes::PROMISE;

impl Consensus {
    // ── The leader's side ───────────────────────────────────────────────────────────────────────

    /// Returns the seats, with one voter more or less if such a change is due.
    pub(super) fn resize_seats(&self, now: Instant) -> Option<BTreeSet<Peer>> {
        let mut seats = self.log.seats()?.clone();
        if let Some(joiner) = self.find_joiner(now) {
            seats.insert(joiner.clone());
        } else if let Some(leaver) = self.find_leaver(now).filter(|leaver| **leaver != self.own) {
            seats.remove(leaver);
        }
        Some(seats)
    }

    /// Returns a member that can take a vacant seat.
    fn find_joiner(&self, now: Instant) -> Option<&Peer> {
        let (leader, seats) = (self.leading.as_ref()?, self.log.seats()?);
        // The only voter needs a second seat in order to hand over, even if the group expects a single member.
        let fewest = if self.departures.stage == Stage::Leaving { 2 } else { 1 };
        if seats.len() >= self.expect.clamp(fewest, SEATS_MAX) {
            return None;
        }
        self.live.difference(seats).find(|peer| {
            !self.departures.is_leaving(peer)
                && !leader.is_silent(now, peer)
                && leader.has_delivered_view(&self.log, peer)
        })
    }

    fn is_any_voter_leaving(&self) -> bool {
        let mut seats = self.log.seats().into_iter().flatten();
        self.departures.stage == Stage::Leaving
            || seats.any(|peer| self.departures.is_leaving(peer))
    }

    /// Returns the voter whose seat is removed next. This leader comes last.
    fn find_leaver(&self, now: Instant) -> Option<&Peer> {
        let (leader, seats) = (self.leading.as_ref()?, self.log.seats()?);
        if !self.is_any_voter_leaving() {
            return None;
        }
        let has_report = |peer: &Peer| self.departures.has_fresh_report(now, peer);
        let is_lost = |peer: &&Peer| {
            !self.live.contains(*peer)
                || self.departures.stage_of(peer) == Stage::Done
                || (leader.is_silent(now, peer) && !has_report(peer))
        };
        let others = seats.iter().filter(|peer| **peer != self.own);
        let (lost, running): (Vec<_>, Vec<_>) = others.partition(is_lost);
        // A voter without a report may have just crashed. A report from before the leave proves nothing, because a
        // crash is a common reason for the leave of other members.
        let is_running =
            |peer: &&Peer| has_report(peer) && self.departures.has_outlived_last_leave(peer);
        if !running.iter().all(is_running) || running.len() < seats.len() / 2 {
            return None;
        }
        // Lost voters go first. If B left A, B and a dead C, then A would be no majority of the remaining seats.
        let leaving = running.into_iter().filter(|peer| self.departures.is_leaving(peer));
        lost.into_iter().chain(leaving).next().or((seats.len() > 1).then_some(&self.own))
    }

    /// Passes the leadership on, if this member is the only leaving voter.
    pub(crate) fn hand_over(&mut self, now: Instant) {
        self.is_handing_over = self.departures.stage == Stage::Leaving
            && self.may_change_view(now)
            && self.find_leaver(now) == Some(&self.own);
        let Some(leader) = self.leading.as_ref().filter(|_| self.is_handing_over) else { return };
        let others = || self.log.seats().into_iter().flatten().filter(|peer| **peer != self.own);
        let Some(successor) = others().find(|peer| leader.can_succeed(&self.log, peer)) else {
            return;
        };
        let message = OrderMessage::HandOver { epoch: leader.epoch, successor: successor.clone() };
        // If this message is lost, the voters hold an ordinary election once their promises have expired.
        self.messages.extend(others().map(|peer| (peer.clone(), message.bytes())));
        self.votes.resign(now);
        self.update_role(now);
        self.successor_due_at = Some(now + PROMISE);
    }

    pub(crate) fn on_hand_over(&mut self, now: Instant, from: &Peer, epoch: u64, successor: &Peer) {
        if self.votes.on_resignation(now, from, epoch) && *successor == self.own {
            self.votes.stand(now);
        }
    }

    // ── The leaving member's side ───────────────────────────────────────────────────────────────

    pub(crate) const fn stage(&self) -> Stage {
        self.departures.stage
    }

    pub(crate) const fn set_has_absent_member(&mut self, has_absent_member: bool) {
        self.departures.has_absent_member = has_absent_member;
    }

    pub(crate) fn leave(&mut self, now: Instant) {
        self.departures.begin_leave(now);
        // The leader adds only a member that has reported the delivery of the view with the vacancy, and a leaving
        // member reports no deliveries. So a member that has seen no vacancy yet cannot be added any more.
        let is_vacant = |seats: &BTreeSet<Peer>| seats.len() < self.expect.max(2);
        self.departures.needs_release = self.log.seats().is_some_and(is_vacant) || self.has_seat();
    }

    /// Returns whether this member holds a seat, or gets one through a change that is in progress.
    fn has_seat(&self) -> bool {
        let mut views = self.log.seats().into_iter().chain(self.log.last_seats());
        views.any(|seats| seats.contains(&self.own))
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        let is_alone = |seats: &BTreeSet<Peer>| seats.iter().eq([&self.own]);
        !self.log.is_changing_voters() && self.log.seats().is_some_and(is_alone)
    }

    /// Finishes the leave once the group no longer needs this member, and `is_drained` confirms that this member's
    /// parcels are delivered.
    pub(crate) fn finish_leave(
        &mut self,
        now: Instant,
        taken: u64,
        is_drained: impl Fn(&Peer) -> bool,
    ) {
        if self.departures.stage != Stage::Leaving {
            return;
        }
        if self.is_only_voter() {
            // The order ends with its last voter, which therefore waits until no other member needs the order.
            let is_done =
                |peer: &Peer| *peer == self.own || self.departures.stage_of(peer) == Stage::Done;
            self.departures.needs_release =
                self.departures.has_absent_member || !self.live.iter().all(is_done);
        } else if self.has_seat() {
            self.departures.needs_release = true;
        } else if let (Some((_, view)), Some(seats)) = (self.log.last_view(), self.log.seats()) {
            self.departures.needs_release &= !self.departures.is_released(view, seats);
        }
        if !self.departures.needs_release && is_drained(&self.own) {
            self.departures.stage = Stage::Done;
            self.send_reports(now, taken, false);
        }
    }

    // ── Reports ─────────────────────────────────────────────────────────────────────────────────

    /// Requests reports at intervals, while this member leaves, leads a voter that leaves, may found a second group, or
    /// suspects that the majority is lost.
    pub(crate) fn poll_reports(&mut self, now: Instant, taken: u64) {
        let is_polling = self.departures.stage == Stage::Leaving
            || self.may_found_second_group()
            || (self.leading.is_some() && self.is_any_voter_leaving());
        let slow_interval = self.majority_loss.map(|_| SLOW_POLL_INTERVAL);
        if self.departures.take_poll(now, is_polling.then_some(POLL_INTERVAL).or(slow_interval)) {
            self.send_reports(now, taken, true);
        }
    }

    /// Returns whether this member would found a group without some live members, which may already have a group.
    ///
    /// That happens when many members join at once, and gossip has not told the leader of them yet.
    pub(super) fn may_found_second_group(&self) -> bool {
        self.log.last() == 0 && self.live.len() > self.expect && self.quorum().0.contains(&self.own)
    }

    pub(crate) fn on_member_report(
        &mut self,
        now: Instant,
        from: &Peer,
        report: MemberReport,
        taken: u64,
    ) {
        if self.live.contains(from) {
            self.departures.on_report(now, from, report);
        }
        if report.wants_answer {
            self.send_report(now, from.clone(), taken, false);
        }
    }

    /// Sends a report to the live voters. A member that knows of no other voter, or suspects that the majority is lost, addresses
    /// all live members instead.
    fn send_reports(&mut self, now: Instant, taken: u64, wants_answer: bool) {
        let is_for_all = self.is_only_voter() || self.majority_loss.is_some();
        let peers = self.log.seats().filter(|_| !is_for_all).unwrap_or(&self.live);
        let live = peers.intersection(&self.live);
        for peer in live.filter(|peer| **peer != self.own).cloned().collect::<Vec<_>>() {
            self.send_report(now, peer, taken, wants_answer);
        }
    }

    fn send_report(&mut self, now: Instant, to: Peer, taken: u64, wants_answer: bool) {
        let view = self.log.last_view().map_or(0, |(_, view)| view);
        // Until we have delivered the view, the leaving member may be the only source of a parcel that we lack.
        let releases = self.departures.is_leaving(&to)
            && taken >= view
            && self.log.seats().is_some_and(|seats| !seats.contains(&to));
        let loss = self.majority_loss.map(|loss| loss.certainty);
        let report = MemberReport {
            stage: self.departures.stage,
            wants_answer,
            is_founded: self.log.is_founded(),
            leads: self.may_change_view(now),
            released_in: if releases && loss.is_none() { view } else { 0 },
            loss,
        };
        self.messages.push_back((to, OrderMessage::MemberReport(report).bytes()));
    }
}
