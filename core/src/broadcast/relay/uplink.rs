//! Estimates the bandwidth of this node's uplink, from acknowledged bytes and from the delays within a burst.
//!
//! The last datagram of a burst waits behind all earlier ones. Its round trip is therefore longer than usual, by at
//! least the time that the uplink needs for the burst. Dividing the burst's size by that time gives a lower bound on
//! the capacity, and the highest recent bound is a good estimate.
//!
//! One burst is enough for an estimate, so it is available long before the [pacer](super::pacer) detects congestion.
//! The estimate only determines to how many relays this node sends a broadcast. It never delays a datagram.

use core::time::Duration;

use crate::time::Instant;

/// Minimum size in bytes of a burst that is sampled. A single datagram shows nothing, because its transmission time may
/// already be part of the usual round-trip time.
const BURST_MIN: usize = 3_000;

/// Number of samples needed for a first estimate, and for starting a new generation of samples.
const SAMPLES_MIN: u8 = 3;

/// Minimum duration of a generation of samples. The estimate is the maximum over the last two generations. Under load
/// most samples are too low, so many are needed.
const GENERATION: Duration = Duration::from_secs(5);

/// Time without a sample after which the estimate is dropped. A node that is considered slow sends few bursts, and
/// would otherwise never discover that its uplink has improved.
const KEPT_FOR: Duration = Duration::from_secs(30);

/// Length of the periods in which acknowledged bytes are counted. The highest count is kept for at least
/// `PEAK_KEPT_FOR`.
const PEAK_PERIOD: Duration = Duration::from_millis(100);
const PEAK_KEPT_FOR: Duration = Duration::from_secs(30);

/// The highest recent number of bytes acknowledged within 100 ms.
///
/// A traffic shaper may let a short burst through at full speed. This longer measurement shows the sustained rate.
#[derive(Debug, Default)]
pub(super) struct PeakDelivery {
    period: (Instant, usize),
    young: (Instant, usize),
    old: usize,
}

impl PeakDelivery {
    pub(super) fn on_delivered(&mut self, now: Instant, len: usize) {
        if now >= self.young.0 + PEAK_KEPT_FOR {
            self.old = core::mem::replace(&mut self.young, (now, 0)).1;
        }
        if now >= self.period.0 + PEAK_PERIOD {
            self.period = (now, 0);
        }
        self.period.1 += len;
        self.young.1 = self.young.1.max(self.period.1);
    }

    pub(super) fn bytes(&self) -> usize {
        self.young.1.max(self.old)
    }
}

/// An estimate of the uplink's capacity in bytes per second: the highest sample of the last two generations.
#[derive(Debug, Default)]
pub(super) struct Uplink {
    old: Option<u64>,
    young: u64,
    /// Number of samples in the current generation.
    samples: u8,
    young_since: Instant,
    sampled_at: Instant,
}

impl Uplink {
    /// Records that the uplink sent `burst` bytes within `time`.
    pub(super) fn on_ack(&mut self, now: Instant, burst: usize, time: Duration) {
        if burst < BURST_MIN {
            return;
        }
        if self.samples >= SAMPLES_MIN && now >= self.young_since + GENERATION {
            (self.old, self.young, self.samples) = (Some(self.young), 0, 0);
        }
        if self.samples == 0 {
            self.young_since = now;
        }
        let bound = burst as u128 * 1_000_000 / time.as_micros().max(1);
        self.young = self.young.max(u64::try_from(bound).unwrap_or(u64::MAX));
        (self.samples, self.sampled_at) = (self.samples.saturating_add(1), now);
    }

    pub(super) fn expire(&mut self, now: Instant) {
        if now >= self.sampled_at + KEPT_FOR {
            *self = Self::default();
        }
    }

    /// The capacity in bytes per second, once it is known.
    pub(super) fn capacity(&self) -> Option<u64> {
        let young = Some(self.young).filter(|_| self.old.is_some() || self.samples >= SAMPLES_MIN);
        young.max(self.old)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_burst_shows_the_capacity_although_an_ack_is_late() {
        let mut uplink = Uplink::default();
        for (pieces, excess_ms) in [(1, 0), (2, 16), (3, 24), (4, 300)] {
            uplink.on_ack(Instant::ZERO, pieces * 1_000, Duration::from_millis(excess_ms));
            assert_eq!(uplink.capacity(), None);
        }
        uplink.on_ack(Instant::ZERO, 5_000, Duration::from_millis(45));
        assert_eq!(uplink.capacity(), Some(125_000));
        uplink.expire(Instant::ZERO + KEPT_FOR);
        assert_eq!(uplink.capacity(), None);
    }

    #[test]
    fn a_link_that_has_become_narrow_shows_within_two_generations() {
        let mut uplink = Uplink::default();
        uplink.on_ack(Instant::ZERO, 5_000, Duration::ZERO);
        for second in 1..=10 {
            assert!(
                uplink.capacity().is_none_or(|capacity| capacity > 100_000),
                "after {second} s"
            );
            uplink.on_ack(
                Instant::from_micros(second * 1_000_000),
                5_000,
                Duration::from_millis(50),
            );
        }
        assert_eq!(uplink.capacity(), Some(100_000));
    }
}
