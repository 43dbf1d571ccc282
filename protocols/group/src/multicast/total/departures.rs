//! Tracks which members are leaving a total order, and decides when this member may stop.
//!
//! Suppose that A, B and C hold the *seats*, which makes them the voters. A leads, and C leaves:
//!
//! 1. C polls the voters with a [`MemberReport`], which tells them that C is leaving.
//! 2. A polls the voters too. B's answer shows that B is running. Without that answer, the group keeps its seats.
//! 3. A writes a view with the seats A and B into the log.
//! 4. Once A and B have delivered everything up to that view, they need nothing from C, and their answers *release* C.
//!
//! The reports only decide when a change is attempted. The log alone keeps the order safe.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use rumormill::Instant;

use super::message::{Certainty, MemberReport, Stage};
use crate::machine::Peer;

/// Interval at which reports are requested.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Interval of the requests after a loss of the majority, which lasts until an operator steps in.
pub(super) const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a report counts as evidence that its sender is running.
const FRESH_FOR: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Departures {
    /// The stage of this member.
    pub(super) stage: Stage,
    /// Whether this member holds a seat or may be about to get one, so that it must not stop before its release.
    pub(super) needs_release: bool,
    /// Whether a member may be running although it is not listed as live.
    pub(super) has_absent_member: bool,
    /// The latest report of each live member, with the time of its arrival.
    reports: BTreeMap<Peer, (MemberReport, Instant)>,
    poll_at: Option<Instant>,
    /// The time at which this member last learnt that a member has begun to leave. That member may be this one.
    last_leave_at: Instant,
}

impl Departures {
    pub(super) fn on_members(&mut self, live: &BTreeSet<Peer>) {
        self.reports.retain(|peer, _| live.contains(peer));
    }

    pub(super) fn on_report(&mut self, now: Instant, from: &Peer, report: MemberReport) {
        // A leave cannot be undone, so a report with an earlier stage was overtaken on its way.
        if report.stage >= self.stage_of(from) {
            if report.stage == Stage::Leaving && !self.is_leaving(from) {
                self.last_leave_at = now;
            }
            self.reports.insert(from.clone(), (report, now));
        }
    }

    pub(super) const fn begin_leave(&mut self, now: Instant) {
        self.stage = Stage::Leaving;
        self.last_leave_at = now;
    }

    /// Returns the stage that another member has reported.
    pub(super) fn stage_of(&self, peer: &Peer) -> Stage {
        self.reports.get(peer).map_or(Stage::Staying, |(report, _)| report.stage)
    }

    pub(super) fn is_leaving(&self, peer: &Peer) -> bool {
        self.stage_of(peer) != Stage::Staying
    }

    /// Returns whether a live member has reported that the group is founded.
    pub(super) fn has_founded_member(&self) -> bool {
        self.reports.values().any(|(report, _)| report.is_founded)
    }

    /// Returns whether a live member has reported that its order has certainly lost the majority, and none contradicts that.
    pub(super) fn has_report_of_lost_majority(&self) -> bool {
        let mut reports = self.reports.values().map(|(report, _)| report);
        reports.clone().any(|it| it.loss == Some(Certainty::Confirmed))
            && !reports.any(MemberReport::has_working_order)
    }

    /// Returns whether a member has reported since this time that it has no order that can go on.
    pub(super) fn has_reported_no_working_order(&self, peer: &Peer, since: Instant) -> bool {
        self.reports.get(peer).is_some_and(|(it, at)| *at >= since && !it.has_working_order())
    }

    pub(super) fn has_fresh_report(&self, now: Instant, peer: &Peer) -> bool {
        self.reports.get(peer).is_some_and(|(_, at)| now < *at + FRESH_FOR)
    }

    /// Returns whether a member has shown that it was still running when the last leave began.
    pub(super) fn has_outlived_last_leave(&self, peer: &Peer) -> bool {
        self.reports.get(peer).is_some_and(|(_, at)| *at >= self.last_leave_at)
    }

    /// Returns whether a majority of a view's seats has released this member.
    ///
    /// The leader must be part of that majority, because only the leader knows that no later view is on its way.
    pub(super) fn is_released(&self, view: u64, seats: &BTreeSet<Peer>) -> bool {
        let reports = seats.iter().filter_map(|peer| self.reports.get(peer));
        let mut releases = reports.filter(|(report, _)| report.released_in == view);
        releases.clone().count() > seats.len() / 2 && releases.any(|(report, _)| report.leads)
    }

    /// Polls at this interval from now on, or stops polling. Returns whether a poll is due now.
    pub(super) fn take_poll(&mut self, now: Instant, interval: Option<Duration>) -> bool {
        let pending = self.poll_at.filter(|at| now < *at);
        self.poll_at = interval.map(|pause| pending.map_or(now + pause, |at| at.min(now + pause)));
        interval.is_some() && pending.is_none()
    }

    pub(super) const fn wake_at(&self) -> Option<Instant> {
        self.poll_at
    }
}
