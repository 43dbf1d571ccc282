//! A queue of limited bandwidth, which datagrams and streams share in one direction.
//!
//! A datagram enters the queue at once, and is lost if the queue is full. Streams behave like TCP in its steady state:
//! they lose nothing, share the link equally, and keep the queue half full. Their other bytes wait outside the queue,
//! as in a socket's buffer. A long stream thus delays datagrams according to the depth of the queue, but it does not
//! shut them out.

use core::time::Duration;
use std::collections::VecDeque;

use rumormill::Instant;

use super::queue::WorldEvent;

/// Bytes that a stream may send before the next stream has its turn. This is TCP's usual segment size.
const SEGMENT_LEN: usize = 1_448;

/// A bandwidth limit that all traffic of a process or of a line in one direction shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bandwidth {
    /// Bytes per second, at least 1.
    pub bytes_per_second: u64,
    /// Maximum number of waiting bytes; datagrams beyond the limit are lost.
    pub queue_bytes_max: u64,
}

/// The events of one stream that have not entered the queue yet. There is at least one.
#[derive(Debug)]
struct Flow {
    events: VecDeque<WorldEvent>,
    /// Bytes of the first event that have already entered the queue.
    admitted: usize,
}

/// One direction of a link that has, or once had, a limit.
#[derive(Debug)]
pub(super) struct Bottleneck {
    pub(super) bandwidth: Option<Bandwidth>,
    /// Time at which the queue will be empty.
    busy_until: Instant,
    /// Time at which the last segment of a stream will have left the queue.
    streams_until: Instant,
    /// The waiting streams, in the order of their turns.
    flows: VecDeque<Flow>,
    /// The time that `next_turn` last returned.
    turn_at: Instant,
}

impl Bottleneck {
    pub(super) const fn new(now: Instant) -> Self {
        let flows = VecDeque::new();
        Self { bandwidth: None, busy_until: now, streams_until: now, flows, turn_at: now }
    }

    pub(super) fn is_busy(&self, now: Instant) -> bool {
        self.busy_until > now
    }

    /// Lets later datagrams overtake the traffic that is queued. Streams keep their order.
    pub(super) const fn forget_backlog(&mut self, now: Instant) {
        self.busy_until = now;
    }

    /// Queues a datagram. Returns the time at which its last byte leaves, or `None` if the datagram does not fit.
    pub(super) fn push_datagram(&mut self, now: Instant, len: usize) -> Option<Instant> {
        let leaves_at = self.busy_until.max(now) + self.time_for(len as u64);
        if self.bandwidth.is_some() && leaves_at.saturating_since(now) > self.depth() {
            return None;
        }
        self.busy_until = leaves_at;
        Some(leaves_at)
    }

    /// Appends an event to its stream. The caller must then call [`admit`](Self::admit).
    pub(super) fn push_stream_event(&mut self, event: WorldEvent) {
        match self.flows.iter_mut().find(|flow| flow.events[0].stream() == event.stream()) {
            Some(flow) => flow.events.push_back(event),
            None => self.flows.push_back(Flow { events: [event].into(), admitted: 0 }),
        }
    }

    /// Moves segments into the queue until an event is complete, and returns that event with the time at which it
    /// leaves. After `None`, the caller must call again at the [`next_turn`](Self::next_turn).
    pub(super) fn admit(&mut self, now: Instant) -> Option<(Instant, WorldEvent)> {
        while self.wait_for_room(now).is_zero() {
            let mut flow = self.flows.pop_front()?;
            let left = flow.events[0].stream_len() - flow.admitted;
            let len = left.min(SEGMENT_LEN);
            self.busy_until = self.busy_until.max(now) + self.time_for(len as u64);
            self.streams_until = self.streams_until.max(self.busy_until);
            let complete = if len == left { flow.events.pop_front() } else { None };
            flow.admitted = if len == left { 0 } else { flow.admitted + len };
            if !flow.events.is_empty() {
                self.flows.push_back(flow);
            }
            if let Some(event) = complete {
                return Some((self.streams_until, event));
            }
        }
        None
    }

    /// Returns when the waiting streams can continue, unless the caller has already been given a time that is to come.
    pub(super) fn next_turn(&mut self, now: Instant) -> Option<Instant> {
        let at = now + self.wait_for_room(now);
        if self.flows.is_empty() || now < self.turn_at && self.turn_at <= at {
            return None;
        }
        self.turn_at = at;
        Some(at)
    }

    /// Returns how long the next segment must wait. One segment may always be queued, so that a flood of datagrams
    /// slows the streams down without stopping them.
    fn wait_for_room(&self, now: Instant) -> Duration {
        let half = self.time_for(self.bandwidth.map_or(0, |it| it.queue_bytes_max / 2));
        let excess = self.busy_until.saturating_since(now).saturating_sub(half);
        excess.min(self.streams_until.saturating_since(now))
    }

    /// Returns the time needed to empty a full queue.
    fn depth(&self) -> Duration {
        self.time_for(self.bandwidth.map_or(0, |it| it.queue_bytes_max))
    }

    /// Returns the time needed to carry `bytes`, rounded up to microseconds.
    fn time_for(&self, bytes: u64) -> Duration {
        let Some(bandwidth) = self.bandwidth else { return Duration::ZERO };
        let micros = bytes.saturating_mul(1_000_000).div_ceil(bandwidth.bytes_per_second.max(1));
        Duration::from_micros(micros)
    }
}
