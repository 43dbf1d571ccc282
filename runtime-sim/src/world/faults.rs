//! Fault injection for individual links and simulated processes.
//!
//! A *link* is the one-way path from one process to another. Tests can cut a link, add delay or loss,
//! alter or forge messages, and pause a process. Unused faults cost only a few comparisons per datagram.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;

use rumormill::StreamId;
use rumormill::wire::Sink;
use rumormill::wire::packet::{self, CRC_OVERHEAD, Checksum, PacketWriter, split_label};

use super::{StreamEvent, Watch, World, WorldEvent};
use crate::chance::Ratio;
use crate::process::{App, ProcessId};
use crate::trace::Step;

/// Maximum number of datagrams waiting on a clogged link; more are lost.
pub const WAITING_MAX: usize = 1_024;
/// Maximum bytes of datagrams queued for a paused process; more are lost. This is Linux's default socket buffer size.
pub const PAUSED_MAX: usize = 212_992;

/// TCP's first retransmission timeout for a handshake (RFC 6298).
pub(super) const HANDSHAKE_RTO: Duration = Duration::from_secs(1);
/// TCP's first retransmission timeout for data on a fast network: the minimum of Linux.
pub(super) const DATA_RTO: Duration = Duration::from_millis(200);
/// Maximum number of times that one TCP segment is lost. Eight losses delay data by 51 s, past a node's stream timeout.
const RETRANSMISSIONS_MAX: u32 = 8;

/// State of a link from one process to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    /// Datagrams travel.
    #[default]
    Open,
    /// Datagrams are lost. Stream data waits until the link opens, because TCP would retransmit it.
    Cut,
    /// Everything waits until the link is open, and then travels in order.
    Clogged,
}

/// The datagrams that the firewall of a process drops. Streams always pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Firewall {
    /// All datagrams pass.
    #[default]
    Open,
    /// The datagrams to the process are dropped.
    Inbound,
    /// The datagrams from the process are dropped.
    Outbound,
    /// The datagrams from and to the process are dropped.
    Both,
}

/// A link that is not open, and its waiting messages.
#[derive(Debug, Default)]
pub(super) struct ClosedLink {
    link: Link,
    waiting: Vec<WorldEvent>,
    datagrams: usize,
}

/// A function that alters an encoded message in place. The first byte of the slice is the message type.
pub type Distortion = fn(&mut [u8]);

/// The faults that currently affect a process.
#[derive(Debug, Default)]
pub(super) struct ProcessFaults {
    /// The side of the partition that the process is on. Links between the two sides are cut.
    is_cut_off: bool,
    /// Additional delay of all messages from and to the process.
    lag: Duration,
    /// Share of the datagrams from the process, and of the datagrams to the process, that are lost.
    loss: Ratio,
    firewall: Firewall,
    /// Share of the packets to the process that are lost, segments of streams included.
    inbound_loss: Ratio,
    /// Share of the packets from the process that are lost, segments of streams included.
    outbound_loss: Ratio,
    /// Distortion of the process' datagrams.
    distortion: Option<Distortion>,
    /// Source address that receivers see instead of the process' own address, as behind NAT.
    source: Option<SocketAddr>,
    paused: Option<Paused>,
}

#[derive(Debug, Default)]
struct Paused {
    waiting: VecDeque<WorldEvent>,
    bytes: usize,
}

impl<A: App, W: Watch> World<A, W> {
    // ── Links ───────────────────────────────────────────────────────────────────────────────────

    /// Sets the state of the link from one process to another. The reverse direction is not affected.
    ///
    /// Opening a link releases the messages that waited for it. The new state overrides a
    /// [partition](Self::set_partition) for this link.
    pub fn set_link(&mut self, from: ProcessId, to: ProcessId, link: Link) {
        if self.crosses_partition(from, to) {
            self.bridges.insert((from, to));
        }
        if link != Link::Open {
            self.closed.entry((from, to)).or_default().link = link;
            return;
        }
        let Some(closed) = self.closed.remove(&(from, to)) else { return };
        let at = self.now + self.stream_delay(from, to);
        for event in closed.waiting {
            self.queue.plan(at, event);
        }
        // Streams deliver in order, so later writes must arrive after the messages that were just released.
        let pipes = self.pipes.iter_mut().filter(|(end, pipe)| end.0 == from && pipe.peer == to);
        for (_, pipe) in pipes {
            pipe.last_arrival = pipe.last_arrival.max(at);
        }
    }

    /// Opens all links and ends a [partition](Self::set_partition). Lag, loss and bandwidth limits remain in effect.
    pub fn open_links(&mut self) {
        self.processes.iter_mut().for_each(|process| process.faults.is_cut_off = false);
        self.bridges.clear();
        let closed: Vec<_> = self.closed.keys().copied().collect();
        for (from, to) in closed {
            self.set_link(from, to, Link::Open);
        }
    }

    /// Cuts all links between the given processes and the others.
    ///
    /// First [opens all links](Self::open_links), which ends any previous partition. A partition needs only one flag
    /// per process, so it is cheap even in a large cluster.
    pub fn set_partition(&mut self, cut_off: &[ProcessId]) {
        self.open_links();
        cut_off.iter().for_each(|id| self.processes[id.index()].faults.is_cut_off = true);
    }

    fn crosses_partition(&self, from: ProcessId, to: ProcessId) -> bool {
        let side = |id: ProcessId| self.processes[id.index()].faults.is_cut_off;
        side(from) != side(to)
    }

    pub(super) fn link(&self, from: ProcessId, to: ProcessId) -> Link {
        if self.crosses_partition(from, to) && !self.bridges.contains(&(from, to)) {
            return Link::Cut;
        }
        if self.closed.is_empty() {
            return Link::Open;
        }
        self.closed.get(&(from, to)).map_or(Link::Open, |closed| closed.link)
    }

    /// Queues an event until a closed link opens. Returns `false` if the queue is full and the event was dropped.
    pub(super) fn wait(&mut self, from: ProcessId, to: ProcessId, event: WorldEvent) -> bool {
        let closed = self.closed.entry((from, to)).or_default();
        if matches!(event, WorldEvent::Packet { .. }) {
            if closed.datagrams >= WAITING_MAX {
                self.stats.overflowed += 1;
                return false;
            }
            closed.datagrams += 1;
        }
        closed.waiting.push(event);
        self.stats.waited += 1;
        true
    }

    /// Delays all traffic from and to a process by an additional `lag`.
    pub fn set_lag(&mut self, id: ProcessId, lag: Duration) {
        self.processes[id.index()].faults.lag = lag;
    }

    pub(super) fn lag(&mut self, from: ProcessId, to: ProcessId) -> Duration {
        let of = |id: ProcessId| self.processes[id.index()].faults.lag;
        let lag = of(from) + of(to);
        self.stats.lagged += u64::from(!lag.is_zero());
        lag + self.distance(from, to)
    }

    /// Sets an additional delay for each pair of processes, given as `distances[from][to]` by process index.
    ///
    /// Pairs that the matrix does not cover have no additional delay.
    pub fn set_distances(&mut self, distances: Vec<Vec<Duration>>) {
        self.distances = distances;
    }

    /// Adds a random delay to each [distance](Self::set_distances), uniform between zero and `jitter` of that distance.
    pub const fn set_distance_jitter(&mut self, jitter: Ratio) {
        self.distance_jitter = jitter;
    }

    fn distance(&mut self, from: ProcessId, to: ProcessId) -> Duration {
        let row = self.distances.get(from.index());
        let distance = row.and_then(|row| row.get(to.index()).copied()).unwrap_or_default();
        match self.distance_jitter.as_per_million() {
            0 => distance,
            share => distance + self.network_rng.below_duration(distance * share / 1_000_000),
        }
    }

    /// Drops this fraction of the datagrams from and to a process, in addition to the network's losses.
    ///
    /// Streams are not affected, so [`Ratio::ONE`] models a firewall that blocks UDP and permits TCP.
    pub fn set_loss(&mut self, id: ProcessId, loss: Ratio) {
        self.processes[id.index()].faults.loss = loss;
    }

    /// Sets which datagrams the firewall of a process drops. The nodes then carry their datagrams over streams.
    pub fn set_firewall(&mut self, id: ProcessId, firewall: Firewall) {
        self.processes[id.index()].faults.firewall = firewall;
    }

    /// Returns whether the firewall of its sender or of its receiver drops a datagram.
    pub(super) fn filters(&self, from: ProcessId, to: ProcessId) -> bool {
        let [sender, receiver] = [from, to].map(|id| self.processes[id.index()].faults.firewall);
        matches!(sender, Firewall::Outbound | Firewall::Both)
            || matches!(receiver, Firewall::Inbound | Firewall::Both)
    }

    /// Decides at random whether a datagram is lost at its sender or its receiver.
    pub(super) fn loses(&mut self, from: ProcessId, to: ProcessId) -> bool {
        let [sender, receiver] = [from, to].map(|id| self.processes[id.index()].faults.loss);
        self.fault_rng.happens(sender)
            || self.fault_rng.happens(receiver)
            || self.drops(from, to)
            || !self.burst_left(from, to).is_zero()
    }

    /// Drops these shares of all packets to and from a process, as a faulty interface or a firewall rule does.
    ///
    /// Unlike [`set_loss`](Self::set_loss), this affects streams too. Each piece of a stream counts as one segment,
    /// which is retransmitted after timeouts that double, as in TCP.
    pub fn set_interface_loss(&mut self, id: ProcessId, inbound: Ratio, outbound: Ratio) {
        let faults = &mut self.processes[id.index()].faults;
        (faults.inbound_loss, faults.outbound_loss) = (inbound, outbound);
    }

    /// Returns whether the interface of one of the ends drops a packet.
    fn drops(&mut self, from: ProcessId, to: ProcessId) -> bool {
        self.fault_rng.happens(self.processes[from.index()].faults.outbound_loss)
            || self.fault_rng.happens(self.processes[to.index()].faults.inbound_loss)
    }

    /// Returns a random retransmission delay for one TCP segment. The first loss costs `timeout`, which then doubles.
    pub(super) fn retransmission_delay(
        &mut self,
        from: ProcessId,
        to: ProcessId,
        timeout: Duration,
    ) -> Duration {
        let burst = self.burst_left(from, to);
        let delay_after = |losses: u32| timeout * ((1 << losses) - 1);
        let losses = (0..RETRANSMISSIONS_MAX)
            .find(|&losses| delay_after(losses) >= burst && !self.drops(from, to));
        delay_after(losses.unwrap_or(RETRANSMISSIONS_MAX))
    }

    /// Applies `distortion` to each message in the datagrams of a process, to simulate a member that lies.
    ///
    /// The checksum is recomputed for the altered message. Encrypted messages are not altered. `None` ends the fault.
    pub fn set_distortion(&mut self, id: ProcessId, distortion: Option<Distortion>) {
        self.processes[id.index()].faults.distortion = distortion;
    }

    /// Applies the sender's distortion to a datagram. Returns `None` if the datagram is unchanged.
    pub(super) fn distorted(&mut self, from: ProcessId, bytes: &[u8]) -> Option<Vec<u8>> {
        let distort = self.processes[from.index()].faults.distortion?;
        let (label, _) = split_label(bytes).ok()?;
        let mut said = vec![0; bytes.len() + CRC_OVERHEAD];
        let mut writer = PacketWriter::new(&mut said, label, Checksum::Present);
        let mut is_changed = false;
        for part in packet::open(bytes, label).ok()? {
            let mut message = part.to_vec();
            distort(&mut message);
            is_changed |= message != part;
            writer.part(|out| out.put(&message)).ok()?;
        }
        let len = writer.finish();
        said.truncate(len);
        self.stats.distorted += u64::from(is_changed);
        is_changed.then_some(said)
    }

    // ── Addresses ───────────────────────────────────────────────────────────────────────────────

    /// Changes the address of a running process, as DHCP does.
    ///
    /// The old address becomes free. Datagrams sent to it are lost, and the process' open streams go silent. As with
    /// runtime-mio, the node learns its new address only when it next opens a stream.
    ///
    /// # Panics
    ///
    /// If the address is taken.
    pub fn renumber(&mut self, id: ProcessId, addr: SocketAddr) {
        self.rehome(id, addr);
        for (_, closed) in self.closed.iter_mut().filter(|((_, to), _)| *to == id) {
            closed.waiting.clear();
            closed.datagrams = 0;
        }
        let ends: Vec<_> = self.pipes.keys().copied().filter(|end| end.0 == id).collect();
        for end in ends {
            self.make_black_hole(end);
        }
        self.dials.retain(|end| end.0 != id);
    }

    pub(super) fn rehome(&mut self, id: ProcessId, addr: SocketAddr) {
        let old = core::mem::replace(&mut self.processes[id.index()].addr, addr);
        self.by_addr.remove(&old);
        let before = self.by_addr.insert(addr, id);
        assert!(before.is_none(), "{addr} is taken");
    }

    // ── Sources ─────────────────────────────────────────────────────────────────────────────────

    /// Makes the datagrams of a process appear to come from `source`, as behind NAT.
    ///
    /// Datagrams sent to `source` reach the process until its source address changes again.
    ///
    /// # Panics
    ///
    /// If `source` is already the source address of another process.
    pub fn set_source(&mut self, id: ProcessId, source: SocketAddr) {
        let before = self.processes[id.index()].faults.source.replace(source);
        if let Some(before) = before {
            self.by_source.remove(&before);
        }
        let other = self.by_source.insert(source, id);
        assert!(other.is_none(), "{source} is taken");
    }

    pub(super) fn source(&mut self, id: ProcessId) -> SocketAddr {
        let process = &self.processes[id.index()];
        let source = process.faults.source;
        self.stats.translated += u64::from(source.is_some());
        source.unwrap_or(process.addr)
    }

    // ── Pauses ──────────────────────────────────────────────────────────────────────────────────

    /// Suspends a process, as `SIGSTOP` does. Messages for the process are queued.
    pub fn pause(&mut self, id: ProcessId) {
        let process = &mut self.processes[id.index()];
        if process.running.is_some() && process.faults.paused.is_none() {
            process.faults.paused = Some(Paused::default());
            self.stats.pauses += 1;
        }
    }

    /// Resumes a paused process: all events since the pause happen now, in order.
    pub fn resume(&mut self, id: ProcessId) {
        let Some(paused) = self.processes[id.index()].faults.paused.take() else { return };
        for event in paused.waiting {
            self.queue.plan_past_downlink(self.now, event);
        }
    }

    /// Returns whether a process is paused.
    #[must_use]
    pub fn is_paused(&self, id: ProcessId) -> bool {
        self.processes[id.index()].faults.paused.is_some()
    }

    /// Returns the event if it happens now; `None` if it waits, or is lost, because its process is paused.
    pub(super) fn unless_paused(&mut self, event: WorldEvent) -> Option<WorldEvent> {
        let Some(id) = event.to() else { return Some(event) };
        let Some(paused) = &mut self.processes[id.index()].faults.paused else {
            return Some(event);
        };
        if let WorldEvent::Packet { from, bytes, .. } = &event {
            if paused.bytes + bytes.len() > PAUSED_MAX {
                self.stats.overflowed += 1;
                self.tracer.record(self.now, id, Step::Missed(*from, bytes));
                return None;
            }
            paused.bytes += bytes.len();
        }
        paused.waiting.push_back(event);
        None
    }

    // ── Forgeries ───────────────────────────────────────────────────────────────────────────────

    /// Delivers a forged datagram to a process now.
    pub fn forge(&mut self, from: SocketAddr, to: ProcessId, bytes: &[u8]) {
        self.stats.forged += 1;
        self.queue.plan(self.now, WorldEvent::Packet { from, to, bytes: bytes.into() });
    }

    /// Opens a stream to a process from an address that belongs to no process. `None`: the connection is refused. Bytes
    /// that the process writes are discarded.
    pub fn forge_call(&mut self, from: SocketAddr, to: ProcessId) -> Option<StreamId> {
        if self.is_paused(to) {
            return None;
        }
        let stream = self.accept_stream(from, to)?;
        self.stats.forged += 1;
        self.drain(to);
        Some(stream)
    }

    /// Delivers bytes now on a stream that [`forge_call`](Self::forge_call) opened.
    pub fn forge_bytes(&mut self, to: ProcessId, stream: StreamId, bytes: &[u8]) {
        self.stats.forged += 1;
        let boot = self.processes[to.index()].boot;
        let stream_event = StreamEvent::Bytes(bytes.into());
        self.queue.plan(self.now, WorldEvent::Stream { to, boot, stream, stream_event });
    }
}
