//! The *self-check*: two members that have received the same writes verify that they hold the same entries.
//!
//! Anti-entropy trusts the version vectors, so it cannot see a difference between members whose vectors are equal. Such
//! a difference comes from a fault, or from a partition that has outlasted the tombstones. Now and then, A checks a
//! member B whose summary shows A's own vector:
//!
//! 1. A begins a [scan](crate::state::scan), and sends B a checksum of its vector.
//! 2. If B's vector is still the same, B scans its table, and replies with one digest of all its live entries.
//! 3. A completes its scan. If the digests differ, A sends the digest of each bucket of keys.
//! 4. B finds the buckets that differ, and both members [repair](super::repair) those buckets.

use super::{Replica, Transport};
use crate::digest::hash_numbers;
use crate::state::scan::{BUCKETS, ScanPurpose};
use crate::store::Now;
use crate::wire::{self, CheckRequest, Digests};

/// Minimum of the average time between two checks that a member starts, in milliseconds.
const INTERVAL_MIN_MS: u64 = 30_000;
/// A larger store waits one millisecond for this many of its bytes. Scans then take less than 1 % of a core.
const BYTES_PER_MS: u64 = 1_000;
/// Number of checks after a repair that follow each other quickly, since other members probably differ too.
const HURRIED_CHECKS: u8 = 3;
/// Factor by which the interval is shorter for those checks, and after a check that the member has declined.
const HURRY_FACTOR: u64 = 10;
/// Entries that expire within this many milliseconds are not compared. The member may have dropped them by the time
/// that it receives the request.
const EXPIRY_MARGIN_MS: u64 = 10_000;

/// State of the self-checks.
#[derive(Debug, Default)]
pub(super) struct Checks {
    /// Time from which the next check may start, on the steady clock. `None` until the first chance for a check.
    due_at: Option<u64>,
    hurried_left: u8,
    /// Number of this member's checks that have compared both digests.
    completed: u64,
    /// Time of the last such comparison, or else of the first tick, on the steady clock.
    uncompared_since: Option<u64>,
    asking: Option<Asking>,
    answering: Option<Answering>,
}

/// A check that this member has started.
#[derive(Debug)]
struct Asking {
    member: Box<[u8]>,
    id: u64,
    /// The member's digest. Our own scan runs only once this has arrived, because the member may decline.
    theirs: Option<u64>,
}

/// A check that another member has started.
#[derive(Debug)]
struct Answering {
    member: Box<[u8]>,
    id: u64,
    via: Transport,
    /// Our digests of the buckets, once the scan has ended.
    sums: Option<Vec<u64>>,
}

impl Checks {
    /// Returns whether a scan can continue at once.
    pub(super) fn is_busy(&self) -> bool {
        self.asking.as_ref().is_some_and(|asking| asking.theirs.is_some()) || self.is_answering()
    }

    fn is_answering(&self) -> bool {
        self.answering.as_ref().is_some_and(|answering| answering.sums.is_none())
    }
}

fn total(sums: &[u64]) -> u64 {
    sums.iter().copied().fold(0, u64::wrapping_add)
}

impl Replica {
    /// Number of self-checks in which this replica has compared its entries with those of another member.
    #[must_use]
    pub const fn completed_checks(&self) -> u64 {
        self.checks.completed
    }

    /// Returns the milliseconds since the last [completed self-check](Self::completed_checks), or else since the start.
    ///
    /// A check needs a moment in which no write is in flight. So on a busy cluster this time can grow without any fault,
    /// and an absence of repairs then proves nothing.
    #[must_use]
    pub fn uncompared_ms(&self) -> u64 {
        self.checks.uncompared_since.map_or(0, |since| self.ticked.steady_ms.saturating_sub(since))
    }

    /// Starts a check if one is due. The member's summary has just shown that its vector equals ours.
    pub(super) fn on_equal_vectors(&mut self, now: Now, member: &[u8], via: Transport) {
        let Some(due_at) = self.checks.due_at else { return self.schedule_check(now, 1) };
        let Some(peer) = self.peers.get(member).filter(|peer| peer.role.is_some()) else { return };
        if now.steady_ms < due_at || self.checks.is_busy() || !self.can_check() {
            return;
        }
        // Both members judge expiries by the later clock, so that skew makes no difference between them.
        let theirs_ms = now.wall_ms.saturating_add_signed(peer.ahead_ms);
        let clock_ms = theirs_ms.max(self.store.clock_ms()).saturating_add(EXPIRY_MARGIN_MS);
        let id = self.draw();
        let asking = Asking { member: member.into(), id, theirs: None };
        // If the last request has had no reply, datagrams may not reach the member.
        let was_unanswered = self.checks.asking.replace(asking).is_some();
        let via = if was_unanswered { Transport::Stream } else { via };
        self.store.begin_scan(ScanPurpose::Asking, clock_ms);
        let request = CheckRequest { id, writes: self.writes_checksum(), clock_ms };
        let message = wire::encode_check_request(&self.store.own().name, &request);
        self.send(member, message, via);
        let is_hurried = self.checks.hurried_left > 0;
        self.checks.hurried_left -= u8::from(is_hurried);
        self.schedule_check(now, if is_hurried { HURRY_FACTOR } else { 1 });
    }

    /// Makes the next few checks follow each other quickly.
    pub(super) fn hurry_checks(&mut self, now: Now) {
        self.checks.hurried_left = HURRIED_CHECKS;
        self.schedule_check(now, HURRY_FACTOR);
    }

    fn schedule_check(&mut self, now: Now, speed_factor: u64) {
        let interval_ms =
            INTERVAL_MIN_MS.max(self.store.bytes() as u64 / BYTES_PER_MS) / speed_factor;
        // Summaries go round the members in a fixed order, so a fixed interval could always meet the same member.
        self.checks.due_at = Some(now.steady_ms + interval_ms / 2 + self.draw() % interval_ms);
    }

    /// Returns whether this store's entries should equal those of every member with the same vector.
    fn can_check(&self) -> bool {
        // No vector shows plain entries. A fetch and a repair change entries without changing the vector.
        !self.store.has_plain && self.fetch.is_none() && self.repair.is_none()
    }

    fn writes_checksum(&self) -> u64 {
        let origins = &self.store.origins;
        hash_numbers([origins.short_vector().checksum(), origins.ledger.checksum(), 0, 0])
    }

    pub(super) fn on_check_request(&mut self, from: &[u8], request: &CheckRequest, via: Transport) {
        if !self.peers.contains_key(from) {
            return;
        }
        let is_comparable =
            request.writes == self.writes_checksum() && request.clock_ms >= self.store.clock_ms();
        if is_comparable && self.can_check() && !self.checks.is_answering() {
            self.store.begin_scan(ScanPurpose::Answering, request.clock_ms);
            self.checks.answering =
                Some(Answering { member: from.into(), id: request.id, via, sums: None });
        } else {
            self.send_digests(from, &Digests { id: request.id, sums: Vec::new() }, via);
        }
    }

    fn send_digests(&mut self, to: &[u8], digests: &Digests, via: Transport) {
        self.send(to, wire::encode_digests(&self.store.own().name, digests), via);
    }

    pub(super) fn on_digests(&mut self, now: Now, from: &[u8], digests: &Digests) {
        let is_expected = |member: &[u8], id| member == from && id == digests.id;
        let asking = self.checks.asking.as_mut().filter(|it| is_expected(&it.member, it.id));
        match (asking, &digests.sums[..]) {
            (Some(asking), &[theirs]) => asking.theirs = Some(theirs),
            // The member has declined, usually because a write has arrived there in the meantime.
            (Some(_), _) => {
                self.checks.asking = None;
                self.store.cancel_scan(ScanPurpose::Asking);
                self.schedule_check(now, HURRY_FACTOR);
            }
            (None, theirs) => {
                let answering = self.checks.answering.as_ref();
                let answering = answering.filter(|it| is_expected(&it.member, it.id));
                if let Some(ours) = answering.and_then(|it| it.sums.as_ref())
                    && theirs.len() == BUCKETS
                {
                    let buckets = (0..BUCKETS).filter(|&bucket| ours[bucket] != theirs[bucket]);
                    self.start_mutual_repair(now, from, buckets.collect());
                }
            }
        }
    }

    /// Does one step of each scan that can continue, and sends the results of those that end.
    pub(super) fn continue_checks(&mut self, now: Now) {
        self.checks.uncompared_since.get_or_insert(now.steady_ms);
        if self.checks.is_answering()
            && let Some(sums) = self.store.continue_scan(ScanPurpose::Answering)
            && let Some(answering) = self.checks.answering.take()
        {
            let digests = Digests { id: answering.id, sums: vec![total(&sums)] };
            self.send_digests(&answering.member, &digests, answering.via);
            self.checks.answering = Some(Answering { sums: Some(sums), ..answering });
        }
        if let Some(theirs) = self.checks.asking.as_ref().and_then(|asking| asking.theirs)
            && let Some(sums) = self.store.continue_scan(ScanPurpose::Asking)
            && let Some(Asking { member, id, .. }) = self.checks.asking.take()
        {
            self.checks.completed += 1;
            self.checks.uncompared_since = Some(now.steady_ms);
            if total(&sums) != theirs {
                self.send_digests(&member, &Digests { id, sums }, Transport::Stream);
            }
        }
    }
}
