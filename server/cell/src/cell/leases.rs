//! The leader's timers for session TTLs and lock-delays, measured by the leader's own clock.
//!
//! An expired timer does not change the state directly. The leader proposes a log entry, so that all servers apply the
//! expiry at the same index. A new leader restarts all timers at their full duration, so that none expires early.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use rumormill::Instant;

use crate::command::{Event, SessionId, Timer};

/// Maximum number of timers that expire per tick. Invalidating a session takes time for each of its locks and keys.
const EXPIRED_MAX: usize = 1_000;

/// Adds 25 % to a duration, so that a lease does not expire early even if the client's clock runs 20 % slower than the
/// leader's.
fn with_margin(duration: Duration) -> Duration {
    duration.saturating_add(duration / 4)
}

/// Running timers.
#[derive(Debug, Default)]
pub(super) struct Leases {
    deadlines: BTreeMap<Timer, Instant>,
    queue: BTreeSet<(Instant, Timer)>,
}

impl Leases {
    /// Starts all timers of a state.
    pub(super) fn begin(now: Instant, timers: Vec<(Timer, Duration)>) -> Self {
        let mut leases = Self::default();
        for (timer, duration) in timers {
            leases.set(timer, now + with_margin(duration));
        }
        leases
    }

    fn set(&mut self, timer: Timer, deadline: Instant) {
        if let Some(previous) = self.deadlines.insert(timer.clone(), deadline) {
            self.queue.remove(&(previous, timer.clone()));
        }
        self.queue.insert((deadline, timer));
    }

    /// Starts or stops a timer according to an applied event.
    pub(super) fn on_event(&mut self, now: Instant, event: &Event) {
        match event {
            Event::TimerSet(timer, duration) => {
                self.set(timer.clone(), now + with_margin(*duration));
            }
            Event::TimerGone(timer) => {
                if let Some(deadline) = self.deadlines.remove(timer) {
                    self.queue.remove(&(deadline, timer.clone()));
                }
            }
            _ => {}
        }
    }

    /// Extends a session's TTL from the time when the renewal arrived. Returns `false` if the end of the session has
    /// been proposed already.
    pub(super) fn renew(
        &mut self,
        received_at: Instant,
        session: SessionId,
        ttl: Duration,
    ) -> bool {
        let timer = Timer::Session(session);
        let Some(&deadline) = self.deadlines.get(&timer) else { return false };
        self.set(timer, deadline.max(received_at + with_margin(ttl)));
        true
    }

    /// Removes and returns expired timers, up to a limit. The next call returns the rest.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<Timer> {
        let mut expired = Vec::new();
        while expired.len() < EXPIRED_MAX
            && self.queue.first().is_some_and(|(deadline, _)| *deadline <= now)
        {
            if let Some((_, timer)) = self.queue.pop_first() {
                self.deadlines.remove(&timer);
                expired.push(timer);
            }
        }
        expired
    }

    /// Restores an expired timer after a rejected proposal.
    pub(super) fn put_back(&mut self, now: Instant, timer: Timer) {
        self.set(timer, now);
    }
}
