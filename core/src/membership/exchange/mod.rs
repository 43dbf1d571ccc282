//! Push/pull exchanges of state over streams (`docs/reference/protocol.md#exchange-of-state`).
//!
//! Each side sends one message, called its *half*, with its member list and the application's state. Each side then
//! merges the half that it received. A node starts an exchange to join through a seed, to heal a partition, and
//! periodically to repair what gossip has missed.
//!
//! | file | contents |
//! |---|---|
//! | `mod` | the start of exchanges, and the consequences of failed streams |
//! | `lists` | composing this node's half, and merging a peer's |
//! | `serve` | requests of peers |
//! | `difference` | exchanges of only the records that differ |

mod difference;
mod lists;
mod serve;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use bytes::Bytes;

use super::Membership;
use super::detection::ring::{Sampling, sample};
use super::member::{MemberId, MemberState};
use crate::context::Context;
use crate::event::{EventKind, StreamFailure};
use crate::identity::{Channel, NodeName, SeqNo, StreamId};
use crate::streams::{Ending, ExchangePurpose, FailedStream, Role, Streams, UserState};
use crate::time::Instant;
use crate::wire::encoded;
use crate::wire::message::Ping;
use crate::wire::stream::StreamMessage;

/// Context of a state exchange, needed when the peer's half has arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StateExchange {
    pub(crate) peer: SocketAddr,
    side: Side,
    /// The stream on which the peer waits for our half. We send the half once the application has approved the merge.
    waiting: Option<StreamId>,
}

/// Side that began an exchange.
#[derive(Clone, Copy, Debug)]
enum Side {
    Peer,
    Us { purpose: ExchangePurpose, sent: UserState },
}

impl StateExchange {
    /// An exchange that a peer began, and that has been answered.
    pub(crate) const fn served(peer: SocketAddr) -> Self {
        Self { peer, side: Side::Peer, waiting: None }
    }

    /// An exchange that a peer began on this stream, and whose answer is outstanding.
    pub(crate) const fn requested(peer: SocketAddr, stream: StreamId) -> Self {
        Self { peer, side: Side::Peer, waiting: Some(stream) }
    }

    /// An exchange that this node began.
    pub(crate) const fn begun(peer: SocketAddr, purpose: ExchangePurpose, sent: UserState) -> Self {
        Self { peer, side: Side::Us { purpose, sent }, waiting: None }
    }

    /// Returns the seed's address if this node started the exchange in order to join.
    pub(crate) const fn seed(&self) -> Option<SocketAddr> {
        match self.side {
            Side::Us { purpose: ExchangePurpose::Join { seed }, .. } => Some(seed),
            Side::Us { .. } | Side::Peer => None,
        }
    }
}

/// The application's state that exchanges carry.
#[derive(Debug, Default)]
pub(super) struct ChannelStates {
    by_channel: BTreeMap<Channel, Bytes>,
    /// The application has been notified that its state is too long.
    is_oversize_reported: bool,
}

impl Membership {
    /// Sets the state sent in exchanges for a channel; empty removes the state.
    pub(crate) fn set_channel_state(&mut self, channel: Channel, state: Bytes) {
        self.channel_states.is_oversize_reported = false;
        if state.is_empty() {
            self.channel_states.by_channel.remove(&channel);
        } else {
            self.channel_states.by_channel.insert(channel, state);
        }
    }

    // ── Starting ────────────────────────────────────────────────────────────────────────────────

    /// Starts to join through these addresses, unless this node is leaving.
    pub(crate) fn join(&mut self, cx: &mut Context, streams: &mut Streams, seeds: &[SocketAddr]) {
        if self.leaving.has_begun() {
            return;
        }
        for &seed in seeds {
            self.healer.remember_seed(seed);
            if seed != self.me.addr.socket_addr() && !self.seeds.add(seed, cx.now) {
                cx.stats.seeds_refused += 1;
            }
        }
        self.try_due_seeds(cx, streams);
    }

    /// Stops trying to join through an address. The healer still contacts the address.
    pub(crate) fn stop_joining(&mut self, seed: SocketAddr) {
        self.seeds.remove(seed);
    }

    /// Stops contacting an address, both to join and to heal a partition.
    pub(crate) fn forget_seed(&mut self, seed: SocketAddr) {
        self.stop_joining(seed);
        self.healer.forget_addr(seed);
    }

    /// Iterates over the addresses of the other members that have not left, of the seeds, and of the lost peers.
    pub(crate) fn remembered_addrs(&self) -> impl Iterator<Item = SocketAddr> {
        let others = self
            .table
            .iter()
            .filter(|&(id, record)| id != self.me.id && record.state != MemberState::Left);
        others.map(|(_, record)| record.addr.socket_addr()).chain(self.healer.addrs())
    }

    /// Number of seeds that have not answered yet.
    pub(crate) fn seeds_waiting(&self) -> usize {
        self.seeds.addrs().len()
    }

    /// Iterates over the seeds that have not answered yet, and that may stand for unknown members.
    pub(crate) fn silent_seeds(&self) -> impl Iterator<Item = SocketAddr> {
        let is_our_family =
            |addr: SocketAddr| addr.is_ipv4() == self.me.addr.socket_addr().is_ipv4();
        // A name such as `localhost` has an address of each family, although the members listen on only one.
        let has_twin = move |seed: SocketAddr| {
            !is_our_family(seed)
                && self
                    .healer
                    .seeds()
                    .iter()
                    .any(|&it| is_our_family(it) && it.port() == seed.port())
        };
        // A seed that has joined us first is not silent, although this node may dial it again only after half a minute.
        self.seeds
            .addrs()
            .filter(move |&seed| self.table.find_addr(seed).is_none() && !has_twin(seed))
    }

    /// Returns the time for the next attempt to heal a partition, if this node should not wait for the usual interval.
    pub(crate) fn early_healing_at(&self, cx: &Context) -> Option<Instant> {
        Some(cx.now + self.healer.pause_alone(cx.now, &self.table)?)
    }

    /// Tries to heal a partition by contacting missing seeds and dead members.
    pub(crate) fn heal_partitions(&mut self, cx: &mut Context, streams: &mut Streams) {
        if self.leaving.has_begun() {
            return;
        }
        let search =
            self.healer.pick(cx.now, cx.params.heal_for, &self.table, &mut cx.rngs.healing);
        cx.stats.heals_tried += (search.seeds.len() + search.lost.len()) as u64;
        for seed in search.seeds {
            self.heal(cx, streams, seed);
        }
        for lost in search.lost {
            self.seek_member(cx, streams, &lost.name, lost.addr);
        }
    }

    /// Pings a name at an address over a stream. An ack leads to an exchange of state.
    pub(crate) fn seek_member(
        &self,
        cx: &mut Context,
        streams: &mut Streams,
        name: &NodeName,
        addr: SocketAddr,
    ) {
        let seq = cx.pings.next();
        let ping = Ping { seq, node: name.as_bytes().into(), source: self.me.source() };
        let request = cx.frame_request(encoded(|bytes| ping.encode(bytes)));
        let role = Role::Search { seq };
        if streams.check_buffers(cx, role, request.len()).is_ok() {
            streams.dial(cx, addr, role, request);
        }
    }

    /// Starts the exchange with a lost peer, if the peer has acknowledged the ping for its name.
    pub(crate) fn on_search_answer(
        &self,
        cx: &mut Context,
        streams: &mut Streams,
        peer: SocketAddr,
        seq: SeqNo,
        answer: &StreamMessage<'_>,
    ) {
        if matches!(answer, StreamMessage::Ack(ack) if ack.seq == seq) && !self.leaving.has_begun()
        {
            self.heal(cx, streams, peer);
        }
    }

    pub(crate) fn try_due_seeds(&mut self, cx: &mut Context, streams: &mut Streams) {
        while let Some(seed) = self.seeds.due(cx.now) {
            let sent = self.state_form_for(self.table.find_addr(seed));
            let role = Role::PushPull { purpose: ExchangePurpose::Join { seed }, sent };
            match streams.dial(cx, seed, role, Vec::new()) {
                Some(stream) => self.seeds.on_attempt_started(seed, stream),
                None => self.seed_failed(cx, seed, StreamFailure::TooManyStreams),
            }
        }
    }

    /// Starts the periodic exchange with a random member.
    ///
    /// If possible, only the difference between the member tables is exchanged. A node whose name is not yet confirmed
    /// requests the whole list, because it needs that list to resolve a name conflict.
    pub(crate) fn exchange_state_periodically(&self, cx: &mut Context, streams: &mut Streams) {
        let Some(member) = self.draw_alive_member(cx) else { return };
        let is_able =
            self.table.get(member).is_some_and(|it| self.exchanges_differences_with(cx, it));
        let purpose = match is_able && self.name_claim.is_known() {
            true => ExchangePurpose::Difference,
            false => ExchangePurpose::AntiEntropy,
        };
        self.push_pull_with(cx, streams, member, purpose);
    }

    pub(super) fn push_pull_with_random_member(&mut self, cx: &mut Context, streams: &mut Streams) {
        if let Some(member) = self.draw_alive_member(cx) {
            self.pull_state_from(cx, streams, member);
        }
    }

    fn draw_alive_member(&self, cx: &mut Context) -> Option<MemberId> {
        let me = self.me.id;
        let draw = sample(
            1,
            self.table.order(),
            &self.table,
            Sampling::Exhaustive,
            &mut cx.rngs.push_pull,
            |id, record| id != me && record.state == MemberState::Alive,
        );
        draw.first().copied()
    }

    /// Starts a push/pull with a member, to get the member's record first-hand.
    pub(super) fn pull_state_from(
        &self,
        cx: &mut Context,
        streams: &mut Streams,
        member: MemberId,
    ) {
        self.push_pull_with(cx, streams, member, ExchangePurpose::AntiEntropy);
    }

    /// Starts a push/pull with an address at which no member is known.
    pub(super) fn pull_state_from_addr(
        &self,
        cx: &mut Context,
        streams: &mut Streams,
        addr: SocketAddr,
    ) {
        let role =
            Role::PushPull { purpose: ExchangePurpose::AntiEntropy, sent: UserState::Nothing };
        streams.dial(cx, addr, role, Vec::new());
    }

    /// Starts a push/pull with the address of a lost peer or a seed.
    fn heal(&self, cx: &mut Context, streams: &mut Streams, addr: SocketAddr) {
        let sent = self.state_form_for(self.table.find_addr(addr));
        streams.dial(cx, addr, Role::PushPull { purpose: ExchangePurpose::Heal, sent }, Vec::new());
    }

    fn push_pull_with(
        &self,
        cx: &mut Context,
        streams: &mut Streams,
        member: MemberId,
        purpose: ExchangePurpose,
    ) {
        let Some(addr) = self.table.get(member).map(|record| record.addr.socket_addr()) else {
            return;
        };
        let sent = self.state_form_for(Some(member));
        streams.dial(cx, addr, Role::PushPull { purpose, sent }, Vec::new());
    }

    /// Sends this node's half of an exchange that it began, as soon as the stream is open.
    pub(crate) fn send_request(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        id: StreamId,
        peer: SocketAddr,
        purpose: ExchangePurpose,
        sent: UserState,
    ) {
        if peer == self.me.addr.socket_addr() {
            // A seed at our own current address: this node has connected to itself.
            return streams.close(cx, id);
        }
        let half = match purpose {
            ExchangePurpose::Difference => self.difference_request(cx, sent),
            _ => self.push_pull(cx, purpose.is_join(), sent, &self.tombstones_for(purpose)),
        };
        let request = cx.frame_request(half);
        if let Err(error) = streams.write_all(cx, id, request) {
            self.fail_stream(cx, streams, id, StreamFailure::Answer(error));
        }
    }

    // ── Outcomes of streams ─────────────────────────────────────────────────────────────────────

    /// Records that `peer` has answered on a stream that we opened, which proves that it is reachable by streams.
    pub(crate) fn on_stream_answered(&mut self, cx: &mut Context, peer: SocketAddr) {
        self.reachability.on_stream_answered(cx, &self.table, peer);
    }

    /// Closes a stream as failed.
    pub(crate) fn fail_stream(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        id: StreamId,
        failure: StreamFailure,
    ) {
        if let Some(stream) = streams.fail(cx, id, failure, Ending::Close) {
            self.on_stream_failed(cx, streams, stream);
        }
    }

    /// Handles the failure of a stream, whatever the stream was for.
    pub(crate) fn on_stream_failed(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        stream: FailedStream,
    ) {
        let failure = stream.failure;
        let is_network = matches!(failure, StreamFailure::Connection | StreamFailure::TimedOut);
        // Not every failure suggests a firewall. A fallback ping also fails if the member is dead. A name query usually
        // goes to an old address of ours, where no node listens.
        if is_network && !matches!(stream.role, Role::Serve | Role::Ping { .. } | Role::NameQuery) {
            let (table, me) = (&self.table, self.me.id);
            self.reachability.on_stream_failed(cx, table, me, stream.peer);
        }
        if stream.role == Role::NameQuery {
            self.on_arbitration_answer(cx, streams, stream.peer, None);
        }
        if let Role::PushPull { purpose: ExchangePurpose::Join { seed }, .. } = stream.role {
            self.seed_failed(cx, seed, failure);
        }
    }

    pub(crate) fn seed_failed(
        &mut self,
        cx: &mut Context,
        seed: SocketAddr,
        reason: StreamFailure,
    ) {
        if self.leaving.has_begun() {
            return;
        }
        let (first, max) = (cx.params.join_retry, cx.params.join_retry_max);
        let failed = self.seeds.on_attempt_failed(seed, cx.now, first, max, &mut cx.rngs.push_pull);
        if let Some((attempts, retry_after)) = failed {
            cx.emit(EventKind::SeedFailed { seed, attempts, retry_after, reason });
        }
    }
}
