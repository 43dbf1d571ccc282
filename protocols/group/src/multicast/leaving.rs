//! A graceful leave: the member drains the messages that it has accepted, and gives up its seat in a total order.

use core::time::Duration;

use rumormill::Instant;

use super::Multicast;
use super::sender_log::KEEP_FOR_GONE;
use super::total::Total;

/// Time without progress after which a leave counts as stalled. It exceeds the longest pause between two
/// attempts, which is that of a joiner that requests a snapshot.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of unacknowledged bytes that extend the timeout by a second, because a large parcel on a slow link shows no
/// progress until all of it has arrived.
const BYTES_PER_SECOND: usize = 64 << 10;

/// State of a leave that was started with [`Multicast::leave`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaveStatus {
    /// The leave is in progress. Keep driving the machine.
    Draining,
    /// The other members have this member's messages, and do not need its vote. The member may stop.
    Done,
    /// The leave has made no progress for at least 10 s. If the member stops now, it affects the group like a crash.
    Stalled,
}

/// Counters that change whenever a leave advances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    /// Number of parcels that were delivered here, of those for which the leave waits.
    delivered: u64,
    /// Sum of the other members' acknowledgements of our parcels.
    acknowledged: u64,
    /// The epoch and the view of the total order.
    order: (u64, u64),
}

#[derive(Debug)]
pub(super) struct Leave {
    status: LeaveStatus,
    progress: Option<Progress>,
    stalls_at: Instant,
}

impl Leave {
    pub(super) fn wake_at(&self) -> Option<Instant> {
        (self.status == LeaveStatus::Draining).then_some(self.stalls_at)
    }
}

impl Multicast {
    /// Begins to leave the group. From now on, [`multicast`](Self::multicast) refuses all messages.
    ///
    /// The member drains the messages that it has accepted. In a total order it also gives up its seat, so that the
    /// remaining voters keep a majority. Drive the machine while [`leave_status`](Self::leave_status) returns
    /// [`LeaveStatus::Draining`], and let the node leave the cluster only afterwards. Further calls have no effect.
    pub fn leave(&mut self, now: Instant) {
        self.enter(now);
        if self.leave.is_some() {
            return;
        }
        self.leave = Some(Leave { status: LeaveStatus::Draining, progress: None, stalls_at: now });
        if self.vacates_until.take().is_none() {
            self.give_up_seat();
        }
        self.update_leave();
    }

    /// Gives up this member's seat in a total order ahead of its [`leave`](Self::leave), so that a kill no longer costs the
    /// group a voter. The member still sends and receives messages.
    pub fn retire(&mut self, now: Instant) {
        self.enter(now);
        if let Some(total) = &mut self.total {
            total.retire(self.now);
        }
    }

    /// Prepares a change of identity, and returns whether it may happen now. Call this until it returns `true`.
    ///
    /// A voter first hands over its seat, because a total order stops for good if a majority restarts at once.
    pub(crate) fn vacate(&mut self, now: Instant) -> bool {
        self.enter(now);
        if self.total.is_none() || self.members.len() == 1 {
            return true;
        }
        if self.leave.is_none() && self.vacates_until.is_none() {
            self.vacates_until = Some(self.now + STALL_TIMEOUT);
            self.give_up_seat();
        }
        let is_done =
            self.count_undelivered() == 0 && self.total.as_ref().is_some_and(Total::has_left);
        self.vacates_until.is_some_and(|at| is_done || at <= self.now)
    }

    fn give_up_seat(&mut self) {
        if !self.open.is_empty() {
            self.close_parcel();
        }
        // The total order must know all of our parcels, or it would not wait for them.
        self.release_to_total();
        self.note_absent_members();
        if let Some(total) = &mut self.total {
            total.leave(self.now);
        }
    }

    /// Returns the state of the leave as of the last poll, or `None` if [`leave`](Self::leave) was not called.
    #[must_use]
    pub fn leave_status(&self) -> Option<LeaveStatus> {
        self.leave.as_ref().map(|leave| leave.status)
    }

    /// Tells the total order whether a member was recently declared dead, and so may return from behind a partition.
    pub(super) fn note_absent_members(&mut self) {
        let Some(total) = &mut self.total else { return };
        let mut recent = self.gone.iter().filter(|(_, at)| self.now < **at + KEEP_FOR_GONE);
        total.set_has_absent_member(recent.any(|(peer, _)| self.dead.contains(&peer.name)));
    }

    pub(super) fn update_leave(&mut self) {
        let Some(mut leave) = self.leave.take_if(|leave| leave.status != LeaveStatus::Done) else {
            return;
        };
        let progress = Some(self.measure_progress());
        if progress != leave.progress {
            let bytes = self.logs.get(&self.own).map_or(0, |log| log.bytes);
            let transfer = Duration::from_secs((bytes / BYTES_PER_SECOND) as u64);
            leave.progress = progress;
            leave.stalls_at = self.now + STALL_TIMEOUT + transfer;
        }
        leave.status = if self.is_drained() && self.total.as_ref().is_none_or(Total::has_left) {
            LeaveStatus::Done
        } else if self.now < leave.stalls_at {
            LeaveStatus::Draining
        } else {
            LeaveStatus::Stalled
        };
        self.leave = Some(leave);
    }

    fn is_drained(&self) -> bool {
        let Some(log) = self.logs.get(&self.own) else { return true };
        // Behind a partition, messages settle once all other members count as dead, although nobody has received them.
        let is_cut_off = log.receivers.keys().any(|peer| self.dead.contains(&peer.name))
            && log.receivers.values().all(|receiver| receiver.received < log.received);
        log.delivered == log.received && self.is_settled() && (log.is_empty() || !is_cut_off)
    }

    fn measure_progress(&self) -> Progress {
        let mut progress = Progress::default();
        if let Some(log) = self.logs.get(&self.own) {
            let acknowledged = log.receivers.values().map(|receiver| receiver.received);
            progress.acknowledged = acknowledged.fold(0, u64::saturating_add);
            progress.delivered = log.delivered;
        }
        if let Some(total) = &self.total {
            progress.order = total.epoch_and_view();
            if total.is_only_voter() {
                // The last voter also waits for the messages of the other leaving members.
                progress.delivered = self.delivered;
            }
        }
        progress
    }
}
