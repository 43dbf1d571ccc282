//! Tracks when the writes of one origin (writer) arrived, to distinguish delayed broadcasts from lost ones.
//!
//! If another member lacks a write that we have only just received, the broadcast is probably still in flight. Once we
//! have had the write for a while, it is *overdue*, and the member should fetch it. The *frontier* is the sequence
//! number up to which we have all of the origin's writes.

/// Time after which a write that one member has should have reached all others, in milliseconds. On a congested
/// network a broadcast is late by some hundred milliseconds, and a repair would only add to the congestion.
pub(crate) const OVERDUE_AFTER_MS: u64 = 1_500;
/// An origin's broadcasts count as still arriving if the last one came within this many milliseconds.
const ARRIVING_WITHIN_MS: u64 = 1_000;

/// Approximate arrival times of one origin's writes, on the steady clock.
///
/// Only two samples of the frontier are kept. So while an origin keeps writing, a write becomes overdue after one to
/// three times [`OVERDUE_AFTER_MS`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Recency {
    /// Frontier at an earlier sample. All writes up to this number are overdue.
    overdue: u64,
    /// Frontier at the last sample.
    sample: u64,
    sampled_at: u64,
    /// Last time at which the frontier advanced. `None` if it never has.
    advanced_at: Option<u64>,
    /// True if a fetch, and not a broadcast, has advanced the frontier last.
    was_fetched: bool,
    /// Last time at which a write arrived beyond a gap.
    reordered_at: Option<u64>,
}

impl Recency {
    /// Records that the frontier has advanced from `before` to `after`.
    pub(crate) fn on_advance(&mut self, now_ms: u64, before: u64, after: u64) {
        if self.advanced_at.is_none() || now_ms >= self.sampled_at + OVERDUE_AFTER_MS {
            self.overdue = self.overdue(now_ms, before);
            (self.sample, self.sampled_at) = (after, now_ms);
        }
        (self.advanced_at, self.was_fetched) = (Some(now_ms), false);
    }

    /// Records that a fetch has brought the last writes.
    pub(crate) const fn on_fetched(&mut self) {
        self.was_fetched = true;
    }

    /// Returns whether the origin's broadcasts are still arriving in order. If so, its missing writes are probably
    /// queued somewhere rather than lost.
    pub(crate) fn is_arriving(&self, now_ms: u64) -> bool {
        !self.was_fetched && self.has_advanced_within(now_ms, ARRIVING_WITHIN_MS)
    }

    /// Records the arrival of a write beyond a gap.
    pub(crate) const fn on_reordered(&mut self, now_ms: u64) {
        self.reordered_at = Some(now_ms);
    }

    /// Returns the number up to which the writes have been here for at least [`OVERDUE_AFTER_MS`].
    pub(crate) fn overdue(&self, now_ms: u64, frontier: u64) -> u64 {
        if !self.has_advanced_within(now_ms, OVERDUE_AFTER_MS) {
            frontier
        } else if now_ms >= self.sampled_at + OVERDUE_AFTER_MS {
            self.sample
        } else {
            self.overdue
        }
    }

    pub(crate) fn has_advanced_within(&self, now_ms: u64, span_ms: u64) -> bool {
        self.advanced_at.is_some_and(|at| now_ms < at + span_ms)
    }

    /// Returns the time of the last arrival, unless that write is overdue by now.
    pub(crate) fn recent_arrival(&self, now_ms: u64) -> Option<u64> {
        self.advanced_at.max(self.reordered_at).filter(|at| now_ms < at + OVERDUE_AFTER_MS)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_write_is_overdue_neither_early_nor_much_too_late(pauses in vec(0..2_000_u64, 1..60)) {
            let (mut recency, mut arrivals, mut now_ms) = (Recency::default(), Vec::new(), 0);
            for pause in pauses {
                let frontier = arrivals.len() as u64 + 1;
                recency.on_advance(now_ms, frontier - 1, frontier);
                arrivals.push(now_ms);
                now_ms += pause;
                let older_than = |age| arrivals.iter().filter(|&&at| at + age <= now_ms).count() as u64;
                let allowed = older_than(3 * OVERDUE_AFTER_MS)..=older_than(OVERDUE_AFTER_MS);
                prop_assert!(allowed.contains(&recency.overdue(now_ms, frontier)));
            }
        }
    }
}
