//! The work of a node as the *origin* of broadcasts: sending their pieces, backpressure, and following up on the
//! members that the relays have skipped.
//!
//! A broadcast waits in the [backlog](super::backlog), leaves in pieces, and then stays in the
//! [history](super::history). It is *settled* once the acks of all its pieces are back. The origin sends *heartbeats* to
//! the members that those acks name as skipped, until each reports that it needs nothing more. A heartbeat says which
//! broadcasts the member is owed and which of them are still kept, so the member can count its losses exactly.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use super::audience::{Audience, DueHeartbeat};
use super::backlog::OwnPiece;
use super::duties::{Duty, DutyId};
use super::feed_times::ActivePeriod;
use super::history::History;
use super::peers::Fitness;
use super::roll_call::RollCall;
use super::{COPIES_MAX, PAYLOAD_SHARE, RUMOR_OVERHEAD, RelayRoute, Via};
use crate::broadcast::DrainStatus;
use crate::broadcast::rumor::{Rumor, RumorKey};
use crate::context::Context;
use crate::event::EventKind;
use crate::identity::Channel;
use crate::log::debug;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::time::Instant;
use crate::wire::relay::{FeedStatus, Heartbeat, Position, Progress};

/// Maximum queueing delay at which this node still sends pieces of its own broadcasts.
///
/// Relaying has priority. When the uplink is full, local writers wait, and pieces that are already under way do not.
const OWN_QUEUE_MAX: Duration = Duration::from_millis(20);

/// Time for which this node must be cut off before its writers stop waiting for a long backlog. An overloaded link also
/// silences all members for a moment, and a writer must not take that moment to add megabytes to the overload.
const OUTAGE_AFTER: Duration = Duration::from_secs(1);

/// Maximum number of heartbeats per gossip tick.
const HEARTBEATS_PER_TICK: usize = 32;

/// The events since the beginning of a drain.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DrainCounts {
    /// Number of own broadcasts that have expired undelivered.
    expired: u64,
    /// Number of reports from members. While a member fetches a large broadcast from a third member, its reports are the
    /// only sign of progress.
    reports: u64,
}

/// Counts the broadcasts for which a leave waits, given the channel of each broadcast.
fn count_drained(cx: &Context, channels: impl Iterator<Item = Channel>) -> u64 {
    channels.filter(|&channel| cx.drains(channel)).count() as u64
}

impl RelayRoute {
    /// Length of the largest payload.
    pub(in crate::broadcast) const fn payload_max(&self) -> usize {
        self.bytes_max / PAYLOAD_SHARE
    }

    /// Starts a broadcast of this node.
    pub(in crate::broadcast) fn start(
        &mut self,
        cx: &mut Context,
        table: &Table,
        rumor: Arc<Rumor>,
    ) {
        self.reconcile_audience(cx, table);
        let room = self.bytes_max.saturating_sub(self.reserved_bytes());
        cx.stats.rumors_dropped += u64::from(!self.backlog.push(rumor, room));
        self.history.trim(Instant::ZERO, self.bytes_max.saturating_sub(self.backlog.bytes()));
        self.started_at = Some(cx.now);
        self.send_own_pieces(cx, table);
    }

    pub(super) fn reconcile_audience(&mut self, cx: &Context, table: &Table) {
        if let Some(me) = self.me {
            self.audience.reconcile(cx.now, table, me, self.settled..self.backlog.next_serial());
        }
        if self.audience.is_empty() {
            self.history.mark_delivered(0..u32::MAX);
        }
    }

    /// Sends pieces from the backlog while the origin's window and the send queues have room.
    ///
    /// If no own piece is in flight, one is sent even if the queues are long, so that relaying cannot starve local
    /// writers.
    pub(super) fn send_own_pieces(&mut self, cx: &mut Context, table: &Table) {
        // Pieces that wait for the line of a few members do not count against the window, or they would delay all others.
        while self.backlog.has_sendable(self.forwarder.transport.waiting_for_a_line())
            && !self.is_cut_off()
            && !self.audience.is_mostly_behind()
            && self.forwarder.transport.len() < COPIES_MAX
            && !(self.backlog.has_in_flight() && self.must_hold_back(cx, table))
            && let Some(OwnPiece { mut fragment, position, completes }) = self.backlog.pop_piece(cx)
        {
            let Position { serial, .. } = position;
            fragment.unsettled = u16::try_from(serial - self.settled).unwrap_or(u16::MAX);
            let id = DutyId::Own { serial, offset: fragment.offset };
            let len = fragment.wire_len();
            let plan = self.forwarder.plan_own(len);
            let capacity_in = |time| self.forwarder.transport.capacity_in(time);
            // Sending directly to all regions saves a hop, but costs the origin several copies. If the origin has no
            // budget for them, it delegates the piece to one nearby member.
            if plan.len() <= 1
                || self.forwarder.transport.bbr().is_lightly_loaded()
                    && self.backlog.spend_direct(
                        cx.now,
                        plan.len(),
                        len,
                        fragment.total as usize,
                        capacity_in,
                    )
            {
                self.forwarder.serve(cx, table, id, fragment, plan);
            } else if let Some(plan) = self.forwarder.plan_crossings() {
                self.forwarder.serve(cx, table, id, fragment, plan);
            } else {
                self.forwarder.delegate(cx, table, id, fragment);
            }
            if let Some(rumor) = completes {
                if self.member_since.is_some() {
                    ActivePeriod::extend(&mut self.own_period, serial, rumor.received_at);
                }
                self.history.push(cx.now, serial, Arc::clone(&rumor));
                self.archive.insert(position, rumor, cx.now, self.bytes_max);
            }
            self.settle(cx, table);
        }
    }

    /// Returns whether a further own piece would only wait in a send queue.
    fn must_hold_back(&self, cx: &Context, table: &Table) -> bool {
        let transport = &self.forwarder.transport;
        transport.is_congested_beyond(OWN_QUEUE_MAX, table)
            || self.forwarder.are_relays_blocked(cx, table)
            // A copy for each region would be a costly plan if the uplink turned out to be slow.
            || transport.is_gauging_uplink() && self.forwarder.plan_crossings().is_some()
    }

    /// Handles the last ack for one of this node's pieces. Call [`update_pin`](Self::update_pin) afterwards.
    pub(super) fn on_own_piece_done(&mut self, now: Instant, serial: u32, duty: &Duty) {
        self.backlog.on_done(now, duty);
        for member in duty.skipped.iter().flat_map(|&key| self.forwarder.layout().with_key(key)) {
            self.audience.on_skipped(now, member, serial..serial + 1);
        }
        if !duty.has_ack && !self.audience.is_empty() {
            self.history.mark_undelivered(serial);
        }
        if !duty.skipped.is_empty() && !duty.has_ack && self.forwarder.transport.peers.has_silent()
        {
            debug!(serial, "no member has acknowledged a piece, so further pieces wait");
            self.unanswered_at = Some(now);
        }
    }

    /// Pins the broadcasts that are in flight, and those that an awaited member lacks.
    pub(super) fn update_pin(&mut self, now: Instant) {
        self.settled =
            self.forwarder.duties.first_own_serial().unwrap_or_else(|| self.backlog.first_unsent());
        self.history.pin(now, self.audience.awaited_from().unwrap_or(u32::MAX).min(self.settled));
    }

    // ── Backpressure ────────────────────────────────────────────────────────────────────────────

    /// Returns whether this node lists other members, but none of them has answered since a piece reached nobody.
    pub(in crate::broadcast) fn is_cut_off(&self) -> bool {
        self.unanswered_at > self.forwarder.transport.peers.answered_at
            && self.forwarder.layout().len() > 0
    }

    /// Bytes of the sent broadcasts that must not make room for new ones, because a member may still need them.
    fn reserved_bytes(&self) -> usize {
        self.history.pinned_bytes().max(self.history.bytes_from(self.roll_call.confirmed))
    }

    /// Returns whether a payload of the maximum length might not fit beside the broadcasts that must be kept.
    fn is_full(&self) -> bool {
        self.backlog.bytes() + self.reserved_bytes() + self.payload_max() + RUMOR_OVERHEAD
            > self.bytes_max
    }

    /// Returns whether writers should wait.
    pub(in crate::broadcast) fn is_backlogged(&self) -> bool {
        // A short backlog keeps the latency low. While nothing can be sent, a wait would gain nothing.
        self.backlog.is_long() && !(self.is_outage && self.is_cut_off()) || self.is_full()
    }

    /// Returns whether writers wait for members that do not answer.
    pub(in crate::broadcast) fn awaits_unreachable(&self) -> bool {
        self.is_cut_off() && self.is_backlogged()
            || self.audience.awaits_unreachable() && self.is_full()
    }

    /// The members that lack broadcasts of this node, and for which this node no longer waits.
    pub(in crate::broadcast) fn left_behind(&self) -> impl Iterator<Item = MemberId> {
        self.audience.left_behind()
    }

    /// Drops this node's unsent broadcasts for which `keep` returns false. Returns the number dropped.
    pub(in crate::broadcast) fn retain_waiting(&mut self, keep: impl Fn(&Rumor) -> bool) -> usize {
        self.backlog.retain(keep)
    }

    pub(in crate::broadcast) fn is_waiting(&self, key: RumorKey) -> bool {
        self.backlog.contains(|rumor| rumor.key == key)
    }

    /// Number of this node's broadcasts that have not been sent completely.
    pub(in crate::broadcast) fn waiting(&self) -> usize {
        self.backlog.len()
    }

    /// Iterates over this node's broadcasts that have not been sent completely.
    pub(in crate::broadcast) fn iter_waiting(&self) -> impl Iterator<Item = &Rumor> {
        self.backlog.iter()
    }

    // ── Leaving ─────────────────────────────────────────────────────────────────────────────────

    /// Has all members confirm the broadcasts that are unsettled or were sent since `then`.
    pub(in crate::broadcast) fn begin_drain(&mut self, cx: &Context, table: &Table, then: Instant) {
        self.drain = Some(DrainCounts::default());
        let first_doubted = self.history.first_since(then).unwrap_or(u32::MAX).min(self.settled);
        self.roll_call.confirmed = self.roll_call.confirmed.max(first_doubted);
        self.advance_roll_call(cx, table);
    }

    pub(in crate::broadcast) fn drain_status(&self, cx: &Context) -> DrainStatus {
        // A leave also waits for members that are left behind, because no writer is held up any more.
        let first = self.audience.first_lacked().unwrap_or(u32::MAX).min(self.roll_call.confirmed);
        let counts = self.drain.unwrap_or_default();
        let unsent = self.backlog.iter().map(|rumor| rumor.channel);
        let pending = unsent.chain(self.history.channels_from(first));
        DrainStatus {
            pending: count_drained(cx, pending),
            undeliverable: count_drained(cx, self.history.undelivered_below(first))
                + counts.expired,
            progress: self.forwarder.own_copies_done + counts.reports,
        }
    }

    // ── Skipped members ─────────────────────────────────────────────────────────────────────────

    /// Judges the skipped members, and sends them heartbeats. Call this at each gossip tick.
    pub(super) fn follow_up(&mut self, cx: &mut Context, table: &Table) {
        self.backlog.relax(cx.now);
        if self.is_cut_off() {
            let layout = self.forwarder.layout();
            let anybody = layout.member_at(self.rng.below(layout.len()));
            anybody.into_iter().for_each(|member| self.ping(cx.now, table, member));
        } else {
            self.unanswered_at = None;
        }
        self.is_outage = self.unanswered_at.is_some_and(|at| at + OUTAGE_AFTER <= cx.now);
        self.time_out_roll_call(cx, table);
        // The members are not to blame for an outage of this node. But their broadcasts must expire during a long outage,
        // or the writers would wait until every member has been declared dead.
        let is_briefly_cut_off =
            self.unanswered_at >= Some(cx.now.before(cx.params.payload_cache_for));
        if is_briefly_cut_off || cx.params.extra().wait_for_all_members {
            self.audience.pardon(cx.now);
        } else {
            let is_stalled = self.is_full() && !self.backlog.has_in_flight();
            let stalled = cx.params.gossip_interval.filter(|_| is_stalled).unwrap_or_default();
            self.audience.judge(cx.now, &self.history, self.settled, stalled);
        }
        self.audience.summarize(cx.now, &self.history);
        self.expire_own(cx);
        self.send_due_heartbeats(cx, table);
        if self.history.pinned_bytes() == 0 && self.backlog.renew_exhausted_feed() {
            self.history = History::default();
            self.audience = Audience::default();
            self.roll_call = RollCall::default();
            self.settled = 0;
            self.own_period = None;
            self.reconcile_audience(cx, table);
        }
    }

    /// Forgets this node's old broadcasts, and reports those that have reached nobody.
    fn expire_own(&mut self, cx: &mut Context) {
        let then = cx.now.before(cx.params.payload_cache_for);
        // A backlog that moves never expires, however slowly it moves.
        let is_stuck = self.is_cut_off() && !cx.params.extra().wait_for_all_members;
        let mut expired = if is_stuck { self.backlog.expire(then) } else { Vec::new() };
        self.update_pin(cx.now);
        self.history.trim(then, usize::MAX);
        expired.extend(self.history.take_expired());
        let count = expired.len() as u64;
        if count > 0 {
            cx.stats.rumors_dropped += count;
            if let Some(counts) = &mut self.drain {
                counts.expired += count_drained(cx, expired.into_iter());
            }
            cx.emit(EventKind::RumorsExpired { count });
        }
    }

    fn send_due_heartbeats(&mut self, cx: &Context, table: &Table) {
        // If most members lag, the cause is this node, and avoiding them would leave all work to the few others.
        let is_common = self.audience.do_most_lag(cx.now);
        for due in self.audience.poll_heartbeats(cx.now, HEARTBEATS_PER_TICK) {
            let DueHeartbeat { member, needs_detour, needs_stream } = due;
            let peers = &mut self.forwarder.transport.peers;
            if !is_common {
                peers.mark_strained(cx.now, member);
            }
            let is_silent = peers.fitness(cx.now, table, member) == Fitness::Silent;
            self.send_heartbeat(cx, table, member, 0, Via::Datagram);
            if (needs_detour || is_silent)
                && let Some(third) = self.forwarder.choose_third(cx, table, member)
            {
                self.send_heartbeat(cx, table, member, 0, Via::Detour(third));
            }
            if needs_stream {
                self.send_heartbeat(cx, table, member, 0, Via::Stream);
            }
        }
    }

    /// Returns the first serial that a member may fetch. A broadcast that is kept beyond the usual time is only for the
    /// members that are owed it, because a new member must not get arbitrarily old replays.
    pub(super) fn first_available(&self, cx: &Context, member: MemberId) -> u32 {
        let recent = self.history.first_since(cx.now.before(cx.params.payload_cache_for));
        let owed = self.audience.listing(member).map(|listing| listing.owed_from);
        recent.into_iter().chain(owed).min().unwrap_or(u32::MAX)
    }

    /// Sends a heartbeat to a member that needs nothing below `needed_from`.
    pub(super) fn send_heartbeat(
        &mut self,
        cx: &Context,
        table: &Table,
        to: MemberId,
        needed_from: u32,
        via: Via,
    ) {
        let Some(me) = self.me.and_then(|me| table.get(me)) else { return };
        let Some((listing, record)) = self.audience.listing(to).zip(table.get(to)) else { return };
        let needed_from = needed_from.max(self.first_available(cx, to));
        let heartbeat = Heartbeat {
            feed: self.backlog.feed(),
            recipient: Heartbeat::recipient_of(record.name_key),
            boot: listing.boot,
            owed_from: listing.owed_from,
            kept_from: self.history.first_kept(needed_from).unwrap_or(u32::MAX).min(self.settled),
            settled: self.settled,
            sender: me.name.as_bytes(),
        };
        self.send_status(table, to, FeedStatus::Heartbeat(heartbeat), via);
    }

    pub(super) fn on_progress(
        &mut self,
        cx: &Context,
        table: &Table,
        from: MemberId,
        progress: Progress<'_>,
        via: Via,
    ) {
        let Progress { feed, needed_from, settled, has_heartbeat, wants_heartbeat, .. } = progress;
        if progress.wants_start {
            self.send_feed_start(cx.now, table, from, feed, has_heartbeat);
        }
        if feed != self.backlog.feed() {
            return;
        }
        self.audience.on_skipped(cx.now, from, needed_from..settled.min(self.settled));
        // Before its first heartbeat, a member may be owed earlier broadcasts than it knows.
        if has_heartbeat && let Some(listing) = self.audience.listing(from) {
            self.audience.on_progress(from, needed_from, (via != Via::Stream).then_some(cx.now));
            self.history.mark_delivered(listing.owed_from..needed_from);
            if let Some(counts) = &mut self.drain {
                counts.reports += u64::from(via != Via::Stream && needed_from < settled);
            }
            self.roll_call.on_report(from, settled);
            self.advance_roll_call(cx, table);
        }
        self.audience.summarize(cx.now, &self.history);
        self.update_pin(cx.now);
        let is_gone = has_heartbeat
            && needed_from < self.settled
            && self.history.first_kept(needed_from) != Some(needed_from);
        // A report over a stream gets no reply, so that two members cannot open streams in a loop.
        if via != Via::Stream && (is_gone || wants_heartbeat) {
            self.send_heartbeat(cx, table, from, if is_gone { needed_from } else { 0 }, via);
        }
    }
}
