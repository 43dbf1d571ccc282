//! Sites whose members may share narrow lines to the other sites, and the bytes that must cross those lines.

use core::fmt;
use core::time::Duration;

use rumormill::Zone;
use rumormill_sim::{App, Bandwidth, Chance, LineId, ProcessId, Ratio, Watch, World};

/// Maximum number of members in all sites together, which keeps a trial cheap.
const MEMBERS_MAX: usize = 28;

/// Two to four sites. Members with consecutive indexes belong to the same site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sites {
    sizes: Vec<usize>,
    /// The bandwidth of each site's lines, in bytes per second. It is empty if there are no lines.
    rates: Vec<u64>,
    /// Time in milliseconds that a line needs to empty its full buffer.
    buffer_ms: u64,
    /// The one-way delay between any two sites.
    pub(super) distance: Duration,
    /// Whether each site has one way out, which serves all other sites. Otherwise each pair of sites has its own line.
    has_single_exits: bool,
    has_zones: bool,
}

impl Sites {
    pub(super) fn draw(rng: &mut Chance) -> Self {
        let count = *rng.pick(&[2, 2, 3, 4]);
        let sizes =
            (0..count).map(|_| MEMBERS_MAX.div_ceil(count).min(*rng.pick(&[2, 2, 3, 4, 8, 12])));
        let sizes = sizes.collect();
        let (base, is_equal) =
            (*rng.pick(&[125_000, 250_000, 1_250_000]), rng.happens(Ratio::percent(50)));
        Self {
            sizes,
            rates: (0..count)
                .map(|_| base * if is_equal { 1 } else { *rng.pick(&[1, 2, 4]) })
                .collect(),
            buffer_ms: *rng.pick(&[30, 100, 250, 1_000]),
            distance: Duration::from_millis(*rng.pick(&[5, 10, 10, 30, 70])),
            has_single_exits: rng.happens(Ratio::percent(50)),
            has_zones: rng.happens(Ratio::percent(50)),
        }
    }

    /// Draws the zones of one cloud region, between which only the members' own links limit the traffic.
    pub(super) fn draw_zones(rng: &mut Chance) -> Self {
        let count = *rng.pick(&[2, 3, 3, 3, 4]);
        Self {
            sizes: (0..count).map(|_| *rng.pick(&[1, 2, 2, 2, 3, 4])).collect(),
            rates: Vec::new(),
            buffer_ms: 0,
            distance: Duration::from_micros(*rng.pick(&[0, 500, 2_000])),
            has_single_exits: false,
            has_zones: true,
        }
    }

    pub(super) fn members(&self) -> usize {
        self.sizes.iter().sum()
    }

    /// Number of copies of each payload that must cross a line: one for each other site.
    pub(super) const fn crossings(&self) -> u64 {
        self.sizes.len() as u64 - 1
    }

    /// The bytes of payloads per second that fill the narrowest line, whichever member writes them. `None` without lines.
    pub(super) fn capacity(&self) -> Option<u64> {
        let narrowest = self.rates.iter().copied().min()?;
        Some(narrowest / if self.has_single_exits { self.crossings() } else { 1 })
    }

    fn site_of(&self, member: usize) -> usize {
        let ends = self.sizes.iter().scan(0, |end, size| {
            *end += size;
            Some(*end)
        });
        ends.take_while(|&end| end <= member).count()
    }

    pub(super) fn zone_of(&self, member: usize) -> Option<Zone> {
        self.has_zones.then(|| Zone::named(&format!("site-{}", self.site_of(member))))
    }

    /// Sets the distances between the processes of a world, and adds the lines.
    pub(super) fn connect<A: App, W: Watch>(&self, world: &mut World<A, W>) -> Vec<LineId> {
        let members = 0..self.members();
        let is_far = |from, to| u32::from(self.site_of(from) != self.site_of(to));
        let row = |from| members.clone().map(|to| self.distance * is_far(from, to)).collect();
        world.set_distances(members.clone().map(row).collect());
        let mut lines = Vec::new();
        let mut add_line = |from: usize, is_reached: &dyn Fn(usize) -> bool, rate: u64| {
            let of = |is_chosen: &dyn Fn(usize) -> bool| -> Vec<_> {
                members
                    .clone()
                    .filter(|&it| is_chosen(self.site_of(it)))
                    .map(ProcessId::new)
                    .collect()
            };
            // Even a shallow buffer holds about ten datagrams.
            let queue_bytes_max = (rate * self.buffer_ms / 1_000).max(16_000);
            let bandwidth = Bandwidth { bytes_per_second: rate, queue_bytes_max };
            lines.push(world.add_line(&of(&|site| site == from), &of(is_reached), bandwidth));
        };
        for (from, &rate) in self.rates.iter().enumerate() {
            if self.has_single_exits {
                add_line(from, &|site| site != from, rate);
                continue;
            }
            for (to, &other_rate) in self.rates.iter().enumerate().filter(|&(to, _)| to != from) {
                add_line(from, &|site| site == to, rate.min(other_rate));
            }
        }
        lines
    }
}

impl fmt::Display for Sites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let zones = if self.has_zones { "with" } else { "without" };
        let kind =
            if self.has_single_exits { "out of each site" } else { "for each pair of sites" };
        let mbits: Vec<_> = self.rates.iter().map(|rate| rate / 125_000).collect();
        writeln!(f, "sites       = {:?}, {:?} apart, {zones} zones", self.sizes, self.distance)?;
        if self.rates.is_empty() {
            return Ok(());
        }
        writeln!(f, "lines       = one {kind}, {mbits:?} Mbit/s, buffers of {} ms", self.buffer_ms)
    }
}
