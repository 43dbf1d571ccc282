//! Seeded random numbers, and clocks with skew and drift.

use std::time::Duration;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng as _};
use rumormill::Instant;

/// Microseconds of the world, which no server and no client ever sees.
pub(crate) type Time = u64;
pub(crate) const MS: Time = 1_000;
pub(crate) const SECOND: Time = 1_000_000;

/// The random number generator of a world.
pub(crate) struct SeededRng(ChaCha8Rng);

impl SeededRng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.0.next_u64() % end
    }

    pub(crate) fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.below(most - least + 1)
    }

    pub(crate) fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    pub(crate) fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len() as u64) as usize]
    }

    pub(crate) fn bytes(&mut self) -> [u8; 32] {
        let mut bytes = [0; 32];
        self.0.fill_bytes(&mut bytes);
        bytes
    }

    /// A name that nobody else draws.
    pub(crate) fn id(&mut self) -> u128 {
        u128::from(self.0.next_u64()) << 64 | u128::from(self.0.next_u64())
    }
}

/// A clock that began somewhere, and is up to a tenth too fast or too slow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    began: u64,
    /// Ticks of this clock per thousand microseconds.
    rate: u64,
}

impl Clock {
    pub(crate) fn new(rng: &mut SeededRng) -> Self {
        Self { began: rng.below(1 << 40), rate: rng.between(900, 1_100) }
    }

    /// After a restart it counts from elsewhere, as fast as before.
    pub(crate) fn begin_anew(&mut self, rng: &mut SeededRng) {
        self.began = rng.below(1 << 40);
    }

    pub(crate) const fn at(self, time: Time) -> Instant {
        Instant::from_micros(self.began + time * self.rate / 1_000)
    }

    /// Returns the earliest real time at which this clock shows the given time.
    pub(crate) const fn when(self, shows: Instant) -> Time {
        (shows.as_micros().saturating_sub(self.began) * 1_000).div_ceil(self.rate)
    }

    /// Converts a duration by this clock to real time.
    pub(crate) const fn really(self, duration: Duration) -> Time {
        duration.as_micros() as u64 * 1_000 / self.rate
    }
}
