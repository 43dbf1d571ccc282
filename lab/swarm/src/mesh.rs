//! Networks of sites that are joined by links of equal delay, so that some sites lie on the paths between others.

use core::fmt;
use core::time::Duration;

use rumormill::{Params, Zone};
use rumormill_sim::{Chance, Part};

/// The way in which the sites are linked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Each site is linked to the next.
    Chain,
    /// A chain whose ends are linked too.
    Ring,
    /// Sites are linked if their numbers differ in one bit. The number of sites must be a power of two.
    Hypercube,
}

/// A network of sites. Processes fill the sites in turn, so process 0 and process `sites` share a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mesh {
    /// The way in which the sites are linked.
    pub shape: Shape,
    /// Number of sites.
    pub sites: usize,
    /// The one-way delay of each link.
    pub link: Duration,
}

impl Mesh {
    /// Returns the site of a process. The numbering starts in the middle, so the last process is not at the end of a chain.
    #[must_use]
    pub const fn site_of(self, process: usize) -> usize {
        (process + self.sites / 2) % self.sites
    }

    /// Returns the number of links on the shortest path between two processes.
    #[must_use]
    pub fn hops(self, from: usize, to: usize) -> u32 {
        let (from, to) = (self.site_of(from), self.site_of(to));
        let hops = match self.shape {
            Shape::Chain => from.abs_diff(to),
            Shape::Ring => from.abs_diff(to).min(self.sites - from.abs_diff(to)),
            Shape::Hypercube => return (from ^ to).count_ones(),
        };
        u32::try_from(hops).unwrap_or(u32::MAX)
    }

    /// Returns the delays among this many processes, for [`World::set_distances`](rumormill_sim::World::set_distances).
    #[must_use]
    pub fn distances(self, processes: usize) -> Vec<Vec<Duration>> {
        let row = |from| (0..processes).map(|to| self.link * self.hops(from, to)).collect();
        (0..processes).map(row).collect()
    }

    /// The longest delay between two sites.
    #[must_use]
    pub fn longest(self) -> Duration {
        self.distances(self.sites).into_iter().flatten().max().unwrap_or_default()
    }

    /// Returns a zone that names the site of a process.
    #[must_use]
    pub fn zone_of(self, process: usize) -> Zone {
        Zone::named(&format!("site-{}", self.site_of(process)))
    }
}

impl fmt::Display for Mesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shape = format!("{:?}", self.shape).to_lowercase();
        write!(f, "{shape} of {} sites with links of {:?}", self.sites, self.link)
    }
}

/// Returns these parameters with `follow_paths` on or off.
///
/// # Panics
///
/// If the parameters do not use relays.
#[must_use]
pub fn with_paths(params: Params, follow_paths: bool) -> Params {
    params.configure(|config| config.follow_paths = follow_paths).expect("the members use relays")
}

/// A chain or a ring that a seed draws, in which some or all members follow paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DrawnMesh {
    pub(crate) mesh: Mesh,
    has_zones: bool,
    /// Every so many processes, one does not follow paths. `None` if all do.
    abstainer_every: Option<usize>,
}

impl DrawnMesh {
    pub(crate) fn draw(seed: u64, processes: usize) -> Self {
        let rng = &mut Chance::child(seed, Part::Fault(253));
        let mesh = Mesh {
            shape: *rng.pick(&[Shape::Chain, Shape::Ring]),
            sites: processes.min(*rng.pick(&[5, 8, 16])),
            link: Duration::from_millis(*rng.pick(&[6, 10, 15])),
        };
        let (has_zones, abstainer_every) =
            (rng.below(3) == 0, *rng.pick(&[Some(3), Some(5), None]));
        // Over links of a quarter of that length, neighbouring sites share a wide region, whose members are stops of their own.
        let link = mesh.link / *rng.pick(&[1, 4]);
        Self { mesh: Mesh { link, ..mesh }, has_zones, abstainer_every }
    }

    pub(crate) fn zone_of(self, process: usize) -> Option<Zone> {
        self.has_zones.then(|| self.mesh.zone_of(process))
    }

    pub(crate) fn follows_paths(self, process: usize) -> bool {
        self.abstainer_every.is_none_or(|every| process % every != 2)
    }
}

impl fmt::Display for DrawnMesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {} zones, ", self.mesh, if self.has_zones { "with" } else { "without" })?;
        match self.abstainer_every {
            None => f.write_str("and all nodes follow paths"),
            Some(every) => write!(f, "and all but one in {every} nodes follow paths"),
        }
    }
}
