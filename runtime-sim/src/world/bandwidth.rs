//! Limits on the bandwidth at which a simulated process sends (its *uplink*) and receives (its *downlink*).
//!
//! A datagram passes the uplink when it is sent. It can pass the downlink only when it arrives, because a datagram that
//! a nearby process sends later may arrive first. So each arrival is scheduled a second time, for the moment when its
//! last byte leaves the downlink.
//!
//! The bytes of a stream pass both limits after they have travelled. The total delay is the same, and bytes that have
//! waited for a cut link pay for their bandwidth like all others.

use core::time::Duration;

use rumormill::Instant;

use super::bottleneck::{Bandwidth, Bottleneck};
use super::queue::Hop;
use super::{HEADERS_LEN, StreamEvent, Watch, World, WorldEvent};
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
        self.set_limit(Hop::Uplink(id), bandwidth);
    }

    /// Limits the bandwidth at which a process receives from all senders together; `None` removes the limit.
    ///
    /// Datagrams and streams share the limit as in [`set_bandwidth`](Self::set_bandwidth), which limits the other
    /// direction. Traffic that is already queued keeps its arrival time, and later traffic does not overtake it.
    pub fn set_downlink(&mut self, id: ProcessId, bandwidth: Option<Bandwidth>) {
        self.set_limit(Hop::Downlink(id), bandwidth);
    }

    pub(super) fn set_limit(&mut self, hop: Hop, bandwidth: Option<Bandwidth>) {
        let (now, link) = (self.now, self.bottleneck(hop));
        if link.is_some() || bandwidth.is_some() {
            link.get_or_insert_with(|| Bottleneck::new(now)).bandwidth = bandwidth;
            self.serve_streams(hop, None);
        }
    }

    fn bottleneck(&mut self, hop: Hop) -> &mut Option<Bottleneck> {
        match hop {
            Hop::Uplink(id) => &mut self.processes[id.index()].uplink,
            Hop::Line(index) => &mut self.lines[index].queue,
            Hop::Downlink(id) => &mut self.processes[id.index()].downlink,
        }
    }

    /// Queues a datagram of `len` bytes. Returns the delay until it has passed, or `None` if it does not fit.
    pub(super) fn queue_datagram(&mut self, hop: Hop, len: usize) -> Option<Duration> {
        let now = self.now;
        let Some(link) = self.bottleneck(hop) else { return Some(Duration::ZERO) };
        let was_busy = link.is_busy(now);
        let leaves_at = link.push_datagram(now, len);
        self.stats.queued += u64::from(was_busy && leaves_at.is_some());
        self.stats.overflowed += u64::from(leaves_at.is_none());
        Some(leaves_at?.saturating_since(now))
    }

    /// Lets a datagram or a stream event enter a hop. Without an event, the hop only serves its waiting streams.
    pub(super) fn enter_hop(&mut self, hop: Hop, event: Option<WorldEvent>) {
        let Some((from, to, bytes)) = event.as_ref().and_then(WorldEvent::packet) else {
            self.count_on_line(hop, event.as_ref().map_or(0, WorldEvent::stream_len) as u64);
            return self.serve_streams(hop, event);
        };
        let Some(delay) = self.queue_datagram(hop, bytes.len()) else {
            return self.tracer.record(self.now, to, Step::Missed(from, bytes));
        };
        self.count_on_line(hop, bytes.len() as u64 + HEADERS_LEN);
        event.into_iter().for_each(|event| self.leave_hop(hop, self.now + delay, event));
    }

    fn leave_hop(&mut self, hop: Hop, at: Instant, event: WorldEvent) {
        match hop {
            Hop::Uplink(_) | Hop::Line(_) => self.queue.plan(at, event),
            Hop::Downlink(_) => self.queue.plan_past_downlink(at, event),
        }
    }

    /// Adds the stream event `new` to a limited link, and schedules all stream events for which the link has room.
    fn serve_streams(&mut self, hop: Hop, new: Option<WorldEvent>) {
        let now = self.now;
        let Some(link) = self.bottleneck(hop) else { return };
        let has_to_wait = new.is_some() && link.is_busy(now);
        new.into_iter().for_each(|event| link.push_stream_event(event));
        let admitted: Vec<_> = core::iter::from_fn(|| link.admit(now)).collect();
        let next_turn = link.next_turn(now);
        self.stats.queued += u64::from(has_to_wait);
        for (at, event) in admitted {
            self.leave_hop(hop, at, event);
        }
        if let Some(at) = next_turn {
            self.queue.plan(at, WorldEvent::Link { hop, new: None });
        }
    }

    /// Makes a stream event pass the uplink of its sender, if that uplink is limited.
    pub(super) fn via_uplink(&self, from: ProcessId, event: WorldEvent) -> WorldEvent {
        if self.processes[from.index()].uplink.is_none() {
            return event;
        }
        WorldEvent::Link { hop: Hop::Uplink(from), new: Some(Box::new(event)) }
    }

    /// Passes an event through the receiver's downlink.
    ///
    /// Returns the event if no downlink applies to it. Returns `None` if the event was queued or dropped.
    pub(super) fn unless_on_downlink(&mut self, event: WorldEvent) -> Option<WorldEvent> {
        let Some(to) = event.to().filter(|to| self.processes[to.index()].downlink.is_some()) else {
            return Some(event);
        };
        match &event {
            // The end of a stream must not overtake the stream's bytes.
            WorldEvent::Packet { .. }
            | WorldEvent::Stream {
                stream_event: StreamEvent::Bytes(_) | StreamEvent::Closed | StreamEvent::Failed,
                ..
            } => self.enter_hop(Hop::Downlink(to), Some(event)),
            _ => return Some(event),
        }
        None
    }
}
