//! Recovers broadcasts that the relays did not deliver, for example after a partition or a join.
//!
//! The broadcasts from one boot of an origin form a *feed*, and have consecutive *serial* numbers. They travel in
//! datagram-sized *pieces*. A member detects a *gap* in a feed in two ways:
//!
//! - A piece arrives with a higher serial than expected.
//! - Another member sends an *offer*, which lists the range of serials that it has. Offers are piggybacked on probes,
//!   and reveal losses at the end of a feed.
//!
//! The member then requests the missing ranges. However, a missing broadcast may only be delayed by congestion, which a
//! request would make worse. So the member waits until the origin reports that the broadcast is no longer in flight, or
//! until a timeout expires. The timeout grows with the delay of the pieces that do arrive.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use bytes::Bytes;

use super::feeds::{FORGOTTEN_AFTER, Gap, Loss};
use super::{RelayRoute, origin_name};
use crate::context::Context;
use crate::event::EventKind;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::time::Instant;
use crate::wire::Sink;
use crate::wire::control::{Entries, Entry};
use crate::wire::message::MessageType;
use crate::wire::packet::{PART_OVERHEAD, PacketWriter};
use crate::wire::relay::{MissingRange, Offer, Piece, Position, RelayControl};

/// Minimum time to wait for a broadcast that may still be in flight, before requesting it.
const LATE_MIN: Duration = Duration::from_secs(1);
const LATE_MAX: Duration = Duration::from_secs(8);

/// Delay between the last received piece of an answer and the next request for the same feed.
const ANSWER_PAUSE: Duration = Duration::from_millis(150);

/// Maximum number of doublings of the pause between unanswered requests.
const BACKOFF_MAX: u8 = 2;

/// Maximum number of requests per gossip tick.
const REQUESTS_PER_TICK: usize = 64;
const RANGES_MAX: usize = 48;

/// Maximum size of the answer to one request, in bytes on the wire.
const ANSWER_BYTES_MAX: usize = 256 << 10;

/// Queueing delay above which this node ignores requests. The requester then tries another member.
const ANSWER_QUEUE_MAX: Duration = Duration::from_millis(200);

/// Maximum number of offers in one message. Each costs its recipient a lookup.
const OFFERS_MAX: usize = 128;

/// Maximum number of recovered members that get offers per tick. These members missed pieces while they were
/// unreachable.
const CATCH_UPS_PER_TICK: usize = 4;

/// Ticks between two searches for feeds to forget.
const TICKS_PER_EXPIRY: usize = 64;

impl RelayRoute {
    /// Updates the feed's gaps and the estimate of delays from a received piece.
    pub(super) fn note_piece(&mut self, cx: &Context, table: &Table, piece: &Piece<'_>) {
        let Position { feed, serial } = piece.position;
        let is_requested = piece.data.off_tree;
        let first_in_flight = serial.saturating_sub(piece.unsettled.into());
        let Some(state) = self.feeds.note(cx.now, feed, first_in_flight..serial, cx.now) else {
            return;
        };
        if state.origin.is_none() {
            state.origin = origin_name(table, piece);
        }
        if is_requested {
            (state.next_request_at, state.unanswered) = (cx.now + ANSWER_PAUSE, 0);
            return;
        }
        if piece.unsettled < u16::MAX {
            state.settled = state.settled.max(first_in_flight);
        }
        self.lateness = self.lateness.max(Duration::from_millis(piece.data.age_ms.into()));
    }

    // ── Offers ──────────────────────────────────────────────────────────────────────────────────

    /// Returns the offers that fit `room` bytes.
    fn offers(&mut self, cx: &Context, room: usize) -> Vec<Offer> {
        let own = self.last_own.filter(|&(_, at)| cx.now < at + FORGOTTEN_AFTER);
        if self.archive.is_empty() && own.is_none() || cx.params.repair.is_none() {
            return Vec::new();
        }
        let max = (room.saturating_sub(RelayControl::OVERHEAD) / Offer::LEN).min(OFFERS_MAX);
        let mut offers =
            self.archive.offers(cx.now, cx.now.before(cx.params.payloads_found_for()), max);
        // An origin keeps advertising its last serial, with an empty range, after its broadcasts have expired.
        // Otherwise a member that returns from a long partition would never learn that it missed them.
        if let Some((Position { feed, serial }, at)) = own
            && offers.len() < max
            && offers.iter().all(|offer| offer.feed != feed)
        {
            let age_tenths =
                u8::try_from(cx.now.saturating_since(at).as_millis() / 100).unwrap_or(u8::MAX);
            offers.push(Offer { feed, first: serial + 1, end: serial + 1, age_tenths });
        }
        offers
    }

    /// Adds offers to a probe.
    pub(in crate::broadcast) fn piggyback_offers(
        &mut self,
        cx: &Context,
        writer: &mut PacketWriter<'_>,
    ) {
        let offers = self.offers(cx, writer.budget().saturating_sub(PART_OVERHEAD));
        if !offers.is_empty() {
            // The write cannot fail, because the number of offers was computed from the free space.
            let _ = writer.part(|out| {
                out.put(&[MessageType::USER.0])?;
                RelayControl::Offers(Entries::none()).encode_head(out)?;
                offers.iter().try_for_each(|offer| offer.put(out))
            });
        }
    }

    /// Sends offers to a member that has probably missed broadcasts.
    pub(in crate::broadcast) fn send_offers(&mut self, cx: &Context, to: SocketAddr) {
        let offers = self.offers(cx, cx.datagram_room(0));
        if !offers.is_empty() {
            self.controls.send_with(to, RelayControl::Offers(Entries::none()), &offers);
        }
    }

    pub(super) fn on_offers(
        &mut self,
        cx: &Context,
        from: Option<MemberId>,
        offers: Entries<'_, Offer>,
    ) {
        for offer in
            offers.iter().take(OFFERS_MAX).filter(|offer| offer.feed != self.backlog.feed())
        {
            // Backdate the gap by the offer's age, so that an old broadcast is requested at once. The age is capped, so
            // that the gap is not given up before it has been requested.
            let age = (Duration::from_millis(100) * offer.age_tenths.into()).min(self.late_after());
            if let Some(feed) =
                self.feeds.note(cx.now, offer.feed, offer.first..offer.end, cx.now.before(age))
            {
                feed.holder = from;
            }
        }
    }

    // ── Requests ────────────────────────────────────────────────────────────────────────────────

    fn late_after(&self) -> Duration {
        (LATE_MIN + self.lateness * 4).min(LATE_MAX)
    }

    /// Expires old state, and sends the offers and requests that are due. Call this at each gossip tick.
    pub(super) fn repair(&mut self, cx: &mut Context, table: &Table) {
        self.lateness -= self.lateness / 8;
        self.archive.expire(cx.now.before(cx.params.payload_cache_for));
        self.give_up(cx);
        if self.ticks.is_multiple_of(TICKS_PER_EXPIRY) {
            self.feeds.expire(cx.now);
        }
        if cx.params.repair.is_none() {
            return;
        }
        for _ in 0..CATCH_UPS_PER_TICK {
            let Some(member) = self.forwarder.pop_recovered(cx, table).and_then(|id| table.get(id))
            else {
                break;
            };
            self.send_offers(cx, member.addr.socket_addr());
        }
        let (mut next, mut requests) = (Some(0), 0);
        while requests < REQUESTS_PER_TICK
            && let Some((Position { feed, .. }, _)) =
                next.and_then(|feed| self.feeds.first_gap_from(feed))
        {
            requests += usize::from(self.request(cx, table, feed).is_some());
            next = feed.checked_add(1);
        }
    }

    /// Stops requesting broadcasts that are too old for other members to have, and reports them as missed.
    fn give_up(&mut self, cx: &mut Context) {
        let then = cx.now.before(cx.params.payloads_found_for());
        self.reassembly.expire(then);
        let is_progressing =
            |feed, serials| self.reassembly.in_range(feed, serials).next().is_some();
        for Loss { origin, count } in self.feeds.give_up(then, is_progressing) {
            cx.stats.rumors_missed = cx.stats.rumors_missed.saturating_add(count);
            if let Some(origin) = origin {
                cx.emit(EventKind::RumorsMissed { origin, count });
            }
        }
    }

    /// Sends a request for the overdue gaps of a feed. Returns `None` if no request was sent.
    fn request(&mut self, cx: &mut Context, table: &Table, feed: u64) -> Option<()> {
        let settled =
            self.feeds.get_mut(feed).filter(|state| cx.now >= state.next_request_at)?.settled;
        let (late_after, mut ranges) = (self.late_after(), Vec::new());
        let gaps = self
            .feeds
            .gaps_from(Position { feed, serial: 0 })
            .take_while(|(start, _)| start.feed == feed);
        for (start, gap) in gaps.take(RANGES_MAX) {
            self.add_overdue(start, gap, (settled, cx.now.before(late_after)), &mut ranges);
        }
        ranges
            .truncate(RANGES_MAX.min(cx.datagram_room(RelayControl::OVERHEAD) / MissingRange::LEN));
        ranges.first()?;

        let state = self.feeds.get_mut(feed)?;
        let origin = || state.origin.as_ref().and_then(|name| table.find(name.as_bytes()));
        // Rotate among the member that sent the offer, the origin and a random member. The first may lack the same
        // broadcast, and the origin may be unreachable.
        let preferred = match state.unanswered % 3 {
            0 => state.holder.or_else(origin),
            1 => origin(),
            _ => None,
        };
        state.next_request_at = cx.now + late_after / 2 * (1 << state.unanswered.min(BACKOFF_MAX));
        state.unanswered = state.unanswered.wrapping_add(1);
        let layout = self.forwarder.layout();
        let anybody = layout.member_at(self.rng.below(layout.len()));
        let mut candidates =
            preferred.into_iter().chain(anybody).filter_map(|member| table.get(member));
        let to = candidates.find(|record| record.state.is_live() && record.relays())?;
        cx.stats.pulls_sent += 1;
        self.controls.send_with(
            to.addr.socket_addr(),
            RelayControl::Request { feed, ranges: Entries::none() },
            &ranges,
        );
        Some(())
    }

    /// Appends the parts of a gap that should be requested now to `ranges`.
    ///
    /// A part is due if its serial is below `settled`, so that the origin no longer has it in flight. It is also due if
    /// it has made no progress since `then`.
    fn add_overdue(
        &self,
        start: Position,
        gap: Gap,
        (settled, then): (u32, Instant),
        ranges: &mut Vec<MissingRange>,
    ) {
        let end = if gap.since <= then { gap.end } else { gap.end.min(settled) };
        if end <= start.serial {
            return;
        }
        let whole = |serial: u32, end: u32| {
            (serial < end).then(|| MissingRange {
                serial,
                count: end - serial,
                first_byte: 0,
                end_byte: u32::MAX,
            })
        };
        let mut next = start.serial;
        for (serial, payload) in self.reassembly.in_range(start.feed, start.serial..end) {
            ranges.extend(whole(next, serial));
            next = serial + 1;
            if serial < settled || payload.progress_at <= then || payload.is_being_repaired {
                let holes = payload.holes().take(RANGES_MAX);
                ranges.extend(holes.map(|hole| MissingRange {
                    serial,
                    count: 1,
                    first_byte: hole.start,
                    end_byte: hole.end,
                }));
            }
            if ranges.len() >= RANGES_MAX {
                return;
            }
        }
        ranges.extend(whole(next, end));
    }

    /// Answers a request with the pieces that this node has. Ignores the request if copies for that member are still
    /// queued, or if this node is overloaded.
    pub(super) fn on_request(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        feed: u64,
        ranges: Entries<'_, MissingRange>,
    ) {
        let transport = &self.forwarder.transport;
        let is_answering = transport.peers().get(from).is_some_and(|peer| !peer.queue.is_empty());
        if is_answering
            || transport.has_queue_beyond(ANSWER_QUEUE_MAX)
            || transport.len() >= super::COPIES_MAX
        {
            cx.stats.pulls_unanswered += 1;
            return;
        }
        let mut budget = ANSWER_BYTES_MAX;
        for fragment in
            ranges.iter().take(RANGES_MAX).flat_map(|range| self.archive.find(feed, range))
        {
            let mut fragment = fragment.slice(0..fragment.bytes.len().min(budget));
            // Copy the bytes, because a shared slice would keep the whole payload in memory after the archive evicts
            // it.
            fragment.bytes = Bytes::copy_from_slice(&fragment.bytes);
            budget = budget.saturating_sub(fragment.wire_len());
            self.forwarder.supply(cx, from, fragment);
            if budget == 0 {
                break;
            }
        }
        cx.stats.pulls_unanswered += u64::from(budget == ANSWER_BYTES_MAX);
    }
}
