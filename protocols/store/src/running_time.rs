//! The *running time*: how long a store has been open, summed over all its restarts.
//!
//! The running time follows the steady clock, so no wrong wall clock can speed it up. It stands still while the store is
//! closed, and a crash sets it back to the last save. It may therefore be too low, but never too high.
//!
//! Each item has an *end* in running time, which is saved with the item. For a delete, that is the moment of its arrival.
//! For an item with an expiry, it is the moment at which this store has held the item for its whole TTL. Suppose that a
//! session of an hour arrives at second 100. Its end is then second 3 700, whatever the wall clock does in between.

/// A wall clock that gains more than this many milliseconds on the running time between two readings has jumped.
const JUMP_MIN_MS: u64 = 1_000;
/// Running time after which the store trusts a wall clock that has jumped ahead, in milliseconds.
const JUMP_TRUSTED_AFTER_MS: u64 = 3_600_000;

/// A moment of the running time, rounded up to a whole second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunningSecond(pub(crate) u32);

impl RunningSecond {
    /// The end of an item whose TTL is unknown.
    pub(crate) const NEVER: Self = Self(u32::MAX);

    pub(crate) fn from_ms(running_ms: u64) -> Self {
        u32::try_from(running_ms.div_ceil(1_000)).map_or(Self::NEVER, Self)
    }
}

/// The running time, and what it proves about the wall clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunningTime {
    ms: u64,
    /// The last reading of the steady clock. `None` until the store has seen a clock.
    steady_ms: Option<u64>,
    /// Running time at which the present period of observing the wall clock began.
    period_began_ms: u64,
    /// The earliest wall time that any reading in this period gives for the period's beginning. 0 without a reading.
    period_wall_ms: u64,
    /// The horizon at the beginning of this period. 0 in the first period.
    horizon_ms: u64,
    /// The last trusted reading of the wall clock, which is 0 before the first reading, and its running time.
    trusted_wall_ms: u64,
    trusted_at_ms: u64,
}

impl RunningTime {
    /// Number of the figures that are saved.
    pub(crate) const SAVED_LEN: usize = 6;

    pub(crate) const fn restore(saved: [u64; Self::SAVED_LEN]) -> Self {
        let [ms, period_began_ms, period_wall_ms, horizon_ms, trusted_wall_ms, trusted_at_ms] =
            saved;
        Self {
            ms,
            steady_ms: None,
            period_began_ms,
            period_wall_ms,
            horizon_ms,
            trusted_wall_ms,
            trusted_at_ms,
        }
    }

    pub(crate) const fn save(&self) -> [u64; Self::SAVED_LEN] {
        [
            self.ms,
            self.period_began_ms,
            self.period_wall_ms,
            self.horizon_ms,
            self.trusted_wall_ms,
            self.trusted_at_ms,
        ]
    }

    pub(crate) fn advance(&mut self, steady_ms: u64) {
        let last_ms = self.steady_ms.get_or_insert(steady_ms);
        if steady_ms > *last_ms {
            self.ms = self.ms.saturating_add(steady_ms - *last_ms);
            *last_ms = steady_ms;
        }
    }

    pub(crate) const fn ms(&self) -> u64 {
        self.ms
    }

    /// Returns the milliseconds that have passed since a moment, or 0 if the moment is still to come.
    pub(crate) fn ms_since(&self, moment: RunningSecond) -> u64 {
        self.ms.saturating_sub(u64::from(moment.0) * 1_000)
    }

    /// Returns what the wall clock would show if it had not jumped ahead in the last hour.
    ///
    /// A write such as `APPEND` passes on an earlier expiry, whose TTL would look too short after the jump. Downtime counts
    /// as a jump, because a store cannot tell it from a restart with a wrong clock.
    pub(crate) const fn wall_ms_before_jump(&self) -> u64 {
        match self.trusted_wall_ms {
            0 => u64::MAX,
            wall_ms => wall_ms.saturating_add(self.ms.saturating_sub(self.trusted_at_ms)),
        }
    }

    /// Takes a reading of the wall clock. The [horizon](Self::horizon_ms) follows the readings of this period and the last.
    pub(crate) fn observe_wall_clock(&mut self, wall_ms: u64, period_ms: u64) {
        if wall_ms.saturating_sub(JUMP_MIN_MS) <= self.wall_ms_before_jump()
            || self.ms.saturating_sub(self.trusted_at_ms) >= JUMP_TRUSTED_AFTER_MS
        {
            (self.trusted_wall_ms, self.trusted_at_ms) = (wall_ms, self.ms);
        }
        let passed_ms = self.ms.saturating_sub(self.period_began_ms);
        let began_ms = wall_ms.saturating_sub(passed_ms).max(1);
        if self.period_wall_ms == 0 || began_ms < self.period_wall_ms {
            self.period_wall_ms = began_ms;
        }
        self.horizon_ms = self.horizon_ms.min(began_ms.saturating_sub(period_ms));
        if passed_ms >= period_ms {
            self.horizon_ms = self.period_wall_ms.saturating_add(passed_ms - period_ms);
            (self.period_began_ms, self.period_wall_ms) = (self.ms, wall_ms);
        }
    }

    /// Returns the *horizon*: the wall time one period ago, by the slowest recent reading. It is 0 in the first period.
    ///
    /// The horizon is too late only if the wall clock has been ahead for a whole period without a break. It dates the
    /// things that have no end of their own, such as a single share of a counter.
    pub(crate) const fn horizon_ms(&self) -> u64 {
        match self.horizon_ms {
            0 => 0,
            began_ms => began_ms.saturating_add(self.ms.saturating_sub(self.period_began_ms)),
        }
    }
}
