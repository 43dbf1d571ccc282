//! The records of the *copies* that the [transport](super::transport) has yet to finish. A copy is one piece of a
//! broadcast, addressed to one peer.

use hashbrown::HashTable;

use super::duties::Task;
use super::lanes::{Lane, Passage};
use super::peers::WindowUse;
use super::uplink::Burst;
use crate::hash::mix;
use crate::membership::member::MemberId;
use crate::time::Instant;
use crate::wire::relay::{Scope, Ticket};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyState {
    Queued,
    InFlight,
    Delegated { poll_at: Instant },
}

/// One transmission of a datagram. The first copy in the datagram keeps this record on behalf of all its copies.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentDatagram {
    pub(super) passage: Passage,
    pub(super) window_use: WindowUse,
    pub(super) burst: Burst,
}

/// A task on its way to one recipient.
#[derive(Debug)]
pub(super) struct OutgoingCopy {
    /// The ticket of the latest transmission.
    pub(super) ticket: Ticket,
    pub(super) task: Task,
    pub(super) to: MemberId,
    pub(super) state: CopyState,
    pub(super) created_at: Instant,
    /// The size of the recipient's window at `created_at`.
    pub(super) first_window: usize,
    /// The times of the latest transmission and of the one before it.
    pub(super) sent_at: [Option<Instant>; 2],
    /// The number of the latest transmission's datagram, among the datagrams for this peer.
    pub(super) datagram_number: u64,
    pub(super) datagram: Option<SentDatagram>,
    /// Number of timeouts since the last ack of this copy.
    pub(super) timeouts: u8,
    /// Number of acks in which the recipient reported that it is still forwarding the piece.
    pub(super) delegations: u8,
    pub(super) is_congested: bool,
}

impl OutgoingCopy {
    /// The copy's share of its lane's `queued_bytes`, while the copy is queued.
    pub(super) fn queued_bytes(&self) -> usize {
        let is_push = !self.task.fragment.is_requested && !self.is_poll();
        if is_push { self.task.fragment.wire_len() } else { 0 }
    }

    /// The copy's size, if the whole cluster waits for the copy to reach its recipient. Otherwise the result is zero.
    fn bytes_for_delegate(&self) -> usize {
        let is_awaited = self.task.scope == Scope::Cluster && self.delegations == 0;
        if is_awaited { self.task.fragment.wire_len() } else { 0 }
    }

    /// Returns whether the next transmission is only a poll. After an unanswered poll, the whole piece is sent again.
    pub(super) const fn is_poll(&self) -> bool {
        self.delegations > 0 && self.timeouts == 0
    }
}

/// The unfinished copies by the numbers of their tickets. No decision depends on the order of the table.
#[derive(Debug, Default)]
pub(super) struct Copies {
    by_number: HashTable<OutgoingCopy>,
    bytes_for_delegates: usize,
}

impl Copies {
    pub(super) fn len(&self) -> usize {
        self.by_number.len()
    }

    /// Bytes of the pieces that this node has delegated, and whose delegates have not acknowledged them yet.
    pub(super) const fn bytes_for_delegates(&self) -> usize {
        self.bytes_for_delegates
    }

    /// Bytes of all queued pushes.
    #[expect(clippy::disallowed_methods, reason = "a sum does not depend on the order")]
    pub(super) fn queued_bytes(&self) -> usize {
        self.by_number
            .iter()
            .filter(|copy| copy.state == CopyState::Queued)
            .map(OutgoingCopy::queued_bytes)
            .sum()
    }

    pub(super) fn get(&self, number: u32) -> Option<&OutgoingCopy> {
        self.by_number.find(mix(number.into()), |copy| copy.ticket.number == number)
    }

    pub(super) fn get_mut(&mut self, number: u32) -> Option<&mut OutgoingCopy> {
        self.by_number.find_mut(mix(number.into()), |copy| copy.ticket.number == number)
    }

    pub(super) fn insert(&mut self, copy: OutgoingCopy) {
        let hash = |copy: &OutgoingCopy| mix(copy.ticket.number.into());
        self.bytes_for_delegates += copy.bytes_for_delegate();
        self.by_number.insert_unique(hash(&copy), copy, hash);
    }

    pub(super) fn remove(&mut self, number: u32) -> Option<OutgoingCopy> {
        let entry =
            self.by_number.find_entry(mix(number.into()), |copy| copy.ticket.number == number);
        let (copy, _) = entry.ok()?.remove();
        self.bytes_for_delegates -= copy.bytes_for_delegate();
        Some(copy)
    }

    /// Returns the copy of a lane's oldest unacknowledged transmission.
    pub(super) fn oldest_sent(&self, lane: &mut Lane) -> Option<&OutgoingCopy> {
        loop {
            let ticket = *lane.sent.front()?;
            match self.get(ticket.number) {
                Some(copy) if copy.state == CopyState::InFlight && copy.ticket == ticket => {
                    return Some(copy);
                }
                _ => lane.sent.pop_front(),
            };
        }
    }
}
