//! A clock that keeps counting while the machine is suspended.
//!
//! Suppose that a laptop holds a lock and sleeps for an hour. The servers expire its session, and another program gets
//! the lock. Tokio's clock and timers stand still during that hour, so by them alone the laptop would wake up and still
//! rely on its lock.

use core::time::Duration;

use tokio::time::Instant;

/// Maximum time for which a task that waits for a deadline relies on tokio's timer. After a suspend, the task notices
/// within this time that its deadline has passed.
pub(crate) const WAKE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A point in time, by two clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    /// Never goes back, but stops during suspend.
    monotonic: Instant,
    /// Counts suspended time, but on some systems it can be set back.
    continuous: Duration,
}

impl Moment {
    pub(crate) fn now() -> Self {
        let continuous = read_continuous_clock();
        #[cfg(test)]
        let continuous = continuous + SUSPENDED.get();
        Self { monotonic: Instant::now(), continuous }
    }

    /// Time since an earlier moment, by the clock that has advanced more. An error of either clock can thus only end a
    /// lease early, which is safe.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        let monotonic = self.monotonic.saturating_duration_since(earlier.monotonic);
        monotonic.max(self.continuous.saturating_sub(earlier.continuous))
    }
}

/// Reads `CLOCK_BOOTTIME`. Every kernel that Rust supports has this clock.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn read_continuous_clock() -> Duration {
    nix::time::ClockId::CLOCK_BOOTTIME.now().map_or(Duration::ZERO, Duration::from)
}

/// Reads the wall clock, the only clock that counts suspended time on every system.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn read_continuous_clock() -> Duration {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default()
}

#[cfg(test)]
thread_local! {
    /// Time for which a test pretends that the machine was suspended.
    pub(crate) static SUSPENDED: core::cell::Cell<Duration> = const { core::cell::Cell::new(Duration::ZERO) };
}

#[cfg(test)]
impl core::ops::Add<Duration> for Moment {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        Self { monotonic: self.monotonic + time, continuous: self.continuous + time }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_that_has_advanced_more_counts() {
        let (hour, start) = (Duration::from_secs(3_600), Moment::now());
        let after_suspend = Moment { continuous: start.continuous + hour, ..start };
        let after_reset = Moment { monotonic: start.monotonic + hour, continuous: Duration::ZERO };
        assert_eq!([after_suspend.since(start), after_reset.since(start)], [hour; 2]);
    }
}
