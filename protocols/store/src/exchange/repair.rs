//! Repairs the buckets of keys in which a [self-check](super::check) has found a difference.
//!
//! A digest does not say which member is right. So each member requests the other's items in those buckets, page by
//! page, and merges them by their timestamps. A key that only one member has is copied to the other member, because
//! absence alone must never delete a key. All messages of a repair travel over streams.

use super::fetch::Fetch;
use super::pace::TIMEOUT_MAX_MS;
use super::{Replica, Transport};
use crate::store::Now;
use crate::wire::{self, BucketSet, RepairPage, RepairRequest};

/// Size in bytes at which a page is full.
const PAGE_LEN: usize = 32 << 10;
/// Minimum pause after a page in milliseconds. It limits a repair to about one megabyte per second.
const PAUSE_MIN_MS: u64 = 30;
/// Bytes of a page for which the pause lasts one millisecond, if large values have made the page longer.
const BYTES_PER_MS: u64 = 1_000;

/// Progress of the repair from one member. A member runs one repair at a time.
#[derive(Debug)]
pub(super) struct Repair {
    from: Box<[u8]>,
    request: RepairRequest,
    /// Time at which the pending request was sent, on the steady clock. `None` during the pause after a page.
    requested_at: Option<u64>,
    /// End of the pause, or of the wait for the page.
    pub(super) deadline: u64,
}

impl Replica {
    /// Returns the number of keys that the self-check has repaired since the last call, once a repair has ended.
    pub fn take_repairs(&mut self) -> Option<u64> {
        let new = self.store.repairs() - self.reported_repairs;
        (new > 0 && self.repair.is_none()).then(|| {
            self.reported_repairs += new;
            new
        })
    }

    /// Starts to repair buckets from a member, and asks that member to repair the same buckets from this store.
    pub(super) fn start_mutual_repair(&mut self, now: Now, from: &[u8], buckets: BucketSet) {
        self.start_repair(now, from, RepairRequest { buckets, first_row: 0, is_mutual: true });
    }

    fn start_repair(&mut self, now: Now, from: &[u8], request: RepairRequest) {
        // If another repair is running, a later check finds this difference again.
        if self.repair.is_none() {
            let deadline = now.steady_ms;
            self.repair = Some(Repair { from: from.into(), request, requested_at: None, deadline });
        }
    }

    /// Requests the next page when the pause is over, and gives up a member that has gone or does not reply.
    pub(super) fn check_repair_deadline(&mut self, now: Now) {
        let is_due = |repair: &Repair| repair.deadline <= now.steady_ms;
        self.repair.take_if(|repair| {
            !self.peers.contains_key(&repair.from)
                || repair.requested_at.is_some() && is_due(repair)
        });
        let Some(repair) = self.repair.as_mut().filter(|repair| is_due(repair)) else { return };
        repair.requested_at = Some(now.steady_ms);
        repair.deadline = now.steady_ms + TIMEOUT_MAX_MS;
        let to = repair.from.clone();
        let message = wire::encode_repair_request(&self.store.own().name, &repair.request);
        self.send(&to, message, Transport::Stream);
    }

    pub(super) fn on_repair_request(&mut self, now: Now, from: &[u8], request: RepairRequest) {
        if !self.peers.contains_key(from) {
            return;
        }
        let is_wanted = |bucket| request.buckets.contains(bucket);
        let (records, next_row) = self.store.repair_page(is_wanted, request.first_row, PAGE_LEN);
        let page =
            wire::encode_repair_page(request.first_row, &records, next_row, &self.store.origins);
        self.send(from, page, Transport::Stream);
        if request.is_mutual {
            self.start_repair(
                now,
                from,
                RepairRequest { first_row: 0, is_mutual: false, ..request },
            );
        }
    }

    pub(super) fn on_repair_page(&mut self, now: Now, from: &[u8], page: RepairPage) {
        let is_expected = |repair: &mut Repair| {
            *repair.from == *from && repair.request.first_row == page.first_row
        };
        let Some(mut repair) = self.repair.take_if(is_expected) else { return };
        // If the member has fallen behind our deletes since the check, its items could revive deleted keys. The same
        // holds while a fetch drops keys whose deletes it has not recorded yet. A later check starts again.
        if !self.store.has_floor_below(&page.vector, page.ledger)
            || self.fetch.as_ref().is_some_and(Fetch::has_missing_writes)
        {
            return;
        }
        let repairs_before = self.store.repairs();
        for (key, item) in page.records {
            self.store.repair(&key, item);
        }
        if self.store.repairs() > repairs_before {
            self.hurry_checks(now);
        }
        let Some(first_row) = page.next_row.filter(|&next| next > page.first_row) else { return };
        // On a slow link, the pause is as long as the wait for the page. A repair then takes half of the link at most.
        let waited_ms = repair.requested_at.take().map_or(0, |at| now.steady_ms - at);
        repair.deadline =
            now.steady_ms + PAUSE_MIN_MS.max(waited_ms).max(page.len as u64 / BYTES_PER_MS);
        repair.request = RepairRequest { first_row, is_mutual: false, ..repair.request };
        self.repair = Some(repair);
    }
}
