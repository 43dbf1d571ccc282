//! The wall clock.

use std::time::Duration;

use rumormill_net::wall_clock;

/// Wall-clock time in nanoseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wall(pub u64);

impl Wall {
    /// Milliseconds since the Unix epoch.
    #[must_use]
    pub const fn ms(self) -> u64 {
        self.0 / 1_000_000
    }
}

/// Returns the current wall-clock time.
#[must_use]
pub fn wall() -> Wall {
    Wall(nanos(wall_clock()))
}

/// Returns the wall-clock time `ago` before now.
#[must_use]
pub fn wall_before(ago: Duration) -> Wall {
    Wall(wall().0.saturating_sub(nanos(ago)))
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
