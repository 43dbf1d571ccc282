//! The relay route, which delivers broadcasts among members that have no configured neighbours.
//!
//! The *origin* of a broadcast cuts the payload into *pieces* that each fit a datagram. Each copy of a piece carries a
//! *scope*, which is the set of members to which the recipient must deliver the piece. The recipient divides its scope
//! among a few relays, and they divide their parts again, until every member has one copy. Relays are chosen anew for
//! each piece, so that all members share the load. Every copy is acknowledged. If a relay does not answer, its sender
//! (the *parent*) gives the scope to another member.
//!
//! [`strategy::relay`](super::strategy) has a worked scenario, and `docs/design/relay.md` explains the design.
//!
//! # Terms
//!
//! - A *duty* is this node's obligation to deliver one piece to one scope.
//! - A *ticket* is the number by which an ack refers to a copy.
//! - A *feed* is the sequence of broadcasts from one boot of one origin. A *serial* is a broadcast's number in its
//!   feed. Feed and serial together are the broadcast's *position*.
//! - A *region* is a group of members that are close to each other. Members choose their region by their round-trip
//!   time to landmark members, the *anchors*.
//!
//! # Files
//!
//! | file | contents |
//! |---|---|
//! | `mod` | the entry points, and the order of the work |
//! | `backlog` | this node's own broadcasts, their window, and backpressure |
//! | `layout` | the members, sorted by region and key |
//! | `forwarder`, `duties` | the choice of relays, and the progress of each duty |
//! | `transport`, `peers` | acks, retransmissions and round-trip times |
//! | `pacer`, `uplink` | congestion control, and estimates of this node's bandwidth |
//! | `fragment` | a piece in memory |
//! | `controls`, `compose` | queued acks and requests, and the writing of datagrams |
//! | `reassembly`, `sequencer` | incomplete payloads, and the order of delivery |
//! | `feeds`, `archive`, `repair` | the detection and retransmission of missed broadcasts |
//! | `regions`, `anchors` | the choice of this node's region |

mod anchors;
mod archive;
mod backlog;
mod compose;
mod controls;
mod duties;
mod feeds;
mod forwarder;
mod fragment;
mod layout;
mod pacer;
mod peers;
mod reassembly;
mod regions;
mod repair;
mod sequencer;
mod transport;
mod uplink;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use bytes::Bytes;

use super::rumor::{Rumor, RumorKey};
use crate::config::Params;
use crate::context::Context;
use crate::identity::NodeName;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::rng::{Rng, RngStream};
use crate::time::Instant;
use crate::wire::relay::{Piece, PieceAck, Position, RelayControl, Scope, Ticket};
use crate::wire::tags::Place;
use archive::Archive;
use backlog::{Backlog, OwnPiece};
use controls::Controls;
use duties::{Duty, DutyId};
use feeds::Feeds;
use forwarder::Forwarder;
use fragment::Fragment;
use peers::Fitness;
use reassembly::Reassembly;
use regions::{CALM_FOR, Regions};
use sequencer::Sequencer;

/// A single payload may take at most the route's memory limit divided by this.
const PAYLOAD_SHARE: usize = 4;

/// Memory that a broadcast takes besides its payload. Counting it keeps a flood of tiny broadcasts within the limits.
const RUMOR_OVERHEAD: usize = 256;

/// Maximum number of unfinished copies. At the limit this node accepts no new duty, so its parents choose other relays.
const COPIES_MAX: usize = 32_768;

/// Maximum queueing delay at which this node still sends pieces of its own broadcasts.
///
/// Relaying has priority. When the uplink is full, local writers wait, and pieces that are already under way do not.
const OWN_QUEUE_MAX: Duration = Duration::from_millis(20);

/// Queueing delay above which this node's acks ask peers to choose other relays.
const BUSY_QUEUE: Duration = Duration::from_millis(50);

/// Hop count from which a slow member must serve a cluster-wide scope itself.
///
/// Below this count, a slow member delegates the whole scope to another member. Delegation does not shrink the scope,
/// so without this limit a piece could loop among slow members.
const HANDOVERS_MAX: u8 = 3;

/// Maximum number of silent peers that are pinged at one tick.
const PINGS_PER_TICK: usize = 8;

/// Ticks between two pings of a peer that has long been silent.
const TICKS_PER_LATE_PING: usize = 5;

/// Maximum plausible round-trip time. A pong that implies a longer time is ignored.
const RTT_MAX: Duration = Duration::from_secs(10);

fn rumor_cost(rumor: &Rumor) -> usize {
    RUMOR_OVERHEAD + rumor.payload.len()
}

/// The most restrictive kind of member in the cluster that does not support the relay route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OtherMembers {
    /// All Rumormill members relay. The cluster may also contain plain memberlist members.
    None,
    /// Some members run in mode `classic`. They get a separate copy of each broadcast, so the payload size limit of
    /// broadcast trees applies.
    Unlinked,
    /// Some members support broadcast trees but do not relay. All broadcasts then use trees, to reach those members.
    Linked,
}

impl OtherMembers {
    fn of(table: &Table) -> Self {
        let live = table.iter().map(|(_, record)| record).filter(|record| record.state.is_live());
        let others = live.filter(|record| record.takes_envelopes() && !record.relays());
        let kinds =
            others.map(|record| if record.follows_links() { Self::Linked } else { Self::Unlinked });
        kinds.max().unwrap_or(Self::None)
    }
}

/// The state of this node on the relay route.
#[derive(Debug)]
pub(super) struct RelayRoute {
    backlog: Backlog,
    forwarder: Forwarder,
    controls: Controls,
    reassembly: Reassembly,
    sequencer: Sequencer,
    feeds: Feeds,
    archive: Archive,
    regions: Regions,
    /// The last broadcast that this node has sent completely, and the time of its last piece.
    last_own: Option<(Position, Instant)>,
    /// The version of the member table that was read last, and the kind of non-relaying members in that version.
    members: Option<(u64, OtherMembers)>,
    /// The highest age of a recently received piece. The higher it is, the longer repair waits before a request.
    lateness: Duration,
    /// Limit in bytes for each of the backlog, the duties, the incomplete payloads and the archive.
    bytes_max: usize,
    /// A secret that is added to the send time to form a ping's number. The pong echoes the number, so this node can
    /// compute the round-trip time without storing the ping.
    ping_salt: u32,
    ticks: usize,
    rng: Rng,
}

impl RelayRoute {
    /// Creates the route. `rng_seed` must differ between members and between boots, because the feed id derives from
    /// it.
    pub(super) fn new(rng_seed: [u8; 32], params: &Params) -> Self {
        let mut rng = Rng::child(rng_seed, RngStream::Relay);
        let bytes_max = params.extra().relay_bytes_max.max(params.payload_cache_bytes_max);
        Self {
            backlog: Backlog::new(rng.next_u64(), bytes_max / PAYLOAD_SHARE),
            forwarder: Forwarder::new(rng.next_u32(), u16::from_be_bytes(rng.bytes())),
            controls: Controls::default(),
            reassembly: Reassembly::default(),
            sequencer: Sequencer::default(),
            feeds: Feeds::default(),
            archive: Archive::default(),
            regions: Regions::default(),
            last_own: None,
            members: None,
            lateness: Duration::ZERO,
            bytes_max,
            ping_salt: rng.next_u32(),
            ticks: 0,
            rng,
        }
    }

    // ── Members ─────────────────────────────────────────────────────────────────────────────────

    /// Reads the member table, if it has changed.
    pub(super) fn reconcile(&mut self, cx: &Context, table: &Table, me: MemberId) {
        if self.members.is_none_or(|(version, _)| version != table.version()) {
            self.members = Some((table.version(), OtherMembers::of(table)));
            self.regions.reconcile(cx, table, me);
            self.forwarder.set_members(table, me);
            self.forwarder.set_distances(&self.regions.anchors.distances());
        }
    }

    pub(super) fn other_members(&self, table: &Table) -> OtherMembers {
        let known = self.members.filter(|&(version, _)| version == table.version());
        known.map_or_else(|| OtherMembers::of(table), |(_, others)| others)
    }

    // ── This node's own broadcasts ──────────────────────────────────────────────────────────────

    /// Length of the largest payload.
    pub(super) const fn payload_max(&self) -> usize {
        self.bytes_max / PAYLOAD_SHARE
    }

    /// Starts a broadcast of this node.
    pub(super) fn start(&mut self, cx: &mut Context, table: &Table, rumor: Arc<Rumor>) {
        cx.stats.rumors_dropped += u64::from(!self.backlog.push(rumor, self.bytes_max));
        self.send_own_pieces(cx, table);
    }

    /// Sends pieces from the backlog while the origin's window and the send queue have room.
    ///
    /// If no own piece is in flight, one is sent even if the queue is long, so that relaying cannot starve local
    /// writers.
    fn send_own_pieces(&mut self, cx: &mut Context, table: &Table) {
        while self.backlog.has_sendable()
            && !(self.backlog.has_in_flight()
                && self.forwarder.transport.has_queue_beyond(OWN_QUEUE_MAX))
            && self.forwarder.transport.len() < COPIES_MAX
            && let Some(OwnPiece { mut fragment, position, completes }) = self.backlog.pop_piece(cx)
        {
            let Position { feed, serial } = position;
            let first_in_flight = self.forwarder.duties.first_own_serial(feed).unwrap_or(serial);
            fragment.unsettled = u16::try_from(serial - first_in_flight).unwrap_or(u16::MAX);
            let (id, len) =
                (DutyId::Own { feed, serial, offset: fragment.offset }, fragment.wire_len());
            let plan = self.forwarder.plan_own(len);
            let pacer = self.forwarder.transport.pacer();
            // Sending directly to all regions saves a hop, but costs the origin several copies. If the origin has no
            // budget for them, it delegates the piece to one nearby member.
            if plan.len() <= 1
                || self
                    .backlog
                    .spend_direct(cx.now, plan.len() * len, |time| pacer.capacity_in(time))
            {
                self.forwarder.serve(cx, table, id, fragment, plan);
            } else {
                self.forwarder.delegate(cx, table, id, fragment);
            }
            if let Some(rumor) = completes {
                self.last_own = Some((position, cx.now));
                self.archive.insert(position, rumor, cx.now, self.bytes_max);
            }
            self.settle(cx, table);
        }
    }

    /// Drops this node's unsent broadcasts for which `keep` returns false. Returns the number dropped.
    pub(super) fn retain_waiting(&mut self, keep: impl Fn(&Rumor) -> bool) -> usize {
        self.backlog.retain(keep)
    }

    pub(super) fn is_waiting(&self, key: RumorKey) -> bool {
        self.backlog.contains(|rumor| rumor.key == key)
    }

    /// Number of this node's broadcasts that have not been sent completely.
    pub(super) fn waiting(&self) -> usize {
        self.backlog.len()
    }

    /// Returns whether writers should wait.
    pub(super) fn is_backlogged(&self) -> bool {
        self.backlog.is_long()
    }

    /// Returns whether the cluster has yet to acknowledge any broadcast of this node.
    pub(super) const fn has_own_pending(&self) -> bool {
        self.backlog.bytes() > 0 || self.backlog.has_in_flight()
    }

    // ── Arrivals ────────────────────────────────────────────────────────────────────────────────

    /// Relays and acknowledges a received piece. Returns the payload if the piece completes it.
    ///
    /// `is_known` is true if this node has already received the whole broadcast. If a payload is returned, the caller
    /// must pass its position to [`accept`](Self::accept).
    pub(super) fn on_piece(
        &mut self,
        cx: &mut Context,
        table: &Table,
        from: SocketAddr,
        piece: &Piece<'_>,
        (key, is_known): (RumorKey, bool),
    ) -> Option<Bytes> {
        cx.stats.pieces_received += 1;
        let position = piece.position;
        let is_known = is_known || self.archive.get(position).is_some_and(|rumor| rumor.key == key);
        self.relay(cx, table, from, piece, (key, is_known));
        if position.feed != self.backlog.feed() {
            self.note_piece(cx, table, piece);
        }
        if is_known {
            cx.stats.rumor_duplicates += u64::from(piece.offset == 0);
            self.reassembly.remove(position);
            self.accept(cx, position, None);
            return None;
        }
        if piece.is_whole() {
            return Some(Bytes::copy_from_slice(piece.data.payload));
        }
        self.feeds.note(cx.now, position.feed, position.serial..position.serial + 1, cx.now);
        self.sequencer.release(position.feed, self.feeds.first_awaited(position.feed));
        let fits = piece.total as usize <= self.bytes_max / 2;
        fits.then(|| self.reassembly.insert(cx.now, key, piece, self.bytes_max))?
    }

    /// Forwards a piece to the members in its scope, and acknowledges the piece.
    fn relay(
        &mut self,
        cx: &mut Context,
        table: &Table,
        from: SocketAddr,
        piece: &Piece<'_>,
        (key, is_known): (RumorKey, bool),
    ) {
        if self.on_poll(cx.now, from, piece.ticket) {
            // The duty already exists, so this piece is a retransmission. `on_poll` has acknowledged it.
            return;
        }
        let len = Fragment::wire_len_of(piece);
        let plan = self.forwarder.plan(piece.scope, len);
        // When another relay fails, this node may be asked to relay a piece that it already has. The archive limits
        // such repeats, so that a replayed datagram cannot trigger unlimited copies.
        let is_needed = plan.len() > 0
            && (!is_known
                || self.backlog.is_sending(piece.position)
                || self.archive.allow_repeat(piece.position, piece.data.payload.len()));
        let Some(origin) = is_needed.then(|| origin_name(table, piece)).flatten() else {
            let ack = PieceAck {
                ticket: piece.ticket,
                is_done: true,
                is_congested: false,
                is_deferred: false,
            };
            return self.acknowledge(cx.now, from, ack);
        };
        if self.forwarder.duties.bytes() + len > self.bytes_max
            || self.forwarder.transport.len() >= COPIES_MAX
        {
            // Without an ack, the parent gives the scope to another member.
            cx.stats.pieces_abandoned += 1;
            return;
        }
        let id = DutyId::Parent { ticket: piece.ticket.number, addr: from };
        let fragment = Fragment::received(cx.now, piece, key, origin);
        let hands_on = piece.scope == Scope::Cluster && piece.data.hop < HANDOVERS_MAX;
        if hands_on && plan.len() > 1 && self.forwarder.is_slower_than_others() {
            self.forwarder.delegate(cx, table, id, fragment);
        } else {
            self.forwarder.serve(cx, table, id, fragment, plan);
        }
        // If the duty has finished already, the immediate ack below says so, and no second ack is needed.
        self.forwarder.pop_finished();
        self.on_poll(cx.now, from, piece.ticket);
    }

    /// Sends the parent an ack with the current state of a duty.
    ///
    /// Returns `false` and sends nothing if the duty is unknown. The parent then times out and retransmits the piece.
    fn on_poll(&mut self, now: Instant, from: SocketAddr, ticket: Ticket) -> bool {
        let duty = self.forwarder.duties.get(DutyId::Parent { ticket: ticket.number, addr: from });
        let Some(ack) = duty.map(|duty| ack_of(duty, ticket)) else { return false };
        self.acknowledge(now, from, ack);
        true
    }

    fn acknowledge(&mut self, now: Instant, to: SocketAddr, ack: PieceAck) {
        self.controls.set_busy(
            self.forwarder.is_slow() || self.forwarder.transport.has_queue_beyond(BUSY_QUEUE),
        );
        self.controls.acknowledge(now, to, ack);
    }

    /// Records that the broadcast at `position` is complete, and queues `rumor` for delivery in the order of its feed.
    ///
    /// Pass `None` if the application has already received the broadcast.
    pub(super) fn accept(
        &mut self,
        cx: &mut Context,
        position: Position,
        rumor: Option<(Arc<Rumor>, SocketAddr)>,
    ) {
        self.feeds.on_complete(cx.now, position);
        let awaited = self.feeds.first_awaited(position.feed);
        let Some((rumor, from)) = rumor else {
            return self.sequencer.release(position.feed, awaited);
        };
        self.archive_received(cx, position, &rumor);
        self.sequencer.push(cx, position, (rumor, from), awaited, self.bytes_max / 2);
    }

    /// Accepts a broadcast from an earlier boot of this node, without delivering it to the application.
    ///
    /// The payload is still archived, because members that lack a broadcast request it from its origin.
    pub(super) fn accept_own(&mut self, cx: &mut Context, position: Position, rumor: &Arc<Rumor>) {
        self.archive_received(cx, position, rumor);
        self.accept(cx, position, None);
        if let Some(feed) = self.feeds.get_mut(position.feed) {
            feed.is_own = true;
        }
    }

    fn archive_received(&mut self, cx: &Context, position: Position, rumor: &Arc<Rumor>) {
        let started_at = cx.now.before(Duration::from_millis(rumor.age_ms.into()));
        self.archive.insert(position, Arc::clone(rumor), started_at, self.bytes_max);
    }

    /// Handles a message without a payload.
    pub(super) fn on_control(
        &mut self,
        cx: &mut Context,
        table: &Table,
        from: SocketAddr,
        message: RelayControl<'_>,
    ) {
        // Acks and polls are matched by their ticket, so they may come from any address. All other messages must come
        // from a member, so that this node does not reply to a forged address.
        let is_for_ticket = matches!(message, RelayControl::Acks { .. } | RelayControl::Poll(_));
        let member = if is_for_ticket { None } else { table.find_member_at(from) };
        match (message, member) {
            (RelayControl::Acks { is_busy, acks }, _) => {
                acks.iter()
                    .for_each(|ack| self.forwarder.transport.on_ack(cx.now, table, ack, is_busy));
                self.settle(cx, table);
            }
            (RelayControl::Poll(ticket), _) => drop(self.on_poll(cx.now, from, ticket)),
            (_, None) => cx.stats.controls_refused += 1,
            (RelayControl::Ping(number), _) => self.controls.send(from, RelayControl::Pong(number)),
            (RelayControl::Pong(number), Some(member)) => {
                self.on_pong(cx.now, table, member, number);
            }
            (RelayControl::Offers(offers), _) => self.on_offers(cx, member, offers),
            (RelayControl::Request { feed, ranges }, Some(member)) => {
                self.on_request(cx, member, feed, ranges);
            }
        }
    }

    /// Reassigns failed copies to other members, and reports each finished duty to its parent or to the backlog.
    fn settle(&mut self, cx: &mut Context, table: &Table) {
        self.forwarder.settle(cx, table);
        while let Some((id, duty)) = self.forwarder.pop_finished() {
            match id {
                DutyId::Own { .. } => self.backlog.on_done(cx.now, &duty),
                DutyId::Parent { ticket: number, addr } => {
                    let ack = ack_of(&duty, Ticket { number, attempt: 0 });
                    self.acknowledge(cx.now, addr, PieceAck { is_deferred: true, ..ack });
                }
            }
        }
    }

    // ── Round trips ─────────────────────────────────────────────────────────────────────────────

    fn ping_number(&self, now: Instant) -> u32 {
        let [.., a, b, c, d] = now.as_micros().to_be_bytes();
        u32::from_be_bytes([a, b, c, d]).wrapping_add(self.ping_salt)
    }

    fn ping(&mut self, now: Instant, table: &Table, member: MemberId) {
        if let Some(record) = table.get(member).filter(|record| record.state.is_live()) {
            self.controls
                .send(record.addr.socket_addr(), RelayControl::Ping(self.ping_number(now)));
        }
    }

    fn on_pong(&mut self, now: Instant, table: &Table, member: MemberId, number: u32) {
        let rtt = Duration::from_micros(self.ping_number(now).wrapping_sub(number).into());
        if rtt > RTT_MAX {
            return;
        }
        self.forwarder.transport.on_pong(now, table, member, rtt);
        if self.regions.anchors.measure(member, rtt) {
            self.forwarder.set_distances(&self.regions.anchors.distances());
        }
    }

    /// Pings a random sample of the silent peers. They are avoided as relays, so a pong is how they show their
    /// recovery.
    fn ping_silent_peers(&mut self, now: Instant, table: &Table) {
        let peers = self.forwarder.transport.peers();
        let is_late_turn = self.ticks.is_multiple_of(TICKS_PER_LATE_PING);
        let is_due =
            |&peer: &MemberId| is_late_turn || peers.fitness(now, table, peer) == Fitness::Silent;
        let mut silent: Vec<_> = peers.silent().filter(is_due).collect();
        self.rng.shuffle(&mut silent);
        silent.into_iter().take(PINGS_PER_TICK).for_each(|peer| self.ping(now, table, peer));
    }

    // ── Timers ──────────────────────────────────────────────────────────────────────────────────

    pub(super) fn deadline(&self) -> Option<Instant> {
        Instant::first([self.forwarder.transport.deadline(), self.controls.deadline()])
    }

    pub(super) fn run_timers(&mut self, cx: &mut Context, table: &Table) {
        self.forwarder.transport.run_timers(cx.now, table);
        self.settle(cx, table);
        self.controls.flush_due(cx.now);
    }

    /// Runs the work of a gossip tick.
    pub(super) fn on_tick(&mut self, cx: &mut Context, table: &Table) {
        self.ticks = self.ticks.wrapping_add(1);
        self.backlog.relax(cx.now);
        self.forwarder.duties.expire(cx.now);
        self.forwarder.transport.on_tick(cx.now, table);
        self.settle(cx, table);
        self.ping_silent_peers(cx.now, table);
        self.sequencer.release_overdue(cx.now);
        self.repair(cx, table);
    }

    /// Advances the choice of this node's region by one tick. Returns the node's region and its role in that region.
    pub(super) fn choose_place(&mut self, cx: &Context, table: &Table, place: Place) -> Place {
        let repeats = self.regions.wants_measurement(place);
        for anchor in self.regions.anchors.poll_pings(cx.now, repeats) {
            self.ping(cx.now, table, anchor);
        }
        let is_calm = !self.forwarder.transport.pacer().was_cut_within(cx.now, CALM_FOR);
        self.regions.on_tick(cx, table, &mut self.rng, place, is_calm)
    }

    // ── For the rest of broadcast ───────────────────────────────────────────────────────────────

    /// Emits the event for the next broadcast that is ready for delivery.
    pub(super) fn report_next(&mut self, cx: &mut Context) {
        self.sequencer.report_next(cx);
    }

    /// Returns the newest broadcasts that were archived since the last call, up to a total of `bytes_max`.
    pub(super) fn take_recent(&mut self, bytes_max: usize) -> Vec<Arc<Rumor>> {
        self.archive.take_new(bytes_max)
    }

    /// Number of regions, this node's included.
    pub(super) fn region_count(&self) -> usize {
        self.forwarder.region_count()
    }

    /// Bytes in the backlog, the duties, the incomplete payloads and the archive.
    pub(super) const fn bytes(&self) -> usize {
        self.backlog.bytes()
            + self.forwarder.duties.bytes()
            + self.reassembly.bytes()
            + self.archive.bytes()
    }

    /// The pacer's rate in bytes per second.
    pub(super) const fn rate(&self) -> u64 {
        self.forwarder.transport.pacer().rate()
    }

    pub(super) fn check(&self) {
        self.forwarder.transport.check();
        self.forwarder.duties.check(self.forwarder.transport.len());
        self.archive.check();
        assert!(
            self.archive.bytes().max(self.reassembly.bytes()) <= self.bytes_max,
            "memory is bounded"
        );
    }
}

const fn ack_of(duty: &Duty, ticket: Ticket) -> PieceAck {
    PieceAck {
        ticket,
        is_done: duty.is_done(),
        is_congested: duty.is_congested,
        is_deferred: false,
    }
}

/// Returns the name of a piece's origin, shared with the member table if the origin is known.
fn origin_name(table: &Table, piece: &Piece<'_>) -> Option<NodeName> {
    let known = table.find(piece.data.origin).and_then(|id| table.name_of(id));
    known.or_else(|| NodeName::new(piece.data.origin).ok())
}
