//! Runs a [`Replica`] on a gossip [`Node`], in any runtime.
//!
//! New local writes are broadcast at once, within a rate limit. Other members notice the remaining writes through
//! anti-entropy, which travels in messages to single members, and fetch them. So nothing here retransmits or reports a
//! lost message.

use core::time::Duration;

use bytes::Bytes;
use rumormill::{Channel, Delivery, Event, EventKind, Instant, Node, NodeName, SendError};

use crate::exchange::{OutgoingMessage, Replica, SHORT_MAX};
use crate::store::Now;
use crate::wire::WireError;

/// Maximum number of broadcasts per second, so that other broadcasts keep their place in the node's queue.
const BROADCASTS_PER_SECOND: usize = 100;
/// Maximum number of new writes that are encoded for broadcasts at a time. Larger batches are left to be fetched.
const BROADCAST_WRITES_MAX: u64 = 1_000;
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
    /// Last local write that was skipped by [`skip_broadcasts`](Self::skip_broadcasts).
    skipped_up_to: u64,
    broadcasts_left: usize,
    refill_at: Instant,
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
            broadcasts_left: 0,
            refill_at: Instant::ZERO,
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

    /// Encodes the local writes since the last call, as far as the limits allow. The caller broadcasts the returned
    /// payloads on the driver's channel.
    ///
    /// A write of more than [`SHORT_MAX`] bytes is included only if `admit_large` returns true for its length.
    pub fn take_broadcasts(
        &mut self,
        replica: &mut Replica,
        node: &Node,
        now: Instant,
        mut admit_large: impl FnMut(usize) -> bool,
    ) -> Vec<Bytes> {
        let written = replica.store().last_write();
        let after = core::mem::replace(&mut self.broadcast_up_to, written);
        replica.set_last_unbroadcast(self.skipped_up_to);
        if now >= self.refill_at {
            self.broadcasts_left = BROADCASTS_PER_SECOND;
            self.refill_at = now + Duration::from_secs(1);
        }
        // Members that join later fetch the whole store.
        let is_alone = replica.members() == 0;
        let is_small_batch = (1..=BROADCAST_WRITES_MAX).contains(&(written - after));
        if is_alone || !is_small_batch || self.broadcasts_left == 0 {
            replica.set_last_unbroadcast(if written > after { written } else { 0 });
            return Vec::new();
        }
        let len_max = node.broadcast_len_max().saturating_sub(self.header.len());
        let mut payloads = Vec::new();
        for part in replica.store_mut().news(after, len_max.min(SHORT_MAX)) {
            if part.len() > len_max || part.len() > SHORT_MAX && !admit_large(part.len()) {
                replica.set_last_unbroadcast(written);
                continue;
            }
            let Some(left) = self.broadcasts_left.checked_sub(1) else {
                replica.set_last_unbroadcast(written);
                break;
            };
            self.broadcasts_left = left;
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

    /// Returns the time at which [`Replica::tick`] or [`poll_handoff`](Self::poll_handoff) is due.
    #[must_use]
    pub fn wake_at(&self, replica: &Replica) -> Instant {
        let tick_at = Instant::ZERO + Duration::from_millis(replica.wake_at());
        self.status_request_at.map_or(tick_at, |at| at.min(tick_at))
    }

    fn add_header(&self, message: &Bytes) -> Bytes {
        if self.header.is_empty() {
            return message.clone();
        }
        [&self.header[..], message].concat().into()
    }
}
