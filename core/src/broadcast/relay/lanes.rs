//! The send queues of the relay route, and the order in which they are served.
//!
//! Each peer has a *lane*, which lists the tickets of its queued and unacknowledged copies. Lanes take turns, so a long
//! queue for one peer does not delay the others. A lane whose window is full is *blocked*, and loses its turns.

use alloc::collections::{BTreeMap, VecDeque};

use crate::membership::member::MemberId;
use crate::time::Instant;
use crate::wire::relay::Ticket;

/// The copies for one peer. The lists may contain tickets of copies that have moved on, which readers skip.
#[derive(Debug, Default)]
pub(super) struct Lane {
    /// The queued copies that the peer has not asked for.
    pub(super) pushes: VecDeque<u32>,
    /// The queued copies that answer the peer's requests. They wait for the pushes, on which other members depend.
    pub(super) answers: VecDeque<u32>,
    /// The unacknowledged transmissions, oldest first.
    pub(super) sent: VecDeque<Ticket>,
    /// Number of datagrams that have been sent.
    pub(super) datagrams: u32,
    /// Bytes of the queued pushes.
    pub(super) queued_bytes: usize,
    /// Estimated bytes that the unacknowledged datagrams occupy in the peer's receive buffer.
    pub(super) in_flight: usize,
    /// Bytes that have timed out since the peer last answered. The next ack shows whether they were lost or late.
    pub(super) overdue_bytes: usize,
    /// The time at which the oldest transmission is checked for a timeout.
    pub(super) deadline: Option<Instant>,
    /// Whether the peer was unfit as a relay when it was last judged.
    pub(super) is_distrusted: bool,
    is_ready: bool,
    is_blocked: bool,
    /// The part of `Lanes::ready_bytes` that belongs to this lane.
    ready_bytes: usize,
}

impl Lane {
    pub(super) const fn is_blocked(&self) -> bool {
        self.is_blocked
    }
}

/// The lanes of all peers that have unfinished copies.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    by_member: BTreeMap<MemberId, Lane>,
    /// The peers with queued copies and an open window, in the order in which they are served.
    ready: VecDeque<MemberId>,
    /// Bytes that the first ready peer has been sent in its present turn.
    turn_bytes: usize,
    ready_bytes: usize,
    blocked: usize,
}

impl Lanes {
    pub(super) fn get(&self, member: MemberId) -> Option<&Lane> {
        self.by_member.get(&member)
    }

    /// Returns a peer's lane. Call [`update`](Self::update) after changing the lane, or its queue may stall.
    pub(super) fn entry(&mut self, member: MemberId) -> &mut Lane {
        self.by_member.entry(member).or_default()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (MemberId, &Lane)> {
        self.by_member.iter().map(|(&member, lane)| (member, lane))
    }

    /// Bytes of the pushes that wait only for this node's uplink.
    pub(super) const fn ready_bytes(&self) -> usize {
        self.ready_bytes
    }

    /// Number of blocked lanes.
    pub(super) const fn blocked(&self) -> usize {
        self.blocked
    }

    /// The peer whose turn it is.
    pub(super) fn current(&self) -> Option<MemberId> {
        self.ready.front().copied()
    }

    /// Counts a datagram for the current peer, and ends that peer's turn once it has had `quantum` bytes.
    pub(super) fn on_sent(&mut self, len: usize, quantum: usize) {
        self.turn_bytes += len;
        if self.turn_bytes + len > quantum && !self.ready.is_empty() {
            self.turn_bytes = 0;
            self.ready.rotate_left(1);
        }
    }

    /// Decides anew whether a lane takes turns, given its peer's window.
    pub(super) fn update(&mut self, member: MemberId, window: usize) {
        let Some(lane) = self.by_member.get_mut(&member) else { return };
        let has_queue = !lane.pushes.is_empty() || !lane.answers.is_empty();
        let is_ready = has_queue && lane.in_flight < window;
        if is_ready && !lane.is_ready {
            self.ready.push_back(member);
        } else if !is_ready && lane.is_ready {
            if self.ready.front() == Some(&member) {
                self.turn_bytes = 0;
                self.ready.pop_front();
            } else if let Some(index) = self.ready.iter().rposition(|&other| other == member) {
                self.ready.remove(index);
            }
        }
        self.ready_bytes -= lane.ready_bytes;
        self.blocked -= usize::from(lane.is_blocked);
        lane.is_ready = is_ready;
        lane.is_blocked = has_queue && !is_ready;
        lane.ready_bytes = if is_ready { lane.queued_bytes } else { 0 };
        self.ready_bytes += lane.ready_bytes;
        self.blocked += usize::from(lane.is_blocked);
    }

    /// Frees the lanes that have nothing to do.
    pub(super) fn expire(&mut self) {
        self.by_member
            .retain(|_, lane| lane.is_ready || lane.is_blocked || lane.deadline.is_some());
    }
}
