//! Chooses how broadcasts travel in a simulated scenario.
//!
//! By default, members use only the overlay links listed in their configuration. In half of the scenarios with mode
//! `matching`, members discover their own links and forward broadcasts through relays (the *relay route*).

use core::fmt;

use rumormill::{Config, Mode, Zone};

use super::Scenario;
use crate::mesh::DrawnMesh;

const ZONES: [&str; 3] = ["a", "b", "c"];

/// Memory limit of the relay route, in bytes, in scenarios that are meant to reach that limit.
///
/// The payload cache is set to half of this value, because the route uses the higher of the two limits.
const SMALL_MEMORY: usize = 128 << 10;

/// The links of a scenario's members, and the settings that go with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// Members have only their listed links.
    Listed,
    /// Members discover links and use relays. They form regions if the latency between their groups is high.
    Relays,
    /// Like `Relays`, but each member is configured with a zone, and each zone becomes a region.
    Zones,
    /// Like `Relays`, but with so little memory that backlogs overflow and payloads are evicted early.
    SmallMemory,
    /// One member supports only broadcast trees. The cluster switches routes whenever that member joins or leaves.
    Mixed,
    /// Like `Relays`, but the members are on a chain or a ring of sites, and most of them follow paths.
    Paths(DrawnMesh),
}

impl Route {
    pub(super) fn of(scenario: &Scenario) -> Self {
        match (scenario.mode, scenario.seed % 8) {
            (Mode::Matching, 3 | 5) if scenario.seed % 16 > 8 => {
                Self::Paths(DrawnMesh::draw(scenario.seed, scenario.nodes))
            }
            (Mode::Matching, 1) => Self::SmallMemory,
            (Mode::Matching, 3) => Self::Zones,
            (Mode::Matching, 5) => Self::Relays,
            (Mode::Matching, 7) => Self::Mixed,
            _ => Self::Listed,
        }
    }

    pub(super) fn apply(self, index: usize, config: &mut Config) {
        match self {
            Self::Zones => config.zone = Some(Zone::named(ZONES[index % ZONES.len()])),
            Self::SmallMemory => config.payload_cache_bytes_max = SMALL_MEMORY / 2,
            Self::Mixed => config.coordinates = index != 1,
            Self::Paths(mesh) => config.zone = mesh.zone_of(index),
            Self::Listed | Self::Relays => {}
        }
        config.find_links = Some(self != Self::Listed && config.coordinates);
    }

    pub(super) fn configure_relays(self, index: usize, config: &mut Config) {
        if self == Self::SmallMemory {
            config.relay_bytes_max = SMALL_MEMORY;
        }
        config.follow_paths = self.mesh().is_some_and(|mesh| mesh.follows_paths(index));
    }

    pub(super) const fn mesh(self) -> Option<DrawnMesh> {
        if let Self::Paths(mesh) = self { Some(mesh) } else { None }
    }
}

/// Formats the route as a suffix for the `strides` line of a printed scenario.
impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Listed => "",
            Self::Relays => ", and relays",
            Self::Zones => ", and relays in three zones",
            Self::SmallMemory => ", and relays with little memory",
            Self::Mixed => ", and relays beside a member that knows only trees",
            Self::Paths(mesh) => return write!(f, ", and relays on a {mesh}"),
        })
    }
}
