//! [`Node`], the state machine of one cluster member, and its public entry points.
//!
//! The protocol state is divided into five *parts* with private fields. The node passes each input to the parts in a
//! fixed order. A part receives the [`Context`] (time, parameters, randomness and output queues) as `cx`, and any other
//! part that it uses as a further argument:
//!
//! | part | holds | reads | writes to |
//! |---|---|---|---|
//! | [`Streams`] | open streams with their buffers | the member table | |
//! | [`Membership`] | the member table, failure detection, exchanges of state | | streams |
//! | [`Broadcast`] | rumours, links and trees | membership | streams |
//! | [`Serf`] | Serf's clock and queries | membership | |
//! | [`Direct`] | queues and sessions of reliable direct messages | membership | streams |
//!
//! If a part needs to change anything else, it returns that change to the node, which applies it.
//!
//! | module | holds |
//! |---|---|
//! | `packets`, `stream_inputs` | dispatch of the messages in a datagram, and on a stream |
//! | `exchanges` | the steps of an exchange of state |
//! | `user_messages` | rumours, direct messages and Serf's intents |
//! | `direct_messages` | the calls and events of reliable direct messages |
//! | `compose` | the bytes of datagrams, written when they are polled |
//! | `timers` | periodic actions and deadlines |
//! | `leaving` | the steps of a graceful leave |
//! | `pause` | recovery from a pause of the process |
//! | `roster` | nodes that know each other from the start |
//! | `accessors`, `route`, `steady_view`, `metrics` | read access for programs |
//! | `invariants` | consistency checks |

mod accessors;
mod compose;
mod direct_messages;
mod exchanges;
mod invariants;
mod leaving;
mod metrics;
mod packets;
mod pause;
mod roster;
mod route;
mod steady_view;
mod stream_inputs;
mod timers;
mod user_messages;

use core::net::SocketAddr;

use bytes::Bytes;

use crate::broadcast::Broadcast;
use crate::broadcast::rumor::RumorId;
use crate::config::Params;
use crate::context::Context;
use crate::direct::Direct;
use crate::errors::{ACK_PAYLOAD_MAX, AckPayloadTooLong, BroadcastError, MetaError, SendError};
use crate::identity::{AskId, Channel, Identity, NodeName, StreamId};
use crate::log::warn_if_unspecified;
use crate::membership::Membership;
use crate::membership::approvals::Verdict;
use crate::membership::local_node::{LocalNode, own_record};
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::output::Output;
use crate::rng::{Rng, RngStream, Rngs};
use crate::serf::Serf;
use crate::streams::{StreamInput, Streams};
use crate::time::Instant;
use crate::wire::keyring::Keyring;
use crate::wire::packet::PacketError;
use crate::wire::stream::StreamError;
use crate::wire::tags::write_tags;
use leaving::Leave;
pub use leaving::{Abandoned, LEAVE_LIMIT, drain_limit};
pub use roster::Roster;
pub use route::BroadcastRoute;
use timers::Ticks;

/// A member of a cluster, as a pure state machine. See the [crate documentation](crate) for the
/// contract and the loop around it.
#[derive(Debug)]
pub struct Node {
    cx: Context,
    ticks: Ticks,
    streams: Streams,
    membership: Membership,
    broadcast: Broadcast,
    serf: Serf,
    direct: Direct,
    leave: Option<Leave>,
    /// Drains since a debug build last checked the invariants.
    unchecked_drains: usize,
}

/// Initial members of a node, itself included.
struct InitialMembers {
    table: Table,
    me: MemberId,
    /// The random number generator for membership. Building the table has already drawn from it.
    rng: Rng,
}

impl Node {
    /// Creates a node that knows no other member yet.
    ///
    /// The [`Identity`] is not validated. You must give each start a new [`BootEpoch`](crate::BootEpoch), and an
    /// [address](Identity::addr) that other members can reach.
    ///
    /// **`rng_seed` must come from the operating system, anew for each node and each start.** The encryption nonces are
    /// derived from the seed. Two nodes or two starts with the same seed and key repeat nonces, which lets an
    /// eavesdropper decrypt and forge messages. Use a fixed seed only to make a simulation repeatable.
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
        node.membership.announce_myself(&mut node.cx);
        let joined = node.membership.joined_fact(me);
        node.cx.emit(joined);
        node
    }

    /// Creates a node with the given member table, without announcing the node or emitting an event.
    fn begin(
        now: Instant,
        identity: Identity,
        params: Params,
        rng_seed: [u8; 32],
        InitialMembers { table, me, rng }: InitialMembers,
    ) -> Self {
        warn_if_unspecified(identity.addr);
        let mut rngs = Rngs::new(rng_seed, rng);
        let broadcast = Broadcast::new(rng_seed, &identity, &params);
        Self {
            ticks: Ticks::start(now, &params, table.len(), &mut rngs),
            streams: Streams::default(),
            membership: Membership::new(
                now,
                LocalNode::new(me, identity),
                table,
                &params,
                rng_seed,
            ),
            broadcast,
            serf: Serf::default(),
            direct: Direct::new(rng_seed),
            leave: None,
            unchecked_drains: 0,
            cx: Context::new(now, params, rng_seed, rngs),
        }
    }

    /// Handles a datagram that has arrived at the gossip port.
    ///
    /// # Errors
    ///
    /// Returns a [`PacketError`] if the whole datagram was rejected, in which case nothing was applied. That happens if
    /// an outer layer such as the encryption is invalid, or if the datagram's only message is malformed. In a compound
    /// datagram, a malformed message is just skipped. The node counts both cases, so you may ignore the error.
    pub fn handle_packet(
        &mut self,
        now: Instant,
        from: SocketAddr,
        packet: &[u8],
    ) -> Result<(), PacketError> {
        self.enter(now);
        self.on_packet(from, packet)
    }

    /// Registers a stream that a peer has opened, and returns its id.
    ///
    /// Returns `None` if too many streams are open. You must then close the connection. The node may instead make
    /// room by closing another stream, so poll its output afterwards.
    pub fn handle_accept(&mut self, now: Instant, from: SocketAddr) -> Option<StreamId> {
        self.enter(now);
        self.direct.make_room(&mut self.cx, &mut self.streams, from);
        self.streams.accept(&mut self.cx, from)
    }

    /// Handles an event on a stream, such as received bytes or a completed write.
    ///
    /// # Errors
    ///
    /// Returns a [`StreamError`] if the peer's bytes were rejected. No part of the message was applied, and an
    /// [`Output::Close`] for the stream will follow.
    ///
    /// [`StreamError::UnknownStream`] means that the stream is not open. That is normal if the node has just closed the
    /// stream, so you can ignore this error.
    pub fn handle_stream(
        &mut self,
        now: Instant,
        stream: StreamId,
        input: StreamInput<'_>,
    ) -> Result<(), StreamError> {
        self.enter(now);
        self.on_stream(stream, input)
    }

    /// Runs the timers that are due. Call this at the deadline from [`Output::Timer`]. Additional calls do no harm.
    pub fn handle_tick(&mut self, now: Instant) {
        self.enter(now);
        self.run_timers();
    }

    /// Starts to join the cluster through these seed addresses.
    ///
    /// The node retries each seed with exponential backoff until it answers. It keeps at most
    /// [`SEEDS_MAX`](crate::SEEDS_MAX) seeds, and skips and counts any further ones.
    ///
    /// [`EventKind::SeedReached`](crate::EventKind::SeedReached) reports that a seed has answered. If another member
    /// has this node's name, [`EventKind::NameTaken`](crate::EventKind::NameTaken) comes first.
    ///
    /// The list may include this node's own address. The node dials that address only while it is alone, in case
    /// another node has the address by then. Such attempts produce no events.
    pub fn join(&mut self, now: Instant, seeds: &[SocketAddr]) {
        self.enter(now);
        self.broadcast.on_join(&self.cx);
        self.membership.join(&mut self.cx, &mut self.streams, seeds);
    }

    /// Stops retrying seeds that were passed to [`join`](Self::join) and have not answered.
    ///
    /// A running attempt is not cancelled, and the node may still contact these addresses later to heal a partition.
    /// If the addresses are no longer seeds, call [`forget_seeds`](Self::forget_seeds) instead.
    pub fn stop_joining(&mut self, seeds: &[SocketAddr]) {
        for &seed in seeds {
            self.membership.stop_joining(seed);
        }
    }

    /// Forgets seeds that were passed to [`join`](Self::join), whether or not they have answered.
    ///
    /// The node no longer dials these addresses to join or to heal a partition. Call this when an address disappears
    /// from your list of seeds, because a member of another cluster may get the address next. A running attempt is not
    /// cancelled, and a live member at such an address stays a member.
    pub fn forget_seeds(&mut self, seeds: &[SocketAddr]) {
        for &seed in seeds {
            self.membership.forget_seed(seed);
        }
    }

    /// Exchanges member lists once with the node at `addr`, but only if that node has this name.
    ///
    /// Use this instead of [`join`](Self::join) for a member's former address, which may belong to another cluster by
    /// now. The attempt is not repeated, and a failure is not reported.
    pub fn seek_member(&mut self, now: Instant, name: &NodeName, addr: SocketAddr) {
        self.enter(now);
        self.membership.seek_member(&mut self.cx, &mut self.streams, name, addr);
    }

    /// Lets the name of a killed member move to a new address without waiting for its reservation to end.
    ///
    /// Call this while you wait for a member to take over your data before a [`leave`](Self::leave). Without a gossip
    /// key, a killed member's name stays reserved until [`reclaim_after`](crate::Config::reclaim_after) has passed since
    /// its death, which may be longer than you can wait. After this call, the name moves as soon as it answers pings only
    /// at its new address, as it does with a key.
    ///
    /// The call holds until the node stops, and does not affect the reservations at other members. Do not use it in a node
    /// that stays, because anybody could take the name of a member there during a short outage. It has no effect if
    /// `reclaim_after` is `None`.
    pub fn admit_successors(&mut self, now: Instant) {
        self.enter(now);
        self.membership.admit_successors(&mut self.cx);
    }

    /// Removes a dead or departed member now, instead of waiting for its record to expire.
    ///
    /// The member's name becomes free here, and this node stops trying to reach the member's old address. Other members
    /// keep their records. Returns `false` if the member is unknown or still live.
    pub fn forget(&mut self, now: Instant, name: &NodeName) -> bool {
        self.enter(now);
        self.membership.forget_member(&mut self.cx, name)
    }

    /// Replaces the metadata that other members see for this node, with up to 512 bytes in any format.
    ///
    /// If the metadata is empty or in Serf's tag format, the node adds a tag of its own, provided that there is room.
    /// Other metadata is sent unchanged. To write Serf's tag format, use [`set_tags`](Self::set_tags).
    ///
    /// # Errors
    ///
    /// Returns a [`MetaError`] if the metadata is too long or the node is leaving. The old metadata then stays.
    pub fn set_meta(&mut self, now: Instant, meta: &[u8]) -> Result<(), MetaError> {
        self.enter(now);
        if self.is_leaving() {
            return Err(MetaError::Left);
        }
        self.membership.set_meta(&mut self.cx, meta)
    }

    /// Changes the advertised address of this node, and announces the change. Members that know the node as alive
    /// accept the new address only after finding the old one dead, which a gossip key
    /// [speeds up](crate::Config::reclaim_after).
    ///
    /// A runtime may notice the change from the local address of a new stream. In that case, call this method before
    /// you pass [`StreamInput::Connected`] to the node, so that the request on that stream has the new address.
    pub fn set_addr(&mut self, now: Instant, addr: SocketAddr) {
        self.enter(now);
        warn_if_unspecified(addr);
        self.membership.set_addr(&mut self.cx, addr);
    }

    /// Replaces the tags that other members see for this node, for example to announce the services on its host.
    ///
    /// The tags use Serf's format. Serf agents can read this node's tags, and [`Member::tag`](crate::Member::tag) can
    /// read the tags of Serf agents.
    ///
    /// ```
    /// # use rumormill::{BootEpoch, Config, Identity, Incarnation, Instant, Node, NodeName, Params};
    /// # let name = NodeName::new("a")?;
    /// # let addr = "127.0.0.1:7946".parse()?;
    /// # let identity = Identity { name, addr, incarnation: Incarnation(1), boot_epoch: BootEpoch(1) };
    /// # let (now, params) = (Instant::ZERO, Params::try_from(Config::lan())?);
    /// # let mut node = Node::new(now, identity, params, [0; 32]);
    /// node.set_tags(now, [("role", "web"), ("port", "8080")])?;
    /// let web: Vec<_> = node.members().live().with("role", "web").map(|member| member.addr).collect();
    /// # assert_eq!(web, [addr]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// The tags replace all earlier tags and any metadata from [`set_meta`](Self::set_meta), because both use the same
    /// 512 bytes. A tag takes the length of its key and value plus two bytes. If the key or the value has 32 bytes or
    /// more, the overhead is up to six bytes.
    ///
    /// # Errors
    ///
    /// Returns a [`MetaError`] if the tags are too long, a key is reserved, or the node is leaving. The old tags then
    /// stay.
    pub fn set_tags<K: AsRef<str>, V: AsRef<str>>(
        &mut self,
        now: Instant,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), MetaError> {
        let meta = write_tags(tags).ok_or(MetaError::OwnTag)?;
        self.set_meta(now, &meta)
    }

    /// Sets the application state that push/pulls carry for a channel. An empty `state` removes it.
    ///
    /// Rumormill peers receive the states of all channels. Plain memberlist peers receive only that of channel 0.
    ///
    /// The states and the member list together must fit into one message that peers accept. The limit is 20 MiB, or
    /// less if [`stream_message_max`](crate::Config::stream_message_max) or
    /// [`stream_buffers_max`](crate::Config::stream_buffers_max) is lower. If they do not fit, the node sends only the
    /// member list, and emits [`EventKind::StateTooLong`](crate::EventKind::StateTooLong).
    pub fn set_channel_state(&mut self, channel: Channel, state: Bytes) {
        self.membership.set_channel_state(channel, state);
    }

    /// Sets the payload that this node adds to its acks for direct probes. An empty `payload` removes it.
    ///
    /// The probing member receives the payload in [`EventKind::Probed`](crate::EventKind::Probed). As with memberlist's
    /// `PingDelegate`, relayed acks and acks over streams carry no payload.
    ///
    /// The payload takes the place of this node's [`coordinate`](Self::coordinate), so other members no longer learn
    /// the coordinate. Do not set a payload in a cluster with Serf agents, which expect the coordinate.
    ///
    /// # Errors
    ///
    /// Returns [`AckPayloadTooLong`] if the payload exceeds [`ACK_PAYLOAD_MAX`]. The old payload then stays.
    pub fn set_ack_payload(&mut self, payload: Bytes) -> Result<(), AckPayloadTooLong> {
        if payload.len() > ACK_PAYLOAD_MAX {
            return Err(AckPayloadTooLong { len: payload.len() });
        }
        self.membership.set_ack_payload(payload);
        Ok(())
    }

    /// Broadcasts a payload to all other members. Such a broadcast is called a rumour.
    ///
    /// This node's own application never receives the payload, not even after a restart. Note that a joining node knows
    /// no other member until [`EventKind::SeedReached`](crate::EventKind::SeedReached).
    ///
    /// `Ok` means that the rumour is queued, not that a member has it. [Who receives a
    /// broadcast](crate#who-receives-a-broadcast) says what holds for members that join later, restart or are cut off.
    ///
    /// A program that may write faster than the network carries must wait while [`is_backlogged`](Self::is_backlogged)
    /// is true. This call never refuses a payload for that reason.
    ///
    /// # Errors
    ///
    /// Returns a [`BroadcastError`] if the payload was not queued.
    pub fn broadcast(
        &mut self,
        now: Instant,
        channel: Channel,
        payload: &[u8],
    ) -> Result<RumorId, BroadcastError> {
        self.enter(now);
        self.start_broadcast(channel, None, payload)
    }

    /// Like [`broadcast`](Self::broadcast), but replaces any queued rumour of this node with the same channel and key.
    ///
    /// Use this for a value that changes often, so that only its newest version takes bandwidth. It corresponds to
    /// memberlist's `Broadcast.Invalidates`. The key is not sent, so other members still forward every version that
    /// they have received.
    ///
    /// The key is an integer, so that the node need not store keys of variable length. Number or hash your own keys.
    ///
    /// # Errors
    ///
    /// Returns a [`BroadcastError`] if the payload was not queued. Older rumours then stay queued.
    pub fn broadcast_keyed(
        &mut self,
        now: Instant,
        channel: Channel,
        key: u64,
        payload: &[u8],
    ) -> Result<RumorId, BroadcastError> {
        self.enter(now);
        self.start_broadcast(channel, Some(key), payload)
    }

    /// Removes a rumour from this node's send queues, whichever member started it.
    ///
    /// Returns `false` if the rumour is not queued. The time taken is linear in the number of queued rumours.
    pub fn withdraw(&mut self, id: &RumorId) -> bool {
        self.broadcast.withdraw(&mut self.cx, id)
    }

    /// Sends a message to one member.
    ///
    /// A best-effort message is one datagram. A reliable message is queued, and is acknowledged or reported as failed:
    /// see [`send_reliable`](Self::send_reliable).
    ///
    /// # Errors
    ///
    /// Returns a [`SendError`] if the message was not sent.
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

    /// Reports the result of an [`EventKind::AskKeyChange`](crate::EventKind::AskKeyChange) to the Serf operator who
    /// requested the change.
    ///
    /// On failure, pass the reason as one line of text. Returns `false` if the request has expired.
    ///
    /// `true` does not promise that the operator gets the answer. For example, the node drops the answer if it does not
    /// list the operator's agent as a live member yet, and counts it in
    /// [`Stats::query_answers_dropped`](crate::Stats::query_answers_dropped).
    pub fn answer_key_change(
        &mut self,
        now: Instant,
        ask: AskId,
        outcome: Result<(), &str>,
    ) -> bool {
        self.enter(now);
        self.serf.on_key_outcome(&mut self.cx, &self.membership, ask, outcome)
    }

    /// Replaces the parameters of a running node.
    ///
    /// A periodic action is rescheduled if its interval changes. Work in progress finishes with the old values. Memory
    /// limits keep their initial values. Keys do not change either: use [`keyring_mut`](Self::keyring_mut) for those.
    ///
    /// Broadcast trees and pending requests for payloads stay. A link is dropped only if the new parameters do not want
    /// it. Only a change to or from [`Mode::Matching`](crate::Mode::Matching) discards all links and trees.
    pub fn set_params(&mut self, now: Instant, params: Params) {
        self.enter(now);
        let Context { now, params: old, rngs, .. } = &mut self.cx;
        self.ticks.change(*now, old, &params, self.membership.table().len(), rngs);
        self.broadcast.set_params(old, &params);
        self.cx.params = params;
        if self.cx.params.probe_interval.is_none() {
            self.membership.reset_steady_view(&mut self.cx);
        }
    }

    /// The keys in force.
    #[must_use]
    pub const fn keyring(&self) -> &Keyring {
        &self.cx.packing.keyring
    }

    /// Returns the keyring for modification, so that you can install, select and remove keys.
    ///
    /// Changes apply at once. The node encrypts with the primary key, and decrypts with any installed key.
    pub const fn keyring_mut(&mut self) -> &mut Keyring {
        &mut self.cx.packing.keyring
    }

    /// Returns the next output. Poll until [`Output::Timer`]; calling other methods in between is fine.
    ///
    /// # Panics
    ///
    /// Panics if `buf` is shorter than [`Params::packet_size_max`].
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
        if let Some(output) = self.broadcast.poll_relays(&mut self.cx, &self.membership, buf) {
            return output;
        }
        self.continue_leaving();
        if let Some(event) = self.next_event() {
            return Output::Event(event);
        }
        // Flush after the events, so that all replies which the application sent to those events share one batch.
        if self.direct.flush(&mut self.cx, &self.membership, &mut self.streams) {
            return self.poll_output(buf);
        }
        if cfg!(debug_assertions) {
            self.check_invariants_if_due();
        }
        self.cx.stats.eager_flips += self.broadcast.take_eager_flips();
        let deadline = self.deadline();
        self.cx.set_deadline(deadline);
        Output::Timer(deadline)
    }

    /// Advances the time and detects pauses. Every entry point calls this first.
    fn enter(&mut self, now: Instant) {
        self.broadcast.note_first_member(&self.cx, &self.membership);
        if let Some(lost) = self.cx.advance(now) {
            self.recover_from_pause(lost);
        }
    }
}
