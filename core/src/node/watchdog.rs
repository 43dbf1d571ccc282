//! Detects a runtime that keeps calling the node, but does not call `handle_tick` when a deadline has passed.
//!
//! Such a node still answers pings, so its cluster looks healthy. But it sends no probes, and never notices a crash.
//!
//! Lateness alone proves nothing. Suppose that a process is suspended for an hour. On waking, its runtime may well pass
//! a thousand datagrams to the node before it runs the timers. The watchdog therefore counts only the time in which the
//! runtime was demonstrably running, and had been told that the deadline is due.

use core::time::Duration;

use crate::time::Instant;

/// Time for which a running runtime may ignore a deadline before the first report.
const FIRST_LIMIT: Duration = Duration::from_secs(5);
/// Maximum time that counts between two drains, because the process may have been paused in a longer gap.
const GAP_MAX: Duration = Duration::from_secs(1);

/// Measures for how long the runtime has ignored a due deadline.
#[derive(Debug)]
pub(super) struct Watchdog {
    stall: Option<Stall>,
    /// Time after which a stall is reported. Each report doubles it, so that a runtime which is always slow is reported
    /// only a few times.
    limit: Duration,
}

/// A series of drains that have all returned a due deadline, without a tick between them.
#[derive(Debug)]
struct Stall {
    drained_at: Instant,
    counted: Duration,
    is_reported: bool,
}

impl Watchdog {
    pub(super) const fn new() -> Self {
        Self { stall: None, limit: FIRST_LIMIT }
    }

    pub(super) const fn on_tick(&mut self) {
        self.stall = None;
    }

    /// Records the deadline with which a drain ends. Returns how long the deadline is overdue, if that is to be reported.
    pub(super) fn on_drain(&mut self, now: Instant, deadline: Option<Instant>) -> Option<Duration> {
        let Some(deadline) = deadline.filter(|&deadline| deadline <= now) else {
            self.stall = None;
            return None;
        };
        let new = Stall { drained_at: now, counted: Duration::ZERO, is_reported: false };
        let stall = self.stall.get_or_insert(new);
        stall.counted += now.saturating_since(stall.drained_at).min(GAP_MAX);
        stall.drained_at = now;
        if stall.is_reported || stall.counted < self.limit {
            return None;
        }
        stall.is_reported = true;
        self.limit = self.limit.saturating_mul(2);
        Some(now.saturating_since(deadline))
    }
}
