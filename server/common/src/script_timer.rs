//! The time limit of Lua scripts.
//!
//! A script blocks its server, so the limit is about real time. But a process can be paused in the middle of a script that
//! needs only microseconds, for example by a processor quota, and aborting that script would gain nothing. The last quarter
//! of the limit therefore counts only the processor time of the script's thread. Short scripts never get that far, and so
//! do not pay for the system call that reads this time.

use core::time::Duration;
use std::sync::{Mutex, PoisonError};

use tokio::time::Instant;

/// The limit divided by this number is the processor time that every script gets, however long the process is paused.
const GUARANTEED_DIVISOR: u32 = 4;

/// The part of its time limit that a script has reached.
#[derive(Clone, Copy, Debug)]
enum Phase {
    RealTime {
        since: Instant,
    },
    /// The last quarter, with the processor time of the thread at its start.
    ProcessorTime {
        since: Duration,
    },
    Over,
}

/// Returns the callback for `Scripts::new` that gives each script the time `limit`.
pub fn limit_time(limit: Duration) -> impl Fn(u32) -> bool + Send + Sync + 'static {
    let (phase, guaranteed) = (Mutex::new(Phase::Over), limit / GUARANTEED_DIVISOR);
    move |earlier_checks| {
        let mut phase = phase.lock().unwrap_or_else(PoisonError::into_inner);
        *phase = match *phase {
            _ if earlier_checks == 0 => Phase::RealTime { since: Instant::now() },
            Phase::RealTime { since } if since.elapsed() + guaranteed >= limit => {
                Phase::ProcessorTime { since: processor_time() }
            }
            Phase::ProcessorTime { since } if processor_time() >= since + guaranteed => Phase::Over,
            unchanged => unchanged,
        };
        !matches!(*phase, Phase::Over)
    }
}

/// Returns the processor time of this thread, or the real time on a system that does not measure it.
fn processor_time() -> Duration {
    static FIRST_CALL: std::sync::LazyLock<Instant> = std::sync::LazyLock::new(Instant::now);
    #[cfg(any(target_os = "linux", target_os = "macos", target_os = "freebsd"))]
    if let Ok(time) = nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID.now() {
        return time.into();
    }
    FIRST_CALL.elapsed()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn pauses_abort_no_script_but_work_does() {
        let limit = Duration::from_millis(40);
        let may_continue = limit_time(limit);
        for check in 0..4 {
            assert!(may_continue(check));
            std::thread::sleep(limit);
        }
        assert!(may_continue(0));
        let began = processor_time();
        while may_continue(1) {}
        let used = processor_time().saturating_sub(began);
        assert!(used >= limit / GUARANTEED_DIVISOR && used < 2 * limit, "{used:?}");
        assert!(!may_continue(1) && may_continue(0), "only the next script gets new time");
    }
}
