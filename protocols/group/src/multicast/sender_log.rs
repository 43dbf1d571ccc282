//! The local copy of one sender's log of *parcels*, the numbered batches in which its messages travel.
//!
//! A parcel is first *received*, then *released* to the ordering layer, and then *delivered* to the application. It is
//! *stable* once all members have it. The log drops the parcels that are both delivered and stable.
//!
//! One member, the log's *keeper*, tracks the progress of all others and retransmits missing parcels. The others send
//! it acknowledgements, also called *reports*. A member that is too far behind skips parcels by loading a *state*,
//! which is a snapshot of another member's application.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use rumormill::Instant;

use super::parcel::Parcel;
use super::{Order, WINDOW};
use crate::machine::Peer;

/// Maximum distance by which an accepted parcel may be ahead of the first missing parcel.
const AHEAD_MAX: u64 = 4_096;
/// Maximum memory of one log, in bytes. A correct sender stays below this limit because of its send window.
const LOG_BYTES_MAX: usize = 4 << 20;
/// Time after which we give up on the missing parcels of a dead sender. By then all members have been asked for them.
pub(super) const LOST_AFTER: Duration = Duration::from_secs(60);
/// Time for which parcels are kept for a member that has left or died, as the member may come back.
pub(super) const KEEP_FOR_GONE: Duration = Duration::from_secs(30);
/// Time without progress after which the keeper stops waiting for a member, if the log is more than half a window long.
const SLOW_AFTER: Duration = Duration::from_secs(5);
/// Maximum backoff between retransmissions of a report or a parcel.
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// Initial backoff, which doubles with each retransmission that brings no progress.
pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(250);

/// The parcels that one sender has sent during one boot.
#[derive(Debug, Default)]
pub(super) struct SenderLog {
    /// Parcels still needed by the application or by other members, with the time of arrival.
    parcels: BTreeMap<u64, (Parcel, Instant)>,
    /// The numbers of our own parcels that gossip is still delivering.
    in_transit: BTreeSet<u64>,
    /// Memory used by the stored parcels, in bytes.
    pub(super) bytes: usize,
    /// All parcels up to this number have been received, or are covered by a state.
    pub(super) received: u64,
    /// All parcels up to this number were released: to the application, or to the total order.
    pub(super) released: u64,
    /// All parcels up to this number were delivered to the application.
    pub(super) delivered: u64,
    /// All members have all parcels up to this number.
    pub(super) stable: u64,
    /// The number of the last parcel that any member is known to have.
    pub(super) last: u64,
    /// All parcels up to this number have been dropped.
    dropped: u64,
    /// Numbers after the first gap that count as delivered although their parcels are not stored, usually because a
    /// state covered them. Used only with `Order::None`.
    beyond: BTreeSet<u64>,
    /// True while the sender may belong to a total order that has ended. Its parcels are then neither ordered nor
    /// mentioned to any member but the sender, because a new order would deliver them a second time.
    pub(super) is_on_hold: bool,
    /// Time at which the sender left or died.
    pub(super) gone_at: Option<Instant>,
    /// The last report to the keeper of the log.
    pub(super) last_report: Option<LastReport>,
    /// Progress of the other members, if this member is the keeper.
    pub(super) receivers: BTreeMap<Peer, Receiver>,
    /// Rate limit for answering reports while we are not the keeper: the earliest time of the next answer.
    pub(super) answer_at: Option<Instant>,
    /// Stable number that has been announced to all members.
    pub(super) announced_stable: u64,
}

/// The last acknowledgement that we sent for a log, with the backoff for repeating it.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastReport {
    pub(super) received: u64,
    /// Time at which the report is repeated, if parcels are missing.
    pub(super) again_at: Instant,
    pause: Duration,
}

impl LastReport {
    /// Records a report sent now. Reports without progress are repeated with exponential backoff.
    pub(super) fn now(now: Instant, received: u64, before: Option<Self>) -> Self {
        let last =
            before.filter(|before| before.received == received).map(|before| 2 * before.pause);
        let pause = last.unwrap_or(BACKOFF_MIN / 2).min(BACKOFF_MAX);
        Self { received, again_at: now + pause, pause }
    }
}

/// The keeper's record of another member's progress in a log.
#[derive(Debug)]
pub(super) struct Receiver {
    /// The member has all parcels up to this number.
    pub(super) received: u64,
    /// Highest parcel number that the member has acknowledged, even after a gap.
    pub(super) top: u64,
    /// Time at which the keeper retransmits missing parcels even if the member has sent no report.
    resend_at: Instant,
    /// Earliest time at which the keeper answers a report that shows no progress.
    pub(super) answer_at: Instant,
    pause: Duration,
    /// Time at which the member left or died; the member may come back.
    pub(super) gone_at: Option<Instant>,
    /// Time of the member's last progress.
    pub(super) progressed_at: Instant,
    /// True if the member is so slow that the keeper no longer retains parcels for it.
    pub(super) is_abandoned: bool,
}

impl Receiver {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            received: 0,
            top: 0,
            resend_at: now,
            answer_at: now,
            pause: BACKOFF_MIN,
            gone_at: None,
            progressed_at: now,
            is_abandoned: false,
        }
    }

    /// Records the member's acknowledgement of all parcels up to `received`.
    pub(super) fn on_ack(&mut self, now: Instant, received: u64) {
        if received > self.received {
            self.received = received;
            self.pause = BACKOFF_MIN;
            self.resend_at = now + BACKOFF_MIN;
            (self.progressed_at, self.is_abandoned) = (now, false);
        }
    }

    pub(super) fn on_answered(&mut self, now: Instant) {
        self.answer_at = now + BACKOFF_MIN / 2;
        self.resend_at = self.resend_at.max(now + BACKOFF_MIN);
    }

    /// Records a retransmission, and doubles the backoff for the next one.
    pub(super) fn on_resent(&mut self, now: Instant) {
        self.resend_at = now + self.pause;
        self.pause = (2 * self.pause).min(BACKOFF_MAX);
    }
}

impl SenderLog {
    /// Adds a parcel to the log. Returns `false` if the parcel is a duplicate or exceeds a limit.
    pub(super) fn accept(&mut self, now: Instant, parcel: Parcel) -> bool {
        let (number, cost) = (parcel.id.number, parcel.cost());
        let is_next = number == self.received + 1;
        let is_far = number > self.received.saturating_add(AHEAD_MAX);
        // A full log still accepts the next parcel if nothing awaits delivery, or it could never make progress.
        let is_needed = is_next && self.delivered == self.received;
        let is_full = self.bytes + cost > LOG_BYTES_MAX && !is_needed;
        if number <= self.received || is_far || is_full || self.has(number) {
            return false;
        }
        self.bytes += cost;
        self.last = self.last.max(number);
        self.parcels.insert(number, (parcel, now));
        self.advance_received();
        true
    }

    fn has(&self, number: u64) -> bool {
        self.parcels.contains_key(&number) || self.beyond.contains(&number)
    }

    fn advance_received(&mut self) {
        while self.has(self.received + 1) {
            self.received += 1;
        }
        while self.beyond.first().is_some_and(|&first| first <= self.received) {
            self.beyond.pop_first();
        }
    }

    /// Returns whether the sender has been gone for so long that no further parcel can come.
    pub(super) fn is_lost(&self, now: Instant) -> bool {
        self.gone_at.is_some_and(|at| at + LOST_AFTER <= now)
    }

    /// Records that another member knows of parcels up to the number `last`.
    pub(super) fn note_last(&mut self, now: Instant, last: u64) {
        if !self.is_lost(now) {
            self.last = self.last.max(last);
        }
    }

    /// Returns whether a parcel is missing, or waits for a parcel of another sender.
    pub(super) fn is_stuck(&self) -> bool {
        self.has_gap() || self.released < self.received
    }

    /// Gives up on missing parcels that no live member has, and drops the parcels that were waiting for them.
    ///
    /// If the sender comes back, it can retransmit all of these parcels.
    pub(super) fn give_up(&mut self, order: Order) {
        self.received = self.released;
        for (number, (parcel, _)) in self.parcels.split_off(&(self.received + 1)) {
            self.bytes -= parcel.cost();
            if order == Order::None {
                self.beyond.insert(number);
            }
        }
        self.last = self.received;
    }

    pub(super) fn get(&self, number: u64) -> Option<&Parcel> {
        self.parcels.get(&number).map(|(parcel, _)| parcel)
    }

    /// Number of the first parcel that this member can still send.
    pub(super) const fn first(&self) -> u64 {
        self.dropped + 1
    }

    /// Returns whether no parcel is kept.
    pub(super) fn is_empty(&self) -> bool {
        self.parcels.is_empty()
    }

    pub(super) fn has_gap(&self) -> bool {
        self.received < self.last
    }

    /// Records that all members have all parcels up to a number, and drops those that were delivered.
    pub(super) fn mark_stable(&mut self, stable: u64) {
        self.stable = self.stable.max(stable.min(self.received));
        self.drop_upto(self.stable.min(self.delivered));
    }

    /// Marks all received parcels as delivered, for groups without an order.
    pub(super) fn deliver_all(&mut self) {
        (self.released, self.delivered) = (self.received, self.received);
        self.drop_upto(self.stable);
    }

    /// Skips all parcels up to `upto`, because a state that we have loaded includes them.
    pub(super) fn cover(&mut self, upto: u64) {
        self.received = self.received.max(upto);
        self.released = self.released.max(upto);
        self.delivered = self.delivered.max(upto);
        self.last = self.last.max(upto);
        self.drop_upto(upto);
        self.advance_received();
    }

    fn drop_upto(&mut self, upto: u64) {
        self.dropped = self.dropped.max(upto);
        while let Some(first) = self.parcels.first_entry()
            && *first.key() <= upto
        {
            self.bytes -= first.remove().0.cost();
        }
    }

    /// Describes the parcels after the first gap as at most `max` pairs of counts, `(missing, received)`.
    pub(super) fn ranges(&self, max: usize) -> Vec<(u64, u64)> {
        let here = self.parcels.range(self.received + 1..).map(|(&number, _)| number);
        let mut numbers: Vec<u64> = here.chain(self.beyond.iter().copied()).collect();
        numbers.sort_unstable();
        let mut ranges: Vec<(u64, u64)> = Vec::new();
        let mut end = self.received;
        for number in numbers {
            if number == end + 1
                && let Some((_, present)) = ranges.last_mut()
            {
                *present += 1;
            } else if ranges.len() == max {
                break;
            } else {
                ranges.push((number - end - 1, 1));
            }
            end = number;
        }
        ranges
    }

    /// Records that a loaded state also includes the given `(missing, received)` ranges after the number `end`.
    pub(super) fn cover_beyond(&mut self, mut end: u64, ranges: &[(u64, u64)]) {
        for &(missing, present) in ranges {
            let start = end + missing + 1;
            end += missing + present;
            let limit = self.received.saturating_add(AHEAD_MAX);
            for number in start.max(self.received + 1)..=end.min(limit) {
                if !self.has(number) {
                    self.beyond.insert(number);
                }
            }
            self.last = self.last.max(end.min(limit));
        }
        self.advance_received();
    }

    /// Returns the highest parcel number that another member lacks and that we cannot send, since only a state covered
    /// it.
    pub(super) fn last_only_in_state(&self, lacks: impl Fn(u64) -> bool) -> Option<u64> {
        self.beyond.iter().copied().rev().find(|&number| lacks(number))
    }

    /// Returns the stored parcels with numbers in `from..end`.
    pub(super) fn between(&self, from: u64, end: u64) -> impl Iterator<Item = &Parcel> {
        self.parcels.range(from..end).map(|(_, (parcel, _))| parcel)
    }

    /// Returns the stored parcels with numbers of at least `from` that arrived no later than `before`.
    pub(super) fn older(&self, from: u64, before: Instant) -> impl Iterator<Item = &Parcel> {
        let older =
            self.parcels.range(from..).filter(move |(_, (_, received_at))| *received_at <= before);
        older.map(|(_, (parcel, _))| parcel)
    }

    // ── For the keeper of the log ───────────────────────────────────────────────────────────────

    /// Updates the set of members whose acknowledgements the keeper waits for, and abandons slow members.
    ///
    /// The set contains the live and the recently departed members, except for the sender and the keeper.
    pub(super) fn set_receivers(
        &mut self,
        now: Instant,
        sender: &Peer,
        keeper: &Peer,
        members: &BTreeSet<Peer>,
        gone: &BTreeMap<Peer, Instant>,
    ) {
        let (received, is_full, parcels) = (self.received, self.bytes > WINDOW / 2, &self.parcels);
        self.receivers.retain(|peer, receiver| {
            // Count only the time during which the member had a parcel to acknowledge.
            let next = parcels.range(receiver.received + 1..).next();
            let since =
                next.map_or(now, |(_, (_, received_at))| *received_at).max(receiver.progressed_at);
            receiver.is_abandoned |=
                is_full && receiver.received < received && since + SLOW_AFTER <= now;
            receiver.gone_at.is_none() || gone.contains_key(peer)
        });
        let present = members.iter().map(|member| (member, None));
        let all = present.chain(gone.iter().map(|(peer, &at)| (peer, Some(at))));
        for (peer, gone_at) in all.filter(|(peer, _)| ![sender, keeper].contains(peer)) {
            if !self.receivers.contains_key(peer) {
                self.receivers.insert(peer.clone(), Receiver { gone_at, ..Receiver::new(now) });
            }
        }
    }

    /// Records whether gossip is still delivering one of our own parcels. Such a parcel counts as having only just arrived,
    /// so its timeouts begin when gossip has finished.
    pub(super) fn note_transit(&mut self, now: Instant, number: u64, is_in_transit: bool) {
        if is_in_transit && let Some((_, received_at)) = self.parcels.get_mut(&number) {
            *received_at = now;
            self.in_transit.insert(number);
        } else {
            self.in_transit.remove(&number);
        }
    }

    pub(super) fn is_in_transit(&self, parcel: &Parcel) -> bool {
        self.in_transit.contains(&parcel.id.number)
    }

    /// Returns the members that are due for a retransmission, and restarts their timers.
    pub(super) fn take_lagging(&mut self, now: Instant) -> Vec<Peer> {
        let (received, last) = (self.received, self.last);
        let lacks = |receiver: &Receiver| receiver.received < received || receiver.top < last;
        let mut lacking = Vec::new();
        for (peer, receiver) in &mut self.receivers {
            // The backoff must not grow during a transit, or a real loss would be repaired late.
            let is_expecting = self.in_transit.contains(&(receiver.received + 1));
            if lacks(receiver)
                && !is_expecting
                && receiver.gone_at.is_none()
                && receiver.resend_at <= now
            {
                receiver.on_resent(now);
                lacking.push(peer.clone());
            }
        }
        lacking
    }

    /// Returns the members that have parcels which we lack. The result is empty if we have asked for them recently.
    pub(super) fn members_ahead(&self, now: Instant) -> Vec<Peer> {
        if self
            .last_report
            .is_some_and(|told| told.received == self.received && told.again_at > now)
        {
            return Vec::new();
        }
        let has_more = |receiver: &Receiver| {
            receiver.received > self.received || (self.has_gap() && receiver.top > self.received)
        };
        let ahead = self.receivers.iter().filter(|(_, receiver)| has_more(receiver));
        ahead.map(|(peer, _)| peer.clone()).collect()
    }

    /// Number up to which all receivers have the parcels.
    pub(super) fn received_by_all(&self) -> u64 {
        let heard = self.receivers.values().filter(|receiver| !receiver.is_abandoned);
        heard.map(|receiver| receiver.received).chain([self.received]).min().unwrap_or(0)
    }

    /// Drops the parcels that all members have.
    ///
    /// Returns `true` if the whole log has just become stable. The caller must then announce the new stable number.
    pub(super) fn update_stable(&mut self) -> bool {
        self.mark_stable(self.received_by_all());
        let must_announce = self.is_complete() && self.announced_stable < self.stable;
        if must_announce {
            self.announced_stable = self.stable;
        }
        must_announce
    }

    /// Returns whether all members have all parcels.
    pub(super) fn is_complete(&self) -> bool {
        self.stable == self.last
            && self.receivers.values().all(|receiver| receiver.received >= self.last)
    }
}
