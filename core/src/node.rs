//! Entry points of the node, and the order of its work.
//!
//! Each concept has a folder beside this file, with its part of the node's methods. `node/` has the common parts:
//!
//! | module | holds |
//! |---|---|
//! | `packets` | handling of the messages in a datagram |
//! | `compose` | the bytes of datagrams, written when they are polled |
//! | `timers` | periodic actions and deadlines |
//! | `pause` | recovery from a pause of the process |
//! | `roster` | nodes that know each other from the start |
//! | `accessors`, `metrics` | read access for programs |
//! | `invariants` | consistency checks |

mod accessors;
pub(crate) mod compose;
mod invariants;
mod metrics;
mod packets;
mod pause;
mod roster;
pub(crate) mod timers;

use core::net::SocketAddr;

use bytes::Bytes;

use crate::Node;
use crate::broadcast::overlay::Overlay;
use crate::broadcast::rumor::RumorId;
use crate::broadcast::rumors::Rumors;
use crate::config::Params;
use crate::context::Context;
use crate::datagram::Datagram;
use crate::errors::{ACK_PAYLOAD_MAX, AckPayloadTooLong, BroadcastError, SendError};
use crate::identity::{AskId, Channel, Identity, NodeName, StreamId};
use crate::membership::anti_entropy::AntiEntropy;
use crate::membership::approvals::{Approvals, Verdict};
use crate::membership::coordinates::Coordinates;
use crate::membership::detection::prober::Prober;
use crate::membership::detection::reach::Reachability;
use crate::membership::detection::refutation::Refutations;
use crate::membership::detection::relays::Relays;
use crate::membership::detection::suspicions::Suspicions;
use crate::membership::healer::Healer;
use crate::membership::leaving::Leaving;
use crate::membership::local_node::{LocalNode, own_record};
use crate::membership::member::MemberId;
use crate::membership::names::NameClaim;
use crate::membership::plausibility::Plausibility;
use crate::membership::push_pull::Seeds;
use crate::membership::source_addresses::SourceAddresses;
use crate::membership::table::Table;
use crate::membership::updates::Updates;
use crate::output::Output;
use crate::rng::{Rng, RngStream, Rngs};
use crate::serf::intents::Serf;
use crate::serf::queries::Queries;
use crate::streams::{StreamInput, Streams};
use crate::time::Instant;
use crate::wire::keyring::Keyring;
use crate::wire::packet::PacketError;
use crate::wire::stream::StreamError;
pub use roster::Roster;
use timers::Ticks;

/// Initial members of a node, itself included.
struct InitialMembers {
    table: Table,
    me: MemberId,
    /// The generator for membership, already advanced by building the table.
    rng: Rng,
}

impl Node {
    /// A node that knows nobody yet. It cannot fail: [`Params`] and [`Identity`] are checked.
    ///
    /// `rng_seed` must come from the operating system for a real node; a fixed seed makes simulated worlds repeatable.
    #[must_use]
    pub fn new(now: Instant, identity: Identity, params: Params, rng_seed: [u8; 32]) -> Self {
        let table = Table::new(rng_seed, params.members_max);
        Self::alone(now, identity, params, rng_seed, table)
    }

    /// Creates a node as the only member of an empty table.
    fn alone(
        now: Instant,
        identity: Identity,
        params: Params,
        rng_seed: [u8; 32],
        mut table: Table,
    ) -> Self {
        let mut rng = Rng::child(rng_seed, RngStream::Membership);
        let me = table
            .insert(own_record(now, &identity, &params), &mut rng)
            .expect("a table has room for at least two members");
        let mut node =
            Self::begin(now, identity, params, rng_seed, InitialMembers { table, me, rng });
        node.announce_myself();
        let joined = node.joined_fact(me);
        node.cx.emit(joined);
        node
    }

    /// Creates a node with these members and without any messages yet.
    fn begin(
        now: Instant,
        identity: Identity,
        params: Params,
        rng_seed: [u8; 32],
        InitialMembers { table, me, rng }: InitialMembers,
    ) -> Self {
        let mut rngs = Rngs::new(rng_seed, rng);
        let first = table.get(me).expect("a node knows itself").incarnation;
        Self {
            ticks: Ticks::start(now, &params, table.len(), &mut rngs),
            me: LocalNode::new(me, identity),
            leaving: Leaving::No,
            table,
            updates: Updates::new(),
            prober: Prober::new(&params),
            relays: Relays::default(),
            suspicions: Suspicions::default(),
            refutations: Refutations::default(),
            plausibility: Plausibility::new(now, first),
            name_claim: NameClaim::default(),
            reachability: Reachability::default(),
            source_addresses: SourceAddresses::default(),
            coordinates: Coordinates::new(rng_seed),
            seeds: Seeds::default(),
            healer: Healer::default(),
            anti_entropy: AntiEntropy::default(),
            streams: Streams::default(),
            approvals: Approvals::new(rng_seed),
            serf: Serf::default(),
            queries: Queries::default(),
            rumors: Rumors::new(rng_seed, &params),
            overlay: Overlay::new(&params),
            datagram: Datagram::default(),
            cx: Context::new(now, params, rng_seed, rngs),
        }
    }

    /// A datagram has arrived at the gossip port.
    ///
    /// # Errors
    ///
    /// [`PacketError`] if the datagram was refused as a whole and nothing was applied: a bad outer layer, or a single
    /// bad message. A bad message beside good ones is skipped and counted. The caller may ignore the error; it is
    /// counted too.
    pub fn handle_packet(
        &mut self,
        now: Instant,
        from: SocketAddr,
        packet: &[u8],
    ) -> Result<(), PacketError> {
        self.enter(now);
        self.on_packet(from, packet)
    }

    /// A peer has opened a stream to us. `None`: as many are open as may be, hang up.
    pub fn handle_accept(&mut self, now: Instant, from: SocketAddr) -> Option<StreamId> {
        self.enter(now);
        self.streams.accept(&mut self.cx, from)
    }

    /// Something happened on a stream.
    ///
    /// # Errors
    ///
    /// [`StreamError`] if the peer's bytes were refused; the stream is then closed by an [`Output::Close`] and nothing
    /// of the message was applied. [`StreamError::UnknownStream`] if the stream is not open, as for inputs that cross
    /// our own close: ignore it.
    pub fn handle_stream(
        &mut self,
        now: Instant,
        stream: StreamId,
        input: StreamInput<'_>,
    ) -> Result<(), StreamError> {
        self.enter(now);
        self.on_stream(stream, input)
    }

    /// Time has passed. Call it when the deadline of [`Output::Timer`] comes, or at any time.
    pub fn handle_tick(&mut self, now: Instant) {
        self.enter(now);
        self.run_timers();
    }

    /// Joins the cluster through these members. Each is tried again, with growing pauses, until it answers. At most
    /// [`SEEDS_MAX`](crate::SEEDS_MAX) are kept; further addresses are skipped and counted.
    /// [`EventKind::SeedReached`](crate::EventKind::SeedReached) reports an answer, and before that
    /// [`EventKind::NameTaken`](crate::EventKind::NameTaken) if another member has this node's name.
    ///
    /// This node's own address is called only while the node is alone: another node may have it by now. Nothing is
    /// told of such calls.
    pub fn join(&mut self, now: Instant, seeds: &[SocketAddr]) {
        self.enter(now);
        if self.leaving.has_begun() {
            return;
        }
        for &seed in seeds {
            self.healer.remember_seed(seed);
            if seed != self.me.addr.socket_addr() && !self.seeds.add(seed, self.cx.now) {
                self.cx.stats.seeds_refused += 1;
            }
        }
        self.try_due_seeds();
    }

    /// Gives up on addresses that were given to [`join`](Self::join) and have not answered. An
    /// attempt under way goes on, and is not repeated.
    pub fn forget_seeds(&mut self, seeds: &[SocketAddr]) {
        for &seed in seeds {
            self.seeds.remove(seed);
        }
    }

    /// Forgets a member that is dead or has left, before its time: the name is free, and no node looks for the member
    /// at its old address. Returns `false` if this node knows no such member. Other members keep their records.
    pub fn forget(&mut self, now: Instant, name: &NodeName) -> bool {
        self.enter(now);
        self.forget_member(name)
    }

    /// Leaves the cluster. The node goes on answering; [`EventKind::LeaveDone`](crate::EventKind::LeaveDone) reports
    /// that the leave message has been sent often enough. Leaving cannot be undone. A node whose name [is
    /// taken](crate::EventKind::NameTaken) sends no leave message, because that would make the name's owner leave. With
    /// [`serf_intents`](crate::Config::serf_intents), Serf's leave intent goes first.
    pub fn leave(&mut self, now: Instant) {
        self.enter(now);
        self.start_leave();
    }

    /// Sets the state sent in push/pulls for a channel; empty removes the state. Peers that advertise our envelope get
    /// all channels, other peers get channel 0 alone.
    ///
    /// All states together, with the list of members, have to fit the limit of peers: 20 MiB, or less by
    /// [`stream_message_max`](crate::Config::stream_message_max) and
    /// [`stream_buffers_max`](crate::Config::stream_buffers_max). Otherwise the list is sent alone, and
    /// [`EventKind::StateTooLong`](crate::EventKind::StateTooLong) reports that.
    pub fn set_channel_state(&mut self, channel: Channel, state: Bytes) {
        self.streams.set_state(channel, state);
    }

    /// Sets the payload of acks for direct probes by members, reported there as
    /// [`EventKind::Probed`](crate::EventKind::Probed); empty removes the payload. Acks over streams and relayed acks
    /// carry none, as with memberlist's `PingDelegate`. The payload replaces this node's
    /// [`coordinate`](Self::coordinate), so that other members do not learn it; leave the payload empty in a cluster of
    /// Serf agents.
    ///
    /// # Errors
    ///
    /// [`AckPayloadTooLong`] beyond [`ACK_PAYLOAD_MAX`]; nothing changed.
    pub fn set_ack_payload(&mut self, payload: Bytes) -> Result<(), AckPayloadTooLong> {
        if payload.len() > ACK_PAYLOAD_MAX {
            return Err(AckPayloadTooLong { len: payload.len() });
        }
        self.coordinates.ack_payload = payload;
        Ok(())
    }

    /// Starts a rumour: every member that is there now gets the payload, and this node's application does not. Before
    /// [`EventKind::SeedReached`](crate::EventKind::SeedReached) nobody is there. In
    /// [`Mode::Matching`](crate::Mode::Matching) members that come within
    /// [`Config::payload_cache_for`](crate::Config::payload_cache_for) get it, too.
    ///
    /// # Errors
    ///
    /// [`BroadcastError`]; nothing changed.
    pub fn broadcast(
        &mut self,
        now: Instant,
        channel: Channel,
        payload: &[u8],
    ) -> Result<RumorId, BroadcastError> {
        self.enter(now);
        self.start_rumor(channel, None, payload)
    }

    /// Like [`broadcast`](Self::broadcast), but replaces older rumours with the same channel and key that still wait
    /// here, in either form. A frequently changing value then costs no more than its newest version (memberlist's
    /// `Broadcast.Invalidates`). Other members do not know the key and pass on every rumour they got. The key is a
    /// number: the application numbers or hashes its subjects, and nothing of variable length has to be kept.
    ///
    /// # Errors
    ///
    /// [`BroadcastError`]; nothing changed.
    pub fn broadcast_keyed(
        &mut self,
        now: Instant,
        channel: Channel,
        key: u64,
        payload: &[u8],
    ) -> Result<RumorId, BroadcastError> {
        self.enter(now);
        self.start_rumor(channel, Some(key), payload)
    }

    /// Stops sending a rumour from this node, regardless of its origin. Returns `false` if the rumour does not wait to
    /// be sent. Searches all waiting rumours.
    pub fn withdraw(&mut self, id: &RumorId) -> bool {
        let is_repeated = self.overlay.proxies.repeats.withdraw(id.key());
        let withdrawn = self.rumors.withdraw(id.key()) || is_repeated;
        self.cx.stats.rumors_replaced += u64::from(withdrawn);
        withdrawn
    }

    /// Sends a message to one member.
    ///
    /// # Errors
    ///
    /// [`SendError`]; nothing was sent.
    pub fn send(
        &mut self,
        now: Instant,
        to: &NodeName,
        channel: Channel,
        payload: &[u8],
        delivery: crate::event::Delivery,
    ) -> Result<(), SendError> {
        self.enter(now);
        self.send_message(to, channel, payload, delivery)
    }

    /// Answers [`EventKind::AskJoin`](crate::EventKind::AskJoin) or
    /// [`EventKind::AskMerge`](crate::EventKind::AskMerge). Returns `false` if the request was answered before or has
    /// expired.
    pub fn answer(&mut self, now: Instant, ask: AskId, verdict: Verdict) -> bool {
        self.enter(now);
        self.on_verdict(ask, verdict)
    }

    /// Reports the result of a [`EventKind::AskKeyChange`](crate::EventKind::AskKeyChange) to the operator: success, or
    /// the reason of the failure in a line. Returns `false` if the request has expired.
    pub fn answer_key_change(
        &mut self,
        now: Instant,
        ask: AskId,
        outcome: Result<(), &str>,
    ) -> bool {
        self.enter(now);
        self.on_key_outcome(ask, outcome)
    }

    /// Replaces the parameters of a running node. Periodic actions with a changed interval start again; running work
    /// ends under the old values. Limits on memory keep their initial values, and the keys are those of
    /// [`keyring_mut`](Self::keyring_mut).
    pub fn set_params(&mut self, now: Instant, params: Params) {
        self.enter(now);
        let Context { now, params: old, rngs, .. } = &mut self.cx;
        self.ticks.change(*now, old, &params, self.table.len(), rngs);
        self.overlay = Overlay::new(&params);
        self.cx.params = params;
    }

    /// The keys in force.
    #[must_use]
    pub const fn keyring(&self) -> &Keyring {
        &self.cx.packing.keyring
    }

    /// Keyring, for installing, using and removing keys. From now on, outgoing messages are encrypted with the primary
    /// key, and incoming messages are decrypted with any key.
    pub const fn keyring_mut(&mut self) -> &mut Keyring {
        &mut self.cx.packing.keyring
    }

    /// Returns the next output. Poll until [`Output::Timer`]; calling other methods in between is fine.
    ///
    /// # Panics
    ///
    /// If `buf` is shorter than [`Params::packet_size_max`]: the embedder's mistake.
    pub fn poll_output(&mut self, buf: &mut [u8]) -> Output {
        assert!(
            buf.len() >= self.cx.params.packet_size_max(),
            "poll_output needs a buffer of packet_size_max bytes"
        );
        while let Some(intent) = self.cx.outbox.pop() {
            if let Some(output) = self.execute_intent(intent, buf) {
                return output;
            }
        }
        self.finish_intent();
        self.finish_leaving();
        if let Some(event) = self.cx.events.pop(self.cx.now) {
            return Output::Event(event);
        }
        #[cfg(debug_assertions)]
        self.check_invariants();
        self.cx.stats.eager_flips += core::mem::take(&mut self.overlay.trees.flips);
        let deadline = self.deadline();
        self.cx.set_deadline(deadline);
        Output::Timer(deadline)
    }

    /// Advances the time and detects pauses. Every entry point calls this first.
    pub(crate) fn enter(&mut self, now: Instant) {
        if let Some(lost) = self.cx.advance(now) {
            self.recover_from_pause(lost);
        }
    }
}
