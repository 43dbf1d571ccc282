//! Executes the simulator's scheduled events.
//!
//! An event is an input for one simulated process: a timer, a datagram, or activity on a stream. After each input the
//! process is *drained*: its node is polled for outputs until none is left, and the outputs become new events.

use core::net::SocketAddr;

use rumormill::{Output, StreamId, StreamInput};

use super::{Pipe, STREAM_PORT, StreamEvent, Watch, World, WorldEvent};
use crate::process::{App, Ctl, ProcessId};
use crate::trace::Step;

impl<A: App, W: Watch> World<A, W> {
    pub(super) fn dispatch(&mut self, event: WorldEvent) {
        let Some(event) = self.unless_paused(event) else { return };
        match event {
            WorldEvent::Wake { process, boot } => self.wake(process, boot),
            WorldEvent::Packet { from, to, bytes } => self.deliver(from, to, &bytes),
            WorldEvent::Dial { from, boot, stream, to, addr } => {
                self.accept(from, boot, stream, (to, addr));
            }
            WorldEvent::Link { hop, new } => self.enter_hop(hop, new.map(|event| *event)),
            WorldEvent::Stream { to, boot, stream, stream_event } => {
                self.deliver_stream_event(to, boot, stream, &stream_event);
            }
        }
    }

    fn wake(&mut self, id: ProcessId, boot: u32) {
        let now = self.now;
        let process = &mut self.processes[id.index()];
        // The deadline may lie in the past, because a wake-up is delayed while its process is paused.
        if process.boot != boot || process.armed.is_none_or(|armed| armed > now) {
            return;
        }
        process.armed = None;
        let Some(running) = process.running.as_mut() else { return };
        // The node may have postponed its deadline since this wake-up was scheduled. If so, only reschedule it.
        if process.wake.is_some_and(|wake| wake <= now) {
            self.tracer.record(now, id, Step::Wake);
            running.node.handle_tick(process.clock.read(now));
            self.drain(id);
        } else {
            self.arm(id);
        }
    }

    fn deliver(&mut self, from: SocketAddr, to: ProcessId, bytes: &[u8]) {
        let now = self.now;
        let process = &mut self.processes[to.index()];
        let Some(running) = process.running.as_mut() else {
            self.stats.unreachable += 1;
            self.tracer.record(now, to, Step::Missed(from, bytes));
            return;
        };
        self.tracer.record(now, to, Step::Packet(from, bytes));
        process.bytes_received += bytes.len() as u64;
        self.watch.received(now, to, from, bytes);
        let refused = running.node.handle_packet(process.clock.read(now), from, bytes).is_err();
        self.stats.refused += u64::from(refused);
        self.drain(to);
    }

    fn accept(
        &mut self,
        from: ProcessId,
        boot: u32,
        stream: StreamId,
        (to, addr): (ProcessId, SocketAddr),
    ) {
        // Compare the boot too, because a restarted process reuses stream ids.
        let is_wanted =
            self.processes[from.index()].boot == boot && self.dials.remove(&(from, stream));
        let caller = SocketAddr::new(self.processes[from.index()].addr.ip(), STREAM_PORT);
        // The process may have moved while the attempt was in flight. A tunnel would then keep its former address alive.
        let has_addr = self.by_addr.get(&addr) == Some(&to);
        let Some(theirs) = has_addr.then(|| self.accept_stream(caller, to)).flatten() else {
            self.travel(
                to,
                from,
                WorldEvent::Stream { to: from, boot, stream, stream_event: StreamEvent::Failed },
            );
            return;
        };
        let now = self.now;
        if is_wanted {
            let pipe =
                |peer, theirs| Pipe { peer, theirs, last_arrival: now, is_black_hole: false };
            self.pipes.insert((from, stream), pipe(to, theirs));
            self.pipes.insert((to, theirs), pipe(from, stream));
            self.drain(to);
            self.send_along((to, theirs), StreamEvent::Connected);
        } else {
            // The connecting process crashed or gave up while its connection attempt was in flight.
            let boot = self.processes[to.index()].boot;
            self.queue.plan(
                now,
                WorldEvent::Stream { to, boot, stream: theirs, stream_event: StreamEvent::Failed },
            );
            self.drain(to);
        }
    }

    /// Offers an incoming connection to a process. If it is accepted, the caller must drain the process.
    ///
    /// Returns `None` if the process is down or its node accepts no more streams.
    pub(super) fn accept_stream(&mut self, caller: SocketAddr, to: ProcessId) -> Option<StreamId> {
        let (now, process) = (self.now, &mut self.processes[to.index()]);
        let local = process.clock.read(now);
        let running = process.running.as_mut();
        let taken = running.and_then(|running| {
            let stream = running.node.handle_accept(local, caller)?;
            running.streams.insert(stream);
            self.watch.called(now, to, &running.node, caller);
            Some(stream)
        });
        self.stats.streams += u64::from(taken.is_some());
        let step = if taken.is_some() { Step::Accept(caller) } else { Step::Refused(caller) };
        self.tracer.record(now, to, step);
        taken
    }

    fn deliver_stream_event(
        &mut self,
        to: ProcessId,
        boot: u32,
        stream: StreamId,
        stream_event: &StreamEvent,
    ) {
        let now = self.now;
        let process = &mut self.processes[to.index()];
        let local = process.clock.read(now);
        let Some(running) = process.running.as_mut().filter(|_| process.boot == boot) else {
            return;
        };
        let (step, input) = match stream_event {
            StreamEvent::Connected => (Step::Connected(stream), StreamInput::Connected),
            StreamEvent::Bytes(bytes) => {
                process.bytes_received += bytes.len() as u64;
                (Step::Bytes(stream, bytes), StreamInput::Bytes(bytes))
            }
            StreamEvent::Written => (Step::Written(stream), StreamInput::Written),
            StreamEvent::Closed => (Step::Closed(stream), StreamInput::Closed),
            StreamEvent::Failed => {
                running.streams.remove(&stream);
                (Step::Failed(stream), StreamInput::Failed)
            }
        };
        self.tracer.record(now, to, step);
        if matches!(stream_event, StreamEvent::Connected) {
            // A real runtime learns its current IP address from the local address of each new connection.
            running.node.set_addr(local, process.addr);
        }
        // The node may have closed the stream while this input was in flight, so an unknown stream is not an error.
        let _ = running.node.handle_stream(local, stream, input);
        self.drain(to);
    }

    // ── Outputs of nodes ────────────────────────────────────────────────────────────────────────

    /// Carries out all outputs of a node.
    pub(super) fn drain(&mut self, id: ProcessId) {
        self.drain_once(id);
        let now = self.local_now(id);
        let Some(running) = self.processes[id.index()].running.as_mut() else { return };
        let wakes_at = running.app.wake_at();
        let mut ctl = Ctl::new(&mut running.node, now);
        running.app.on_turn(&mut ctl);
        // Drain again only if the application called its node or changed its own deadline, which is rare.
        if ctl.has_acted() || running.app.wake_at() != wakes_at {
            self.drain_once(id);
        }
        self.arm(id);
        if let Some(running) = self.processes[id.index()].running.as_ref() {
            self.watch.turned(self.now, id, &running.node, running.streams.len());
        }
    }

    fn drain_once(&mut self, id: ProcessId) {
        let (at, now) = (self.now, self.local_now(id));
        let mut buf = core::mem::take(&mut self.buf);
        let process = id.index();
        while let Some(running) = self.processes[process].running.as_mut() {
            match running.node.poll_output(&mut buf) {
                Output::Send { to, len } => {
                    self.watch.sent(at, id, &running.node, to, &buf[..len]);
                    let datagram = running.node.last_datagram();
                    running.app.on_datagram(now, to, len, datagram);
                    self.send(id, to, &buf[..len]);
                }
                Output::Connect { stream, to } => {
                    running.streams.insert(stream);
                    self.dial(id, stream, to);
                }
                Output::Write { stream, len } => self.write(id, stream, &buf[..len]),
                Output::Close { stream } => {
                    running.streams.remove(&stream);
                    self.hang_up((id, stream), StreamEvent::Closed);
                }
                Output::Event(event) => {
                    self.tracer.record(at, id, Step::Event(event.number));
                    self.watch.told(at, id, &running.node, &event);
                    running.app.on_event(&mut Ctl::new(&mut running.node, now), event);
                }
                Output::Timer(wake) => {
                    let wake = wake.into_iter().chain(running.app.wake_at()).min();
                    let process = &mut self.processes[process];
                    process.wake = wake.map(|wake| process.clock.when(wake));
                    break;
                }
            }
        }
        self.buf = buf;
    }

    /// Schedules a wake-up for the node's deadline.
    ///
    /// Does nothing if an earlier wake-up is already queued, because that wake-up will schedule the next one.
    fn arm(&mut self, id: ProcessId) {
        let process = &mut self.processes[id.index()];
        let Some(wake) = process.wake.map(|wake| wake.max(self.now)) else { return };
        if process.armed.is_none_or(|armed| armed > wake) {
            process.armed = Some(wake);
            let boot = process.boot;
            self.queue.plan(wake, WorldEvent::Wake { process: id, boot });
        }
    }
}
