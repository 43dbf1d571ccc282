//! Runs a [`Replica`] on a gossip [`Node`], in any runtime.
//!
//! New local writes are broadcast at once, or together a moment later if the node is busy or backlogged. Beyond a limit
//! they are not broadcast at all: other members then notice them through anti-entropy, which travels in messages to
//! single members, and fetch them by streams. Anti-entropy also repairs every loss, so nothing here retransmits or reports
//! a lost message.

use core::time::Duration;

use bytes::Bytes;
use rumormill::{Channel, Delivery, Event, EventKind, Instant, Node, NodeName, SendError};

use crate::exchange::{OutgoingMessage, Replica, SHORT_MAX};
use crate::store::{Now, VALUE_LEN_MAX};
use crate::wire::WireError;

/// Average time between two rounds of broadcasts. The writes of a busier node wait for the next round, and share datagrams.
const ROUND_INTERVAL: Duration = Duration::from_millis(10);
/// Time whose rounds a node may use up in advance, so that the writes of a short burst do not wait.
const ROUND_BURST: Duration = Duration::from_secs(1);
/// Maximum number of broadcasts per second, so that other broadcasts keep their place in the node's queue.
const BROADCASTS_PER_SECOND: usize = 100;
/// The same limit for a node that paces its broadcasts: about a megabyte. On a narrower link the node is backlogged
/// first, which slows the writers down. On a wider link, streams carry more writes with less work.
const PACED_BROADCASTS_PER_SECOND: usize = 1_000;
/// Number of writes that may wait, for each broadcast of that limit. Larger batches are not even encoded.
const WRITES_PER_BROADCAST_MAX: u64 = 10;
/// Interval between requests for the members' status during a handoff.
const STATUS_INTERVAL: Duration = Duration::from_millis(100);

/// Carries the messages of one replica over one channel of a node. Every call must be given the same replica.
#[derive(Debug)]
pub struct ReplicaDriver {
    channel: Channel,
    /// Prefix of every message, which tells apart replicas that share the channel.
    header: Bytes,
    /// Local writes up to this sequence number have been broadcast, or are left to be fetched.
    broadcast_up_to: u64,
    /// Last local write that is left to be fetched.
    skipped_up_to: u64,
    /// Limit of broadcasts in the present second, and the number that are left of it.
    broadcasts_max: usize,
    broadcasts_left: usize,
    /// True if writes have exceeded the limit in the present second.
    is_over_limit: bool,
    refill_at: Instant,
    /// Time up to which the rounds of broadcasts are used up.
    rounds_spent_until: Instant,
    /// Time of the next round, while writes wait for it.
    round_at: Option<Instant>,
    /// Time of the next request for the members' status; `None` outside a handoff.
    status_request_at: Option<Instant>,
}

impl ReplicaDriver {
    /// Creates a driver that broadcasts the writes which the replica makes from now on. The header may be empty.
    #[must_use]
    pub fn new(replica: &Replica, channel: Channel, header: Bytes) -> Self {
        Self {
            channel,
            header,
            broadcast_up_to: replica.store().last_write(),
            skipped_up_to: 0,
            broadcasts_max: 0,
            broadcasts_left: 0,
            is_over_limit: false,
            refill_at: Instant::ZERO,
            rounds_spent_until: Instant::ZERO,
            round_at: None,
            status_request_at: None,
        }
    }

    /// Passes the message in an event to the replica, and returns the result. Returns `None` if the event has no
    /// message for this replica.
    pub fn on_event(
        &self,
        replica: &mut Replica,
        now: Now,
        event: &Event,
    ) -> Option<Result<(), WireError>> {
        let (channel, payload, delivery) = match &event.fact {
            EventKind::Rumor { channel, payload, .. } => (channel, payload, Delivery::BestEffort),
            EventKind::Message { channel, payload, delivery, .. } => (channel, payload, *delivery),
            _ => return None,
        };
        if *channel != self.channel || !payload.starts_with(&self.header) {
            return None;
        }
        let message = payload.slice(self.header.len()..);
        Some(match delivery {
            Delivery::BestEffort => replica.receive(now, &message),
            Delivery::Reliable => replica.receive_by_stream(now, &message),
        })
    }

    /// Encodes the local writes that are due, as far as the limits allow. The caller broadcasts the returned payloads on
    /// the driver's channel. Writes wait while the node is backlogged, so call this again when that ends.
    ///
    /// A write of more than [`SHORT_MAX`] bytes is included only if `admit_large` returns true for its length.
    pub fn take_broadcasts(
        &mut self,
        replica: &mut Replica,
        node: &Node,
        now: Instant,
        admit_large: impl FnMut(usize) -> bool,
    ) -> Vec<Bytes> {
        self.refill(node, now);
        self.round_at = None;
        let waiting = replica.store().last_write() - self.broadcast_up_to;
        let is_too_many = waiting > self.broadcasts_max as u64 * WRITES_PER_BROADCAST_MAX;
        let mut payloads = Vec::new();
        if waiting == 0 {
            // There is nothing to send, but the replica may not know of the last skipped writes yet.
        } else if replica.members() == 0 {
            // Members that join later fetch the whole store.
            self.skip_broadcasts(replica);
        } else if is_too_many || self.broadcasts_left == 0 {
            self.is_over_limit = true;
            self.skip_broadcasts(replica);
        } else if self.rounds_spent_until > now + ROUND_BURST {
            self.round_at = Some(now + self.rounds_spent_until.saturating_since(now + ROUND_BURST));
        } else if !node.is_backlogged() {
            self.rounds_spent_until = self.rounds_spent_until.max(now) + ROUND_INTERVAL;
            payloads = self.encode_round(replica, node, admit_large);
        }
        replica.set_last_unbroadcast(self.skipped_up_to);
        payloads
    }

    /// Renews the limit of broadcasts once a second.
    fn refill(&mut self, node: &Node, now: Instant) {
        if now < self.refill_at {
            return;
        }
        // Only the relay route takes payloads of this size, and only the relay route paces itself.
        let is_paced = node.broadcast_len_max() > VALUE_LEN_MAX;
        // While members fetch anyway, a broadcast only duplicates what they fetch.
        let was_over_limit = core::mem::take(&mut self.is_over_limit)
            && now < self.refill_at + Duration::from_secs(1);
        self.broadcasts_max = if is_paced && !was_over_limit {
            PACED_BROADCASTS_PER_SECOND
        } else {
            BROADCASTS_PER_SECOND
        };
        self.broadcasts_left = self.broadcasts_max;
        self.refill_at = now + Duration::from_secs(1);
    }

    fn encode_round(
        &mut self,
        replica: &mut Replica,
        node: &Node,
        mut admit_large: impl FnMut(usize) -> bool,
    ) -> Vec<Bytes> {
        let written = replica.store().last_write();
        let after = core::mem::replace(&mut self.broadcast_up_to, written);
        let len_max = node.broadcast_len_max().saturating_sub(self.header.len());
        let mut payloads = Vec::new();
        // A part may exceed the room for its records by the names of their origins.
        let room = len_max.min(SHORT_MAX).saturating_sub(replica.store().own().name.len() + 16);
        for part in replica.store_mut().news(after, room) {
            if self.broadcasts_left == 0 {
                (self.is_over_limit, self.skipped_up_to) = (true, written);
                break;
            }
            if part.len() > len_max || part.len() > SHORT_MAX && !admit_large(part.len()) {
                self.skipped_up_to = written;
                continue;
            }
            self.broadcasts_left -= 1;
            payloads.push(self.add_header(&part));
        }
        payloads
    }

    /// Leaves all local writes so far to be fetched.
    pub fn skip_broadcasts(&mut self, replica: &Replica) {
        self.broadcast_up_to = replica.store().last_write();
        self.skipped_up_to = self.broadcast_up_to;
    }

    /// Sends a message from [`Replica::poll`]: by stream if the message asks for that, or does not fit a datagram.
    pub fn send(&self, node: &mut Node, now: Instant, message: &OutgoingMessage) {
        let Ok(to) = NodeName::new(&message.to) else { return };
        let payload = self.add_header(&message.message);
        let mut send = |delivery| node.send(now, &to, self.channel, &payload, delivery);
        if message.by_stream
            || matches!(send(Delivery::BestEffort), Err(SendError::TooLarge { .. }))
        {
            // The replica asks again for what is lost.
            let _ = send(Delivery::Reliable);
        }
    }

    /// Starts the handoff of a node that leaves. Call [`poll_handoff`](Self::poll_handoff) in every turn from now on.
    pub fn start_handoff(&mut self, replica: &mut Replica, now: Instant) {
        self.status_request_at.get_or_insert(now);
        replica.start_handoff();
    }

    /// Asks the members which writes they have, if a handoff is under way and the next request is due.
    pub fn poll_handoff(&mut self, replica: &mut Replica, now: Instant, store_now: Now) {
        if self.status_request_at.is_some_and(|at| at <= now) {
            self.status_request_at = Some(now + STATUS_INTERVAL);
            replica.request_statuses(store_now);
        }
    }

    /// Stops asking the members which writes they have.
    pub const fn stop_handoff(&mut self) {
        self.status_request_at = None;
    }

    /// Returns the time at which [`Replica::tick`], [`take_broadcasts`](Self::take_broadcasts) or
    /// [`poll_handoff`](Self::poll_handoff) is due.
    #[must_use]
    pub fn wake_at(&self, replica: &Replica) -> Instant {
        let tick_at = Instant::ZERO + Duration::from_millis(replica.wake_at());
        [self.status_request_at, self.round_at].into_iter().flatten().fold(tick_at, Instant::min)
    }

    fn add_header(&self, message: &Bytes) -> Bytes {
        if self.header.is_empty() {
            return message.clone();
        }
        [&self.header[..], message].concat().into()
    }
}
