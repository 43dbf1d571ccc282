//! Limits on the bandwidth at which a simulated process receives.
//!
//! A process' *downlink* is a queue that all its incoming traffic shares. Outgoing traffic can be counted against its
//! limit when it is sent, but incoming traffic only when it arrives: a datagram sent later by a nearby process may
//! arrive first. So each arrival is scheduled a second time, for the moment when its last byte leaves the downlink.

use core::time::Duration;

use rumormill::Instant;

use super::{Bandwidth, StreamEvent, Watch, World, WorldEvent};
use crate::process::{App, ProcessId};
use crate::trace::Step;

/// The downlink of a process that has, or once had, a limit.
#[derive(Debug)]
pub(super) struct Downlink {
    bandwidth: Option<Bandwidth>,
    /// Time at which the queue will be empty.
    busy_until: Instant,
}

impl Downlink {
    /// Time needed to carry these bytes, rounded up to microseconds.
    fn time_for(&self, bytes: u64) -> Duration {
        self.bandwidth.map_or(Duration::ZERO, |bandwidth| {
            let micros =
                bytes.saturating_mul(1_000_000).div_ceil(bandwidth.bytes_per_second.max(1));
            Duration::from_micros(micros)
        })
    }
}

impl<A: App, W: Watch> World<A, W> {
    /// Limits the bandwidth at which a process receives from all senders together; `None` removes the limit.
    /// [`set_bandwidth`](Self::set_bandwidth) limits the other direction.
    ///
    /// Datagrams that do not fit the queue are lost. Stream data always waits, because TCP would retransmit it. Traffic
    /// that is already queued keeps its arrival time, and later traffic does not overtake it.
    pub fn set_downlink(&mut self, id: ProcessId, bandwidth: Option<Bandwidth>) {
        match &mut self.processes[id.index()].downlink {
            Some(downlink) => downlink.bandwidth = bandwidth,
            unlimited if bandwidth.is_some() => {
                *unlimited = Some(Downlink { bandwidth, busy_until: self.now });
            }
            None => {}
        }
    }

    /// Passes an event through the receiver's downlink.
    ///
    /// Returns the event if no downlink applies to it. Returns `None` if the event was queued or dropped.
    pub(super) fn unless_on_downlink(&mut self, event: WorldEvent) -> Option<WorldEvent> {
        let (to, len) = match &event {
            WorldEvent::Packet { to, bytes, .. }
            | WorldEvent::Stream { to, stream_event: StreamEvent::Bytes(bytes), .. } => {
                (*to, bytes.len() as u64)
            }
            // The end of a stream must not overtake the stream's bytes.
            WorldEvent::Stream {
                to,
                stream_event: StreamEvent::Closed | StreamEvent::Failed,
                ..
            } => (*to, 0),
            _ => return Some(event),
        };
        let Some(downlink) = &mut self.processes[to.index()].downlink else { return Some(event) };
        let backlog = downlink.busy_until.saturating_since(self.now);
        let delay = backlog + downlink.time_for(len);
        if let (WorldEvent::Packet { from, bytes, .. }, Some(limit)) = (&event, downlink.bandwidth)
            && delay > downlink.time_for(limit.queue_bytes_max)
        {
            self.stats.overflowed += 1;
            self.tracer.record(self.now, to, Step::Missed(*from, bytes));
            return None;
        }
        self.stats.queued += u64::from(!backlog.is_zero());
        downlink.busy_until = self.now + delay;
        self.queue.plan_past_downlink(downlink.busy_until, event);
        None
    }
}
