//! Downlinks: the queue in which everything that arrives for a process waits, whoever sent it.
//!
//! An uplink is charged when a datagram is sent. A downlink can only be charged on arrival, because a datagram that is
//! sent later from nearby may arrive first. So each arrival is planned a second time, for the moment at which the
//! downlink has carried its last byte.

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
    /// Datagrams that do not fit the queue are lost. The bytes of streams always wait, because their transport would
    /// retransmit them. Whatever already waits keeps its time of arrival, and is not overtaken.
    pub fn set_downlink(&mut self, id: ProcessId, bandwidth: Option<Bandwidth>) {
        match &mut self.processes[id.index()].downlink {
            Some(downlink) => downlink.bandwidth = bandwidth,
            unlimited if bandwidth.is_some() => {
                *unlimited = Some(Downlink { bandwidth, busy_until: self.now });
            }
            None => {}
        }
    }

    /// Returns the event if no downlink is in its way; `None` if it now waits in a downlink's queue, or is lost there.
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
