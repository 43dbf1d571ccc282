//! The two clocks that the protocols need.

use core::time::Duration;

use kv_store::Now;
use rumormill::Instant;

/// The current time on both the monotonic clock and the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    /// The time that you also pass to the node. It must never decrease.
    pub now: Instant,
    /// Time since the Unix epoch, which may jump.
    ///
    /// The wall clock orders concurrent writes to a map, and expires entries. It also tells a member's starts apart, so a
    /// simulation must not give two starts of a member the same wall clock.
    pub wall: Duration,
}

impl From<Time> for Now {
    fn from(time: Time) -> Self {
        let wall_ms = u64::try_from(time.wall.as_millis()).unwrap_or(u64::MAX);
        Self { wall_ms, steady_ms: time.now.as_micros() / 1_000 }
    }
}
