//! Detects that this node is cut off from all servers of its cell.
//!
//! Suppose that a program holds a lock, and its machine loses the network. Consul's client gives up the lock after four
//! errors in a row. If each error took 10 s, the program would still run when a rival gets the lock. So a node that has
//! tried in vain for 10 s fails further requests without waiting.
//!
//! Any response counts as contact, even from a server that knows no leader. An election thus never cuts a node off.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Time for which attempts must have failed before the node counts as cut off.
const CUT_OFF_AFTER: Duration = Duration::from_secs(10);
/// Time without any attempt after which earlier failures no longer say anything about the network.
const FAILURES_VALID_FOR: Duration = Duration::from_secs(30);
/// Minimum interval between two probes of the servers while the node is cut off.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// The record of this node's attempts to reach a server.
#[derive(Debug, Default)]
pub(crate) struct Contact(Mutex<ContactState>);

#[derive(Debug, Default)]
struct ContactState {
    reached_at: Option<Instant>,
    /// The start of the current series of failures, and the time of its last failure.
    failures: Option<(Instant, Instant)>,
    probed_at: Option<Instant>,
}

impl ContactState {
    fn recent_failures(&self, now: Instant) -> Option<(Instant, Instant)> {
        self.failures.filter(|&(_, last)| now < last + FAILURES_VALID_FOR)
    }
}

impl Contact {
    fn lock(&self) -> MutexGuard<'_, ContactState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that a server has responded.
    pub(crate) fn note_reached(&self, now: Instant) {
        let mut state = self.lock();
        (state.reached_at, state.failures) = (Some(now), None);
    }

    /// Notes a failed attempt of a request that no server has served since `unserved_since`.
    pub(crate) fn note_failure(&self, now: Instant, unserved_since: Instant) {
        let mut state = self.lock();
        // The time in which the node was idle does not count, because the servers may have been reachable.
        let start = state.reached_at.map_or(unserved_since, |at| at.max(unserved_since));
        let start = state.recent_failures(now).map_or(start, |(first, _)| first.min(start));
        state.failures = Some((start, now));
    }

    pub(crate) fn is_cut_off(&self, now: Instant) -> bool {
        self.lock().recent_failures(now).is_some_and(|(first, last)| last >= first + CUT_OFF_AFTER)
    }

    /// Returns whether the caller should probe the servers; `true` for only the first of all waiting requests.
    pub(crate) fn is_probe_due(&self, now: Instant) -> bool {
        let mut state = self.lock();
        let is_due = state.probed_at.is_none_or(|at| now >= at + PROBE_INTERVAL);
        if is_due {
            state.probed_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ten_seconds_of_failures_without_a_response_cut_the_node_off() {
        let (contact, start) = (Contact::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let is_cut_off_after_failure = |now, since| {
            contact.note_failure(at(now), at(since));
            contact.is_cut_off(at(now))
        };
        contact.note_reached(at(0));
        assert!(!is_cut_off_after_failure(22, 20), "idle time does not count");
        contact.note_reached(at(25));
        assert!(!is_cut_off_after_failure(34, 20), "a server has responded meanwhile");
        assert!(is_cut_off_after_failure(35, 34), "the failures of several requests add up");
        assert!(is_cut_off_after_failure(60, 60));
        assert!(!is_cut_off_after_failure(90, 90), "old failures expire");
        assert!(is_cut_off_after_failure(100, 90));
        contact.note_reached(at(101));
        assert!(!contact.is_cut_off(at(101)));
    }
}
