//! The network and the load that a seed draws.

use core::fmt;
use core::time::Duration;

use rumormill_sim::{Bandwidth, Chance, Latency, Part, Ratio};

use super::sites::Sites;
use crate::mesh::DrawnMesh;

/// Time for which the writers follow their schedule.
const WRITING: Duration = Duration::from_secs(15);
/// Bytes of headers and acknowledgements that a broadcast is assumed to add to the load.
const OVERHEAD: u64 = 200;
/// Minimum interval between two broadcasts, which keeps a trial cheap.
const INTERVAL_MIN: Duration = Duration::from_millis(5);
/// The smallest MTU that IPv6 permits, and a common one in tunnels.
pub(super) const TUNNEL_MTU: usize = 1_280;

/// The trouble of the last member. All other members are *healthy*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    /// The member receives at a twentieth of the others' bandwidth.
    SlowDownlink,
    /// The member loses a quarter of the packets that are sent to it.
    Lossy,
    /// Only streams reach and leave the member.
    UdpBlocked,
    /// The member is cut off for a few seconds, and goes on writing.
    Offline,
    /// The member's process is suspended for a few seconds.
    Frozen,
    Crashed,
}

/// An ordinary network with a modest load of broadcasts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trial {
    pub(super) seed: u64,
    pub(super) nodes: usize,
    pub(super) latency: Latency,
    pub(super) jitter: Duration,
    pub(super) keeps_order: bool,
    pub(super) loss: Ratio,
    /// Mean length of each member's bursts of loss, which take a hundredth of the time.
    pub(super) burst: Duration,
    /// Number of members that are behind a tunnel. They are the members with the highest indexes.
    pub(super) tunnels: usize,
    pub(super) bytes_per_second: u64,
    /// Time in milliseconds that a link needs to empty its full buffer.
    buffer_ms: u64,
    pub(super) sites: Option<Sites>,
    /// The chain or ring of a trial whose members follow paths.
    pub(super) mesh: Option<DrawnMesh>,
    /// Time by which a route change lengthens the paths.
    pub(super) detour: Duration,
    /// The only member whose paths become longer, or `None` if all paths do.
    pub(super) rerouted: Option<usize>,
    pub(super) detour_at: Duration,
    pub(super) trouble: Option<Trouble>,
    pub(super) trouble_at: Duration,
    pub(super) payload_len: usize,
    /// The members that take turns to broadcast.
    pub(super) writers: Vec<usize>,
    load_percent: u32,
}

impl Trial {
    /// Draws the trial of a seed. The conditions are independent of each other, so all combinations occur.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        use Trouble::{Crashed, Frozen, Lossy, Offline, SlowDownlink, UdpBlocked};
        let (ms, rng) = (Duration::from_millis, &mut Chance::child(seed, Part::Bulk));
        let nodes: usize = *rng.pick(&[4, 5, 6, 9, 14, 24]);
        let latency = match rng.below(3) {
            0 => Latency::Uniform(rng.between(Duration::from_micros(100), ms(1))),
            1 => Latency::Uniform(rng.between(ms(2), ms(50))),
            _ => Latency::Groups {
                size: nodes.div_ceil(2 + rng.index_below(3)),
                inside: ms(1),
                between: rng.between(ms(20), ms(110)),
            },
        };
        let troubles = [SlowDownlink, Lossy, UdpBlocked, Offline, Frozen, Crashed];
        let trouble = troubles.get(rng.index_below(troubles.len() + 3)).copied();
        let mut writers: Vec<_> = (0..*rng.pick(&[1, 2, nodes - 1])).collect();
        writers.extend((trouble == Some(Offline)).then_some(nodes - 1));
        Self {
            seed,
            nodes,
            latency,
            jitter: ms(*rng.pick(&[0, 0, 3, 15, 30, 60])),
            keeps_order: rng.happens(Ratio::percent(70)),
            loss: Ratio::per_million(*rng.pick(&[0, 0, 2_000, 20_000])),
            burst: ms(*rng.pick(&[0, 0, 0, 10, 50])),
            tunnels: *rng.pick(&[0, 0, 0, 1, nodes]),
            bytes_per_second: 125_000 * *rng.pick(&[2, 5, 10, 20]),
            buffer_ms: *rng.pick(&[15, 100, 1_000]),
            sites: None,
            mesh: None,
            detour: ms(*rng.pick(&[0, 0, 20, 50])),
            rerouted: None,
            detour_at: rng.between(WRITING / 8, WRITING / 2),
            trouble,
            trouble_at: rng.between(WRITING / 8, WRITING / 2),
            payload_len: *rng.pick(&[64, 1_200, 15_000, 120_000]),
            writers,
            load_percent: *rng.pick(&[5, 15, 30]),
        }
    }

    /// Draws a trial in which healthy members are in sites behind narrow lines.
    #[must_use]
    pub fn draw_sites(seed: u64) -> Self {
        let (ms, rng) = (Duration::from_millis, &mut Chance::child(seed, Part::Scenario));
        let sites = Sites::draw(rng);
        let nodes = sites.members();
        let first_writer = rng.index_below(nodes);
        let writers = (0..*rng.pick(&[1, 1, 2, nodes])).map(|index| (first_writer + index) % nodes);
        let writers = writers.collect();
        Self {
            seed,
            nodes,
            latency: Latency::Uniform(Duration::from_micros(250)),
            jitter: ms(*rng.pick(&[0, 0, 0, 2])),
            keeps_order: true,
            loss: Ratio::per_million(*rng.pick(&[0, 0, 0, 2_000])),
            burst: Duration::ZERO,
            tunnels: 0,
            bytes_per_second: 125_000 * *rng.pick(&[10, 20, 100, 100, 1_000]),
            buffer_ms: 100,
            sites: Some(sites),
            mesh: None,
            detour: ms(*rng.pick(&[0, 0, 0, 40, 150])),
            rerouted: Some(rng.index_below(nodes)),
            detour_at: rng.between(WRITING / 8, WRITING / 2),
            trouble: None,
            trouble_at: Duration::ZERO,
            payload_len: *rng.pick(&[500, 20_000, 20_000, 200_000, 1_000_000]),
            writers,
            load_percent: *rng.pick(&[15, 30, 50]),
        }
    }

    /// Draws a trial in which healthy members are in nearby zones without any shared line.
    ///
    /// The payloads fill most of a link. If the zones cost throughput, the writers thus fall behind their schedule.
    #[must_use]
    pub fn draw_zones(seed: u64) -> Self {
        let rng = &mut Chance::child(seed, Part::Bulk);
        let sites = Sites::draw_zones(rng);
        let nodes = sites.members();
        Self {
            nodes,
            jitter: Duration::ZERO,
            bytes_per_second: 125_000 * *rng.pick(&[5, 10, 20]),
            sites: Some(sites),
            detour: Duration::ZERO,
            rerouted: None,
            payload_len: *rng.pick(&[5_000, 20_000, 200_000]),
            writers: (0..*rng.pick(&[1, 1, 1, 2])).map(|_| rng.index_below(nodes)).collect(),
            load_percent: 70,
            ..Self::draw_sites(seed)
        }
    }

    /// Draws a trial on a chain or a ring, in which most members follow paths. The member with trouble is in the middle.
    ///
    /// The conditions are those of [`draw`](Self::draw), but with loads and jitter that usually let the paths form.
    #[must_use]
    pub fn draw_paths(seed: u64) -> Self {
        let (trial, rng) = (Self::draw(seed), &mut Chance::child(seed, Part::Scenario));
        Self {
            latency: Latency::Uniform(Duration::from_micros(100)),
            jitter: Duration::from_millis(*rng.pick(&[0, 0, 1, 5])),
            bytes_per_second: 125_000 * *rng.pick(&[10, 100]),
            mesh: Some(DrawnMesh::draw(seed, trial.nodes)),
            rerouted: rng.happens(Ratio::percent(50)).then(|| rng.index_below(trial.nodes)),
            payload_len: *rng.pick(&[64, 64, 1_200, 3_000]),
            load_percent: *rng.pick(&[1, 1, 5]),
            ..trial
        }
    }

    /// Returns the number of healthy members, which have the lowest indexes.
    pub(super) fn healthy(&self) -> usize {
        self.nodes - usize::from(self.trouble.is_some())
    }

    /// Returns a link of this bandwidth. Even a shallow buffer holds about ten datagrams.
    pub(super) fn link(&self, bytes_per_second: u64) -> Bandwidth {
        let queue_bytes_max = (bytes_per_second * self.buffer_ms / 1_000).max(16_000);
        Bandwidth { bytes_per_second, queue_bytes_max }
    }

    /// Returns the time that the narrowest link needs for a broadcast.
    fn transmission(&self) -> Duration {
        // The members of a small site cannot share the work of several lines well, so half of an uplink is left for that.
        let of_lines = self.sites.as_ref().and_then(Sites::capacity);
        let rate = of_lines.map_or(self.bytes_per_second, |it| it.min(self.bytes_per_second / 2));
        Duration::from_micros((self.payload_len as u64 + OVERHEAD) * 1_000_000 / rate)
    }

    /// Returns the writer of each broadcast, and the time since the start at which the broadcast is due.
    pub(super) fn schedule(&self) -> impl Iterator<Item = (usize, Duration)> {
        let interval = (self.transmission() * 100 / self.load_percent).max(INTERVAL_MIN);
        let times = (0..).map(move |number| interval * number).take_while(|&due| due < WRITING);
        self.writers.iter().copied().cycle().zip(times)
    }

    /// Returns the time within which 95 % of the deliveries between healthy members must happen.
    ///
    /// The bound allows for three hops and for two round trips of repair, for four transmissions of the payload, and
    /// for half a second of timers. The depth of the buffers does not count, because a modest load must not fill them.
    pub(super) fn delay_bound(&self) -> Duration {
        let distance = self.sites.as_ref().map_or(Duration::ZERO, |sites| sites.distance);
        let distance = self.mesh.map_or(distance, |it| it.mesh.longest());
        let hop = self.latency.longest() + distance + self.detour + self.jitter + self.burst;
        7 * hop + 4 * self.transmission() + Duration::from_millis(500)
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let order = if self.keeps_order { "in order" } else { "reordering" };
        let (mbit, writers) = (self.bytes_per_second / 125_000, self.writers.len());
        writeln!(f, "seed        = {}", self.seed)?;
        writeln!(f, "nodes       = {}, {} with an MTU of {TUNNEL_MTU}", self.nodes, self.tunnels)?;
        writeln!(f, "latency     = {}", self.latency)?;
        self.sites.iter().try_for_each(|sites| sites.fmt(f))?;
        self.mesh.iter().try_for_each(|mesh| writeln!(f, "sites       = {mesh}"))?;
        let whose = self.rerouted.map_or("all nodes".into(), |index| format!("node {index}"));
        writeln!(f, "detour      = {:?} for {whose} after {:?}", self.detour, self.detour_at)?;
        writeln!(f, "jitter      = {:?}, {order}", self.jitter)?;
        writeln!(f, "loss        = {}, and bursts of {:?}", self.loss, self.burst)?;
        writeln!(f, "links       = {mbit} Mbit/s, buffers of {} ms", self.buffer_ms)?;
        if let Some(trouble) = self.trouble {
            writeln!(f, "last node   = {trouble:?} after {:?}", self.trouble_at)?;
        }
        writeln!(f, "payloads    = {} of {} bytes", self.schedule().count(), self.payload_len)?;
        writeln!(f, "load        = at most {} %, from {writers} nodes", self.load_percent)
    }
}
