//! Limits on the bandwidth at which a simulated process sends (its *uplink*) and receives (its *downlink*).
//!
//! A datagram passes the uplink when it is sent. It can pass the downlink only when it arrives, because a datagram that
//! a nearby process sends later may arrive first. So each arrival is scheduled a second time, for the moment when its
//! last byte leaves the downlink.
//!
//! The bytes of a stream pass both limits after they have travelled. The total delay is the same, and bytes that have
//! waited for a cut link pay for their bandwidth like all others.

use core::time::Duration;

use super::bottleneck::{Bandwidth, Bottleneck};
use super::queue::Direction;
use super::{StreamEvent, Watch, World, WorldEvent};
use crate::process::{App, ProcessId};
use crate::trace::Step;

impl<A: App, W: Watch> World<A, W> {
    /// Limits the bandwidth at which a process sends; `None` removes the limit.
    ///
    /// Datagrams that do not fit the queue are lost. Streams lose nothing. They share the bandwidth that the datagrams
    /// leave, and keep the queue half full while they have bytes to send.
    pub fn set_bandwidth(&mut self, id: ProcessId, bandwidth: Option<Bandwidth>) {
        if let Some(uplink) = &mut self.processes[id.index()].uplink {
            uplink.forget_backlog(self.now);
        }
        self.set_limit(id, Direction::Up, bandwidth);
    }

    /// Limits the bandwidth at which a process receives from all senders together; `None` removes the limit.
    ///
    /// Datagrams and streams share the limit as in [`set_bandwidth`](Self::set_bandwidth), which limits the other
    /// direction. Traffic that is already queued keeps its arrival time, and later traffic does not overtake it.
    pub fn set_downlink(&mut self, id: ProcessId, bandwidth: Option<Bandwidth>) {
        self.set_limit(id, Direction::Down, bandwidth);
    }

    fn set_limit(&mut self, id: ProcessId, direction: Direction, bandwidth: Option<Bandwidth>) {
        let link = self.processes[id.index()].bottleneck(direction);
        if link.is_some() || bandwidth.is_some() {
            link.get_or_insert_with(|| Bottleneck::new(self.now)).bandwidth = bandwidth;
            self.serve_streams(id, direction, None);
        }
    }

    /// Queues a datagram of `len` bytes. Returns the delay until it has passed, or `None` if it does not fit.
    pub(super) fn queue_datagram(
        &mut self,
        id: ProcessId,
        direction: Direction,
        len: usize,
    ) -> Option<Duration> {
        let Some(link) = self.processes[id.index()].bottleneck(direction) else {
            return Some(Duration::ZERO);
        };
        let was_busy = link.is_busy(self.now);
        let leaves_at = link.push_datagram(self.now, len);
        self.stats.queued += u64::from(was_busy && leaves_at.is_some());
        self.stats.overflowed += u64::from(leaves_at.is_none());
        Some(leaves_at?.saturating_since(self.now))
    }

    /// Adds the stream event `new` to a limited link, and schedules all stream events for which the link has room.
    pub(super) fn serve_streams(
        &mut self,
        process: ProcessId,
        direction: Direction,
        new: Option<WorldEvent>,
    ) {
        let Some(link) = self.processes[process.index()].bottleneck(direction) else { return };
        if let Some(event) = new {
            self.stats.queued += u64::from(link.is_busy(self.now));
            link.push_stream_event(event);
        }
        while let Some((at, event)) = link.admit(self.now) {
            match direction {
                Direction::Up => self.queue.plan(at, event),
                Direction::Down => self.queue.plan_past_downlink(at, event),
            }
        }
        if let Some(at) = link.next_turn(self.now) {
            self.queue.plan(at, WorldEvent::Link { process, direction, new: None });
        }
    }

    /// Makes a stream event pass the uplink of its sender, if that uplink is limited.
    pub(super) fn via_uplink(&self, from: ProcessId, event: WorldEvent) -> WorldEvent {
        if self.processes[from.index()].uplink.is_none() {
            return event;
        }
        WorldEvent::Link { process: from, direction: Direction::Up, new: Some(Box::new(event)) }
    }

    /// Passes an event through the receiver's downlink.
    ///
    /// Returns the event if no downlink applies to it. Returns `None` if the event was queued or dropped.
    pub(super) fn unless_on_downlink(&mut self, event: WorldEvent) -> Option<WorldEvent> {
        let Some(to) = event.to().filter(|to| self.processes[to.index()].downlink.is_some()) else {
            return Some(event);
        };
        match &event {
            WorldEvent::Packet { from, bytes, .. } => {
                match self.queue_datagram(to, Direction::Down, bytes.len()) {
                    Some(delay) => self.queue.plan_past_downlink(self.now + delay, event),
                    None => self.tracer.record(self.now, to, Step::Missed(*from, bytes)),
                }
            }
            // The end of a stream must not overtake the stream's bytes.
            WorldEvent::Stream {
                stream_event: StreamEvent::Bytes(_) | StreamEvent::Closed | StreamEvent::Failed,
                ..
            } => self.serve_streams(to, Direction::Down, Some(event)),
            _ => return Some(event),
        }
        None
    }
}
