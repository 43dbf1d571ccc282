//! Estimates of this node's uplink: from what it has delivered, and from the way in which its bursts spread out.
//!
//! The last copy of a burst waits for all before it, so its round trip is longer than usual by at least the time that
//! the burst takes on the uplink. Each such ack therefore gives a lower bound of the capacity, and the highest bound is
//! close to the truth. One burst suffices, long before a queue stands and the [pacer](super::pacer) reacts. That estimate
//! only shapes trees, and holds no datagram back.

use core::time::Duration;

use crate::time::Instant;

/// Minimum length of a burst that counts. The shortest round trip may itself include the time for one piece.
const BURST_MIN: usize = 3_000;

/// Number of acks from which a generation of bounds counts.
const SAMPLES_MIN: u8 = 3;

/// Minimum duration of each of the two generations. Under load most bounds are too low, so it takes many to find a good
/// one.
const GENERATION: Duration = Duration::from_secs(5);

/// Time without a burst after which the estimate is dropped. A slow node sends few bursts, and must try again at times.
const KEPT_FOR: Duration = Duration::from_secs(30);

/// Length of the periods in which delivered bytes are counted, and the time for which the highest count is kept at least.
const PEAK_PERIOD: Duration = Duration::from_millis(100);
const PEAK_KEPT_FOR: Duration = Duration::from_secs(30);

/// The most bytes that the uplink has lately delivered within a tenth of a second. Unlike a burst, that many bytes do not
/// fit the bucket of a traffic shaper.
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

/// The highest recent bounds of the uplink's capacity, in bytes per second.
#[derive(Debug, Default)]
pub(super) struct Uplink {
    old: Option<u64>,
    young: u64,
    /// Number of bounds in the young generation.
    samples: u8,
    young_since: Instant,
    sampled_at: Instant,
}

impl Uplink {
    /// Records that `burst` bytes have left within a time.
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
