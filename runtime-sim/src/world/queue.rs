//! The simulator's event queue. Events are ordered by time, and ties by the order in which they were scheduled.

use core::cmp::{Ordering, Reverse};
use core::net::SocketAddr;
use std::collections::BinaryHeap;

use rumormill::{Instant, StreamId};

use crate::process::ProcessId;

/// A scheduled event.
#[derive(Debug)]
pub(super) enum WorldEvent {
    Wake { process: ProcessId, boot: u32 },
    Packet { from: SocketAddr, to: ProcessId, bytes: Box<[u8]> },
    Dial { from: ProcessId, boot: u32, stream: StreamId, to: ProcessId, addr: SocketAddr },
    Stream { to: ProcessId, boot: u32, stream: StreamId, stream_event: StreamEvent },
    // A limited link serves its streams. `new` is a datagram or a stream event that has just reached the link.
    Link { hop: Hop, new: Option<Box<Self>> },
}

impl WorldEvent {
    /// Returns the process that receives the event, or `None` for an event inside the network.
    pub(super) const fn to(&self) -> Option<ProcessId> {
        match self {
            Self::Wake { process: to, .. }
            | Self::Packet { to, .. }
            | Self::Dial { to, .. }
            | Self::Stream { to, .. } => Some(*to),
            Self::Link { .. } => None,
        }
    }

    /// Returns the source, the recipient and the bytes of a datagram, even if the datagram has further hops to pass.
    pub(super) fn packet(&self) -> Option<(SocketAddr, ProcessId, &[u8])> {
        match self {
            Self::Packet { from, to, bytes } => Some((*from, *to, bytes)),
            Self::Link { new: Some(event), .. } => event.packet(),
            _ => None,
        }
    }

    /// Returns the process, its boot and the stream that receive a stream event.
    pub(super) fn stream(&self) -> Option<(ProcessId, u32, StreamId)> {
        match self {
            &Self::Stream { to, boot, stream, .. } => Some((to, boot, stream)),
            Self::Link { new: Some(event), .. } => event.stream(),
            _ => None,
        }
    }

    /// Returns the number of bytes that a stream event carries.
    pub(super) fn stream_len(&self) -> usize {
        match self {
            Self::Stream { stream_event: StreamEvent::Bytes(bytes), .. } => bytes.len(),
            Self::Link { new: Some(event), .. } => event.stream_len(),
            _ => 0,
        }
    }
}

/// A part of a path that can limit the bandwidth.
#[derive(Clone, Copy, Debug)]
pub(super) enum Hop {
    Uplink(ProcessId),
    /// The shared line with this index.
    Line(usize),
    Downlink(ProcessId),
}

#[derive(Debug)]
pub(super) enum StreamEvent {
    Connected,
    Bytes(Box<[u8]>),
    Written,
    Closed,
    Failed,
}

#[derive(Debug)]
pub(super) struct QueuedEvent {
    pub(super) at: Instant,
    sequence: u64,
    pub(super) event: WorldEvent,
    /// Whether the event has already waited for the receiver's bandwidth limit (its downlink).
    pub(super) is_past_downlink: bool,
}

impl PartialEq for QueuedEvent {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for QueuedEvent {}

impl PartialOrd for QueuedEvent {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for QueuedEvent {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.at, self.sequence).cmp(&(other.at, other.sequence))
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    planned: BinaryHeap<Reverse<QueuedEvent>>,
    /// Number of events ever planned.
    sequence: u64,
}

impl Queue {
    pub(super) fn plan(&mut self, at: Instant, event: WorldEvent) {
        self.push(at, event, false);
    }

    /// Plans an event that must not wait at the downlink of its process again.
    pub(super) fn plan_past_downlink(&mut self, at: Instant, event: WorldEvent) {
        self.push(at, event, true);
    }

    fn push(&mut self, at: Instant, event: WorldEvent, is_past_downlink: bool) {
        let sequence = self.sequence;
        self.sequence += 1;
        self.planned.push(Reverse(QueuedEvent { at, sequence, event, is_past_downlink }));
    }

    /// Time of the next event.
    pub(super) fn next_at(&self) -> Option<Instant> {
        self.planned.peek().map(|Reverse(planned)| planned.at)
    }

    pub(super) fn pop(&mut self) -> Option<QueuedEvent> {
        self.planned.pop().map(|Reverse(planned)| planned)
    }
}
