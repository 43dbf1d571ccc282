//! The cell's clock, by which Redis keys expire.
//!
//! The leader advances the cell's time with its steady clock, and logs that time with every write. A new leader continues
//! from the last logged time, so neither an election nor a step of a wall clock expires a key.
//!
//! No steady clock runs while all servers are down. The leader therefore also logs the *lag*: how far the cell's time is
//! behind its wall clock. The first leader after an outage advances the cell's time until it has that lag again.

use core::time::Duration;

use rumormill::Instant;

use super::{Cell, encode_entry};
use crate::command::{Command, FENCING_LEVEL};
use crate::state::RedisData;

/// Interval at which the leader logs the cell's time while any key has a TTL. A leader that has restarted may continue
/// from the last logged time, so the cell's clock loses at most this interval.
const LOG_TIME_EVERY: Duration = Duration::from_secs(10);
/// The lag is logged again when it has changed by this many milliseconds. An outage is measured with this precision.
const LAG_STEP_MS: u64 = 100;

/// A local instant, and what a clock showed at that instant in Unix milliseconds.
#[derive(Clone, Copy, Debug)]
struct Reading(Instant, u64);

impl Reading {
    fn at(self, now: Instant) -> u64 {
        let passed = now.saturating_since(self.0).as_millis();
        self.1.saturating_add(u64::try_from(passed).unwrap_or(0))
    }
}

/// A server's knowledge of the cell's clock.
#[derive(Debug)]
pub(super) struct ServerClock {
    /// Local time at which this server last applied an entry or a snapshot that carries the cell's time.
    received_at: Instant,
    /// Term of that entry or snapshot.
    received_term: u64,
    /// Set once this process has had the time of a live leader, so that its steady clock covers any later outage.
    is_running: bool,
    wall: Option<Reading>,
}

impl ServerClock {
    pub(super) const fn new(now: Instant, snapshot_term: u64) -> Self {
        Self { received_at: now, received_term: snapshot_term, is_running: false, wall: None }
    }

    pub(super) const fn on_time_received(&mut self, now: Instant, term: u64) {
        (self.received_at, self.received_term) = (now, term);
    }
}

/// The cell's clock during one term of a leader.
#[derive(Debug)]
pub(super) struct LeaderClock {
    /// `None` until the cell's first Redis request.
    reading: Option<Reading>,
    log_at: Instant,
    logged_lag_ms: Option<i64>,
}

impl LeaderClock {
    /// Starts the clock at a wall-clock time, unless it runs already.
    pub(super) fn start_once(&mut self, now: Instant, wall_ms: u64) {
        self.reading.get_or_insert(Reading(now, wall_ms.max(1)));
    }

    pub(super) fn time_ms(&self, now: Instant) -> u64 {
        self.reading.map_or(0, |reading| reading.at(now))
    }

    /// Returns whether the time must be logged, given that the next key expires at `end_ms`.
    pub(super) fn needs_entry(&self, now: Instant, end_ms: u64) -> bool {
        self.log_at <= now || end_ms <= self.time_ms(now)
    }

    pub(super) fn on_logged(&mut self, now: Instant) {
        self.log_at = now + LOG_TIME_EVERY;
    }
}

impl Cell {
    /// Reports the Unix time in milliseconds. Call this before each tick. Without it, an outage takes no time.
    pub const fn set_wall_clock(&mut self, now: Instant, wall_ms: u64) {
        self.clock.wall = Some(Reading(now, wall_ms));
    }

    /// Estimates the cell's time. The result stays before the next expiry, because only a log entry may expire a key.
    pub(super) fn time_ms(&self) -> u64 {
        let RedisData { now_ms, dataset, .. } = self.state.data();
        let now = Reading(self.clock.received_at, *now_ms).at(self.now);
        dataset.next_end(*now_ms).map_or(now, |end| now.min(end - 1))
    }

    /// Returns whether reads must wait for the present leader's first entry with the time, which may expire keys.
    pub(super) fn awaits_time(&self) -> bool {
        let RedisData { lag_ms, dataset, .. } = self.state.data();
        // A leader of an older release does not log the time at once, and neither does it log a lag.
        lag_ms.is_some() && !self.has_current_time() && dataset.next_end(0).is_some()
    }

    fn has_current_time(&self) -> bool {
        self.clock.received_term == self.consensus.term()
    }

    /// Notes whether this server has the time of a live leader. Entries that it replays after a start prove nothing.
    pub(super) fn watch_clock(&mut self) {
        self.clock.is_running |= self.consensus.leader().is_some() && self.has_current_time();
    }

    /// Returns the clock of this server's term as the leader, with the time of an outage added.
    pub(super) fn start_leader_clock(&self) -> LeaderClock {
        let &RedisData { now_ms, lag_ms, .. } = self.state.data();
        let mut time_ms = Reading(self.clock.received_at, now_ms).at(self.now);
        if !self.clock.is_running
            && let Some((wall, lag_ms)) = self.clock.wall.zip(lag_ms)
        {
            time_ms = time_ms.max(wall.at(self.now).saturating_sub_signed(lag_ms));
        }
        let reading = (now_ms > 0).then_some(Reading(self.now, time_ms));
        LeaderClock { reading, log_at: self.now, logged_lag_ms: lag_ms }
    }

    /// Logs the lag if this server leads and the lag has changed.
    pub(super) fn log_clock_lag(&mut self) {
        let Some(speculation) = &mut self.speculation else { return };
        let Some((wall, reading)) = self.clock.wall.zip(speculation.clock.reading) else { return };
        let lag_ms = wall.at(self.now).wrapping_sub(reading.at(self.now)).cast_signed();
        let logged = &mut speculation.clock.logged_lag_ms;
        if self.state.level() >= FENCING_LEVEL
            && logged.is_none_or(|logged| logged.abs_diff(lag_ms) >= LAG_STEP_MS)
            && self.consensus.propose(vec![encode_entry(Command::ClockLag(lag_ms))])
        {
            *logged = Some(lag_ms);
        }
    }
}
