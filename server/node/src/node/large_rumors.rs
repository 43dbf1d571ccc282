//! Limits for broadcasting writes that exceed a datagram. Other nodes fetch the remaining ones by anti-entropy, whose
//! streams carry much data with less work than rumours, and without making the node's writers wait.

use std::time::Duration;

use rumormill::Instant;

/// Maximum length of a write that is broadcast. A longer one alone could make the node backlogged, and hold up the writes
/// of all other clients.
const LEN_MAX: usize = 32 << 10;
/// Bytes of large writes per window, above which they are left to anti-entropy.
const BYTES_MAX: usize = 1 << 20;
/// Length of a window. Each rejected write extends the window, so broadcasts resume only after the load has dropped.
const WINDOW: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct LargeRumorLimiter {
    admitted: usize,
    window_end: Instant,
}

impl LargeRumorLimiter {
    /// Returns whether a write of `len` bytes may be broadcast, and counts it if so.
    pub(super) fn try_admit(&mut self, now: Instant, len: usize) -> bool {
        if len > LEN_MAX {
            return false;
        }
        if now >= self.window_end {
            *self = Self { admitted: 0, window_end: now + WINDOW };
        }
        let is_admitted = self.admitted < BYTES_MAX;
        if is_admitted {
            self.admitted += len;
        } else {
            self.window_end = now + WINDOW;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_writes_are_broadcast_only_under_low_load() {
        let mut rumors = LargeRumorLimiter::default();
        let mut admitted = |every_ms: u64, from_ms: u64| {
            let times =
                (0..100).map(|n| Instant::ZERO + Duration::from_millis(from_ms + n * every_ms));
            times.filter(|&now| rumors.try_admit(now, 20_000)).count()
        };
        assert_eq!(admitted(40, 0), 100, "500 kB a second");
        assert_eq!(admitted(4, 60_000), 53, "5 MB a second");
        assert_eq!(admitted(40, 63_000), 100);
        assert!(!LargeRumorLimiter::default().try_admit(Instant::ZERO, LEN_MAX + 1));
    }
}
