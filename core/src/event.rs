//! Events that a node reports to its application: numbered, with their time and cause.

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
use crate::membership::member::{MemberState, Reach};
use crate::time::Instant;
use crate::wire::keyring::KeyChange;

/// Event of a node, for its application.
#[derive(Clone, Debug)]
pub struct Event {
    /// Counts up from 0 with each event, dropped events included. A [`EventKind::Resync`] has the number of the last
    /// dropped event.
    pub number: u64,
    /// Time of the event.
    pub at: Instant,
    /// Kind and details of the event.
    pub fact: EventKind,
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
        /// The application's bytes about the member.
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
    /// A member's process restarted unnoticed: the boot epoch changed.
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
        /// The incarnation that is accused.
        incarnation: Incarnation,
    },
    /// A suspect refuted in time.
    Recovered {
        /// Name of the member.
        name: NodeName,
        /// Incarnation of the refutation.
        incarnation: Incarnation,
    },
    /// A member acked a direct probe in time; told with
    /// [`Config::probe_events`](crate::Config::probe_events) only.
    Probed {
        /// Name of the member.
        name: NodeName,
        /// Round trip of this probe. Unlike [`Member::rtt`](crate::Member::rtt), the value is not smoothed.
        rtt: Duration,
        /// Ack payload set by the member's application; see [`Node::set_ack_payload`](crate::Node::set_ack_payload).
        /// Empty if a member of ours sent its [`coordinate`](crate::Node::coordinate_of), which nodes do by themselves.
        payload: Bytes,
    },
    /// A member answers over streams, but no datagram gets through, neither directly nor through relays: a firewall,
    /// perhaps. The state of the member does not change. Reported for every such probe.
    DatagramsLost {
        /// Name of the member.
        name: NodeName,
    },
    /// Datagrams or streams get through to a member that did not before, or no more. Told once for each change; a
    /// stream has to fail twice.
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
        /// Member that declared it dead: the local node if the suspicion timed out here.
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
    /// A dead or left member was forgotten: see
    /// [`Config::remember_dead`](crate::Config::remember_dead).
    Reaped {
        /// Name of the member.
        name: NodeName,
    },
    /// A member not known as live states that it is alive: a newcomer, a member that was dead or had left, or another
    /// address that takes over a free name. Answer with [`Node::answer`](crate::Node::answer) within
    /// [`ASK_TIMEOUT`](crate::ASK_TIMEOUT), or the newcomer counts as refused; until then the statement is neither
    /// believed nor passed on. Reported with [`Config::ask_joins`](crate::Config::ask_joins) only.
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
    /// A cluster wants to merge with ours by joining, or the cluster that this node joins does. Answer with
    /// [`Node::answer`](crate::Node::answer) within the shorter of [`ASK_TIMEOUT`](crate::ASK_TIMEOUT) and
    /// [`Config::stream_timeout`](crate::Config::stream_timeout), or the merge counts as refused. Reported with
    /// [`Config::ask_merges`](crate::Config::ask_merges) only.
    AskMerge {
        /// Id of the question, for the answer.
        ask: AskId,
        /// The other end of the stream.
        peer: SocketAddr,
        /// The seed, if this node joins.
        seed: Option<SocketAddr>,
        /// The members of the other side, dead ones included, up to
        /// [`ASK_MEMBERS_MAX`](crate::ASK_MEMBERS_MAX).
        members: Vec<RemoteMember>,
        /// Number of members that the other side lists in all.
        total: u32,
    },
    /// An operator of Serf's agents changes the cluster's keys. Do it where the keys are kept, then
    /// through [`Node::keyring_mut`](crate::Node::keyring_mut), and tell the outcome with
    /// [`Node::answer_key_change`](crate::Node::answer_key_change): until all members did, the
    /// operator sees a failure. Told with [`Config::serf_intents`](crate::Config::serf_intents) only,
    /// and only where nothing goes or comes unencrypted.
    AskKeyChange {
        /// Id of the question, for the answer.
        ask: AskId,
        /// Address of the agent at which the operator made the request.
        from: SocketAddr,
        /// Change of the keyring.
        change: KeyChange,
    },
    /// Two nodes use the same name. Every member keeps the name for the first known node, and for each of the two that
    /// is itself. So this event does not say which node has lost the name; [`NameTaken`](Self::NameTaken) does.
    Conflict {
        /// The name.
        name: NodeName,
        /// Address that this node knows by the name, perhaps its own.
        existing: SocketAddr,
        /// The other address that claims the name.
        other: SocketAddr,
    },
    /// Another live member owns this node's name. The cluster knows only that member, and messages of this node may be
    /// lost. Report this to the operator, [`leave`](crate::Node::leave), and start again under another name.
    ///
    /// When a node joins, this comes before the [`SeedReached`](Self::SeedReached) of the same seed, delayed up to
    /// three seconds for that. The rightful owner of the name gets no such event, nor does a node that restarted at
    /// another address while its earlier boot still counts as alive: other members accept the new address soon after
    /// the old boot is found dead.
    NameTaken {
        /// The address of the other member.
        by: SocketAddr,
    },
    /// This node refuted an accusation, or a false statement about itself, with a higher incarnation.
    Refuted {
        /// The accuser, if the message named one. For a leave message or an entry of a peer's member list, this is the
        /// local node's name.
        accuser: Option<NodeName>,
        /// Incarnation of the refutation.
        incarnation: Incarnation,
    },
    /// A seed answered: the two clusters know each other. Broadcasts of this node from now on reach both clusters;
    /// where [the application is asked about newcomers](crate::Config::ask_joins), only after their approval.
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
    /// The request of a peer was refused before reading: the label or the keys differ from ours. Reported at most once
    /// in ten seconds.
    StrangerRefused {
        /// The other end of the stream.
        from: SocketAddr,
        /// Reason of the refusal.
        reason: crate::wire::stream::StreamError,
    },
    /// A channel's state arrived in a push/pull.
    PeerState {
        /// The other end of the stream.
        from: SocketAddr,
        /// Channel of the state; [`Channel::BARE`] for a peer's blob.
        channel: Channel,
        /// The state.
        bytes: Bytes,
        /// Whether the exchange was part of a join.
        join: bool,
    },
    /// The states given to [`Node::set_channel_state`](crate::Node::set_channel_state) are too long for peers, so the
    /// list of members was sent without them. Reported once for each call.
    StateTooLong {
        /// Length of the state in bytes.
        len: usize,
        /// Available room in bytes.
        max: usize,
    },
    /// A broadcast of another member, reported once in each boot of this node. A node that has just joined or restarted
    /// also gets broadcasts from before, which [`Node::is_replayed`](crate::Node::is_replayed) tells apart. [Who
    /// receives a broadcast](crate#who-receives-a-broadcast) has the rules and their limits.
    ///
    /// The channel tells the application's protocols apart:
    ///
    /// ```
    /// use rumormill::{Channel, Event, EventKind};
    ///
    /// const GREETINGS: Channel = Channel(1);
    ///
    /// fn on_event(event: &Event) {
    ///     if let EventKind::Rumor { id, channel: GREETINGS, payload, .. } = &event.fact {
    ///         println!("{:?} says {}", id.origin(), payload.escape_ascii());
    ///     }
    /// }
    /// ```
    Rumor {
        /// Id of the rumour, which names [its origin](RumorId::origin).
        id: RumorId,
        /// Channel of the application's protocol.
        channel: Channel,
        /// Number of hops of the rumour; `None` for a bare message, without a count.
        hop: Option<u8>,
        /// Address that passed the rumour on, seldom that of its origin.
        #[deprecated(
            note = "ask `EventKind::via` who passed it on, or `EventKind::origin` who wrote it"
        )]
        from: SocketAddr,
        /// The application's bytes.
        payload: Bytes,
    },
    /// This node will not get some broadcasts of a member: it was cut off for longer than others keep payloads, or the
    /// origin dropped them because its writers ignored [`Node::is_backlogged`](crate::Node::is_backlogged). Fetch the
    /// application's state anew if the broadcasts changed it.
    ///
    /// Only the relay route can tell, and only for an origin from which this node had a broadcast in the last ten
    /// minutes. The event comes three quarters of [`Config::payload_cache_for`](crate::Config::payload_cache_for) after
    /// the gap was noticed.
    #[non_exhaustive]
    RumorsMissed {
        /// Name of the member that started the broadcasts.
        origin: NodeName,
        /// Number of broadcasts.
        count: u64,
    },
    /// The list of neighbours has fallen apart: told when all of them are lost, and when a rumour
    /// had to be fetched from elsewhere while some are. At most once in
    /// [`Config::payload_cache_for`](crate::Config::payload_cache_for) for the latter.
    OverlayDegraded {
        /// The neighbours of the list that are dead, gone, or do not answer: where it is cut.
        lost: Vec<SocketAddr>,
        /// Member beyond the cut that supplied the rumour, if this node fetched it.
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
    /// The leave message has been sent as often as the cluster's size requires, there was no recipient, or the timeout
    /// expired: the process may end.
    LeaveDone,
    /// Events were dropped because nobody polled them in time; look at the members anew.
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
        /// Whether the message was written to a stream. If not, sending it again cannot deliver it twice.
        may_have_arrived: bool,
    },
    /// An earlier boot of this node had the same [`BootEpoch`], which is a bug of the program: choose a new epoch at
    /// each start. Reported once. Other members may have dropped this boot's broadcasts so far as duplicates. The node
    /// gives further broadcasts numbers that the earlier boot has not used.
    ///
    /// The node notices the reuse only if a member shows it a broadcast of the earlier boot, or an entry in a member
    /// list that this boot cannot have caused. So the absence of this event proves nothing.
    #[non_exhaustive]
    BootEpochReused {
        /// The epoch of both boots.
        epoch: BootEpoch,
    },
}

impl EventKind {
    /// Origin of a rumour, regardless of the path; `None` for a bare rumour, without an origin, and for all other
    /// events.
    #[must_use]
    pub const fn origin(&self) -> Option<&NodeName> {
        match self {
            Self::Rumor { id, .. } => id.origin(),
            _ => None,
        }
    }

    /// Address that passed a rumour on to this node, seldom that of [its origin](Self::origin); `None` for all other
    /// events.
    #[must_use]
    #[allow(deprecated, reason = "this method replaces the field")]
    pub const fn via(&self) -> Option<SocketAddr> {
        match self {
            Self::Rumor { from, .. } => Some(*from),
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
    /// The application's bytes about it. The merge drops members with more than 512.
    pub meta: Bytes,
}

/// Sender of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sender {
    /// The member at the sender's address.
    Member(NodeName),
    /// No member is known at that address. Streams come from arbitrary ports.
    Addr(SocketAddr),
}

/// Kind of delivery of a message for one recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Delivery {
    /// A single datagram without acknowledgement.
    BestEffort,
    /// A stream.
    Reliable,
}

/// Reason for which a stream opened by this node failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamFailure {
    /// The connection could not be made or broke.
    Connection,
    /// The stream timeout expired.
    TimedOut,
    /// The peer took the request and hung up: so it does with another cluster's label.
    HungUp,
    /// The peer's answer was refused.
    Answer(crate::wire::stream::StreamError),
    /// The peer refused, with its reason cut to 256 bytes and escaped.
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

    /// Queues an event; the oldest one goes if there is no room. Returns how many were dropped.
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

    /// The oldest event; first of all a [`EventKind::Resync`] if any were dropped.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Event> {
        if self.dropped > 0 {
            let dropped = core::mem::take(&mut self.dropped);
            let number = self.last_dropped;
            return Some(Event { number, at: now, fact: EventKind::Resync { dropped } });
        }
        if self.events.is_empty() {
            // A join reports thousands of members at once.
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
    fn a_rumour_says_who_wrote_it_and_who_passed_it_on() {
        let from = "10.0.0.2:1".parse().unwrap();
        let rumor = |id| EventKind::Rumor {
            id,
            channel: Channel(1),
            hop: None,
            from,
            payload: Bytes::new(),
        };
        let (origin, epoch) = (NodeName::new("a").unwrap(), BootEpoch(1));
        let numbered = rumor(RumorId::Numbered { origin: origin.clone(), epoch, sequence: 1 });
        assert_eq!((numbered.origin(), numbered.via()), (Some(&origin), Some(from)));
        let bare = rumor(RumorId::of_content(b"news"));
        assert_eq!((bare.origin(), bare.via()), (None, Some(from)));
        assert_eq!((EventKind::LeaveDone.origin(), EventKind::LeaveDone.via()), (None, None));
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
