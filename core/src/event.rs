//! The events that a node reports to its application, and the queue in which they wait to be polled.
//!
//! The comments use these terms:
//!
//! - A member's *meta* is the metadata that its application publishes, such as its tags.
//! - A *boot* is one run of a member's process. Its *boot epoch* is a number that differs at each start.
//! - A *rumour* is an application broadcast, and its *origin* is the member that started it.
//! - A *bare* message is an ordinary memberlist user message, without Rumormill's header.
//! - A *seed* is an address through which a node joins, and a *stream* is a TCP connection.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use bytes::Bytes;

use crate::broadcast::rumor::RumorId;
use crate::delivery::{MessageFailure, MessageId};
use crate::identity::{AskId, BootEpoch, Channel, Incarnation, NodeName};
use crate::membership::exclusion::ExclusionReason;
use crate::membership::member::{MemberState, Reach};
use crate::time::Instant;
use crate::wire::keyring::KeyChange;

/// An event that a node reports to its application.
#[derive(Clone, Debug)]
pub struct Event {
    /// The sequence number of the event, starting at 0. Dropped events use up numbers, too. An [`EventKind::Resync`]
    /// has the number of the last dropped event.
    pub number: u64,
    /// Time of the event.
    pub at: Instant,
    /// Kind and details of the event.
    pub fact: EventKind,
}

impl Event {
    /// Returns the kind of the event, with its details.
    ///
    /// To take a payload or a name without cloning it, match on the field [`fact`](Self::fact) instead.
    #[must_use]
    pub const fn kind(&self) -> &EventKind {
        &self.fact
    }
}

/// Kind of an [`Event`], with its details.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum EventKind {
    /// A member joined, or returned after it had failed or left. The first such event is about this node.
    Joined {
        /// Name of the member.
        name: NodeName,
        /// Address of the member.
        addr: SocketAddr,
        /// The metadata that the member's application publishes.
        meta: Arc<[u8]>,
    },
    /// A member's meta changed.
    Updated {
        /// Name of the member.
        name: NodeName,
        /// Previous meta.
        before: Arc<[u8]>,
        /// Present meta.
        meta: Arc<[u8]>,
    },
    /// A member restarted without having been declared dead. The node noticed because the boot epoch changed.
    Restarted {
        /// Name of the member.
        name: NodeName,
        /// Present meta.
        meta: Arc<[u8]>,
    },
    /// A member is suspected, but still counts as a member.
    Suspected {
        /// Name of the member.
        name: NodeName,
        /// Member that raised the suspicion: the local node if its own probe failed.
        accuser: NodeName,
        /// The incarnation under suspicion.
        incarnation: Incarnation,
    },
    /// A suspected member refuted the suspicion in time.
    Recovered {
        /// Name of the member.
        name: NodeName,
        /// Incarnation of the refutation.
        incarnation: Incarnation,
    },
    /// A member acknowledged a direct probe in time. Reported only if
    /// [`Config::probe_events`](crate::Config::probe_events) is set.
    Probed {
        /// Name of the member.
        name: NodeName,
        /// Round trip of this probe. Unlike [`Member::rtt`](crate::Member::rtt), the value is not smoothed.
        rtt: Duration,
        /// Ack payload set by the member's application; see [`Node::set_ack_payload`](crate::Node::set_ack_payload).
        /// Empty if the ack carried only a Rumormill member's automatic [`coordinate`](crate::Node::coordinate_of).
        payload: Bytes,
    },
    /// A member answered a probe over TCP, but neither directly nor indirectly over UDP. A firewall may be blocking
    /// UDP. The member's state does not change. Reported for every such probe, until datagrams take a
    /// [tunnel](Reach::Tunneled).
    DatagramsLost {
        /// Name of the member.
        name: NodeName,
    },
    /// A member has become reachable or unreachable over UDP or TCP, or datagrams for it have begun or ceased to take a
    /// tunnel. Reported once per change. TCP counts as unreachable after two failed streams.
    ReachChanged {
        /// Name of the member.
        name: NodeName,
        /// Present reachability of the member.
        reach: Reach,
    },
    /// A member was declared dead.
    Failed {
        /// Name of the member.
        name: NodeName,
        /// Last address of the member.
        addr: SocketAddr,
        /// Member that declared it dead. This is always the local node, because a death that another member reports
        /// only counts as a suspicion.
        reported_by: NodeName,
        /// Members that suspected it, as far as this node knows.
        accusers: Vec<NodeName>,
    },
    /// A member left the cluster with a leave message.
    Left {
        /// Name of the member.
        name: NodeName,
        /// Last address of the member.
        addr: SocketAddr,
    },
    /// A member that had died or left was removed from the member table. See
    /// [`Config::remember_dead`](crate::Config::remember_dead).
    Reaped {
        /// Name of the member.
        name: NodeName,
    },
    /// A node wants to become a member, and needs the application's approval.
    ///
    /// The node is a newcomer, a member that had died or left, or a new address that takes over a free name. Call
    /// [`Node::answer`](crate::Node::answer) within [`ASK_TIMEOUT`](crate::ASK_TIMEOUT), or the node is rejected. Until
    /// you answer, its alive message is neither applied nor forwarded. Reported only if
    /// [`Config::ask_joins`](crate::Config::ask_joins) is set.
    AskJoin {
        /// Id of the question, for the answer.
        ask: AskId,
        /// Name of the newcomer.
        name: NodeName,
        /// Address that the newcomer states.
        addr: SocketAddr,
        /// Meta that the newcomer states.
        meta: Arc<[u8]>,
    },
    /// A join would merge another cluster with ours, and needs the application's approval.
    ///
    /// Either side may have started the join. Call [`Node::answer`](crate::Node::answer) within the shorter of
    /// [`ASK_TIMEOUT`](crate::ASK_TIMEOUT) and [`Config::stream_timeout`](crate::Config::stream_timeout), or the merge
    /// is rejected. Reported only if [`Config::ask_merges`](crate::Config::ask_merges) is set.
    AskMerge {
        /// Id of the question, for the answer.
        ask: AskId,
        /// The other end of the stream.
        peer: SocketAddr,
        /// The seed that this node contacted, or `None` if the peer started the join.
        seed: Option<SocketAddr>,
        /// The members of the other side, dead ones included, up to
        /// [`ASK_MEMBERS_MAX`](crate::ASK_MEMBERS_MAX).
        members: Vec<RemoteMember>,
        /// Total number of members in the other side's list.
        total: u32,
    },
    /// An operator has requested a change of the cluster's keys through a Serf agent.
    ///
    /// First update your stored keys, then apply the change to [`Node::keyring_mut`](crate::Node::keyring_mut), and
    /// report the outcome with [`Node::answer_key_change`](crate::Node::answer_key_change). The operator's command
    /// fails unless all members answer. Reported only if [`Config::serf_intents`](crate::Config::serf_intents) is set
    /// and the node neither sends nor accepts plaintext.
    AskKeyChange {
        /// Id of the question, for the answer.
        ask: AskId,
        /// Address of the agent at which the operator made the request.
        from: SocketAddr,
        /// Change of the keyring.
        change: KeyChange,
    },
    /// Two nodes claim the same name.
    ///
    /// Each member assigns the name to the node that it knew first, and each of the two nodes assigns it to itself. So
    /// this event does not say which node has lost the name. The loser receives [`NameTaken`](Self::NameTaken).
    Conflict {
        /// The name.
        name: NodeName,
        /// The address that this node has recorded for the name. This may be its own address.
        existing: SocketAddr,
        /// The other address that claims the name.
        other: SocketAddr,
    },
    /// Another live member owns this node's name. The cluster knows only that member, and messages of this node may be
    /// lost. Report this to the operator, [`leave`](crate::Node::leave), and start again under another name.
    ///
    /// During a join, this event precedes the [`SeedReached`](Self::SeedReached) of the same seed. The node delays
    /// `SeedReached` by up to three seconds to check the name first.
    ///
    /// The owner of a name receives this event only if the members gave the name away while the owner was unreachable. A
    /// node that restarted at a new address does not receive it, even while its previous boot still counts as alive.
    NameTaken {
        /// The address of the other member.
        by: SocketAddr,
    },
    /// This node refuted an accusation, or a false statement about itself, with a higher incarnation.
    Refuted {
        /// The accuser, if the message specified one. If the node refuted a leave message or an entry in a peer's
        /// member list, this is the node's own name.
        accuser: Option<NodeName>,
        /// Incarnation of the refutation.
        incarnation: Incarnation,
    },
    /// A seed answered, and this node's cluster has merged with the seed's cluster.
    ///
    /// From now on, this node's broadcasts reach the members of both. With [`ask_joins`](crate::Config::ask_joins),
    /// they reach the new members only once the application has approved those members.
    SeedReached {
        /// Address of the seed.
        seed: SocketAddr,
    },
    /// A seed did not answer. The node will try again.
    SeedFailed {
        /// Address of the seed.
        seed: SocketAddr,
        /// Failed attempts so far.
        attempts: u32,
        /// Pause before the next attempt.
        retry_after: Duration,
        /// Reason of the failure.
        reason: StreamFailure,
    },
    /// This node rejected a peer's request because the peer has another label or other keys. Reported at most once in
    /// ten seconds.
    StrangerRefused {
        /// The other end of the stream.
        from: SocketAddr,
        /// Reason of the refusal.
        reason: crate::wire::stream::StreamError,
    },
    /// A peer sent the application's state for one channel, during a push/pull (an exchange of state).
    PeerState {
        /// The other end of the stream.
        from: SocketAddr,
        /// Channel of the state. State from a peer without channels, such as a Go program, has [`Channel::BARE`].
        channel: Channel,
        /// The state.
        bytes: Bytes,
        /// Whether the exchange was part of a join.
        join: bool,
    },
    /// The state passed to [`Node::set_channel_state`](crate::Node::set_channel_state) is longer than peers accept, so
    /// the member list was sent without it. Reported once per call of that method.
    StateTooLong {
        /// Length of the state in bytes.
        len: usize,
        /// Available room in bytes.
        max: usize,
    },
    /// A broadcast from another member. Each broadcast is reported once per boot of this node.
    ///
    /// A node that has just joined or restarted also receives earlier broadcasts, which you can recognise with
    /// [`Node::is_replayed`](crate::Node::is_replayed). For the guarantees, see [Who receives a
    /// broadcast](crate#who-receives-a-broadcast).
    ///
    /// Use the channel to distinguish your application's protocols:
    ///
    /// ```
    /// use rumormill::{Channel, Event, EventKind};
    ///
    /// const GREETINGS: Channel = Channel(100);
    ///
    /// fn on_event(event: &Event) {
    ///     if let EventKind::Rumor { id, channel: GREETINGS, payload, .. } = event.kind() {
    ///         println!("{:?} says {}", id.origin(), payload.escape_ascii());
    ///     }
    /// }
    /// ```
    Rumor {
        /// Id of the rumour, which names [its origin](RumorId::origin).
        id: RumorId,
        /// Channel of the application's protocol.
        channel: Channel,
        /// Number of hops that the rumour travelled. `None` for a bare message, which carries no hop count.
        hop: Option<u8>,
        /// Address of the member that forwarded the rumour to this node. This is usually not the origin.
        via: SocketAddr,
        /// The application's bytes.
        payload: Bytes,
    },
    /// This node has permanently missed some broadcasts of a member.
    ///
    /// Either this node was disconnected or too slow for longer than the origin keeps its broadcasts, or the origin
    /// dropped them because its application ignored [`Node::is_backlogged`](crate::Node::is_backlogged). If your state
    /// depends on the broadcasts, fetch that state again.
    ///
    /// Only the relay route reports losses, and [some losses go unreported](crate#what-a-broadcast-promises) even there.
    /// If the origin does not answer, the node tries to fill a gap for three quarters of
    /// [`Config::payload_cache_for`](crate::Config::payload_cache_for) before it reports this event.
    #[non_exhaustive]
    RumorsMissed {
        /// Name of the member that started the broadcasts.
        origin: NodeName,
        /// Number of broadcasts.
        count: u64,
    },
    /// The static links in [`Config::neighbors`](crate::Config::neighbors) no longer connect the cluster.
    ///
    /// Reported when all listed neighbours are lost. Also reported when some are lost and a rumour had to be fetched
    /// from another member, but then at most once per [`Config::payload_cache_for`](crate::Config::payload_cache_for).
    OverlayDegraded {
        /// The listed neighbours that have died, have left, or do not answer.
        lost: Vec<SocketAddr>,
        /// The member from which this node had to fetch a rumour, if any.
        beyond: Option<NodeName>,
    },
    /// A message for this node alone. A broadcast arrives as [`Rumor`](Self::Rumor).
    Message {
        /// Sender of the message.
        from: Sender,
        /// Channel of the application's protocol.
        channel: Channel,
        /// The application's bytes.
        payload: Bytes,
        /// Kind of delivery.
        delivery: Delivery,
    },
    /// The node has finished leaving, and the process may exit. The leave message was sent often enough for the size of
    /// the cluster, or there was nobody to send it to, or the timeout expired.
    /// [`Node::abandoned`](crate::Node::abandoned) tells whether the node had to give up broadcasts or messages.
    LeaveDone,
    /// Events were dropped because the application did not poll them in time. Read the member list again.
    Resync {
        /// Number of dropped events.
        dropped: u64,
    },
    /// The recipient did not acknowledge a reliable message of this node, and the node has stopped sending it. Reported
    /// once for each such message; see [`Node::send_reliable`](crate::Node::send_reliable).
    #[non_exhaustive]
    MessageFailed {
        /// Id that [`Node::send_reliable`](crate::Node::send_reliable) returned.
        id: MessageId,
        /// Name of the recipient.
        to: NodeName,
        /// Channel of the application's protocol.
        channel: Channel,
        /// The application's bytes.
        payload: Bytes,
        /// Reason of the failure.
        reason: MessageFailure,
        /// Whether the message was written to a stream. If it was not, you can resend it without risking a duplicate.
        may_have_arrived: bool,
    },
    /// An earlier boot of this node used the same [`BootEpoch`]. This is a bug in the program, which must choose a new
    /// epoch at each start.
    ///
    /// Other members may have dropped this boot's broadcasts so far as duplicates. From now on, the node uses sequence
    /// numbers that the earlier boot did not use. The event is reported once.
    ///
    /// The node detects the reuse only if it receives a broadcast of the earlier boot, or a member list with a record
    /// that only the earlier boot can have caused. The absence of this event therefore proves nothing.
    #[non_exhaustive]
    BootEpochReused {
        /// The epoch of both boots.
        epoch: BootEpoch,
    },
    /// The runtime has kept calling the node for five seconds after a deadline, without calling
    /// [`Node::handle_tick`](crate::Node::handle_tick). This is a bug in the runtime, which must call that method at the
    /// time in [`Output::Timer`](crate::Output::Timer).
    ///
    /// Until the next tick, the node detects no failures and repeats no lost messages. It never runs its timers by itself.
    ///
    /// The event is reported once until the next tick, and each further report takes twice as long as the previous one. A
    /// gap between two calls counts as one second at most, so a pause of the process does not cause the event.
    #[non_exhaustive]
    DeadlineOverdue {
        /// Time since the deadline.
        by: Duration,
    },
    /// A live member was excluded from the [steady view](crate::Node::steady_members). It remains a member.
    ///
    /// The exclusion ends with [`Readmitted`](Self::Readmitted), [`Failed`](Self::Failed) or [`Left`](Self::Left). If a
    /// failed member returns and is still excluded, this event directly follows its [`Joined`](Self::Joined).
    #[non_exhaustive]
    Excluded {
        /// Name of the member.
        name: NodeName,
        /// Reason of the exclusion.
        reason: ExclusionReason,
    },
    /// An excluded member is back in the [steady view](crate::Node::steady_members), because nothing has counted
    /// against it for 45 probe intervals, or because more than a fifth of the live members would be excluded.
    #[non_exhaustive]
    Readmitted {
        /// Name of the member.
        name: NodeName,
    },
    /// Broadcasts of this node have expired before any member confirmed them, usually because this node was
    /// [cut off](crate::Node::is_cut_off) for longer than [`payload_cache_for`](crate::Config::payload_cache_for).
    ///
    /// Only the relay route reports this. The broadcasts are also counted in
    /// [`Stats::rumors_dropped`](crate::Stats::rumors_dropped).
    #[non_exhaustive]
    RumorsExpired {
        /// Number of broadcasts since the last such event.
        count: u64,
    },
}

impl EventKind {
    /// Returns the member that started a rumour. Returns `None` for a bare rumour, which carries no origin, and for all
    /// other events.
    #[must_use]
    pub const fn origin(&self) -> Option<&NodeName> {
        match self {
            Self::Rumor { id, .. } => id.origin(),
            _ => None,
        }
    }
}

/// A member as seen by a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteMember {
    /// Name of the member.
    pub name: NodeName,
    /// Address of the member.
    pub addr: SocketAddr,
    /// State of the member in the peer's list.
    pub state: MemberState,
    /// The member's metadata. The merge skips members whose metadata exceeds 512 bytes.
    pub meta: Bytes,
}

/// Sender of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sender {
    /// A member, by name. A reliable message contains its sender's name, which may not be in this node's member list.
    /// For a datagram, the node looks up the source address.
    Member(NodeName),
    /// An address that belongs to no live member. Reliable messages from memberlist have such a
    /// sender, because they contain no name and come from an ephemeral port.
    Addr(SocketAddr),
}

/// Kind of delivery of a message for one recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Delivery {
    /// A single datagram without acknowledgement. It may be lost or arrive twice.
    BestEffort,
    /// A stream: in order, at most once, and acknowledged or reported as failed. See
    /// [`Node::send_reliable`](crate::Node::send_reliable).
    Reliable,
}

/// Reason for which a stream opened by this node failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamFailure {
    /// The connection could not be made or broke.
    Connection,
    /// The stream timeout expired.
    TimedOut,
    /// The peer closed the stream without answering. A peer with a different label behaves this way.
    HungUp,
    /// This node rejected the peer's answer.
    Answer(crate::wire::stream::StreamError),
    /// The peer rejected the request. The text is the peer's reason, truncated to 256 bytes and escaped.
    Refused(String),
    /// This node holds the maximum number of streams.
    TooManyStreams,
    /// This node's application refused the merge, or did not answer in time.
    Vetoed,
}

impl core::fmt::Display for StreamFailure {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Connection => f.write_str("nobody answers there"),
            Self::TimedOut => f.write_str("no answer in time"),
            Self::HungUp => f.write_str("it hung up without an answer: its label may be another"),
            Self::Answer(error) => error.fmt(f),
            Self::Refused(words) => write!(f, "it refused: {words}"),
            Self::TooManyStreams => f.write_str("too many streams are open"),
            Self::Vetoed => f.write_str("this side does not want to merge with that cluster"),
        }
    }
}

/// Events that wait to be polled, oldest first.
#[derive(Debug)]
pub(crate) struct EventQueue {
    events: VecDeque<Event>,
    next_number: u64,
    /// Number of dropped events, and the number of the last of them.
    dropped: u64,
    last_dropped: u64,
    events_max: usize,
}

impl EventQueue {
    pub(crate) const fn new(events_max: usize) -> Self {
        Self { events: VecDeque::new(), next_number: 0, dropped: 0, last_dropped: 0, events_max }
    }

    /// Queues an event, and drops the oldest event if the queue is full. Returns the number of dropped events.
    pub(crate) fn push(&mut self, at: Instant, fact: EventKind) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        self.events.push_back(Event { number, at, fact });
        if self.events.len() > self.events_max
            && let Some(oldest) = self.events.pop_front()
        {
            self.dropped += 1;
            self.last_dropped = oldest.number;
            return 1;
        }
        0
    }

    pub(crate) fn len(&self) -> usize {
        self.events.len()
    }

    /// Removes the oldest event. If events were dropped since the last call, returns an [`EventKind::Resync`] first.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Event> {
        if self.dropped > 0 {
            let dropped = core::mem::take(&mut self.dropped);
            let number = self.last_dropped;
            return Some(Event { number, at: now, fact: EventKind::Resync { dropped } });
        }
        if self.events.is_empty() {
            // Release memory, because a join can grow the queue to thousands of events.
            self.events.shrink_to(IDLE_CAPACITY);
        }
        self.events.pop_front()
    }
}

/// Number of events for which an empty queue keeps its memory.
const IDLE_CAPACITY: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_numbered_rumour_has_an_origin() {
        let via = "10.0.0.2:1".parse().unwrap();
        let rumor = |id| EventKind::Rumor {
            id,
            channel: Channel(1),
            hop: None,
            via,
            payload: Bytes::new(),
        };
        let (origin, epoch) = (NodeName::new("a").unwrap(), BootEpoch(1));
        let numbered = rumor(RumorId::Numbered { origin: origin.clone(), epoch, sequence: 1 });
        assert_eq!(numbered.origin(), Some(&origin));
        let bare = rumor(RumorId::of_content(b"news"));
        assert_eq!(bare.origin(), None);
        assert_eq!(EventKind::LeaveDone.origin(), None);
    }

    #[test]
    fn an_overflow_drops_the_oldest_and_says_so_first() {
        let mut queue = EventQueue::new(2);
        let dropped: u64 = (0..5).map(|_| queue.push(Instant::ZERO, EventKind::LeaveDone)).sum();
        assert_eq!((dropped, queue.events.len()), (3, 2));
        let resync = queue.pop(Instant::ZERO).unwrap();
        assert!(matches!(resync.fact, EventKind::Resync { dropped: 3 }));
        let numbers: Vec<u64> =
            core::iter::from_fn(|| queue.pop(Instant::ZERO)).map(|event| event.number).collect();
        assert_eq!((resync.number, &numbers[..]), (2, &[3, 4][..]), "numbers rise");
    }
}
