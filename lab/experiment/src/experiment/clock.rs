//! Estimation of the clock offset of another host, from pings and their answers.
//!
//! An exchange bounds the offset: the two times in the answer lie between departure and return of the ping. If both
//! directions took equally long, the offset is the difference of the midpoints. Otherwise this estimate is wrong by at
//! most half of the round trip. So the fastest exchange gives the best estimate (RFC 5905, section 8, has the
//! formulas).

/// A ping with its answer. Times are in nanoseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PingExchange {
    /// Departure of the ping, by the local clock.
    pub(super) ping: u64,
    /// Arrival of the ping, by the other clock.
    pub(super) received: u64,
    /// Departure of the answer, by the other clock.
    pub(super) sent: u64,
    /// Arrival of the answer, by the local clock.
    pub(super) returned: u64,
}

/// Estimated clock offset, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClockOffset {
    /// The other clock minus the local clock.
    pub(super) offset_ns: i64,
    /// Maximum error of the offset.
    pub(super) error_ns: u64,
}

impl PingExchange {
    /// Estimates the offset. `None` for impossible times: a clock was set during the exchange, or the other host sends
    /// false values.
    pub(super) fn estimate(&self) -> Option<ClockOffset> {
        let [ping, received, sent, returned] =
            [self.ping, self.received, self.sent, self.returned].map(i128::from);
        let round_trip = (returned - ping) - (sent - received);
        let offset = ((received - ping) + (sent - returned)) / 2;
        let is_possible = received <= sent && round_trip >= 0;
        let estimate = ClockOffset {
            offset_ns: i64::try_from(offset).ok()?,
            // Rounded up, because this is an upper bound.
            error_ns: u64::try_from(round_trip).ok()?.div_ceil(2),
        };
        is_possible.then_some(estimate)
    }
}

/// Best estimate of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct OffsetEstimator {
    best: Option<ClockOffset>,
}

impl OffsetEstimator {
    pub(super) fn add(&mut self, exchange: &PingExchange) {
        let Some(estimate) = exchange.estimate() else { return };
        if self.best.is_none_or(|best| estimate.error_ns < best.error_ns) {
            self.best = Some(estimate);
        }
    }

    /// Forgets the estimate. Clocks drift, so each run starts anew.
    pub(super) fn forget(&mut self) {
        self.best = None;
    }

    /// Best estimate so far. `None` before the first answer.
    pub(super) const fn best(&self) -> Option<ClockOffset> {
        self.best
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn symmetric_delays_give_the_exact_offset() {
        // The other clock is ahead by 1 000, each direction takes 50, and the answer 7.
        let exchange = PingExchange { ping: 100, received: 1_150, sent: 1_157, returned: 207 };
        assert_eq!(exchange.estimate(), Some(ClockOffset { offset_ns: 1_000, error_ns: 50 }));
    }

    #[test]
    fn impossible_times_give_no_estimate() {
        for (ping, received, sent, returned) in
            [(100, 50, 40, 200), (100, 100, 100, 99), (0, 0, 101, 100), (0, u64::MAX, u64::MAX, 1)]
        {
            let exchange = PingExchange { ping, received, sent, returned };
            assert_eq!(exchange.estimate(), None, "{exchange:?}");
        }
    }

    #[test]
    fn the_fastest_exchange_counts_until_the_next_run() {
        let mut offset = OffsetEstimator::default();
        for (way, skew) in [(90, 60), (10, 5), (40, 40)] {
            let ping = 1_000;
            let received = ping + way + skew;
            let exchange =
                PingExchange { ping, received, sent: received, returned: ping + 2 * way };
            offset.add(&exchange);
        }
        assert_eq!(offset.best(), Some(ClockOffset { offset_ns: 5, error_ns: 10 }));
        offset.forget();
        assert_eq!(offset.best(), None);
    }

    proptest! {
        #[test]
        fn the_true_offset_lies_within_the_error(
            truth in -1_000_000_000_i64..1_000_000_000,
            there in 0_u64..1_000_000,
            answering in 0_u64..1_000_000,
            back in 0_u64..1_000_000,
        ) {
            let ping = 10_000_000_000_u64;
            let received = (ping + there).checked_add_signed(truth).unwrap();
            let (sent, returned) = (received + answering, ping + there + answering + back);
            let estimate = PingExchange { ping, received, sent, returned }.estimate().unwrap();
            prop_assert!(estimate.offset_ns.abs_diff(truth) <= estimate.error_ns);
        }
    }
}
