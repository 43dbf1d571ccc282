//! Transport of datagrams and streams: turns the outputs of nodes into scheduled events.

use core::net::SocketAddr;
use core::time::Duration;

use rumormill::StreamId;

use super::faults::{DATA_RTO, HANDSHAKE_RTO};
use super::intercept::StreamFault;
use super::queue::Hop;
use super::{Link, Pipe, PipeEnd, StreamEvent, Watch, World, WorldEvent};
use crate::network::{Copies, PIECE_LEN, Path};
use crate::process::{App, ProcessId};
use crate::trace::{Sent, Step};

/// Maximum number of randomly sized pieces per write. Any remaining bytes are sent in pieces of `PIECE_LEN`.
const SPLITS_MAX: usize = 64;
/// Maximum number of corrupted bytes per datagram.
const CORRUPTED_MAX: u64 = 3;

impl<A: App, W: Watch> World<A, W> {
    pub(super) fn send(&mut self, from: ProcessId, to: SocketAddr, bytes: &[u8]) {
        let distorted = self.distorted(from, bytes);
        let bytes = distorted.as_deref().unwrap_or(bytes);
        self.stats.datagrams += 1;
        self.stats.datagram_bytes += bytes.len() as u64;
        let peer = self.by_addr.get(&to).or_else(|| self.by_source.get(&to)).copied();
        let fate = match peer {
            Some(peer) => self.launch(from, peer, bytes),
            None => {
                self.stats.unreachable += 1;
                Sent::Nowhere
            }
        };
        if let (Some(peer), false) = (peer, matches!(fate, Sent::Once | Sent::Twice)) {
            self.watch.travels(self.now, from, peer, None);
        }
        self.tracer.record(self.now, from, Step::Send { to, fate, bytes });
    }

    fn launch(&mut self, from: ProcessId, to: ProcessId, bytes: &[u8]) -> Sent {
        let sender = self.source(from);
        let Some(queued) = self.queue_datagram(Hop::Uplink(from), bytes.len()) else {
            return Sent::Overflowed;
        };
        if self.exceeds_mtu(from, to, bytes.len()) {
            self.stats.lost += 1;
            return Sent::Lost;
        }
        match self.link(from, to) {
            Link::Open => {}
            Link::Cut => {
                self.stats.cut += 1;
                return Sent::Cut;
            }
            Link::Clogged => {
                let event = WorldEvent::Packet { from: sender, to, bytes: bytes.into() };
                return if self.wait(from, to, event) { Sent::Waits } else { Sent::Overflowed };
            }
        }
        if let Some(fate) = self.intercept_datagram(from, sender, to, bytes) {
            return fate;
        }
        if self.filters(from, to) {
            self.stats.filtered += 1;
            return Sent::Lost;
        }
        if self.loses(from, to) {
            self.stats.lost += 1;
            return Sent::Lost;
        }
        let leaves_at = self.hold_in_order((from, to), self.now + queued) + self.lag(from, to);
        let copies = self.network.draw_copies(from.index(), to.index(), &mut self.network_rng);
        let plan = |world: &mut Self, path: Path| {
            world.stats.held_back += u64::from(path.is_held_back);
            let bytes = world.maybe_corrupt(bytes);
            let at = leaves_at + path.delay;
            world.watch.travels(world.now, from, to, Some(at));
            let event = world.via_lines(from, to, WorldEvent::Packet { from: sender, to, bytes });
            world.queue.plan(at, event);
        };
        match copies {
            Copies::One(path) => {
                plan(self, path);
                Sent::Once
            }
            Copies::Two(path, again) => {
                self.stats.duplicated += 1;
                plan(self, path);
                plan(self, again);
                Sent::Twice
            }
            Copies::None => {
                self.stats.lost += 1;
                Sent::Lost
            }
        }
    }

    /// Returns a datagram's bytes as they arrive, possibly corrupted.
    fn maybe_corrupt(&mut self, bytes: &[u8]) -> Box<[u8]> {
        let mut bytes: Box<[u8]> = bytes.into();
        if self.fault_rng.happens(self.network.corruption) && !bytes.is_empty() {
            self.stats.corrupted += 1;
            for _ in 0..=self.fault_rng.below(CORRUPTED_MAX) {
                let offset = self.fault_rng.index_below(bytes.len());
                let change = 1 + self.fault_rng.below(255);
                bytes[offset] ^= u8::try_from(change).unwrap_or(u8::MAX);
            }
        }
        bytes
    }

    // ── Streams ─────────────────────────────────────────────────────────────────────────────────

    pub(super) fn dial(&mut self, from: ProcessId, stream: StreamId, addr: SocketAddr) {
        let boot = self.processes[from.index()].boot;
        let Some(&to) = self.by_addr.get(&addr) else {
            let stream_event = StreamEvent::Failed;
            return self
                .queue
                .plan(self.now, WorldEvent::Stream { to: from, boot, stream, stream_event });
        };
        self.dials.insert((from, stream));
        if self.fault_rng.happens(self.network.streams.black_holes) {
            // The connection attempt is silently lost.
            self.stats.black_holes += 1;
            return;
        }
        self.travel(from, to, WorldEvent::Dial { from, boot, stream, to, addr });
    }

    pub(super) fn write(&mut self, from: ProcessId, stream: StreamId, bytes: &[u8]) {
        self.stats.stream_bytes += bytes.len() as u64;
        let (end, faults) = ((from, stream), self.network.streams);
        let chosen = self.intercept_write(end, bytes.len());
        if chosen == Some(StreamFault::Reset) {
            return self.reset(end);
        }
        if chosen == Some(StreamFault::BlackHole) || self.fault_rng.happens(faults.black_holes) {
            self.stats.black_holes += u64::from(self.make_black_hole(end));
        }
        if self.fault_rng.happens(faults.resets) && self.pipes.contains_key(&end) {
            let before = self.fault_rng.index_below(bytes.len());
            self.send_pieces(end, &bytes[..before]);
            return self.reset(end);
        }
        self.send_pieces(end, bytes);
        let boot = self.processes[from.index()].boot;
        let written =
            WorldEvent::Stream { to: from, boot, stream, stream_event: StreamEvent::Written };
        self.queue.plan(self.now, written);
    }

    fn send_pieces(&mut self, end: PipeEnd, bytes: &[u8]) {
        let piece_max = self.network.streams.piece_max;
        let (mut rest, mut splits) = (bytes, 0);
        while splits < SPLITS_MAX && piece_max < PIECE_LEN && rest.len() > 1 {
            let len = 1 + self.fault_rng.index_below(piece_max);
            let (piece, behind) = rest.split_at(len.min(rest.len()));
            self.send_along(end, StreamEvent::Bytes(piece.into()));
            (rest, splits) = (behind, splits + 1);
        }
        self.stats.splits += u64::from(splits > 1);
        for piece in rest.chunks(PIECE_LEN) {
            self.send_along(end, StreamEvent::Bytes(piece.into()));
        }
    }

    /// Makes a stream silently drop all later writes in both directions. Returns `false` if it already does or is gone.
    pub(super) fn make_black_hole(&mut self, end: PipeEnd) -> bool {
        let Some(pipe) = self.pipes.get_mut(&end) else { return false };
        let was_open = !core::mem::replace(&mut pipe.is_black_hole, true);
        let other = (pipe.peer, pipe.theirs);
        if let Some(pipe) = self.pipes.get_mut(&other) {
            pipe.is_black_hole = true;
        }
        was_open
    }

    /// Resets a stream; both ends are notified.
    fn reset(&mut self, end: PipeEnd) {
        self.stats.resets += 1;
        let (to, stream) = end;
        let boot = self.processes[to.index()].boot;
        self.queue.plan(
            self.now,
            WorldEvent::Stream { to, boot, stream, stream_event: StreamEvent::Failed },
        );
        self.hang_up(end, StreamEvent::Failed);
    }

    /// Sends an event to the other end of a stream. The event arrives after everything that was sent before.
    pub(super) fn send_along(&mut self, end: PipeEnd, stream_event: StreamEvent) {
        let Some(&Pipe { peer, theirs, last_arrival, is_black_hole }) = self.pipes.get(&end) else {
            return;
        };
        if is_black_hole {
            return;
        }
        let is_handshake = matches!(stream_event, StreamEvent::Connected);
        let boot = self.processes[peer.index()].boot;
        let event = WorldEvent::Stream { to: peer, boot, stream: theirs, stream_event };
        let event = self.via_uplink(end.0, self.via_lines(end.0, peer, event));
        if self.link(end.0, peer) != Link::Open {
            self.wait(end.0, peer, event);
            return;
        }
        let timeout = if is_handshake { HANDSHAKE_RTO } else { DATA_RTO };
        let late = self.retransmission_delay(end.0, peer, timeout);
        let at = last_arrival.max(self.now + late + self.stream_delay(end.0, peer));
        if let Some(pipe) = self.pipes.get_mut(&end) {
            pipe.last_arrival = at;
        }
        self.queue.plan(at, event);
    }

    /// Schedules a connection attempt or its refusal, for which no open stream exists.
    pub(super) fn travel(&mut self, from: ProcessId, to: ProcessId, event: WorldEvent) {
        if self.link(from, to) == Link::Open {
            let delay =
                self.stream_delay(from, to) + self.retransmission_delay(from, to, HANDSHAKE_RTO);
            self.queue.plan(self.now + delay, event);
        } else {
            self.wait(from, to, event);
        }
    }

    /// Closes one end and notifies the other; a pending connection attempt is cancelled.
    pub(super) fn hang_up(&mut self, end: PipeEnd, stream_event: StreamEvent) {
        self.dials.remove(&end);
        self.send_along(end, stream_event);
        if let Some(pipe) = self.pipes.remove(&end) {
            // Later writes of the other end go nowhere.
            self.pipes.remove(&(pipe.peer, pipe.theirs));
        }
    }

    pub(super) fn stream_delay(&mut self, from: ProcessId, to: ProcessId) -> Duration {
        let lag = self.lag(from, to) + self.draw_jitter();
        lag + self.network.stream_delay(from.index(), to.index(), &mut self.network_rng)
    }
}
