//! Acknowledgements of local writes, for a writer that waits for replication or measures its latency.
//!
//! The periodic status messages of anti-entropy already acknowledge writes, but any two members exchange them rarely. A
//! writer that needs to know sooner sends an *ack request* with the number of a write. The member holds the request
//! until that write has arrived, and then replies. So one request and one ack suffice, however late the write's
//! broadcast is.

use super::{REPLY_TIMEOUT_MS, Replica, Transport};
use crate::origin::{OriginId, Origins};
use crate::store::Now;
use crate::wire::{self, HandoffRole, ReplicaStatus, SummaryKind};

/// Maximum number of held ack requests. Beyond that, the oldest is dropped, and its sender retries after a timeout.
const HELD_REQUESTS_MAX: usize = 256;

/// Ack request for a write that has not arrived yet.
#[derive(Debug)]
pub(super) struct HeldAckRequest {
    from: Box<[u8]>,
    write: (OriginId, u64),
}

/// The ack requests to one member that have no ack yet.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AckRequests {
    /// Greatest number whose ack was requested.
    number: u64,
    /// Time on the steady clock at which we give up waiting for the ack and send a summary (a short status) instead.
    repeat_at: u64,
}

impl Replica {
    /// Requests an ack from each member that has not acknowledged this node's writes up to `number`.
    ///
    /// Returns the number of such members. Call this method again while acks are missing, since datagrams may be lost.
    ///
    /// The request does not make a member fetch writes whose broadcasts are under way.
    pub fn request_missing_acks(&mut self, now: Now, number: u64) -> usize {
        let unheard = self.acks().filter(|(_, heard)| *heard < number);
        let unheard: Vec<Box<[u8]>> = unheard.map(|(name, _)| name.into()).collect();
        unheard.iter().for_each(|name| self.request_ack(now, name, number));
        unheard.len()
    }

    fn request_ack(&mut self, now: Now, to: &[u8], number: u64) {
        let is_leaving = self.own_role() == HandoffRole::Leaving;
        let Some(peer) = self.peers.get_mut(to) else { return };
        if !peer.is_responsive && is_leaving {
            // The reply can make the member an heir, so the request must show all of our writes.
            self.request_status(now, to, Transport::Datagram);
            return;
        }
        if !peer.is_responsive {
            // A silent member needs a status request. We omit our version vector, which would make it start a fetch.
            let question = ReplicaStatus {
                wants_reply: true,
                completeness: self.completeness,
                wall_ms: now.wall_ms,
                ledger: self.store.origins.ledger.checksum(),
                ..ReplicaStatus::default()
            };
            self.queue_status(now, to, &question, Transport::Datagram);
            return;
        }
        let requests = &mut peer.ack_requests;
        let is_pending = peer.acknowledged < requests.number;
        let is_late = is_pending && now.steady_ms >= requests.repeat_at;
        if is_late || !is_pending {
            requests.repeat_at = now.steady_ms + REPLY_TIMEOUT_MS;
        }
        if number > requests.number {
            requests.number = number;
            let write = (self.store.origins.get(Origins::OWN).id, number);
            self.send(
                to,
                wire::encode_ack_request(&self.store.own().name, write),
                Transport::Datagram,
            );
        }
        if is_late {
            // Unlike an ack request, a summary falls back to a stream, and it makes the member fetch a lost write.
            self.send_summary(now, to, SummaryKind::Recent, Transport::Datagram);
        }
    }

    pub(super) fn on_ack_request(&mut self, from: &[u8], write: (OriginId, u64)) {
        if !self.peers.contains_key(from) {
            return;
        }
        if self.held_ack_requests.len() == HELD_REQUESTS_MAX {
            self.held_ack_requests.pop_front();
        }
        self.held_ack_requests.push_back(HeldAckRequest { from: from.into(), write });
    }

    /// Answers the held requests whose writes have arrived.
    pub(super) fn send_due_acks(&mut self) {
        let mut held = core::mem::take(&mut self.held_ack_requests);
        held.retain(|HeldAckRequest { from, write: (origin, number) }| {
            let frontier = self.store.origins.frontier(*origin);
            if frontier >= *number {
                self.send(
                    from,
                    wire::encode_ack(&self.store.own().name, (*origin, frontier)),
                    Transport::Datagram,
                );
            }
            frontier < *number
        });
        self.held_ack_requests = held;
    }

    pub(super) fn on_ack(&mut self, from: &[u8], (origin, number): (OriginId, u64)) {
        // An ack may be meant for an earlier incarnation of this node.
        let is_own = origin == self.store.origins.get(Origins::OWN).id;
        if let Some(peer) = self.peers.get_mut(from).filter(|_| is_own) {
            peer.acknowledged = peer.acknowledged.max(number);
        }
    }

    /// Number of members that have all of this node's writes up to a number.
    #[must_use]
    pub fn count_acks(&self, number: u64) -> usize {
        self.peers.values().filter(|peer| peer.acknowledged >= number).count()
    }

    /// Members that report their status, each with the number up to which it has this node's writes.
    pub fn acks(&self) -> impl Iterator<Item = (&[u8], u64)> {
        let telling = self.peers.iter().filter(|(_, peer)| peer.has_clock);
        telling.map(|(name, peer)| (&**name, peer.acknowledged))
    }

    /// The greatest number up to which any member has all of this node's writes.
    #[must_use]
    pub fn last_acknowledged(&self) -> u64 {
        self.peers.values().map(|peer| peer.acknowledged).max().unwrap_or(0)
    }

    /// Returns the number of local writes that are overdue and that no member has acknowledged.
    ///
    /// The newest writes do not count. Statuses are exchanged only once a second, so even on a healthy node those
    /// writes are usually unacknowledged.
    #[must_use]
    pub fn count_overdue_writes(&self) -> u64 {
        let own = self.store.origins.get(Origins::OWN);
        let overdue = own.recency.overdue(self.ticked.steady_ms, own.received.frontier());
        overdue.saturating_sub(self.last_acknowledged())
    }
}
