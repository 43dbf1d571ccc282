//! Measures what `follow_paths` saves and costs: the links that a broadcast crosses, and the time until all members have it.
//!
//! The members form their regions for 40 s, and each writer then sends three broadcasts to warm up. The condition of the case
//! begins only then, so the figures include the first broadcasts after a fault.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use rumormill::{Cause, Channel, Event, EventKind, Instant, Node, Params};
use rumormill_sim::{
    Bandwidth, Chance, Latency, Network, Part, ProcessId, Ratio, Silent, Spawn, Tracer, Watch,
    World,
};

use crate::mesh::{Mesh, Shape, with_paths};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// Maximum number of members that write.
const WRITERS_MAX: usize = 16;

/// Bytes of the IP and UDP headers of a datagram.
const HEADERS_LEN: u64 = 28;

/// The number in the payloads that are not measured.
const UNMEASURED: u32 = u32::MAX;

/// The circumstances of a case. A fault of one member hits a member in the middle, which neither writes nor is awaited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Nothing is wrong.
    Healthy,
    /// Each site is a zone.
    Zones,
    /// Every fourth member does not follow paths.
    Mixed,
    /// This share of the datagrams is lost from the start.
    Loss(Ratio),
    /// Each datagram is delayed by up to this time.
    Jitter(Duration),
    /// One member crashes.
    DeadMember,
    /// The traffic of one member is delayed by 100 ms.
    SlowMember,
    /// One member has 300 kbit/s, while the others write 50 kB/s.
    NarrowMember,
    /// A link of a ring fails, and the network routes around it.
    BrokenRing,
    /// The members are in cities on all continents instead of the mesh. A path then counts as one link.
    Continents,
}

/// A network with its circumstances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Case {
    /// The sites and their links.
    pub mesh: Mesh,
    /// Number of members.
    pub members: usize,
    /// The circumstances.
    pub condition: Condition,
}

/// The sums over the runs of a case.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    /// For each broadcast, the time until the last member had it.
    pub times: Vec<Duration>,
    /// The copies of all broadcasts, each counted once for every link on its path.
    pub crossings: u64,
    /// The bytes of pieces, acks and surveys, counted in the same way.
    pub bytes: u64,
    /// Number of deliveries that never happened, or happened twice.
    pub wrong_deliveries: u64,
    /// For each run, the time that a member at the edge needed to leave right after ten broadcasts.
    pub leaves: Vec<Duration>,
}

/// Returns the value that this many hundredths of the values do not exceed.
#[must_use]
pub fn percentile(values: &[Duration], percent: usize) -> Duration {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len().saturating_sub(1) * percent / 100).copied().unwrap_or_default()
}

/// The observer that counts the traffic and records the arrivals.
#[derive(Debug)]
struct Meter {
    /// The present shape of the network. `None` if its links are unknown.
    mesh: Option<Mesh>,
    indexes: BTreeMap<SocketAddr, usize>,
    is_counting: bool,
    totals: Totals,
    /// The start of each broadcast, and the members that have it, with the time of its arrival.
    broadcasts: Vec<(Instant, BTreeMap<ProcessId, Instant>)>,
    left_at: Option<Instant>,
}

impl Watch for Meter {
    fn sent(&mut self, _: Instant, id: ProcessId, node: &Node, to: SocketAddr, bytes: &[u8]) {
        let Some(&to) = self.indexes.get(&to).filter(|_| self.is_counting) else { return };
        let hops = u64::from(self.mesh.map_or(1, |mesh| mesh.hops(id.index(), to)));
        let datagram = node.last_datagram();
        if matches!(datagram.cause, Cause::Forward | Cause::Repair | Cause::Control) {
            self.totals.bytes += hops * (bytes.len() as u64 + HEADERS_LEN);
        }
        let copies: u32 = datagram.rumors().iter().map(|&(_, copies)| copies).sum();
        self.totals.crossings += hops * u64::from(copies);
    }

    fn told(&mut self, at: Instant, id: ProcessId, _: &Node, event: &Event) {
        match event.kind() {
            EventKind::Rumor { payload, .. } => {
                let number = payload.first_chunk().map_or(UNMEASURED, |it| u32::from_be_bytes(*it));
                if let Some((_, arrivals)) = self.broadcasts.get_mut(number as usize) {
                    self.totals.wrong_deliveries += u64::from(arrivals.insert(id, at).is_some());
                }
            }
            EventKind::LeaveDone => self.left_at = Some(at),
            _ => {}
        }
    }
}

type MeteredWorld = World<Silent, Meter>;

fn broadcast(world: &mut MeteredWorld, origin: ProcessId, number: u32, len: usize) {
    let mut payload = number.to_be_bytes().to_vec();
    payload.resize(len, 0);
    let started = world
        .call(origin, |ctl, _| ctl.call(|node, now| node.broadcast(now, Channel(1), &payload)));
    started.expect("the payload is short");
}

impl Case {
    /// Returns a case with one member at each site, and links of 10 ms.
    #[must_use]
    pub const fn new(shape: Shape, members: usize, condition: Condition) -> Self {
        Self {
            mesh: Mesh { shape, sites: members, link: Duration::from_millis(10) },
            members,
            condition,
        }
    }

    /// Runs the case with the seeds from 1 on, each with this many broadcasts.
    #[must_use]
    pub fn measure(&self, follow_paths: bool, seeds: u64, broadcasts: u32) -> Totals {
        let mut totals = Totals::default();
        for seed in 1..=seeds {
            let mut world = self.build_world(follow_paths, seed, totals);
            self.write(&mut world, seed, broadcasts);
            self.leave(&mut world);
            totals = core::mem::take(&mut world.watch_mut().totals);
        }
        totals
    }

    fn build_world(&self, follow_paths: bool, seed: u64, totals: Totals) -> MeteredWorld {
        let spawn = |index: usize| {
            let zone = (self.condition == Condition::Zones).then(|| self.mesh.zone_of(index));
            let params = Params::quick().configure(|it| it.zone = zone).expect("any zone is valid");
            let abstains = self.condition == Condition::Mixed && index % 4 == 1;
            (Spawn::numbered(index, with_paths(params, follow_paths && !abstains)), Silent)
        };
        let spawns: Vec<_> = (0..self.members).map(spawn).collect();
        let mut network = Network::default();
        match self.condition {
            Condition::Loss(loss) => network.loss = loss,
            Condition::Jitter(jitter) => network.jitter = jitter,
            Condition::Continents => network.latency = Latency::Regions { nodes: self.members },
            _ => {}
        }
        let meter = Meter {
            mesh: (self.condition != Condition::Continents).then_some(self.mesh),
            indexes: spawns.iter().map(|(spawn, _)| spawn.addr).zip(0..).collect(),
            is_counting: false,
            totals,
            broadcasts: Vec::new(),
            left_at: None,
        };
        let distances = meter.mesh.map(|mesh| mesh.distances(self.members));
        let mut world = World::watched(seed, network, meter).traced(Tracer::off());
        world.set_distances(distances.unwrap_or_default());
        world.spawn_known(spawns);
        world
    }

    /// The member that has the fault, if any.
    fn victim(&self) -> Option<ProcessId> {
        use Condition::{DeadMember, NarrowMember, SlowMember};
        matches!(self.condition, DeadMember | SlowMember | NarrowMember).then(|| ProcessId::new(0))
    }

    fn begin_fault(&self, world: &mut MeteredWorld) {
        match (self.condition, self.victim()) {
            (Condition::DeadMember, Some(victim)) => _ = world.crash(victim),
            (Condition::SlowMember, Some(victim)) => world.set_lag(victim, 100 * MS),
            (Condition::NarrowMember, Some(victim)) => {
                let link = Bandwidth { bytes_per_second: 37_500, queue_bytes_max: 32 << 10 };
                world.set_bandwidth(victim, Some(link));
            }
            (Condition::BrokenRing, _) => {
                let chain = Mesh { shape: Shape::Chain, ..self.mesh };
                world.set_distances(chain.distances(self.members));
                world.watch_mut().mesh = Some(chain);
            }
            _ => {}
        }
    }

    fn write(&self, world: &mut MeteredWorld, seed: u64, broadcasts: u32) {
        let awaited: Vec<_> = world.ids().filter(|&id| Some(id) != self.victim()).collect();
        let writers: Vec<_> =
            awaited.iter().copied().step_by(awaited.len().div_ceil(WRITERS_MAX)).collect();
        world.run_for(40 * SECOND);
        for &writer in writers.iter().cycle().take(3 * writers.len()) {
            broadcast(world, writer, UNMEASURED, 100);
            world.run_for(200 * MS);
        }
        world.run_for(2 * SECOND);
        self.begin_fault(world);
        world.watch_mut().is_counting = true;
        let is_heavy = self.condition == Condition::NarrowMember;
        let (len, gap) = if is_heavy { (1_000, 20 * MS) } else { (100, 200 * MS) };
        let mut rng = Chance::child(seed, Part::Workload);
        for number in 0..broadcasts {
            let (writer, now) = (*rng.pick(&writers), world.now());
            world.watch_mut().broadcasts.push((now, BTreeMap::from([(writer, now)])));
            broadcast(world, writer, number, len);
            world.run_for(gap / 2 + rng.below_duration(gap));
        }
        world.run_for(2 * SECOND);
        world.watch_mut().is_counting = false;
        let count_missing = |arrivals: &BTreeMap<ProcessId, Instant>| {
            awaited.iter().filter(|id| !arrivals.contains_key(id)).count() as u64
        };
        world.run_until_seen(40 * SECOND, SECOND, |world| {
            world.watch().broadcasts.iter().all(|(_, arrivals)| count_missing(arrivals) == 0)
        });
        let Meter { totals, broadcasts, .. } = world.watch_mut();
        for (start, arrivals) in broadcasts.drain(..) {
            totals.wrong_deliveries += count_missing(&arrivals);
            let last = awaited.iter().filter_map(|id| arrivals.get(id)).max();
            totals.times.extend(last.map(|last| last.saturating_since(start)));
        }
    }

    /// Lets the member of the first site leave right after ten broadcasts. On a chain, those take the longest path.
    fn leave(&self, world: &mut MeteredWorld) {
        let leaver = ProcessId::new(self.mesh.sites.div_ceil(2) % self.members);
        for _ in 0..10 {
            world.run_for(20 * MS);
            broadcast(world, leaver, UNMEASURED, 100);
        }
        let start = world.now();
        world.call(leaver, |ctl, _| ctl.call(Node::leave));
        world.run_until_seen(60 * SECOND, 100 * MS, |world| world.watch().left_at.is_some());
        let end = world.watch().left_at.unwrap_or(world.now());
        world.watch_mut().totals.leaves.push(end.saturating_since(start));
    }
}
