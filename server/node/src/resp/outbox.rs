//! Pub/Sub payloads that wait until the gossip node can take them.
//!
//! A payload for all nodes is broadcast, or sent to each node by a stream if it is too long for that. Both can fail for
//! the moment: the cluster takes broadcasts only so fast, and the queue for each node is limited. The payloads
//! then wait here in order, and their producers pause until the outbox is empty.
//!
//! Only the relay route slows an origin down to the pace of all members. On a tree, the origin hears only from its own
//! neighbours, so a burst can overrun a node further down. Gossip carries only kilobytes per second. Unless all nodes
//! relay, the outbox therefore broadcasts only a light load. The rest goes to each node by a stream, where the node's
//! acknowledgements set the pace. Waiting for the broadcasts instead would not work: the store's writes have a repair of
//! their own and ignore the backlog of these routes, so a steady writer could block the publishers for ever.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use kv_common::throttle::Throttle;
use kv_config::names;
use kv_status::member_role::is_node;
use kv_terminal::terminal::escape;
use rumormill::{
    BroadcastError, BroadcastRoute, Delivery, Instant, MessageFailure, Node, NodeName, SendError,
};

use super::fanout;
use crate::channels::PUBLISHED;

/// Interval at which waiting payloads are offered again.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Bytes queued for a node from which further payloads for it wait. All channels share one limit for that node, so
/// the store's long messages would otherwise find no room.
const QUEUED_BYTES_MAX: usize = 2 << 20;
/// Time without progress after which that limit is ignored: the queued messages may all belong to other protocols.
const CROWDED_TIMEOUT: Duration = Duration::from_secs(1);
/// Time without progress after which a payload is given up, so that its producers can go on.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Bytes per second that are broadcast without relays. Members cache 1 MiB of payloads, so they have two seconds to fetch
/// a payload from their parent in the tree.
const UNPACED_BYTES_PER_SECOND: usize = 512 << 10;
/// Minimum bytes that a payload counts against that budget. This allows 128 payloads per second, which is about as many
/// as the digests of the trees can repair.
const UNPACED_COST_MIN: usize = 4 << 10;
/// Bytes in the queue of random gossip above which no payload is added. Gossip needs a few seconds to spread this much.
const GOSSIP_QUEUE_BYTES_MAX: usize = 8 << 10;

/// The budget for broadcasts on routes that do not pace themselves. It is renewed every second.
#[derive(Debug, Default)]
struct UnpacedBudget {
    bytes_left: usize,
    renew_at: Instant,
}

impl UnpacedBudget {
    /// Returns whether a payload of `len` bytes may be broadcast, and counts the payload if so.
    fn try_spend(&mut self, now: Instant, len: usize) -> bool {
        if now >= self.renew_at {
            self.renew(now, UNPACED_BYTES_PER_SECOND);
        }
        let left = self.bytes_left.checked_sub(len.max(UNPACED_COST_MIN));
        self.bytes_left = left.unwrap_or(self.bytes_left);
        left.is_some()
    }

    /// Sets the budget for the second that begins now.
    fn renew(&mut self, now: Instant, bytes: usize) {
        *self = Self { bytes_left: bytes, renew_at: now + Duration::from_secs(1) };
    }
}

#[derive(Debug)]
struct Outgoing {
    payload: Bytes,
    /// Nodes that have yet to be sent the payload by stream. `None`: the payload is for all nodes.
    recipients: Option<Vec<NodeName>>,
}

/// Queue of payloads for other nodes. It has no limit of its own: the caller must stop adding until it is empty.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    queue: VecDeque<Outgoing>,
    /// Time at which a payload first could not be sent, since the last one that could.
    stalled_since: Option<Instant>,
    retry_at: Instant,
    budget: UnpacedBudget,
    /// Number of published messages that were given up for a live node. A message counts once for each such node.
    lost_messages: u64,
    warnings: Throttle,
}

impl Outbox {
    pub(super) fn push_for_all(&mut self, payload: Bytes) {
        self.queue.push_back(Outgoing { payload, recipients: None });
    }

    pub(super) fn push_for(&mut self, recipients: Vec<NodeName>, payload: Bytes) {
        self.queue.push_back(Outgoing { payload, recipients: Some(recipients) });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) const fn lost_messages(&self) -> u64 {
        self.lost_messages
    }

    /// Reports a payload that a node has not acknowledged on its stream.
    pub(super) fn on_message_failed(
        &mut self,
        to: &NodeName,
        payload: &Bytes,
        reason: MessageFailure,
    ) {
        use MessageFailure::{Left, RecipientLeft, RecipientRestarted};
        // A node that has stopped has no subscribers any more, and the leave of this node has a report of its own. A node
        // that was declared dead may only be cut off, so its subscribers do miss the messages.
        let is_expected = matches!(reason, RecipientLeft | RecipientRestarted | Left);
        // A payload without messages holds subscriber counts, which a node gets again when it returns.
        if !is_expected && !fanout::unpack(payload.clone()).messages.is_empty() {
            self.report_loss(std::slice::from_ref(to), payload, &reason);
        }
    }

    /// Removes and returns all waiting payloads.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Bytes> {
        self.queue.drain(..).map(|outgoing| outgoing.payload)
    }

    /// Returns when [`flush`](Self::flush) must be called next.
    pub(super) fn wake_at(&self) -> Option<Instant> {
        (!self.is_empty()).then_some(self.retry_at)
    }

    /// Passes payloads to the node for as long as it takes them.
    ///
    /// With `has_turn`, the first broadcast ignores the node's backlog. Otherwise a writer that comes earlier in each
    /// turn of the event loop could keep the node backlogged, and these payloads would never leave.
    pub(super) fn flush(&mut self, node: &mut Node, now: Instant, mut has_turn: bool) {
        self.retry_at = now + RETRY_INTERVAL;
        while let Some(mut outgoing) = self.queue.pop_front() {
            if outgoing.recipients.is_none()
                && !self.may_broadcast(node, now, outgoing.payload.len())
            {
                outgoing.recipients = Some(other_node_names(node));
            }
            let is_done = match &mut outgoing.recipients {
                Some(recipients) => self.send(node, now, &outgoing.payload, recipients),
                None => self.broadcast(node, now, &outgoing.payload, has_turn),
            };
            if !is_done {
                // The network is the limit now. Broadcasts without congestion control would only get lost in it.
                self.budget.renew(now, 0);
                self.queue.push_front(outgoing);
                return;
            }
            has_turn = false;
        }
    }

    /// Returns whether a payload of `len` bytes may be broadcast. Otherwise it must be sent to each node by a stream.
    fn may_broadcast(&mut self, node: &Node, now: Instant, len: usize) -> bool {
        if len > node.broadcast_len_max() {
            return false;
        }
        // Random gossip misses a member now and then, even in an idle cluster, and nobody notices. We avoid gossip for as
        // long as the node can keep a stream open to every member.
        let has_streams_for_all = node.live_members() <= node.params().streams_max / 2;
        if node.broadcast_route() == BroadcastRoute::Gossip && has_streams_for_all {
            return false;
        }
        is_paced_by_all_nodes(node)
            || !node.is_backlogged()
                && node.gauges().rumor_bytes_waiting() <= GOSSIP_QUEUE_BYTES_MAX
                && self.budget.try_spend(now, len)
    }

    /// Broadcasts a payload. Returns `false` if it has to wait.
    fn broadcast(
        &mut self,
        node: &mut Node,
        now: Instant,
        payload: &Bytes,
        has_turn: bool,
    ) -> bool {
        // Members in mode `classic` get their copies from a queue that drops rumours when it is full.
        let is_queue_long =
            node.gauges().rumor_bytes_waiting() > node.params().rumor_queue_bytes_max / 2;
        let must_wait = if node.is_congested() { !has_turn } else { is_queue_long };
        // Unlike the store, messages have no repair of their own, so they also wait when the node has no more room to
        // keep broadcasts for members that do not answer.
        if must_wait || node.awaits_unreachable_members() {
            return false;
        }
        match node.broadcast(now, PUBLISHED, payload) {
            // Members that do not understand the channel are no nodes, and have no subscribers. Once the gossip
            // layer leaves, only subscriber counts can still be due, and the other nodes are about to drop those.
            Ok(_) | Err(BroadcastError::NotUnderstood | BroadcastError::Left) => {}
            Err(error) => self.report_loss(&other_node_names(node), payload, &error),
        }
        true
    }

    /// Sends a payload by streams, and removes the recipients that are done. Returns `false` if some have to wait.
    fn send(
        &mut self,
        node: &mut Node,
        now: Instant,
        payload: &Bytes,
        recipients: &mut Vec<NodeName>,
    ) -> bool {
        while let Some(name) = recipients.last() {
            let stalled_for = now.saturating_since(*self.stalled_since.get_or_insert(now));
            let is_crowded = node.message_bytes_queued(name) >= QUEUED_BYTES_MAX;
            if is_crowded && stalled_for < CROWDED_TIMEOUT {
                return false;
            }
            match node.send(now, name, PUBLISHED, payload, Delivery::Reliable) {
                // A node that is away misses the payload, like any other message.
                Ok(()) | Err(SendError::UnknownMember) => {}
                Err(SendError::BuffersFull { .. }) if stalled_for < STALL_TIMEOUT => {
                    return false;
                }
                Err(error @ SendError::BuffersFull { .. }) => {
                    self.report_loss(recipients, payload, &error);
                    recipients.clear();
                }
                Err(error) => self.report_loss(std::slice::from_ref(name), payload, &error),
            }
            recipients.pop();
            self.stalled_since = None;
        }
        true
    }

    /// Counts and logs that some nodes may not get a payload.
    fn report_loss(&mut self, nodes: &[NodeName], payload: &Bytes, error: &dyn std::error::Error) {
        let Some(name) = nodes.last() else { return };
        let messages = fanout::unpack(payload.clone()).messages.len();
        self.lost_messages += (messages * nodes.len()) as u64;
        if let Some(suppressed) = self.warnings.pass(tokio::time::Instant::now()) {
            let node = escape(&names::text(name)).to_string();
            tracing::warn!(%node, %error, messages, suppressed, "another node may lack Pub/Sub messages");
        }
    }
}

/// Returns whether all nodes get this node's broadcasts through relays, whose backpressure covers every member.
fn is_paced_by_all_nodes(node: &Node) -> bool {
    let may_have_subscribers =
        |name: &NodeName| node.member(name.as_bytes()).is_some_and(|it| is_node(&it));
    node.broadcast_route() == BroadcastRoute::Relays
        && !node.members_without_relays().any(|(name, _)| may_have_subscribers(name))
}

fn other_node_names(node: &Node) -> Vec<NodeName> {
    let own = node.local().name;
    let others = node.members().live().filter(|member| is_node(member) && member.name != own);
    others.map(|member| member.name.clone()).collect()
}
