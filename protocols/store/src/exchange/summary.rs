//! Summaries: short status messages from which the receiver reconstructs the sender's version vector.
//!
//! A version vector has an entry for every *origin* (writer) that is not retired, so it can be long. A summary
//! contains a checksum of the whole vector, and lists only the origins whose writes may still be in flight.
//!
//! For example, A and B know 500 origins, and only X is writing:
//!
//! 1. A sends its checksum and the entry "X: 17".
//! 2. B has X's writes up to 15. B puts 17 into a copy of its own vector, and finds that the copy has A's checksum. So
//!    B now knows A's whole vector.
//! 3. B replies with its checksum and "X: 15", from which A reconstructs B's vector in the same way.
//!
//! If the checksum does not match in step 3, the vectors differ in an origin that has not written lately. Only then
//! does A send a *complete summary*, which lists all origins.
//!
//! B does not fetch writes 16 and 17 yet, because their broadcasts are probably in flight. Each entry has a second
//! number, `due`, up to which B should fetch at once. Writes are due if their broadcast is overdue or never happened.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use super::{Replica, Transport};
use crate::origin::{OriginId, OriginState, Origins};
use crate::store::Now;
use crate::vector::VersionVector;
use crate::wire::{self, Summary, SummaryEntry, SummaryKind};

/// Maximum number of recent origins in a summary, so that the summary fits a datagram. The origins that wrote most
/// recently are preferred, because members are most likely to differ in those origins.
const LISTED_MAX: usize = 80;
/// Number of sent vectors that are kept until their replies arrive.
const SENT_VECTORS_MAX: usize = 8;

/// State of the exchange of summaries.
#[derive(Debug, Default)]
pub(super) struct Summaries {
    /// The vectors behind our latest requests, with their checksums. A reply lists its differences from one of them.
    sent: VecDeque<(u64, VersionVector)>,
    /// Checksum of the ledger to which the vectors in `sent` belong.
    ledger: u64,
    /// Last local write that was not broadcast. `None` until the caller reports its broadcasts.
    own_unbroadcast: Option<u64>,
    /// For other origins, the last write that is known not to have been broadcast.
    unbroadcast: BTreeMap<OriginId, u64>,
    /// Earliest time of the next complete summary, on the steady clock.
    complete_at: u64,
}

impl Replica {
    /// Reports the number of the last local write that was not broadcast. Pass 0 if all writes were broadcast.
    ///
    /// Other members fetch the writes up to `number` at once. For later writes, they first wait for the broadcast.
    /// Until the first call, the replica assumes that no write is broadcast.
    pub fn set_last_unbroadcast(&mut self, number: u64) {
        let before = self.summaries.own_unbroadcast.unwrap_or(0);
        self.summaries.own_unbroadcast = Some(number.max(before));
        if number > before {
            self.hasten_status();
        }
    }

    /// Returns the sequence number of the origin's latest write that is known to have skipped the broadcast.
    ///
    /// Peers get such a write only by fetching it. The result is capped at the number up to which this node has
    /// received all of the origin's writes.
    fn last_unbroadcast(&self, known: &OriginState) -> u64 {
        let number = if known.id == self.store.origins.get(Origins::OWN).id {
            self.summaries.own_unbroadcast.unwrap_or(u64::MAX)
        } else {
            self.summaries.unbroadcast.get(&known.id).copied().unwrap_or(0)
        };
        number.min(known.received.frontier())
    }

    /// Returns whether this node has recent writes that others get only by a fetch.
    pub(super) fn has_unbroadcast_news(&self, now: Now) -> bool {
        self.store.origins.iter().any(|(_, known)| self.entry(now, known.id).is_unbroadcast)
    }

    /// Like [`has_unbroadcast_news`](Self::has_unbroadcast_news), but only for this node's own writes.
    pub(super) fn has_own_unbroadcast_news(&self, now: Now) -> bool {
        self.entry(now, self.store.origins.get(Origins::OWN).id).is_unbroadcast
    }

    /// Drops the `unbroadcast` entries of origins that are retired, or are still unknown after the fetch has ended.
    pub(super) fn forget_unknown_origins(&mut self) {
        if self.fetch.is_none() {
            let origins = &self.store.origins;
            self.summaries.unbroadcast.retain(|&id, _| {
                origins.find(id).is_some_and(|writer| origins.get(writer).is_active)
            });
        }
    }

    fn origin_state(&self, id: OriginId) -> Option<&OriginState> {
        self.store.origins.find(id).map(|writer| self.store.origins.get(writer))
    }

    fn entry(&self, now: Now, origin: OriginId) -> SummaryEntry {
        let Some(known) = self.origin_state(origin).filter(|known| known.has_unretired_writes())
        else {
            return SummaryEntry { origin, number: 0, due: 0, is_unbroadcast: false };
        };
        let number = known.received.frontier();
        let overdue = known.recency.overdue(now.steady_ms, number);
        let unbroadcast = self.last_unbroadcast(known);
        let (due, is_unbroadcast) = (overdue.max(unbroadcast), unbroadcast > overdue);
        SummaryEntry { origin, number, due, is_unbroadcast }
    }

    /// Returns the origins whose writes may still be in flight, at most [`LISTED_MAX`].
    fn recent_origins(&self, now: Now) -> Vec<OriginId> {
        let arrivals = self.store.origins.iter().filter_map(|(_, known)| {
            Some((Reverse(known.recency.recent_arrival(now.steady_ms)?), known.id))
        });
        let mut arrivals: Vec<_> = arrivals.collect();
        arrivals.sort_unstable();
        arrivals.into_iter().take(LISTED_MAX).map(|(_, id)| id).collect()
    }

    /// Returns the checksum of the writes that arrived out of order, while an earlier write is still missing.
    ///
    /// The checksum covers only origins from which nothing has arrived lately.
    ///
    /// The gaps of an active origin usually come from reordered broadcasts, and close without a repair.
    fn lasting_out_of_order_sum(&self, now: Now) -> u64 {
        let origins = self.store.origins.iter().map(|(_, known)| known);
        let quiet = origins.filter(|known| known.recency.recent_arrival(now.steady_ms).is_none());
        quiet.fold(0, |sum, known| sum.wrapping_add(known.out_of_order.sum()))
    }

    fn summary(&self, now: Now, kind: SummaryKind, checksum: u64, listed: &[OriginId]) -> Summary {
        Summary {
            kind,
            ledger: self.store.origins.ledger.checksum(),
            wall_ms: now.wall_ms,
            checksum,
            out_of_order: self.lasting_out_of_order_sum(now),
            entries: listed.iter().map(|&origin| self.entry(now, origin)).collect(),
        }
    }

    /// Sends a summary that requests a reply. Returns its length in bytes.
    pub(super) fn send_summary(
        &mut self,
        now: Now,
        to: &[u8],
        kind: SummaryKind,
        via: Transport,
    ) -> usize {
        let vector = self.store.origins.short_vector();
        let listed = match kind {
            SummaryKind::Complete => vector.iter().map(|(origin, _)| origin).collect(),
            _ => self.recent_origins(now),
        };
        let checksum = vector.checksum();
        let sent = &mut self.summaries.sent;
        let ledger = self.store.origins.ledger.checksum();
        if core::mem::replace(&mut self.summaries.ledger, ledger) != ledger {
            sent.clear();
        }
        sent.retain(|(other, _)| *other != checksum);
        if sent.len() == SENT_VECTORS_MAX {
            sent.pop_front();
        }
        sent.push_back((checksum, vector));
        let summary = self.summary(now, kind, checksum, &listed);
        let message = wire::encode_summary(&self.store.own().name, &summary);
        self.send_request_for_status(now, to, message, via)
    }

    pub(super) fn on_summary(&mut self, now: Now, from: &[u8], summary: &Summary, via: Transport) {
        let Some(peer) = self.peers.get_mut(from) else { return };
        peer.ledger = summary.ledger;
        peer.on_status(now, summary.wall_ms, matches!(summary.kind, SummaryKind::Reply { .. }));
        let own = self.store.origins.short_vector();
        let base = match summary.kind {
            SummaryKind::Recent => Some(own.clone()),
            SummaryKind::Complete => Some(VersionVector::default()),
            SummaryKind::Reply { request } => {
                let sent = self.summaries.sent.iter().find(|(checksum, _)| *checksum == request);
                sent.map(|(_, vector)| vector.clone())
            }
        };
        let has_base = base.is_some();
        let rebuilt = base.map(|base| overlay(base, &summary.entries));
        let whole = rebuilt.filter(|vector| vector.checksum() == summary.checksum);
        // Even if we cannot reconstruct the whole vector, the listed entries are a lower bound of what the member has.
        let listed = overlay(VersionVector::default(), &summary.entries);
        self.note_vector(from, whole.as_ref().unwrap_or(&listed), summary.ledger);
        self.handoff.has_contact = true;
        match &whole {
            Some(vector) => self.note_whole_vector(now, from, vector),
            None => self.note_source(from, &listed),
        }
        let is_lacking = self.is_lacking(now, summary) || self.has_unknown_ledger(from);
        let is_fetch_started = is_lacking && self.start_fetch(now, from, via);
        self.note_unbroadcast(now, &summary.entries, is_fetch_started);
        if whole.as_ref() == Some(&own) && summary.ledger == self.store.origins.ledger.checksum() {
            self.on_equal_vectors(now, from, via);
        }
        if !matches!(summary.kind, SummaryKind::Reply { .. }) {
            self.reply_to_summary(now, from, summary, &own, whole.as_ref(), via);
        } else if has_base && whole.is_none() && self.fetch.is_none() {
            self.send_complete_summary(now, from, via);
        }
    }

    /// Returns whether a summary shows writes that this node lacks, and that no broadcast is expected to bring.
    fn is_lacking(&self, now: Now, summary: &Summary) -> bool {
        let known_sums = [0, self.lasting_out_of_order_sum(now), self.store.out_of_order_sum()];
        summary.entries.iter().any(|entry| self.is_missing(now, entry))
            || !known_sums.contains(&summary.out_of_order)
    }

    fn is_missing(&self, now: Now, entry: &SummaryEntry) -> bool {
        let Some(known) = self.origin_state(entry.origin) else {
            return entry.due > self.store.origins.ledger.get(entry.origin);
        };
        // While the origin's earlier broadcasts are still arriving, the missing ones are probably just delayed.
        let is_expected = !entry.is_unbroadcast && known.recency.is_arriving(now.steady_ms);
        known.received.frontier() < entry.due && !is_expected
    }

    /// Records which writes were not broadcast, so that our own summaries tell other members to fetch them.
    ///
    /// A write whose broadcast missed this node is treated the same way, because it may have missed other members too.
    /// An entry for an unknown origin is recorded only if we have just started a fetch that will bring its writes.
    fn note_unbroadcast(&mut self, now: Now, entries: &[SummaryEntry], is_fetch_started: bool) {
        for entry in entries {
            let is_awaited = is_fetch_started && self.summaries.unbroadcast.len() < Origins::MAX;
            let is_kept = is_awaited || self.store.origins.find(entry.origin).is_some();
            if is_kept && (entry.is_unbroadcast || self.is_missing(now, entry)) {
                let number = self.summaries.unbroadcast.entry(entry.origin).or_default();
                *number = entry.due.max(*number);
            }
        }
    }

    /// Replies with the origins in which this node's vector differs from the member's, as far as that is known.
    fn reply_to_summary(
        &mut self,
        now: Now,
        to: &[u8],
        request: &Summary,
        own: &VersionVector,
        theirs: Option<&VersionVector>,
        via: Transport,
    ) {
        let mut compared: BTreeMap<OriginId, Option<u64>> = match theirs {
            Some(theirs) => own.iter().map(|(id, _)| (id, Some(theirs.get(id)))).collect(),
            None => self.recent_origins(now).into_iter().map(|id| (id, None)).collect(),
        };
        compared.extend(request.entries.iter().map(|entry| (entry.origin, Some(entry.number))));
        compared.retain(|&id, number| *number != Some(own.get(id)));
        let listed: Vec<OriginId> = compared.into_keys().collect();
        let kind = SummaryKind::Reply { request: request.checksum };
        let reply = self.summary(now, kind, own.checksum(), &listed);
        self.send(to, wire::encode_summary(&self.store.own().name, &reply), via);
    }

    /// Sends a complete summary if the rate limit allows it.
    ///
    /// The limit is needed because a member whose store is full never catches up, and so keeps triggering this summary.
    fn send_complete_summary(&mut self, now: Now, to: &[u8], via: Transport) {
        if now.steady_ms >= self.summaries.complete_at {
            let len = self.send_summary(now, to, SummaryKind::Complete, via);
            self.summaries.complete_at = now.steady_ms + super::pause_after_ms(len);
        }
    }
}

/// Replaces the numbers of the listed origins in a vector.
fn overlay(mut vector: VersionVector, entries: &[SummaryEntry]) -> VersionVector {
    entries.iter().for_each(|entry| vector.set(entry.origin, entry.number));
    vector
}
