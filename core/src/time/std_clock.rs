//! Conversions between this crate's `Instant` and `std::time::Instant`. They never read a clock.

use std::time::Instant as StdInstant;

use super::Instant;

impl Instant {
    /// Converts from `std`'s clock. `start` is the moment that corresponds to [`ZERO`](Self::ZERO), and earlier moments
    /// also become `ZERO`.
    ///
    /// ```
    /// use rumormill::Instant;
    ///
    /// let start = std::time::Instant::now();
    /// // … at each call of the node:
    /// let now = Instant::from_std(std::time::Instant::now(), start);
    /// // … and when it wants to be woken:
    /// let deadline = now.to_std(start);
    /// # assert!(deadline.unwrap() >= start);
    /// ```
    #[must_use]
    pub fn from_std(moment: StdInstant, start: StdInstant) -> Self {
        Self::ZERO + moment.saturating_duration_since(start)
    }

    /// Converts to `std`'s clock. `start` is the moment that corresponds to [`ZERO`](Self::ZERO). Returns `None` if the
    /// result is beyond the range of that clock, which can happen for a deadline that never expires.
    #[must_use]
    pub fn to_std(self, start: StdInstant) -> Option<StdInstant> {
        start.checked_add(self.saturating_since(Self::ZERO))
    }
}
