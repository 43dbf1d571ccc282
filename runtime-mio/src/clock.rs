//! Clocks and random numbers of the system. All other files are deterministic.

use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rumormill::Instant;

/// Monotonic clock of this host. On Linux and macOS it keeps counting while the machine is suspended, since the other
/// members' clocks do: a leader that wakes up must know that its lease is over.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: std::time::Instant,
    /// Time since the boot at the start, if the system has such a clock.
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

    /// Time for which the machine was suspended since the start of the clock. A runtime whose own clock stops during
    /// suspend adds this time. The result may be too small by the duration of this call, so keep the largest.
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
