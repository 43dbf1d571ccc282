//! Access to the system's clocks and random numbers. The rest of this crate gets them only through this module.

use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rumormill::Instant;

/// Monotonic clock of this host.
///
/// On Linux and macOS it keeps counting while the machine is suspended. Time goes on for the other members, so a leader
/// that resumes must see that its lease has expired.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: std::time::Instant,
    /// The system's uptime when this clock was started, if the system reports it.
    boot_time_at_start: Option<Duration>,
}

impl Clock {
    /// Starts a clock at zero.
    #[must_use]
    #[allow(clippy::disallowed_methods, reason = "this is the clock file")]
    pub fn start() -> Self {
        Self { start: std::time::Instant::now(), boot_time_at_start: boot_time() }
    }

    /// Time since the start of the clock, as the nodes' [`Instant`].
    #[must_use]
    pub fn now(&self) -> Instant {
        Instant::ZERO + self.elapsed()
    }

    /// Returns how long the machine has been suspended since this clock was started.
    ///
    /// A runtime whose own clock stops during a suspend should add this time. The result is the difference of two clock
    /// readings, so it can be slightly too small. Keep the maximum of all results to get a monotonic value.
    #[must_use]
    pub fn suspended(&self) -> Duration {
        self.elapsed().saturating_sub(self.start.elapsed())
    }

    fn elapsed(&self) -> Duration {
        match self.boot_time_at_start.zip(boot_time()) {
            Some((start, now)) => now.saturating_sub(start),
            None => self.start.elapsed(),
        }
    }
}

/// Time since the boot, including suspended time. The standard library uses clocks that leave this time out.
#[cfg(any(target_os = "linux", target_os = "android", target_os = "macos"))]
fn boot_time() -> Option<Duration> {
    #[cfg(not(target_os = "macos"))]
    let clock = nix::time::ClockId::CLOCK_BOOTTIME;
    #[cfg(target_os = "macos")]
    let clock = nix::time::ClockId::CLOCK_MONOTONIC;
    clock.now().ok().map(Duration::from)
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "macos")))]
const fn boot_time() -> Option<Duration> {
    None
}

/// Wall-clock time since the Unix epoch; zero if the clock is set to an earlier time.
#[must_use]
#[allow(clippy::disallowed_methods, reason = "this is the clock file")]
pub fn wall_clock() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns `N` random bytes from the operating system.
///
/// # Errors
///
/// If the system provides no random numbers, as on broken installations.
#[allow(clippy::disallowed_methods, reason = "the only source of random bytes")]
pub fn entropy<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}
