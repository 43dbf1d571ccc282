//! Fetches missing writes from another member, batch by batch.

use super::{BATCH_LEN, Replica, STREAM_REPLY_TIMEOUT_MS, reply_timeout_ms};
use crate::log::CellId;
use crate::origin::{Dot, OriginId, OriginIndex};
use crate::recency::OVERDUE_AFTER_MS;
use crate::store::{Now, VALUE_LEN_MAX};
use crate::vector::VersionVector;
use crate::wire::{self, Batch, BatchRequest, CurrentWrites, Record, WireError};

/// Pause before the next fetch after the store was full.
const FULL_PAUSE_MS: u64 = 10_000;
/// Time for which statuses are frequent after a fetch that has brought writes. Those writes are overdue by its end.
const BUSY_AFTER_FETCH_MS: u64 = OVERDUE_AFTER_MS + 500;

/// Maximum numbers of writes that a call compares with a list, and of items that it drops: about a millisecond's work.
const COMPARED_MAX: usize = 10_000;
const DROPPED_MAX: usize = 1_000;
/// Maximum number of records that a call merges: some milliseconds' work.
const MERGED_MAX: usize = 1_000;

/// Progress of a fetch.
#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) from: Box<[u8]>,
    want: BatchRequest,
    stage: Stage,
    /// The floor up to which the lists of current writes have been compared.
    checked: VersionVector,
    /// Writes that are stored here and that other nodes have forgotten.
    missing: Vec<(CellId, Dot)>,
    /// The current list, while it is being compared.
    list: Option<ListComparison>,
    /// Records of the last batch that are still to be merged.
    records: Vec<Record>,
    /// Version vector and floor from the last batch. They apply once all records are merged and all forgotten writes
    /// dropped.
    end: Option<(Vec<(OriginIndex, u64)>, VersionVector)>,
    /// True if a stream carried the last request.
    is_by_stream: bool,
    /// Greatest size of the store in bytes at which a record was skipped for lack of room. `None` if all have fitted.
    full_at: Option<usize>,
    pub(super) retry_at: u64,
}

/// Comparison of a list of current writes with this store, a part at a time.
#[derive(Debug)]
struct ListComparison {
    left: CurrentWrites,
    /// Index of the next range, and the number in it behind which the comparison continues.
    run: usize,
    after: u64,
}

impl Fetch {
    /// Returns whether there is work that needs no reply.
    pub(super) const fn is_busy(&self) -> bool {
        self.list.is_some() || self.end.is_some() || !self.records.is_empty()
    }

    fn is_above(&self, floor: &VersionVector) -> bool {
        let is_known =
            |(origin, number)| self.want.have.get(origin).max(self.checked.get(origin)) >= number;
        floor.iter().all(is_known)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Fetches the list of writes that are current at the other node, from this one on.
    CurrentWrites(OriginId, u64),
    /// Fetches the writes that this node lacks.
    Batches,
}

impl Replica {
    /// Makes fetches skip the writes for which there is no room, where they would otherwise end at the first such write.
    ///
    /// Writes are fetched oldest first, so the deletes that make room may come after the writes that need the room. The
    /// price is that a full store fetches all that it lacks again after each pause, which suits only small stores.
    #[doc(hidden)]
    pub const fn keep_fetching_when_full(&mut self) {
        self.fetches_when_full = true;
    }

    /// Ends the pause of a full store as soon as the longest value fits again.
    pub(super) const fn resume_fetching_if_room(&mut self) {
        if self.store.bytes() < self.resume_below {
            (self.full_until, self.resume_below) = (0, 0);
        }
    }

    /// Ends a fetch that has skipped writes. The store must not adopt the member's vector, or it would never ask for
    /// those writes again.
    fn pause_fetching(&mut self, now: Now, full_at: usize) {
        self.full_until = now.steady_ms + FULL_PAUSE_MS;
        self.resume_below = full_at.saturating_sub(VALUE_LEN_MAX);
        self.finish_initial_sync();
    }

    /// Starts to fetch all that a member has and this node lacks. Returns `false` if that is not possible now.
    pub(super) fn start_fetch(&mut self, now: Now, from: &[u8]) -> bool {
        // No message can be sent to a node that is no member here yet, as after a partition. Once it is, its status is
        // requested.
        let is_member = self.peers.contains_key(from);
        if !is_member || self.fetch.is_some() || now.steady_ms < self.full_until {
            return false;
        }
        let (out_of_order, have) = (self.store.out_of_order_sum(), self.store.vector());
        let want = BatchRequest { out_of_order, have, ..BatchRequest::default() };
        self.fetch = Some(Fetch {
            from: from.into(),
            want,
            stage: Stage::Batches,
            checked: VersionVector::default(),
            missing: Vec::new(),
            list: None,
            records: Vec::new(),
            end: None,
            is_by_stream: false,
            full_at: None,
            retry_at: 0,
        });
        self.request_next_batch(now);
        true
    }

    /// Requests the next batch under a new number. Without that, a reply that arrived twice would lead to two requests
    /// for each further batch.
    fn request_next_batch(&mut self, now: Now) {
        self.exchanges += 1;
        self.fetch.iter_mut().for_each(|fetch| fetch.want.exchange = self.exchanges);
        self.send_request(now);
    }

    fn send_request(&mut self, now: Now) {
        let (Some(fetch), own) = (&self.fetch, &self.store.own().name) else { return };
        let question = match fetch.stage {
            Stage::CurrentWrites(origin, number) => {
                wire::encode_current_writes_request(own, (origin, number))
            }
            Stage::Batches => wire::encode_batch_request(own, &fetch.want),
        };
        let to = fetch.from.clone();
        let is_by_stream = self.send(&to, question);
        if let Some(fetch) = &mut self.fetch {
            fetch.is_by_stream = is_by_stream;
            fetch.retry_at = now.steady_ms + reply_timeout_ms(is_by_stream);
        }
    }

    pub(super) fn retry_request(&mut self, now: Now) {
        if self.fetch.take_if(|fetch| fetch.is_by_stream).is_none() {
            self.by_stream = true;
            self.send_request(now);
            self.by_stream = false;
        }
    }

    /// Answers a request with the next batch.
    ///
    /// On a narrow link a batch takes longer than the timeout of the datagram that requested it, so the member repeats
    /// the request by stream. If a stream is carrying the batch already, a second copy would only halve its speed.
    pub(super) fn on_batch_request(&mut self, now: Now, from: &[u8], want: &BatchRequest) {
        self.note_vector(from, &want.have);
        let request = (want.exchange, want.have.checksum());
        let streamed = self.peers.get_mut(from).and_then(|peer| peer.streamed_batch.take());
        let is_repeated = streamed.is_some_and(|(earlier, at)| {
            earlier == request && now.steady_ms < at + STREAM_REPLY_TIMEOUT_MS
        });
        if is_repeated && self.by_stream {
            return;
        }
        let batch = self.store.next_batch(want, BATCH_LEN);
        if self.send(from, batch)
            && !self.by_stream
            && let Some(peer) = self.peers.get_mut(from)
        {
            peer.streamed_batch = Some((request, now.steady_ms));
        }
    }

    pub(super) fn on_current_writes_request(&mut self, from: &[u8], first_write: (OriginId, u64)) {
        // The member has discarded the last batch, and will request it again after the lists.
        self.peers.get_mut(from).into_iter().for_each(|peer| peer.streamed_batch = None);
        let list = self.store.current_writes(first_write);
        self.send(from, wire::encode_current_writes(&self.store.own().name, &list));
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
        self.note_progress(now);
        let holds_something = fetch.want.have != VersionVector::default();
        if holds_something && !fetch.is_above(&batch.floor) {
            // The other node has dropped tombstones that this one may lack, so the list of current writes comes first.
            // That may happen again during the fetch.
            fetch.checked.join(&batch.floor);
            fetch.stage = Stage::CurrentWrites(OriginId(0), 0);
            self.fetch = Some(fetch);
            self.send_request(now);
            return;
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
        if self.fetches_when_full {
            for (key, item) in records {
                if !self.store.merge(&key, item) {
                    fetch.full_at = fetch.full_at.max(Some(self.store.bytes()));
                }
            }
        } else if !self.store.merge_records(records) {
            self.full_until = now.steady_ms + FULL_PAUSE_MS;
            return;
        }
        let is_over = rest == 0 && fetch.end.is_none();
        self.fetch = Some(fetch);
        if is_over {
            self.request_next_batch(now);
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
            self.fetch = None;
            return Err(WireError::Impossible("list"));
        }
        fetch.list = Some(ListComparison { left, run: 0, after: 0 });
        self.continue_fetch(now);
        Ok(())
    }

    /// Continues with work that needs no reply.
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
                self.send_request(now);
                return;
            }
        } else {
            let rest = fetch.missing.len().saturating_sub(DROPPED_MAX);
            self.store.drop_missing(&fetch.missing.split_off(rest));
            if let Some(full_at) = fetch.full_at.filter(|_| rest == 0) {
                self.pause_fetching(now, full_at);
                return;
            }
            if rest == 0
                && let Some((cover, floor)) = fetch.end
            {
                self.store.complete(&cover, &floor);
                for &(writer, _) in &cover {
                    self.store.origins.get_mut(writer).recency.on_fetched();
                    // Other members may lack these writes, too, or have more.
                    self.busy_until = now.steady_ms + BUSY_AFTER_FETCH_MS;
                    self.hasten_status();
                }
                return;
            }
        }
        self.fetch = Some(fetch);
    }
}
