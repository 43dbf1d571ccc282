//! The route that broadcasts take in a scenario. Half of the seeds of mode `matching` find their links.

use core::fmt;

use rumormill::{Config, ExtraConfig, Mode, Zone};

use super::Scenario;

const ZONES: [&str; 3] = ["a", "b", "c"];

/// Memory of the relay route in scenarios that reach its limit. The payload cache gets half as much, because the route
/// takes the higher of the two limits.
const SMALL_MEMORY: usize = 128 << 10;

/// The links of a scenario's members, and the settings that go with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// Members have only their listed links.
    Listed,
    /// Members find links, and relay. They form regions if the scenario's groups are far apart.
    Relays,
    /// As `Relays`, and members name zones, each of which becomes a region.
    Zones,
    /// As `Relays`, with so little memory that backlogs overflow and payloads are forgotten early.
    SmallMemory,
    /// The second member knows only trees. Broadcasts change their route whenever that member comes or goes.
    Mixed,
}

impl Route {
    pub(super) const fn of(scenario: &Scenario) -> Self {
        match (scenario.mode, scenario.seed % 8) {
            (Mode::Matching, 1) => Self::SmallMemory,
            (Mode::Matching, 3) => Self::Zones,
            (Mode::Matching, 5) => Self::Relays,
            (Mode::Matching, 7) => Self::Mixed,
            _ => Self::Listed,
        }
    }

    pub(super) fn apply(self, index: usize, config: &mut Config) {
        config.find_links = Some(self != Self::Listed);
        match self {
            Self::Zones => config.zone = Some(Zone::named(ZONES[index % ZONES.len()])),
            Self::SmallMemory => config.payload_cache_bytes_max = SMALL_MEMORY / 2,
            Self::Mixed => config.coordinates = index != 1,
            Self::Listed | Self::Relays => {}
        }
    }

    pub(super) fn extra(self) -> ExtraConfig {
        let mut extra = ExtraConfig::default();
        if self == Self::SmallMemory {
            extra.relay_bytes_max = SMALL_MEMORY;
        }
        extra
    }
}

/// Prints as the end of the line that lists the links.
impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Listed => "",
            Self::Relays => ", and relays",
            Self::Zones => ", and relays in three zones",
            Self::SmallMemory => ", and relays with little memory",
            Self::Mixed => ", and relays beside a member that knows only trees",
        })
    }
}
