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
//! part of the member's floor, and we [adopt them together](crate::coverage) with the vector.

use super::{REPLY_TIMEOUT_MS, Replica, Transport};
use crate::coverage::{Coverage, FetchedLedger};
use crate::floor::Floor;
use crate::ledger::Ledger;
use crate::log::RowId;
use crate::origin::{Dot, OriginId, OriginIndex};
use crate::recency::OVERDUE_AFTER_MS;
use crate::store::{Now, Store, VALUE_LEN_MAX};
use crate::vector::VersionVector;
use crate::wire::{
    self, Batch, BatchRequest, CurrentWrites, HandoffRole, LedgerPage, Record, WireError,
    WritesBeyondGaps,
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
    /// The entries of the member's ledger that have arrived, if that ledger was unknown here.
    ledger: Option<FetchedLedger>,
    /// True if we lack writes of those entries, and have not requested the list of current writes since.
    lacks_retired: bool,
    /// The member's floor in the last batch that found our store empty. The deletes below that floor came before every
    /// key that we hold, so they need no list.
    floor_when_empty: Option<VersionVector>,
    second_round: Option<SecondRound>,
    /// The transport of the last request.
    sent_via: Transport,
    /// True if another member may take over when the first request stalls.
    is_replaceable: bool,
    /// True if the store was loading when the fetch began.
    is_initial: bool,
    /// The member that takes over in that case, because it has offered missing writes in the meantime.
    fallback: Option<Box<[u8]>>,
    /// True if the member was leaving when the fetch began.
    is_handoff: bool,
    /// Greatest size of the store in bytes at which a record was skipped for lack of room. `None` if all have fitted.
    full_at: Option<usize>,
    /// Number of the skipped records.
    refused_count: u64,
    /// Total length of the skipped keys and values in bytes.
    refused_len: usize,
    retry_at: u64,
}

/// The reply for which a fetch waits, or the local work that the fetch does in small steps.
#[derive(Debug)]
enum Stage {
    /// Waits for a batch of the writes that this node lacks.
    AwaitingBatch,
    /// Waits for the page of the member's ledger that begins with the origin `first`.
    AwaitingLedger { first: OriginId },
    /// Waits for the part of the member's list of current writes that follows the write `after`.
    AwaitingList { after: (OriginId, u64) },
    /// Merges the records of a batch. Only the last batch of a round has an `end`.
    Merging { records: Vec<Record>, end: Option<RoundEnd> },
    /// Compares a part of the list with the store.
    Comparing(ListComparison),
    /// Drops the local writes that were missing from the list, and then ends the round.
    Ending(RoundEnd),
}

/// The cover, the member's writes beyond gaps, and the member's floor in the last batch of a round.
#[derive(Debug)]
struct RoundEnd {
    cover: Vec<(OriginIndex, u64)>,
    beyond_gaps: Vec<WritesBeyondGaps>,
    floor: Floor,
}

/// State of the round that follows when the first round has missed tombstones.
#[derive(Debug)]
struct SecondRound {
    /// The result of the first round, which the store may adopt once it has dropped the missing writes.
    first: Coverage,
    /// Local writes that are missing from the member's list of current writes.
    missing: Vec<(RowId, Dot)>,
    /// The member's version vector, as far as its list has shown it, for the origins that we know.
    listed: VersionVector,
}

/// Comparison of a list of current writes with this store, a part at a time.
#[derive(Debug)]
struct ListComparison {
    left: CurrentWrites,
    /// Index of the range of `left` to compare next. The comparison resumes after the write number `after`.
    run: usize,
    after: u64,
}

impl ListComparison {
    /// Compares the next writes, and notes those that the list omits. Returns whether the list has ended.
    fn compare_next(&mut self, store: &Store, missing: &mut Vec<(RowId, Dot)>) -> bool {
        let mut room = COMPARED_MAX;
        while room > 0
            && let Some(run) = self.left.runs.get(self.run)
        {
            let held = store.logged_writes(run, self.after, room);
            room -= held.len();
            if let Some(&(_, Dot { number, .. })) = held.last().filter(|_| room == 0) {
                self.after = number;
            } else {
                (self.run, self.after, room) = (self.run + 1, 0, room.saturating_sub(1));
            }
            missing.extend(store.missing_from(run, held));
        }
        self.run == self.left.runs.len()
    }
}

impl Fetch {
    /// Returns whether the fetch has local work to do before it sends its next request or ends.
    pub(super) const fn is_busy(&self) -> bool {
        matches!(self.stage, Stage::Merging { .. } | Stage::Comparing(_) | Stage::Ending(_))
    }

    /// Returns whether the fetch holds indexes of origins, which must therefore not be freed.
    pub(super) const fn refers_to_origins(&self) -> bool {
        self.is_busy() || self.second_round.is_some()
    }

    /// Returns whether the fetch may drop local writes, or has dropped some without having raised the floor yet.
    pub(super) const fn has_missing_writes(&self) -> bool {
        self.second_round.is_some()
    }

    /// Returns whether we had a write when the present round began.
    fn had_write(&self, origin: OriginId, number: u64, ledger: &Ledger) -> bool {
        self.want.have.get(origin).max(ledger.get(origin)) >= number
    }

    /// Returns the part of the member's floor whose tombstones we may not have had. `None` if there is no such part.
    fn find_missed(&self, floor: &Floor, ledger: &Ledger) -> Option<Floor> {
        let writes: VersionVector = floor
            .writes
            .iter()
            .filter(|&(origin, number)| !self.had_write(origin, number, ledger))
            .collect();
        (self.lacks_retired || !writes.is_empty()).then_some(Floor { writes, ..*floor })
    }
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
    fn pause_fetching(&mut self, now: Now, from: &[u8], full_at: usize, refused_len: usize) {
        self.full_until =
            now.steady_ms + FULL_PAUSE_MS.max(refused_len as u64 / REFUSED_BYTES_PER_MS);
        self.resume_below = full_at.saturating_sub(VALUE_LEN_MAX);
        self.finish_report(from);
        self.finish_initial_sync();
    }

    /// Starts to fetch the writes that a member has and this node lacks. Returns `false` if no fetch can start now.
    pub(super) fn start_fetch(&mut self, now: Now, from: &[u8], via: Transport) -> bool {
        // After a partition, the sender may not be a member here yet, so we cannot send it a request. We will request
        // its status when it becomes a member.
        let is_member = self.peers.contains_key(from);
        if !is_member || now.steady_ms < self.full_until {
            return false;
        }
        // An offer by stream does not count, because statuses in a stream may wait behind a batch. Two live members could
        // then replace each other again and again.
        let is_abandoned = via == Transport::Datagram && self.has_source_exited(now);
        // A member's reply may be queued behind a long backlog of other messages, which must not hold up the writes of
        // everybody else. We switch only once, because the cause may also be our own link.
        if let Some(fetch) = self.fetch.as_mut().filter(|_| !is_abandoned) {
            // The first batch of a load is full, so it may be slow without any fault. A load leaves only a member that
            // has never replied, which can probably reach this node without being reachable itself.
            let has_replied = self.peers.get(&fetch.from).is_some_and(|peer| peer.has_replied);
            if !fetch.is_replaceable || *fetch.from == *from || fetch.is_initial && has_replied {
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
        let fetch = Fetch {
            from: from.into(),
            want,
            stage: Stage::AwaitingBatch,
            ledger: None,
            lacks_retired: false,
            floor_when_empty: None,
            second_round: None,
            sent_via: via,
            is_replaceable: self.fetch.is_none(),
            is_initial: self.is_loading(),
            fallback: None,
            is_handoff: self.peers[from].role == Some(HandoffRole::Leaving),
            full_at: None,
            refused_count: 0,
            refused_len: 0,
            retry_at: 0,
        };
        self.send_next_request(now, fetch, via);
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
    fn send_next_request(&mut self, now: Now, mut fetch: Fetch, via: Transport) {
        self.exchanges += 1;
        self.fetch_timer.on_request(now.steady_ms);
        fetch.want.exchange = self.exchanges;
        self.send_request(now, fetch, via);
    }

    fn send_request(&mut self, now: Now, mut fetch: Fetch, via: Transport) {
        let own = &self.store.own().name;
        let request = match fetch.stage {
            Stage::AwaitingLedger { first } => {
                wire::encode_ledger_request(own, first, fetch.want.ledger)
            }
            Stage::AwaitingList { after } => wire::encode_current_writes_request(own, after),
            _ => wire::encode_batch_request(own, &fetch.want),
        };
        fetch.sent_via = self.send(&fetch.from, request, via);
        let timeout_ms = match fetch.sent_via {
            Transport::Datagram => REPLY_TIMEOUT_MS,
            Transport::Stream => self.fetch_timer.stream_timeout_ms(),
        };
        fetch.retry_at = now.steady_ms + timeout_ms;
        self.fetch = Some(fetch);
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
            self.start_fetch(now, &fallback, Transport::Datagram);
        }
        if let Some(fetch) = self.fetch.take_if(|fetch| fetch.retry_at <= now.steady_ms) {
            match fetch.sent_via {
                Transport::Datagram => self.send_request(now, fetch, Transport::Stream),
                // A stream loses nothing, so the fetch ends here. A later status starts a new fetch.
                Transport::Stream => {
                    self.fetch_timer.on_wait_ended(now.steady_ms);
                    self.stalled_source = Some(fetch.from);
                }
            }
        }
    }

    pub(super) fn on_ledger_page(
        &mut self,
        now: Now,
        from: &[u8],
        page: &LedgerPage,
        via: Transport,
    ) {
        let is_expected = |fetch: &mut Fetch| {
            *fetch.from == *from
                && matches!(fetch.stage, Stage::AwaitingLedger { first } if first == page.first)
        };
        let Some(mut fetch) = self.fetch.take_if(is_expected) else { return };
        // If the member's ledger has changed, the earlier pages are outdated. A later status starts a new fetch.
        let Some(theirs) = fetch.ledger.as_mut().filter(|theirs| {
            theirs.checksum == page.ledger
                && theirs.entries.len() + page.entries.len() <= Ledger::MAX
        }) else {
            return;
        };
        theirs.entries.join(&page.entries);
        let ledger = &self.store.origins.ledger;
        fetch.lacks_retired |=
            !page.entries.iter().all(|(origin, number)| fetch.had_write(origin, number, ledger));
        fetch.stage = match page.entries.iter().last() {
            _ if page.is_last => Stage::AwaitingBatch,
            Some((last, _)) if last > page.first => Stage::AwaitingLedger { first: last },
            _ => return,
        };
        self.send_next_request(now, fetch, via);
    }

    pub(super) fn on_batch(&mut self, now: Now, from: &[u8], batch: Batch, via: Transport) {
        self.stalled_source.take_if(|_| via == Transport::Stream);
        let is_expected = |fetch: &mut Fetch| {
            let is_it = *fetch.from == *from && fetch.want.exchange == batch.exchange;
            is_it && matches!(fetch.stage, Stage::AwaitingBatch)
        };
        let Some(mut fetch) = self.fetch.take_if(is_expected) else {
            // A reply to an earlier fetch may have an outdated vector, but its records are valid.
            self.store.merge_records(batch.records);
            return;
        };
        self.fetch_timer.on_wait_ended(now.steady_ms);
        (fetch.is_replaceable, fetch.fallback) = (false, None);
        let checksum = batch.ledger;
        let is_fetched = fetch.ledger.as_ref().is_some_and(|theirs| theirs.checksum == checksum);
        if !self.store.origins.ledger.includes(checksum) && !is_fetched {
            fetch.ledger = Some(FetchedLedger { checksum, entries: VersionVector::default() });
            // The new ledger may stand for any number of further deletes.
            fetch.floor_when_empty = None;
            fetch.stage = Stage::AwaitingLedger { first: OriginId(0) };
            return self.send_next_request(now, fetch, via);
        }
        if self.store.table.len() == 0 {
            fetch.floor_when_empty = Some(batch.floor.writes.clone());
        }
        fetch.want.sent = batch.sent;
        let (beyond_gaps, floor) = (batch.beyond_gaps, batch.floor);
        let end = batch.cover.map(|cover| RoundEnd { cover, beyond_gaps, floor });
        fetch.stage = Stage::Merging { records: batch.records, end };
        self.fetch = Some(fetch);
        self.continue_fetch(now, via);
    }

    pub(super) fn on_current_writes(
        &mut self,
        now: Now,
        from: &[u8],
        left: CurrentWrites,
        via: Transport,
    ) -> Result<(), WireError> {
        let fetch = self.fetch.as_mut().filter(|fetch| *fetch.from == *from);
        let Some(Fetch { stage, second_round: Some(round), .. }) = fetch else { return Ok(()) };
        let Stage::AwaitingList { after } = *stage else { return Ok(()) };
        if !left.is_ascending_from(after) {
            // The fetch continues, because the message may be a second copy of the previous list.
            return Err(WireError::Impossible("list"));
        }
        for run in left.runs.iter().filter(|run| self.store.origins.find(run.origin).is_some()) {
            if run.after <= round.listed.get(run.origin) {
                round.listed.raise(run.origin, run.last);
            }
        }
        *stage = Stage::Comparing(ListComparison { left, run: 0, after: 0 });
        self.continue_fetch(now, via);
        Ok(())
    }

    /// Does a bounded amount of the fetch's local work. If that completes the work, the next request goes out by `via`.
    pub(super) fn continue_fetch(&mut self, now: Now, via: Transport) {
        let Some(mut fetch) = self.fetch.take_if(|fetch| fetch.is_busy()) else { return };
        // No request is pending.
        fetch.retry_at = u64::MAX;
        let next = match core::mem::replace(&mut fetch.stage, Stage::AwaitingBatch) {
            Stage::Merging { mut records, end } => {
                self.merge_some(&mut fetch, &mut records);
                match end {
                    _ if !records.is_empty() => Some(Stage::Merging { records, end }),
                    Some(end) => self.end_round(now, &mut fetch, end),
                    None => Some(Stage::AwaitingBatch),
                }
            }
            Stage::Comparing(mut list) => fetch.second_round.as_mut().map(|round| {
                if list.compare_next(&self.store, &mut round.missing) {
                    list.left
                        .next
                        .map_or(Stage::AwaitingBatch, |after| Stage::AwaitingList { after })
                } else {
                    Stage::Comparing(list)
                }
            }),
            Stage::Ending(end) => self.end_round(now, &mut fetch, end),
            awaiting => Some(awaiting),
        };
        let Some(next) = next else { return };
        fetch.stage = next;
        if fetch.is_busy() {
            self.fetch = Some(fetch);
        } else {
            self.send_next_request(now, fetch, via);
        }
    }

    /// Merges a limited number of records, and removes them from `records`.
    fn merge_some(&mut self, fetch: &mut Fetch, records: &mut Vec<Record>) {
        let rest = records.len().saturating_sub(MERGED_MAX);
        // A full store keeps fetching, because the deletes that make room may come after the writes that need the room.
        let (refused_count, refused_len) = self.store.merge_records(records.split_off(rest));
        if refused_count > 0 {
            fetch.refused_count += refused_count;
            fetch.refused_len += refused_len;
            fetch.full_at = fetch.full_at.max(Some(self.store.counted_bytes()));
        }
    }

    /// Does a step of the work after the last batch of a round. Returns the next stage, or `None` if the fetch is over.
    fn end_round(&mut self, now: Now, fetch: &mut Fetch, end: RoundEnd) -> Option<Stage> {
        if let Some(round) = &mut fetch.second_round {
            let rest = round.missing.len().saturating_sub(DROPPED_MAX);
            self.store.drop_missing(&round.missing.split_off(rest), &round.listed, &end.floor);
            if rest > 0 {
                return Some(Stage::Ending(end));
            }
        }
        let missed = fetch.find_missed(&end.floor, &self.store.origins.ledger);
        let has_missed = missed.is_some();
        let mut coverage = Coverage {
            cover: end.cover,
            beyond_gaps: Vec::new(),
            ledger: fetch.ledger.clone(),
            floor: missed.unwrap_or_default(),
        };
        if let Some(SecondRound { mut first, .. }) = fetch.second_round.take() {
            first.floor.join(&coverage.floor);
            first.floor.expired_until_ms = end.floor.expired_until_ms;
            // If the member has even dropped tombstones of the second round, the list may not account for them. We
            // then adopt only the first round, and the next fetch deals with the rest.
            if has_missed {
                fetch.is_handoff = false;
            } else {
                first.cover.extend(coverage.cover);
                first.ledger = coverage.ledger;
            }
            // The second round's writes beyond gaps are left out, because the list may not account for them either.
            coverage = first;
        } else if self.store.cover_beyond_gaps(&mut coverage, end.beyond_gaps, &end.floor)
            || has_missed
                && !fetch
                    .floor_when_empty
                    .as_ref()
                    .is_some_and(|then| then.covers(&end.floor.writes))
        {
            return Some(self.begin_second_round(fetch, coverage));
        }
        self.finish_fetch(now, fetch, &coverage);
        None
    }

    fn begin_second_round(&self, fetch: &mut Fetch, first: Coverage) -> Stage {
        // The member takes the vector in a request as an acknowledgement, so it must not include a skipped write.
        if fetch.full_at.is_none() {
            for &(writer, number) in &first.cover {
                fetch.want.have.raise(self.store.origins.get(writer).id, number);
            }
        }
        fetch.want.sent = VersionVector::default();
        fetch.second_round =
            Some(SecondRound { first, missing: Vec::new(), listed: VersionVector::default() });
        fetch.lacks_retired = false;
        Stage::AwaitingList { after: (OriginId(0), 0) }
    }

    /// Adopts the result of a fetch, unless the store had no room for a write or has none for the ledger.
    fn finish_fetch(&mut self, now: Now, fetch: &Fetch, coverage: &Coverage) {
        if let Some(full_at) = fetch.full_at {
            let origins = &self.store.origins;
            let offered = coverage.cover.iter().map(|&(it, number)| (origins.get(it).id, number));
            self.refusals.add(fetch.refused_count, &fetch.from, &offered.collect());
            return self.pause_fetching(now, &fetch.from, full_at, fetch.refused_len);
        }
        // Adopting a coverage costs a commit, so a fetch that has brought no new number skips that step.
        if !coverage.cover.is_empty() || !coverage.beyond_gaps.is_empty() {
            if !self.store.adopt(coverage) {
                // Deleting keys makes no room in the ledger, so no size of the store ends this pause early.
                return self.pause_fetching(now, &fetch.from, 0, 0);
            }
            if coverage.ledger.is_some() {
                self.on_ledger_adopted();
            }
        }
        self.fetch_timer.on_caught_up();
        self.stalled_source = None;
        self.forget_source(&fetch.from);
        if let Some(peer) = self.peers.get_mut(&fetch.from) {
            peer.is_inherited |= fetch.is_handoff;
        }
        for &(writer, _) in &coverage.cover {
            self.store.origins.get_mut(writer).recency.on_fetched();
            // Other members may also lack these writes, or may have newer ones, so we exchange statuses sooner.
            self.busy_until = now.steady_ms + BUSY_AFTER_FETCH_MS;
            self.hasten_status();
        }
    }
}
