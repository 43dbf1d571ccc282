//! Simulates a trial: builds its network, lets the writers follow their schedule, and records what arrives.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;

use rumormill::{Channel, Event, EventKind, Instant, Node, Params};
use rumormill_sim::{Network, ProcessId, Ratio, Silent, Spawn, Tracer, Watch, World};

use super::judge::{Finding, Journal, Report, Scheduled, judge, judge_lines};
use super::trial::{TUNNEL_MTU, Trial, Trouble};
use crate::mesh::with_paths;

/// Time before the first broadcast, in which the members measure their distances and choose regions.
const WARM_UP: Duration = Duration::from_secs(30);
/// Interval at which a backlogged writer tries again.
const STEP: Duration = Duration::from_millis(1);
/// Time after which writers that are still backlogged give up.
const WRITING_MAX: Duration = Duration::from_secs(45);
/// Time for which a member is offline or frozen.
const OUTAGE: Duration = Duration::from_secs(3);
/// Time after the writing, in which every broadcast must arrive or be reported as missed.
const SETTLING: Duration = Duration::from_secs(90);

/// Length from which the headers of a payload's pieces are a small part of its cost.
const LARGE_PAYLOAD: usize = 10_000;

type TrialWorld = World<Silent, Recorder>;

/// The observer that writes the journals of all members.
#[derive(Debug)]
struct Recorder {
    addrs: Vec<SocketAddr>,
    payload_len: usize,
    journals: Vec<Journal>,
}

impl Watch for Recorder {
    fn told(&mut self, at: Instant, id: ProcessId, _: &Node, event: &Event) {
        let journal = &mut self.journals[id.index()];
        match &event.fact {
            EventKind::Rumor { payload, .. } => {
                let number = payload.first_chunk().map_or(0, |it| u32::from_be_bytes(*it)) as usize;
                let is_good = *payload == payload_of(number, self.payload_len)
                    && journal.arrivals.insert(number, at).is_none();
                journal.bad_deliveries += usize::from(!is_good);
            }
            EventKind::RumorsMissed { count, .. } => journal.missed += count,
            EventKind::Suspected { .. } => journal.suspicions += 1,
            EventKind::Failed { addr, .. } => {
                journal.deaths.extend(self.addrs.iter().position(|it| it == addr));
            }
            _ => {}
        }
    }
}

/// Returns a payload that counts upwards from `number`, so that a misplaced piece changes it.
fn payload_of(number: usize, len: usize) -> Vec<u8> {
    let first = u32::try_from(number).unwrap_or(u32::MAX);
    (0..=u32::MAX).flat_map(|index| first.wrapping_add(index).to_be_bytes()).take(len).collect()
}

impl Trial {
    /// Runs the trial. Returns its result, and the tracer with the hash of the run.
    ///
    /// # Panics
    ///
    /// If a node that is not backlogged refuses a broadcast.
    pub fn run(&self, tracer: Tracer) -> (Result<Report, Finding>, Tracer) {
        let mut world = self.build_world(tracer);
        let lines = self.sites.as_ref().map_or_else(Vec::new, |sites| sites.connect(&mut world));
        let carried =
            |world: &TrialWorld| lines.iter().map(|&it| world.line_bytes(it)).sum::<u64>();
        world.run_for(WARM_UP);
        let before = carried(&world);
        let schedule = self.write(&mut world);
        world.run_for(SETTLING);
        let running = self.nodes - usize::from(self.trouble == Some(Trouble::Crashed));
        let journals = &world.watch().journals[..running];
        let mut result = judge(&schedule, journals, self.healthy(), self.delay_bound());
        let suspicions = journals.iter().map(|journal| journal.suspicions).sum();
        if self.sites.is_some() && lines.is_empty() {
            result = result.and_then(|report| judge_lines(report, suspicions, None));
        } else if let Some(sites) = &self.sites {
            // Probes cross the lines too. An idle period of the same length is the control that tells their share.
            let after = carried(&world);
            world.run_for(WRITING_MAX + SETTLING);
            let for_broadcasts = (after - before).saturating_sub(carried(&world) - after);
            let needed = (schedule.len() * self.payload_len) as u64 * sites.crossings();
            let percent =
                (self.payload_len >= LARGE_PAYLOAD).then(|| for_broadcasts * 100 / needed);
            result = result.and_then(|report| judge_lines(report, suspicions, percent));
        }
        let nodes = world.ids().filter_map(|id| world.node(id));
        let pieces_on_paths = nodes.map(|node| node.stats().pieces_on_paths).sum();
        (result.map(|report| Report { pieces_on_paths, ..report }), world.into_tracer())
    }

    fn build_world(&self, tracer: Tracer) -> TrialWorld {
        let params_of = |index| {
            let zone = self.sites.as_ref().and_then(|sites| sites.zone_of(index));
            let zone = self.mesh.map_or(zone, |mesh| mesh.zone_of(index));
            let params = Params::quick().configure(|it| it.zone = zone).expect("any zone is valid");
            with_paths(params, self.mesh.is_some_and(|mesh| mesh.follows_paths(index)))
        };
        let spawns = (0..self.nodes).map(|index| Spawn::numbered(index, params_of(index)));
        let recorder = Recorder {
            addrs: spawns.clone().map(|spawn| spawn.addr).collect(),
            payload_len: self.payload_len,
            journals: vec![Journal::default(); self.nodes],
        };
        let network = Network { latency: self.latency, loss: self.loss, ..Network::default() };
        let mut world = World::watched(self.seed, network, recorder).traced(tracer);
        if self.keeps_order {
            world.set_ordered_jitter(self.jitter);
        } else {
            world.network_mut().jitter = self.jitter;
        }
        world.set_distances(self.mesh.map(|it| it.mesh.distances(self.nodes)).unwrap_or_default());
        world.spawn_known(spawns.map(|spawn| (spawn, Silent)));
        for id in world.ids() {
            world.set_bandwidth(id, Some(self.link(self.bytes_per_second)));
            world.set_downlink(id, Some(self.link(self.bytes_per_second)));
            world.set_loss_bursts(id, self.burst, 99 * self.burst);
            world.set_mtu(id, (id.index() + self.tunnels >= self.nodes).then_some(TUNNEL_MTU));
        }
        world
    }

    /// Starts each broadcast as soon as it is due and its writer is not backlogged.
    fn write(&self, world: &mut TrialWorld) -> Vec<Scheduled> {
        let start = world.now();
        let (mut schedule, mut queues) = (Vec::new(), vec![VecDeque::new(); self.nodes]);
        for (origin, due) in self.schedule() {
            queues[origin].push_back(schedule.len());
            schedule.push(Scheduled { origin, due: start + due, audience: None });
        }
        while world.now() < start + WRITING_MAX {
            self.change_network(world, world.now().saturating_since(start));
            for (id, queue) in world.ids().zip(&mut queues) {
                while let Some(&number) = queue.front()
                    && schedule[number].due <= world.now()
                    && let Some(node) = world.node(id).filter(|node| !node.is_backlogged())
                {
                    let is_listed = |other: &ProcessId| {
                        *other != id
                            && node.members_at(world.addr(*other)).any(|it| it.state.is_live())
                    };
                    let audience = world.ids().filter(is_listed).map(ProcessId::index);
                    schedule[number].audience = Some(audience.collect());
                    let payload = payload_of(number, self.payload_len);
                    let started = world.call(id, |ctl, _| {
                        ctl.call(|node, now| node.broadcast(now, Channel(1), &payload))
                    });
                    started.expect("the payload is within the limit");
                    queue.pop_front();
                }
            }
            world.run_for(STEP);
        }
        schedule
    }

    /// Applies the changes that are due in the step that begins at `elapsed`.
    fn change_network(&self, world: &mut TrialWorld, elapsed: Duration) {
        let is_due = |at: Duration| (elapsed..elapsed + STEP).contains(&at);
        let last = ProcessId::new(self.nodes - 1);
        if is_due(self.detour_at) {
            // A path has the lags of both its ends.
            match self.rerouted {
                Some(index) => world.set_lag(ProcessId::new(index), self.detour),
                None => world.ids().for_each(|id| world.set_lag(id, self.detour / 2)),
            }
        }
        match self.trouble.filter(|_| is_due(self.trouble_at)) {
            Some(Trouble::SlowDownlink) => {
                world.set_downlink(last, Some(self.link(self.bytes_per_second / 20)));
            }
            Some(Trouble::Lossy) => world.set_interface_loss(last, Ratio::percent(25), Ratio::ZERO),
            Some(Trouble::UdpBlocked) => world.set_loss(last, Ratio::ONE),
            Some(Trouble::Offline) => world.set_partition(&[last]),
            Some(Trouble::Frozen) => world.pause(last),
            Some(Trouble::Crashed) => _ = world.crash(last),
            None => {}
        }
        if is_due(self.trouble_at + OUTAGE) {
            world.open_links();
            world.resume(last);
        }
    }
}
