//! The nodes of a run in virtual time.
//!
//! The simulator runs the nodes, but its own network loses every datagram. A [`Tap`] copies each datagram as it is sent,
//! [`Wires`] carries it along the physical links, and the simulator is handed the datagram when it arrives.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use kv_config::settings::Settings;
use rumormill::{Config, Event, EventKind, Instant, Node, Params};
use rumormill_sim::{Network, ProcessId, Ratio, Silent, Spawn, Tracer, Watch, World};

use super::error::RunFailure;
use super::log::RunLog;
use super::network::Flow;
use super::plan::{KEY, PRESET, RunSpec};
use super::script::Nodes;
use super::wires::{Packet, Wires};
use crate::experiment::{ClusterError, is_interrupted};
use crate::node_params::running_config;
use crate::replica::Replica;
use crate::sim_node::wall;
use crate::trace::{RumorTag, tag};

/// Time for which a node remembers a broadcast. On narrow links a duplicate may come hours after the first copy.
const SEEN_FOR: Duration = Duration::from_secs(365 * 86_400);
/// Number of ticks without a datagram after which a node without trees has certainly sent all its copies.
const IDLE_TICKS: u32 = 4;
/// Wait for a link at which a run with relays is given up. Relays ping and retransmit, so on links that are too narrow the
/// unlimited queues would grow for ever.
const RELAY_WAIT_MAX: Duration = Duration::from_secs(60);

/// Observer of the simulator that records the run and collects the datagrams.
#[derive(Debug, Default)]
struct Tap {
    indices: BTreeMap<SocketAddr, usize>,
    log: RunLog,
    /// Datagrams that were sent and have not been put on the wires yet.
    outbox: Vec<Packet>,
    /// Label of the flows of the latest broadcast.
    label: u64,
    /// Time at which each node last sent or received something.
    active_at: Vec<Instant>,
}

impl Watch for Tap {
    fn sent(&mut self, at: Instant, id: ProcessId, node: &Node, to: SocketAddr, bytes: &[u8]) {
        let (from, Some(&to)) = (id.index(), self.indices.get(&to)) else { return };
        let rumors = node.last_datagram().rumors().iter();
        let rumors: Vec<_> = rumors.map(|&(id, copies)| (RumorTag(id.0), copies)).collect();
        let has_copy = !rumors.is_empty() || node.last_datagram().pieces() > 0;
        if has_copy && rumors.is_empty() {
            self.log.record_piece((from, to), bytes.len() as u64, wall(at).0);
        } else {
            self.log.record_datagram((from, to), bytes.len() as u64, &rumors);
        }
        let flow = Flow { from, to, label: self.label };
        self.outbox.push(Packet { flow, bytes: bytes.into(), has_copy });
        self.active_at[from] = at;
    }

    fn told(&mut self, at: Instant, _: ProcessId, _: &Node, event: &Event) {
        if let EventKind::Rumor { id, .. } = &event.fact {
            self.log.record_receipt(tag(id), wall(at).0);
        }
    }
}

/// Simulated nodes that know each other from the start.
pub(super) struct Simulation<'a> {
    spec: &'a RunSpec<'a>,
    world: World<Silent, Tap>,
    wires: Wires<'a>,
    /// Time of the next search for idle nodes.
    next_sweep: Instant,
    /// Bytes of control messages that the surviving nodes sent during the warm-up.
    warm_up_control_bytes: u64,
}

impl<'a> Simulation<'a> {
    pub(super) fn start(spec: &'a RunSpec<'a>) -> Result<Self, RunFailure> {
        let testbed = spec.testbed;
        let spawn = |index| Spawn::numbered(index, Params::memberlist());
        let addrs: Vec<SocketAddr> = (0..testbed.nodes()).map(|index| spawn(index).addr).collect();
        let mut spawns = Vec::new();
        for index in 0..testbed.nodes() {
            let mut settings = Settings::new(PRESET, spec.mode(), spec.overrides(index));
            settings.neighbors = spec.links(index).iter().map(|&end| addrs[end]).collect();
            settings.follow_paths = spec.follows_paths();
            // Streams do not travel along the wires, so a tunnel would bypass a congested link.
            let config =
                Config { seen_for: SEEN_FOR, stream_pings: false, ..running_config(&settings) };
            let params = Params::try_from(config)?;
            spawns.push((Spawn::numbered(index, params), Silent));
        }
        let active_at = vec![Instant::ZERO; addrs.len()];
        let tap =
            Tap { indices: addrs.into_iter().zip(0..).collect(), active_at, ..Tap::default() };
        let network = Network { loss: Ratio::ONE, ..Network::default() };
        let mut world = World::watched(spec.seed, network, tap).traced(Tracer::off());
        world.spawn_known(spawns);
        let wires = Wires::new(&testbed.intact_routes, testbed.setup.link_bits_per_second);
        Ok(Self { spec, world, wires, next_sweep: Instant::ZERO, warm_up_control_bytes: 0 })
    }

    fn control_bytes(&self) -> u64 {
        let nodes = self.world.ids().filter_map(|id| self.world.node(id));
        nodes.map(|node| node.stats().control_bytes_sent).sum()
    }

    /// Pauses the nodes that have nothing to send, because their empty ticks would be nearly all the work on a long bus.
    ///
    /// A node keeps the phase of its ticks across a pause, so the figures do not change. Trees and relays have other
    /// timers, and never pause.
    fn pause_idle_nodes(&mut self) {
        let (now, idle_time) = (self.world.now(), IDLE_TICKS * self.spec.testbed.interval());
        if now < self.next_sweep || self.spec.row.learns_routes() {
            return;
        }
        self.next_sweep = now + 4 * idle_time;
        for id in self.world.ids() {
            if self.world.watch().active_at[id.index()] + idle_time < now {
                self.world.pause(id);
            }
        }
    }

    /// Resumes a node if it is paused. Its overdue tick must happen before it gets anything new to send.
    fn wake(&mut self, id: ProcessId) {
        self.world.watch_mut().active_at[id.index()] = self.world.now();
        if self.world.is_paused(id) {
            self.world.resume(id);
            self.world.run_for(Duration::ZERO);
        }
    }
}

impl Nodes for Simulation<'_> {
    fn pass(&mut self, time: Duration) -> Result<(), RunFailure> {
        let end = self.world.now() + time;
        loop {
            if is_interrupted() {
                return Err(ClusterError::Interrupted.into());
            }
            if self.spec.row.uses_relays() && self.wires.longest_wait > RELAY_WAIT_MAX {
                return Err(RunFailure::Overloaded);
            }
            self.pause_idle_nodes();
            let now = self.world.now();
            for packet in core::mem::take(&mut self.world.watch_mut().outbox) {
                self.wires.send(now, packet);
            }
            let until = self.wires.next_due().map_or(end, |due| due.min(end));
            let has_sent = |world: &World<Silent, Tap>| !world.watch().outbox.is_empty();
            if self.world.run_until(until.saturating_since(now), has_sent) {
                continue;
            }
            if let Some(Packet { flow, bytes, .. }) = self.wires.take_arrival(self.world.now()) {
                let (from, to) = (ProcessId::new(flow.from), ProcessId::new(flow.to));
                self.wake(to);
                self.world.forge(self.world.addr(from), to, &bytes);
            } else if until == end {
                return Ok(());
            }
        }
    }

    /// Broadcasts the bytes that a process sends for a write.
    fn broadcast(&mut self, origin: usize) -> Result<(), RunFailure> {
        let (spec, id) = (self.spec, ProcessId::new(origin));
        self.wake(id);
        let mut replica = Replica::new(spec.mode(), self.world.name(id).as_bytes());
        let at = wall(self.world.now());
        let refused = |error: &dyn core::error::Error| RunFailure::Broadcast(error.to_string());
        let write = replica.prepare(at.ms(), KEY.as_bytes(), Some(spec.value().into()), usize::MAX);
        let write = write.map_err(|error| refused(&error))?;
        self.world.act_watched(id, |ctl, _, tap| {
            let rumor = ctl.call(|node, now| node.broadcast(now, write.channel, &write.payload));
            tap.label = spec.flow_label(tap.log.broadcasts.len());
            tap.log.record_start(tag(&rumor.map_err(|error| refused(&error))?), at.0);
            Ok(())
        })
    }

    fn receivers(&self) -> usize {
        self.world.watch().log.broadcasts.last().map_or(0, |broadcast| broadcast.receivers)
    }

    fn has_copies_in_transit(&self) -> bool {
        self.wires.has_copies()
    }

    fn begin_measurement(&mut self) -> Result<(), RunFailure> {
        self.wires.routes = self.spec.testbed.routes();
        if let Some(node) = self.spec.testbed.failed_node() {
            self.world.crash(ProcessId::new(node));
        }
        self.warm_up_control_bytes = self.control_bytes();
        self.world.watch_mut().log.overhead.clear();
        Ok(())
    }

    fn end(mut self) -> Result<RunLog, RunFailure> {
        let control_bytes = self.control_bytes() - self.warm_up_control_bytes;
        let mut log = core::mem::take(&mut self.world.watch_mut().log);
        log.control_bytes = control_bytes;
        Ok(log)
    }
}
