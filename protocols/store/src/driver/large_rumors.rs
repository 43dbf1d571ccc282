//! Limits for broadcasting writes that exceed a datagram. Other members fetch the remaining ones by anti-entropy, whose
//! streams carry much data with less work than rumours, and without making the writers wait.

use core::time::Duration;

use rumormill::Instant;

/// The time over which the load is measured.
const WINDOW: Duration = Duration::from_secs(1);

/// Admits large writes for a broadcast while there are few of them.
#[derive(Clone, Copy, Debug)]
pub struct LargeRumorLimiter {
    len_max: usize,
    bytes_max: usize,
    /// Bytes of the writes in this window, including the rejected ones.
    offered: usize,
    /// Whether the previous window has ended early at the limit. The members are fetching then, so broadcasts would be duplicates.
    is_closed: bool,
    window_end: Instant,
}

impl LargeRumorLimiter {
    /// Creates a limiter for writes of up to `len_max` bytes, which admits `bytes_max` bytes a second.
    #[must_use]
    pub const fn new(len_max: usize, bytes_max: usize) -> Self {
        Self { len_max, bytes_max, offered: 0, is_closed: false, window_end: Instant::ZERO }
    }

    /// Counts a write of `len` bytes, and returns whether it may be broadcast.
    pub fn try_admit(&mut self, now: Instant, len: usize) -> bool {
        if len > self.len_max {
            return false;
        }
        let is_over_limit = self.offered >= self.bytes_max;
        if now >= self.window_end || is_over_limit {
            // Rejected writes count too, so a lasting overload keeps the limiter closed.
            self.is_closed = now < self.window_end;
            self.offered = 0;
            self.window_end = now + WINDOW;
        }
        self.offered += len;
        !self.is_closed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_writes_are_broadcast_only_under_low_load() {
        let mut rumors = LargeRumorLimiter::new(20_000, 1 << 20);
        assert!(!rumors.try_admit(Instant::ZERO, 20_001));
        let mut admitted = |count: u64, every_ms: u64, from_ms: u64| {
            let times =
                (0..count).map(|n| Instant::ZERO + Duration::from_millis(from_ms + n * every_ms));
            times.filter(|&now| rumors.try_admit(now, 20_000)).count()
        };
        assert_eq!(admitted(100, 40, 0), 100, "500 kB a second");
        assert_eq!(admitted(750, 4, 60_000), 53, "5 MB a second");
        assert!(admitted(100, 40, 63_000) >= 75, "a second after the load has dropped");
    }
}
