//! Fetches missing writes from another member, batch by batch.
//!
//! This node sends its version vector, and the member replies with batches of the writes that the vector lacks. The
//! last batch contains the vector that this node may adopt. A node runs one fetch at a time.
//!
//! The last batch also contains the member's [floor](crate::floor). If our vector is below that floor, we may hold keys
//! whose deletes we will never receive. The fetch then has a second round:
//!
//! 1. We fetch the list of the member's [current writes](crate::current_writes), and note the local writes that are
//!    missing from that list.
//! 2. We fetch the writes since the first round. Some of them may have superseded a missing write, and readers must
//!    not see such a key vanish in between.
//! 3. We drop the missing writes, and adopt the vector.
//!
//! The list accounts for every delete of the first round. So one list is enough, however fast the floor rises.
//!
//! If a batch shows an unknown [ledger](crate::ledger), we fetch its new entries before anything else. They count as a
//! part of the member's floor, and we adopt them together with the vector.

use super::{REPLY_TIMEOUT_MS, Replica};
use crate::floor::Floor;
use crate::ledger::Ledger;
use crate::log::RowId;
use crate::origin::{Dot, OriginId, OriginIndex};
use crate::recency::OVERDUE_AFTER_MS;
use crate::store::{Now, VALUE_LEN_MAX};
use crate::vector::VersionVector;
use crate::wire::{
    self, Batch, BatchRequest, CurrentWrites, HandoffRole, LedgerPage, Record, WireError,
};

/// Pause before the next fetch after the store was full.
const FULL_PAUSE_MS: u64 = 10_000;
/// The next fetch repeats the writes that did not fit. So the pause lasts at least one millisecond for this many bytes.
const REFUSED_BYTES_PER_MS: u64 = 4_000;
/// Time for which statuses are sent more often after a fetch. It is long enough for the fetched writes to become
/// overdue, so that members which also lack them will fetch them.
const BUSY_AFTER_FETCH_MS: u64 = OVERDUE_AFTER_MS + 500;
/// Silence after which a leaving member has probably exited, in milliseconds. Such a member sends ten statuses a second.
const EXITED_AFTER_MS: u64 = 1_000;

/// Maximum number of writes that one call compares with a list of current writes, which takes about a millisecond.
/// `DROPPED_MAX` limits the writes that one call drops in the same way.
const COMPARED_MAX: usize = 10_000;
const DROPPED_MAX: usize = 1_000;
/// Maximum number of records that one call merges, which takes a few milliseconds.
const MERGED_MAX: usize = 1_000;

/// Progress of a fetch.
#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) from: Box<[u8]>,
    want: BatchRequest,
    stage: Stage,
    /// Checksum of the member's ledger, if that was unknown here.
    ledger: Option<u64>,
    /// The entries of that ledger that have arrived.
    retired: VersionVector,
    /// True if we lack writes of those entries, and have not requested the list of current writes since.
    lacks_retired: bool,
    /// The member's floor in the last batch that found our store empty. The deletes below that floor came before every
    /// key that we hold, so they need no list.
    floor_when_empty: Option<VersionVector>,
    /// The result of the first round, once the fetch has begun a second round.
    first_round: Option<FirstRound>,
    /// The tombstones that the member had dropped before we could receive them.
    missed: Floor,
    /// Local writes that are missing from the member's list of current writes. They are dropped at the end of the
    /// fetch.
    missing: Vec<(RowId, Dot)>,
    /// The member's version vector, as far as its list has shown it, for the origins that we know.
    listed: VersionVector,
    /// The list of current writes that is being compared with the store, if any.
    list: Option<ListComparison>,
    /// Records of the last batch that are still to be merged.
    records: Vec<Record>,
    /// Cover and floor from the last batch of a round, while `records` and `missing` are being processed.
    end: Option<(Vec<(OriginIndex, u64)>, Floor)>,
    /// True if a stream carried the last request.
    is_by_stream: bool,
    /// True if another member may take over when the first request stalls.
    is_replaceable: bool,
    /// The member that takes over in that case, because it has offered missing writes in the meantime.
    fallback: Option<Box<[u8]>>,
    /// True if the member was leaving when the fetch began.
    is_handoff: bool,
    /// Greatest size of the store in bytes at which a record was skipped for lack of room. `None` if all have fitted.
    full_at: Option<usize>,
    /// Total length of the skipped keys and values in bytes.
    refused_len: usize,
    retry_at: u64,
}

/// The member's cover and ledger at the end of the first round. Together they form the member's version vector.
///
/// We must adopt both together. With the cover alone, our vector could include a delete but not the deleted write of a
/// retired writer. We would then accept that write from a member that has missed the delete.
#[derive(Debug)]
struct FirstRound {
    cover: Vec<(OriginIndex, u64)>,
    ledger: Option<u64>,
    retired: VersionVector,
}

/// Comparison of a list of current writes with this store, a part at a time.
#[derive(Debug)]
struct ListComparison {
    left: CurrentWrites,
    /// Index of the range of `left` to compare next. The comparison resumes after the write number `after`.
    run: usize,
    after: u64,
}

impl Fetch {
    /// Returns whether the fetch has local work to do before it sends its next request or ends.
    pub(super) const fn is_busy(&self) -> bool {
        self.list.is_some() || self.end.is_some() || !self.records.is_empty()
    }

    /// Returns whether the fetch holds indexes of origins, which must therefore not be freed.
    pub(super) const fn refers_to_origins(&self) -> bool {
        self.is_busy() || self.first_round.is_some()
    }

    /// Returns whether the fetch may drop local writes, or has dropped some without having raised the floor yet.
    pub(super) const fn has_missing_writes(&self) -> bool {
        self.first_round.is_some()
    }

    /// Returns whether we had a write when the present round began.
    fn had_write(&self, origin: OriginId, number: u64, ledger: &Ledger) -> bool {
        self.want.have.get(origin).max(ledger.get(origin)) >= number
    }

    /// Notes the tombstones that the member has dropped before we had them. Returns whether there may be any.
    fn note_missed(&mut self, floor: &Floor, ledger: &Ledger) -> bool {
        let writes: VersionVector = floor
            .writes
            .iter()
            .filter(|&(origin, number)| !self.had_write(origin, number, ledger))
            .collect();
        let has_missed = self.lacks_retired || !writes.is_empty();
        if has_missed {
            self.missed.join(&Floor { writes, ..*floor });
        }
        has_missed
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Fetches the member's ledger, from the given origin on.
    Ledger(OriginId),
    /// Fetches the member's list of current writes, starting after the given write.
    CurrentWrites(OriginId, u64),
    /// Fetches the writes that this node lacks.
    Batches,
}

impl Replica {
    /// Ends the pause of a full store once the store has room for a value of the maximum length.
    pub(super) const fn resume_fetching_if_room(&mut self) {
        if self.store.counted_bytes() < self.resume_below {
            (self.full_until, self.resume_below) = (0, 0);
        }
    }

    /// Ends a fetch that has skipped writes. The store must not adopt the member's vector, or it would never ask for
    /// those writes again.
    fn pause_fetching(&mut self, now: Now, full_at: usize, refused_len: usize) {
        self.full_until =
            now.steady_ms + FULL_PAUSE_MS.max(refused_len as u64 / REFUSED_BYTES_PER_MS);
        self.resume_below = full_at.saturating_sub(VALUE_LEN_MAX);
        self.finish_initial_sync();
    }

    /// Starts to fetch the writes that a member has and this node lacks. Returns `false` if no fetch can start now.
    pub(super) fn start_fetch(&mut self, now: Now, from: &[u8]) -> bool {
        // After a partition, the sender may not be a member here yet, so we cannot send it a request. We will request
        // its status when it becomes a member.
        let is_member = self.peers.contains_key(from);
        if !is_member || now.steady_ms < self.full_until {
            return false;
        }
        // An offer by stream does not count, because statuses in a stream may wait behind a batch. Two live members could
        // then replace each other again and again.
        let is_abandoned = !self.by_stream && self.has_source_exited(now);
        // A member's reply may be queued behind a long backlog of other messages, which must not hold up the writes of
        // everybody else. We switch only once, because the cause may also be our own link.
        if let Some(fetch) = self.fetch.as_mut().filter(|_| !is_abandoned) {
            if !fetch.is_replaceable || *fetch.from == *from {
                return false;
            }
            if now.steady_ms < self.fetch_timer.stalls_at() {
                fetch.fallback = Some(from.into());
                return false;
            }
        }
        let origins = &self.store.origins;
        let theirs = self.peers[from].ledger;
        // A member with another ledger may not recognize ours, and would send all items of retired writers again.
        let have = if theirs == origins.ledger.checksum() {
            origins.short_vector()
        } else {
            origins.held_vector()
        };
        let ledger =
            if origins.ledger.includes(theirs) { theirs } else { origins.ledger.checksum() };
        let out_of_order = self.store.out_of_order_sum();
        let want = BatchRequest { ledger, out_of_order, have, ..BatchRequest::default() };
        self.fetch = Some(Fetch {
            from: from.into(),
            want,
            stage: Stage::Batches,
            ledger: None,
            retired: VersionVector::default(),
            lacks_retired: false,
            floor_when_empty: None,
            first_round: None,
            missed: Floor::default(),
            missing: Vec::new(),
            listed: VersionVector::default(),
            list: None,
            records: Vec::new(),
            end: None,
            is_by_stream: false,
            is_replaceable: self.fetch.is_none() && !self.is_loading(),
            fallback: None,
            is_handoff: self.peers[from].role == Some(HandoffRole::Leaving),
            full_at: None,
            refused_len: 0,
            retry_at: 0,
        });
        self.send_next_request(now);
        true
    }

    /// Returns whether the fetch waits for a leaving member that has fallen silent.
    ///
    /// A member may exit as soon as it has an heir. The other leaving members must not wait for the fetch's timeout.
    fn has_source_exited(&self, now: Now) -> bool {
        let waiting = self.fetch.as_ref().filter(|fetch| fetch.is_handoff && !fetch.is_busy());
        let source = waiting.and_then(|fetch| self.peers.get(&fetch.from));
        source.is_some_and(|peer| now.steady_ms >= peer.status_at + EXITED_AFTER_MS)
    }

    /// Sends the request of the fetch's present stage, with a new request number.
    ///
    /// The number identifies duplicate replies. Without it, one duplicate would double the requests for all later
    /// batches.
    fn send_next_request(&mut self, now: Now) {
        self.exchanges += 1;
        self.fetch_timer.on_request(now.steady_ms);
        self.fetch.iter_mut().for_each(|fetch| fetch.want.exchange = self.exchanges);
        self.send_request(now);
    }

    fn send_request(&mut self, now: Now) {
        let (Some(fetch), own) = (&self.fetch, &self.store.own().name) else { return };
        let question = match fetch.stage {
            Stage::Ledger(first) => wire::encode_ledger_request(own, first, fetch.want.ledger),
            Stage::CurrentWrites(origin, number) => {
                wire::encode_current_writes_request(own, (origin, number))
            }
            Stage::Batches => wire::encode_batch_request(own, &fetch.want),
        };
        let to = fetch.from.clone();
        let is_by_stream = self.send(&to, question);
        if let Some(fetch) = &mut self.fetch {
            fetch.is_by_stream = is_by_stream;
            let timeout_ms =
                if is_by_stream { self.fetch_timer.stream_timeout_ms() } else { REPLY_TIMEOUT_MS };
            fetch.retry_at = now.steady_ms + timeout_ms;
        }
    }

    /// Returns the time at which a fetch repeats its request or turns to another member, on the steady clock.
    pub(super) fn fetch_deadline(&self) -> u64 {
        match &self.fetch {
            Some(fetch) if fetch.fallback.is_some() => {
                fetch.retry_at.min(self.fetch_timer.stalls_at())
            }
            Some(fetch) => fetch.retry_at,
            None => u64::MAX,
        }
    }

    pub(super) fn check_fetch_deadline(&mut self, now: Now) {
        if now.steady_ms >= self.fetch_timer.stalls_at()
            && let Some(fallback) = self.fetch.as_mut().and_then(|fetch| fetch.fallback.take())
        {
            self.start_fetch(now, &fallback);
        }
        if self.fetch.as_ref().is_some_and(|fetch| fetch.retry_at <= now.steady_ms) {
            self.retry_request(now);
        }
    }

    fn retry_request(&mut self, now: Now) {
        if self.fetch.take_if(|fetch| fetch.is_by_stream).is_some() {
            self.fetch_timer.on_wait_ended(now.steady_ms);
        } else {
            self.by_stream = true;
            self.send_request(now);
            self.by_stream = false;
        }
    }

    pub(super) fn on_ledger_page(&mut self, now: Now, from: &[u8], page: &LedgerPage) {
        let is_expected =
            |fetch: &mut Fetch| *fetch.from == *from && fetch.stage == Stage::Ledger(page.first);
        let Some(mut fetch) = self.fetch.take_if(is_expected) else { return };
        // If the member's ledger has changed, the earlier pages are outdated. A later status starts a new fetch.
        if fetch.ledger != Some(page.ledger)
            || fetch.retired.len() + page.entries.len() > Ledger::MAX
        {
            return;
        }
        let ledger = &self.store.origins.ledger;
        fetch.lacks_retired |=
            !page.entries.iter().all(|(origin, number)| fetch.had_write(origin, number, ledger));
        fetch.retired.join(&page.entries);
        fetch.stage = match page.entries.iter().last() {
            _ if page.is_last => Stage::Batches,
            Some((last, _)) if last > page.first => Stage::Ledger(last),
            _ => return,
        };
        self.fetch = Some(fetch);
        self.send_next_request(now);
    }

    pub(super) fn on_batch(&mut self, now: Now, from: &[u8], batch: Batch) {
        let is_expected = |fetch: &mut Fetch| {
            let is_it = *fetch.from == *from && fetch.want.exchange == batch.exchange;
            is_it && fetch.stage == Stage::Batches && !fetch.is_busy()
        };
        let Some(mut fetch) = self.fetch.take_if(is_expected) else {
            // A reply to an earlier fetch may have an outdated vector, but its records are valid.
            self.store.merge_records(batch.records);
            return;
        };
        self.fetch_timer.on_wait_ended(now.steady_ms);
        (fetch.is_replaceable, fetch.fallback) = (false, None);
        let ledger = &self.store.origins.ledger;
        if !ledger.includes(batch.ledger) && fetch.ledger != Some(batch.ledger) {
            fetch.ledger = Some(batch.ledger);
            fetch.retired = VersionVector::default();
            // The new ledger may stand for any number of further deletes.
            fetch.floor_when_empty = None;
            fetch.stage = Stage::Ledger(OriginId(0));
            self.fetch = Some(fetch);
            self.send_next_request(now);
            return;
        }
        if self.store.table.len() == 0 {
            fetch.floor_when_empty = Some(batch.floor.writes.clone());
        }
        fetch.want.sent = batch.sent;
        fetch.end = batch.cover.map(|cover| (cover, batch.floor));
        fetch.records = batch.records;
        self.merge_records(now, fetch);
    }

    /// Merges some records of a batch, and continues with the next step when none are left.
    fn merge_records(&mut self, now: Now, mut fetch: Fetch) {
        let rest = fetch.records.len().saturating_sub(MERGED_MAX);
        let records = fetch.records.split_off(rest);
        // A full store keeps fetching, because the deletes that make room may come after the writes that need the room.
        let refused_len = self.store.merge_records(records);
        if refused_len > 0 {
            fetch.refused_len += refused_len;
            fetch.full_at = fetch.full_at.max(Some(self.store.counted_bytes()));
        }
        let is_over = rest == 0 && fetch.end.is_none();
        self.fetch = Some(fetch);
        if is_over {
            self.send_next_request(now);
        } else if rest == 0 {
            self.continue_fetch(now);
        }
    }

    pub(super) fn on_current_writes(
        &mut self,
        now: Now,
        from: &[u8],
        left: CurrentWrites,
    ) -> Result<(), WireError> {
        let fetch = self.fetch.as_mut().filter(|fetch| *fetch.from == *from && !fetch.is_busy());
        let Some((Stage::CurrentWrites(origin, number), fetch)) =
            fetch.map(|fetch| (fetch.stage, fetch))
        else {
            return Ok(());
        };
        if !left.is_ascending_from((origin, number)) {
            // The fetch continues, because the message may be a second copy of the previous list.
            return Err(WireError::Impossible("list"));
        }
        for run in left.runs.iter().filter(|run| self.store.origins.find(run.origin).is_some()) {
            if run.after <= fetch.listed.get(run.origin) {
                fetch.listed.raise(run.origin, run.last);
            }
        }
        fetch.list = Some(ListComparison { left, run: 0, after: 0 });
        self.continue_fetch(now);
        Ok(())
    }

    /// Does a bounded amount of the fetch's local work: merging records, comparing a list, or dropping writes.
    pub(super) fn continue_fetch(&mut self, now: Now) {
        let Some(mut fetch) = self.fetch.take_if(|fetch| fetch.is_busy()) else { return };
        // No request is pending.
        fetch.retry_at = u64::MAX;
        if !fetch.records.is_empty() {
            self.merge_records(now, fetch);
            return;
        }
        if let Some(list) = &mut fetch.list {
            let mut room = COMPARED_MAX;
            while room > 0
                && let Some(run) = list.left.runs.get(list.run)
            {
                let held = self.store.logged_writes(run, list.after, room);
                room -= held.len();
                if let Some(&(_, Dot { number, .. })) = held.last().filter(|_| room == 0) {
                    list.after = number;
                } else {
                    (list.run, list.after, room) = (list.run + 1, 0, room.saturating_sub(1));
                }
                fetch.missing.extend(self.store.missing_from(run, held));
            }
            if list.run == list.left.runs.len() {
                let next = list.left.next;
                fetch.stage = next.map_or(Stage::Batches, |(origin, number)| {
                    Stage::CurrentWrites(origin, number)
                });
                fetch.list = None;
                self.fetch = Some(fetch);
                self.send_next_request(now);
                return;
            }
        } else if let Some((cover, floor)) = fetch.end.take() {
            if fetch.first_round.is_none()
                && fetch.note_missed(&floor, &self.store.origins.ledger)
                && !fetch.floor_when_empty.as_ref().is_some_and(|then| then.covers(&floor.writes))
            {
                self.begin_second_round(now, fetch, cover);
                return;
            }
            let rest = fetch.missing.len().saturating_sub(DROPPED_MAX);
            self.store.drop_missing(&fetch.missing.split_off(rest), &fetch.listed, &floor);
            if rest == 0 {
                self.finish_fetch(now, fetch, cover, &floor);
                return;
            }
            fetch.end = Some((cover, floor));
        }
        self.fetch = Some(fetch);
    }

    fn begin_second_round(&mut self, now: Now, mut fetch: Fetch, cover: Vec<(OriginIndex, u64)>) {
        // The member takes the vector in a request as an acknowledgement, so it must not include a skipped write.
        if fetch.full_at.is_none() {
            for &(writer, number) in &cover {
                fetch.want.have.raise(self.store.origins.get(writer).id, number);
            }
        }
        fetch.want.sent = VersionVector::default();
        fetch.first_round =
            Some(FirstRound { cover, ledger: fetch.ledger, retired: fetch.retired.clone() });
        fetch.lacks_retired = false;
        fetch.stage = Stage::CurrentWrites(OriginId(0), 0);
        self.fetch = Some(fetch);
        self.send_next_request(now);
    }

    /// Adopts the member's vector and ledger, as far as the fetch has brought their writes.
    fn finish_fetch(
        &mut self,
        now: Now,
        mut fetch: Fetch,
        mut cover: Vec<(OriginIndex, u64)>,
        floor: &Floor,
    ) {
        if let Some(full_at) = fetch.full_at {
            self.pause_fetching(now, full_at, fetch.refused_len);
            return;
        }
        if let Some(first) = fetch.first_round.take() {
            // If the member has even dropped tombstones of the second round, the list may not account for them. We
            // then adopt only the first round, and the next fetch deals with the rest.
            if fetch.note_missed(floor, &self.store.origins.ledger) {
                (fetch.ledger, fetch.retired) = (first.ledger, first.retired);
                fetch.is_handoff = false;
                cover.clear();
            }
            cover.extend(first.cover);
            fetch.missed.expired_until_ms = floor.expired_until_ms;
        }
        self.store.complete(&cover, &fetch.missed);
        if let Some(ledger) = fetch.ledger
            && !cover.is_empty()
            && self.store.retire(&fetch.retired)
        {
            self.store.origins.ledger.note_included(ledger);
            self.on_ledger_adopted();
        }
        self.fetch_timer.on_caught_up();
        self.forget_source(&fetch.from);
        if let Some(peer) = self.peers.get_mut(&fetch.from) {
            peer.is_inherited |= fetch.is_handoff;
        }
        for &(writer, _) in &cover {
            self.store.origins.get_mut(writer).recency.on_fetched();
            // Other members may also lack these writes, or may have newer ones, so we exchange statuses sooner.
            self.busy_until = now.steady_ms + BUSY_AFTER_FETCH_MS;
            self.hasten_status();
        }
    }
}
