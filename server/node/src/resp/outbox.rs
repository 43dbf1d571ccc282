//! Pub/Sub payloads that wait until the gossip node can take them.
//!
//! A payload for all nodes is broadcast, or sent to each node by a stream if it is too long for that. Both can fail for
//! the moment: the cluster takes broadcasts only so fast, and the queue for each node is limited. The payloads
//! then wait here in order, and their producers pause until the outbox is empty.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use kv_config::member_role::is_node;
use rumormill::{BroadcastError, Delivery, Instant, Node, NodeName, SendError};
use rumormill_host::throttle::Throttle;

use crate::channels::PUBLISHED;

/// Interval at which waiting payloads are offered again.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Bytes queued for a node from which further payloads for it wait. All channels share that queue, so the store's
/// messages would otherwise wait behind megabytes of payloads, or find no room.
const QUEUED_BYTES_MAX: usize = 2 << 20;
/// Time without progress after which that limit is ignored: the queued messages may all belong to other protocols.
const CROWDED_TIMEOUT: Duration = Duration::from_secs(1);
/// Time without progress after which a payload is given up, so that its producers can go on.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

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
            if outgoing.recipients.is_none() && outgoing.payload.len() > node.broadcast_len_max() {
                outgoing.recipients = Some(other_node_names(node));
            }
            let is_done = match &mut outgoing.recipients {
                Some(recipients) => self.send(node, now, &outgoing.payload, recipients),
                None => self.broadcast(node, now, &outgoing.payload, has_turn),
            };
            if !is_done {
                self.queue.push_front(outgoing);
                return;
            }
            has_turn = false;
        }
    }

    /// Broadcasts a payload. Returns `false` if it has to wait.
    fn broadcast(&mut self, node: &mut Node, now: Instant, payload: &[u8], has_turn: bool) -> bool {
        // Without the relay route, a node detects no congestion, and drops rumours when their queue is full.
        let is_queue_long = node.rumor_bytes_waiting() > node.params().rumor_queue_bytes_max / 2;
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
            Err(error) => self.warn(&error),
        }
        true
    }

    /// Sends a payload by streams, and removes the recipients that are done. Returns `false` if some have to wait.
    fn send(
        &mut self,
        node: &mut Node,
        now: Instant,
        payload: &[u8],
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
                    self.warn(&error);
                    recipients.clear();
                }
                Err(error) => self.warn(&error),
            }
            recipients.pop();
            self.stalled_since = None;
        }
        true
    }

    fn warn(&mut self, error: &dyn std::error::Error) {
        if let Some(suppressed) = self.warnings.pass(tokio::time::Instant::now()) {
            tracing::warn!(%error, suppressed, "a Pub/Sub message was not sent to other nodes");
        }
    }
}

fn other_node_names(node: &Node) -> Vec<NodeName> {
    let own = node.local().name;
    let others = node.members().live().filter(|member| is_node(member) && member.name != own);
    others.map(|member| member.name.clone()).collect()
}
