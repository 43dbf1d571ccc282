//! The node: its entry points, and the order in which it calls its parts.
//!
//! The parts own all protocol state, and their fields are private. Each gets the [`Context`] as `cx`, and those other
//! parts that it may use:
//!
//! | part | holds | reads | writes to |
//! |---|---|---|---|
//! | [`Streams`] | open streams with their buffers | the member table | |
//! | [`Membership`] | the member table, failure detection, exchanges of state | | streams |
//! | [`Broadcast`] | rumours, links and trees | membership | streams |
//! | [`Serf`] | Serf's clock and queries | membership | |
//! | [`Direct`] | queues and sessions of reliable direct messages | membership | streams |
//!
//! A part that needs any other change returns it, and the node carries it out.
//!
//! | module | holds |
//! |---|---|
//! | `packets`, `stream_inputs` | dispatch of the messages in a datagram, and on a stream |
//! | `exchanges` | the steps of an exchange of state |
//! | `user_messages` | rumours, direct messages and Serf's intents |
//! | `direct_messages` | the calls and events of reliable direct messages |
//! | `compose` | the bytes of datagrams, written when they are polled |
//! | `timers` | periodic actions and deadlines |
//! | `pause` | recovery from a pause of the process |
//! | `roster` | nodes that know each other from the start |
//! | `accessors`, `metrics` | read access for programs |
//! | `invariants` | consistency checks |

mod accessors;
mod compose;
mod direct_messages;
mod exchanges;
mod invariants;
mod metrics;
mod packets;
mod pause;
mod roster;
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
pub use roster::Roster;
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
}

/// Initial members of a node, itself included.
struct InitialMembers {
    table: Table,
    me: MemberId,
    /// The generator for membership, already advanced by building the table.
    rng: Rng,
}

impl Node {
    /// Creates a node that knows nobody yet. The [`Params`] have been checked, but the [`Identity`] is taken as it is:
    /// give each start a new [`BootEpoch`](crate::BootEpoch), and an [address](Identity::addr) that others can reach.
    ///
    /// **`rng_seed` must come from the operating system, anew for each node and each start.** The nonces of encryption
    /// follow from the seed. Two nodes or two starts with the same seed and key repeat nonces, so that an eavesdropper
    /// can decrypt messages and forge others. A fixed seed is for simulations only, which it makes repeatable.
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

    /// Creates a node with these members and without any messages yet.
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
        self.direct.make_room(&mut self.cx, &mut self.streams, from);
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
        self.broadcast.on_join(&self.cx);
        self.membership.join(&mut self.cx, &mut self.streams, seeds);
    }

    /// Gives up on addresses that were given to [`join`](Self::join) and have not answered. An
    /// attempt under way goes on, and is not repeated.
    pub fn forget_seeds(&mut self, seeds: &[SocketAddr]) {
        for &seed in seeds {
            self.membership.forget_seed(seed);
        }
    }

    /// Forgets a member that is dead or has left, before its time: the name is free, and no node looks for the member
    /// at its old address. Returns `false` if this node knows no such member. Other members keep their records.
    pub fn forget(&mut self, now: Instant, name: &NodeName) -> bool {
        self.enter(now);
        self.membership.forget_member(&mut self.cx, name)
    }

    /// Leaves the cluster. The node goes on answering; [`EventKind::LeaveDone`](crate::EventKind::LeaveDone) reports
    /// that the leave message has been sent often enough, and that the cluster has acknowledged this node's relayed
    /// broadcasts; it waits 5 s at most for both, and counts the broadcasts that are still unsent in
    /// [`Stats::rumors_dropped`](crate::Stats::rumors_dropped). Leaving cannot be undone. A node whose name [is
    /// taken](crate::EventKind::NameTaken) sends no leave message, because that would make the name's owner leave. With
    /// [`serf_intents`](crate::Config::serf_intents), Serf's leave intent goes first.
    pub fn leave(&mut self, now: Instant) {
        self.enter(now);
        self.start_leave();
    }

    /// Changes this node's meta as seen by other members: up to 512 bytes of any form. If empty or in Serf's tag form,
    /// our own tag is added if there is room; any other meta is sent unchanged. [`set_tags`](Self::set_tags) writes
    /// that form.
    ///
    /// # Errors
    ///
    /// [`MetaError`]; nothing changed.
    pub fn set_meta(&mut self, now: Instant, meta: &[u8]) -> Result<(), MetaError> {
        self.enter(now);
        self.membership.set_meta(&mut self.cx, meta)
    }

    /// Changes the advertised address of this node, and announces the change. Members that know the node as alive
    /// accept the new address only after finding the old one dead.
    ///
    /// A new stream shows its local address. If that differs, call this before you pass on
    /// [`StreamInput::Connected`]: then the node states the right address
    /// there.
    pub fn set_addr(&mut self, now: Instant, addr: SocketAddr) {
        self.enter(now);
        warn_if_unspecified(addr);
        self.membership.set_addr(&mut self.cx, addr);
    }

    /// Changes this node's tags as seen by other members, such as the services that run beside it. The tags are Serf's:
    /// its agents list ours, and [`Member::tag`](crate::Member::tag) reads theirs.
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
    /// The tags replace all earlier ones and any meta of [`set_meta`](Self::set_meta), because both use the same 512
    /// bytes. Each tag takes two bytes more than its texts, or up to six with a text of 32 bytes or more.
    ///
    /// # Errors
    ///
    /// [`MetaError`]; nothing changed.
    pub fn set_tags<K: AsRef<str>, V: AsRef<str>>(
        &mut self,
        now: Instant,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), MetaError> {
        let meta = write_tags(tags).ok_or(MetaError::OwnTag)?;
        self.set_meta(now, &meta)
    }

    /// Sets the state sent in push/pulls for a channel; empty removes the state. Peers that advertise our envelope get
    /// all channels, other peers get channel 0 alone.
    ///
    /// All states together, with the list of members, have to fit the limit of peers: 20 MiB, or less by
    /// [`stream_message_max`](crate::Config::stream_message_max) and
    /// [`stream_buffers_max`](crate::Config::stream_buffers_max). Otherwise the list is sent alone, and
    /// [`EventKind::StateTooLong`](crate::EventKind::StateTooLong) reports that.
    pub fn set_channel_state(&mut self, channel: Channel, state: Bytes) {
        self.membership.set_channel_state(channel, state);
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
        self.membership.set_ack_payload(payload);
        Ok(())
    }

    /// Starts a rumour for all other members. This node's application does not receive the payload, not even after a
    /// restart. Before [`EventKind::SeedReached`](crate::EventKind::SeedReached) the node knows no other member.
    ///
    /// `Ok` means that the rumour is queued, not that a member has it. [Who receives a
    /// broadcast](crate#who-receives-a-broadcast) says what holds for members that join later, restart or are cut off.
    ///
    /// A program that may write faster than the network carries must wait while [`is_backlogged`](Self::is_backlogged)
    /// is true. This call never refuses a payload for that reason.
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
        self.broadcast.start_rumor(
            &mut self.cx,
            &self.membership,
            &mut self.streams,
            channel,
            None,
            payload,
        )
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
        self.broadcast.start_rumor(
            &mut self.cx,
            &self.membership,
            &mut self.streams,
            channel,
            Some(key),
            payload,
        )
    }

    /// Stops sending a rumour from this node, regardless of its origin. Returns `false` if the rumour does not wait to
    /// be sent. Searches all waiting rumours.
    pub fn withdraw(&mut self, id: &RumorId) -> bool {
        self.broadcast.withdraw(&mut self.cx, id)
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
        self.serf.on_key_outcome(&mut self.cx, &self.membership, ask, outcome)
    }

    /// Replaces the parameters of a running node. Periodic actions with a changed interval start again; running work
    /// ends under the old values. Limits on memory keep their initial values, and the keys are those of
    /// [`keyring_mut`](Self::keyring_mut).
    ///
    /// Broadcast trees and pending requests for payloads stay. A link is dropped only if the new parameters do not want
    /// it. Only a change to or from [`Mode::Matching`](crate::Mode::Matching) discards all links and trees.
    pub fn set_params(&mut self, now: Instant, params: Params) {
        self.enter(now);
        let Context { now, params: old, rngs, .. } = &mut self.cx;
        self.ticks.change(*now, old, &params, self.membership.table().len(), rngs);
        self.broadcast.set_params(old, &params);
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
        if let Some(output) = self.broadcast.poll_relays(&mut self.cx, &self.membership, buf) {
            return output;
        }
        self.continue_leaving();
        if let Some(event) = self.next_event() {
            return Output::Event(event);
        }
        // Last, so that the messages that the application has sent in answer to the events share a batch.
        if self.direct.flush(&mut self.cx, &self.membership, &mut self.streams) {
            return self.poll_output(buf);
        }
        #[cfg(debug_assertions)]
        self.check_invariants();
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
