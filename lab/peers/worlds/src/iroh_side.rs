//! The state machines of iroh-gossip: HyParView finds neighbours, Plumtree forms trees among them.
//!
//! They want reliable connections, which iroh makes with QUIC. Here these are assumed, and in doubt in
//! favour of iroh-gossip:
//!
//! | | |
//! |---|---|
//! | a message | travels as long as a datagram of ours, and overtakes none before it |
//! | to connect | takes one round trip until the caller can send, half of one more until the other end can; nobody has to look for addresses, relays or holes |
//! | to hang up | is heard by the other end after all that was sent before, if it did not hang up too |
//! | loss | there is none: what does not fit a link waits, in a queue without limit |
//! | uplinks | carry one message after the other at full speed; no slow start, no congestion window, no flow control |
//! | downlinks | carry a message in segments, as they arrive |
//! | backpressure, deaths | the state machines know neither, so writers never wait, and no connection times out |
//! | bytes | the message as iroh-gossip encodes it, its length, and UDP's and IP's headers once for all that one end sends at a time; no handshake, no ack, nothing of QUIC and TLS |
//! | settings | its defaults, but the maximum size of a message grows to fit the payload |

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use iroh_gossip::proto::state::MessageKind;
use iroh_gossip::proto::{
    Command, Config, Event, InEvent, Message, OutEvent, PeerData, Scope, State, TopicId,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rumormill::Instant;
use rumormill_sim::{Chance, HEADERS_LEN, Network, Part, Ratio};

use crate::links::LosslessLink;
use crate::plan::{self, Plan};
use crate::run::{Progress, Side};
use crate::tally::{SharedTally, Traffic};

pub const NAME: &str = "iroh-gossip";

/// Bytes of a topic's id. Messages name it, but on the wire it comes only once for each connection.
const TOPIC_LEN: usize = 32;
/// Bytes of a message's length before it.
const LENGTH_LEN: usize = 4;
/// Upper bound of the bytes that a message has besides its payload.
const ENVELOPE_LEN_MAX: usize = 256;
/// Bytes in which a message crosses a downlink: as many as a datagram of ours has.
const SEGMENT_LEN: usize = 1_400;

/// Pause between two nodes that join.
const JOIN_EVERY: Duration = Duration::from_millis(10);
/// Nodes that have no neighbour after this long join again.
const JOIN_AGAIN: Duration = Duration::from_secs(5);

type Node = State<usize, StdRng>;

/// Something that is planned for a node.
enum Step {
    /// Bytes reach the node's downlink. The last segment of a message has the event.
    Segment {
        len: usize,
        event: Option<InEvent<usize>>,
    },
    Event(InEvent<usize>),
}

pub struct IrohSide {
    nodes: Vec<Node>,
    now: Instant,
    /// What the nodes take for time zero.
    epoch: std::time::Instant,
    /// What happens when to whom; the number keeps the order of what happens at the same time.
    queue: BTreeMap<(Instant, u64), (usize, Step)>,
    planned: u64,
    network: Network,
    /// See [`Plan::distances`].
    distances: Vec<Vec<Duration>>,
    distance_jitter: Ratio,
    uplinks: Vec<LosslessLink>,
    downlinks: Vec<LosslessLink>,
    size: u32,
    rng: Chance,
    /// From whom to whom something can be sent: both directions of all connections. Who hangs up ends
    /// its own.
    open: BTreeMap<(usize, usize), Direction>,
    tally: SharedTally,
    /// Bytes that each node has sent.
    bytes: Vec<u64>,
}

struct Direction {
    /// When the sender can use it; what it sends earlier waits.
    since: Instant,
    last_sent: Option<Instant>,
    last_arrival: Instant,
}

impl Direction {
    const fn since(since: Instant) -> Self {
        Self { since, last_sent: None, last_arrival: since }
    }
}

impl IrohSide {
    #[allow(clippy::disallowed_methods, reason = "any time will do for time zero")]
    pub fn start(plan: &Plan, tally: &SharedTally, progress: &mut Progress) -> Self {
        let mut seeds = StdRng::seed_from_u64(plan.seed);
        let mut config = Config::default();
        config.max_message_size =
            config.max_message_size.max(plan.size as usize + ENVELOPE_LEN_MAX);
        let mut node = |index| {
            let rng = StdRng::from_rng(&mut seeds);
            State::new(index, PeerData::default(), config.clone(), rng)
        };
        let mut side = Self {
            nodes: (0..plan.nodes).map(&mut node).collect(),
            now: Instant::ZERO,
            epoch: std::time::Instant::now(),
            queue: BTreeMap::new(),
            planned: 0,
            network: plan.network(),
            distances: plan.distances(),
            distance_jitter: plan.distance_jitter(),
            uplinks: (0..plan.nodes)
                .map(|node| LosslessLink::new(plan.links.uplink(node)))
                .collect(),
            downlinks: (0..plan.nodes)
                .map(|node| LosslessLink::new(plan.links.downlink(node)))
                .collect(),
            size: plan.size,
            rng: Chance::child(plan.seed, Part::Network),
            open: BTreeMap::new(),
            tally: Rc::clone(tally),
            bytes: vec![0; plan.nodes],
        };
        side.meet(&mut seeds, progress);
        side
    }

    /// One after the other joins a random one of those before it, until each has a neighbour.
    fn meet(&mut self, rng: &mut StdRng, progress: &mut Progress) {
        self.command(0, Command::Join(Vec::new()));
        let mut alone: Vec<usize> = (1..self.nodes.len()).collect();
        while !alone.is_empty() {
            for node in alone {
                let contact = rng.random_range(0..node);
                self.command(node, Command::Join(vec![contact]));
                self.run_until(self.now + JOIN_EVERY);
                progress.say(|| format!("node {node} joins"));
            }
            self.run_until(self.now + JOIN_AGAIN);
            let is_alone = |&node: &usize| !self.nodes[node].has_active_peers(&topic());
            alone = (1..self.nodes.len()).filter(is_alone).collect();
        }
    }

    fn command(&mut self, node: usize, command: Command<usize>) {
        self.handle(node, InEvent::Command(topic(), command));
    }

    fn plan(&mut self, at: Instant, node: usize, step: Step) {
        self.queue.insert((at, self.planned), (node, step));
        self.planned += 1;
    }

    /// Plans the arrival of a segment at a node's downlink, or at the node itself if the downlink is unlimited.
    fn plan_arrival(
        &mut self,
        at: Instant,
        node: usize,
        len: usize,
        event: Option<InEvent<usize>>,
    ) {
        if self.downlinks[node].is_limited() {
            self.plan(at, node, Step::Segment { len, event });
        } else if let Some(event) = event {
            self.plan(at, node, Step::Event(event));
        }
    }

    fn handle(&mut self, node: usize, event: InEvent<usize>) {
        let now = self.epoch + self.now.saturating_since(Instant::ZERO);
        let wishes: Vec<_> = self.nodes[node].handle(event, now.into(), None).collect();
        for wish in wishes {
            match wish {
                OutEvent::SendMessage(to, message) => self.send(node, to, message),
                OutEvent::ScheduleTimer(delay, timer) => {
                    self.plan(self.now + delay, node, Step::Event(InEvent::TimerExpired(timer)));
                }
                OutEvent::DisconnectPeer(peer) => self.hang_up(node, peer),
                OutEvent::EmitEvent(_, Event::Received(message)) => {
                    let number = plan::number_in(&message.content);
                    self.tally.borrow_mut().deliver(number, node, self.now);
                }
                OutEvent::EmitEvent(..) | OutEvent::PeerData(..) => {}
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Message<usize>) {
        let encoded = postcard::to_vec(&message).expect("a message can be encoded");
        if let MessageKind::Data = message.kind() {
            self.tally.borrow_mut().copy(number_in(&encoded), from, to);
        }
        let way = self.way(from, to);
        if !self.open.contains_key(&(from, to)) {
            let caller_can = self.now + way + self.way(to, from);
            let called_can = caller_can + way;
            self.open.insert((from, to), Direction::since(caller_can));
            self.open.entry((to, from)).or_insert(Direction::since(called_can));
        }
        let direction = &self.open[&(from, to)];
        if direction.last_sent != Some(self.now) {
            self.bytes[from] += HEADERS_LEN;
        }
        let mut rest = encoded.len() - TOPIC_LEN + LENGTH_LEN;
        self.bytes[from] += rest as u64;
        let (since, mut arrival) = (direction.since, direction.last_arrival);
        let mut event = Some(InEvent::RecvMessage(from, message));
        while rest > 0 {
            let len = rest.min(SEGMENT_LEN);
            rest -= len;
            arrival = arrival.max(since.max(self.uplinks[from].carry(self.now, len)) + way);
            self.plan_arrival(arrival, to, len, event.take_if(|_| rest == 0));
        }
        self.open.insert(
            (from, to),
            Direction { since, last_sent: Some(self.now), last_arrival: arrival },
        );
    }

    fn hang_up(&mut self, from: usize, to: usize) {
        if let Some(direction) = self.open.remove(&(from, to)) {
            let arrival = (self.now + self.way(from, to)).max(direction.last_arrival);
            self.plan_arrival(arrival, to, 0, Some(InEvent::PeerDisconnected(from)));
        }
    }

    /// Whether a node learns by this that a peer hung up: not if it did so too, or if they have connected
    /// anew.
    fn is_news(&mut self, node: usize, peer: usize) -> bool {
        !self.open.contains_key(&(peer, node)) && self.open.remove(&(node, peer)).is_some()
    }

    /// How long something travels that starts now.
    fn way(&mut self, from: usize, to: usize) -> Duration {
        let delay =
            self.network.latency.between(from, to) + self.rng.below_duration(self.network.jitter);
        let Some(&distance) = self.distances.get(from).map(|row| &row[to]) else { return delay };
        let jitter = distance * self.distance_jitter.as_per_million() / 1_000_000;
        delay + distance + self.rng.below_duration(jitter)
    }
}

impl Side for IrohSide {
    fn now(&self) -> Instant {
        self.now
    }

    fn run_until(&mut self, end: Instant) {
        while let Some(next) = self.queue.first_entry().filter(|next| next.key().0 <= end) {
            self.now = next.key().0;
            let (node, step) = next.remove();
            match step {
                Step::Segment { len, event } => {
                    let received = self.downlinks[node].carry(self.now, len);
                    if let Some(event) = event {
                        self.plan(received, node, Step::Event(event));
                    }
                }
                Step::Event(InEvent::PeerDisconnected(peer)) if !self.is_news(node, peer) => {}
                Step::Event(event) => self.handle(node, event),
            }
        }
        self.now = end;
    }

    fn is_backlogged(&self, _: usize) -> bool {
        false
    }

    fn broadcast(&mut self, origin: usize, number: usize) -> Result<(), String> {
        let payload = plan::payload(number, self.size).into();
        self.command(origin, Command::Broadcast(payload, Scope::Swarm));
        Ok(())
    }

    fn traffic(&self) -> Traffic {
        Traffic { bytes: self.bytes.iter().sum(), by_node: self.bytes.clone() }
    }
}

fn topic() -> TopicId {
    TopicId::from([0; TOPIC_LEN])
}

/// How a message with a payload begins: topic, layer, kind, the payload's hash, the payload. The fields
/// themselves are private.
type WithPayload<'a> = ([u8; TOPIC_LEN], u32, u32, [u8; 32], &'a [u8]);

fn number_in(encoded: &[u8]) -> usize {
    let (_, _, _, _, payload): WithPayload<'_> =
        postcard::from_bytes(encoded).expect("a message that was just encoded");
    plan::number_in(payload)
}
