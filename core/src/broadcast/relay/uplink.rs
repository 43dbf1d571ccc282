//! Estimates the bandwidth of this node's uplink, from the delays within a burst.
//!
//! The last datagram of a burst waits behind all earlier ones. Its round trip is therefore longer than usual, by at
//! least the time that the uplink needs for the burst. Dividing the burst's size by that time gives a lower bound on
//! the capacity, and the highest recent bound is a good estimate.
//!
//! One burst is enough for an estimate, so it is available long before [congestion control](super::bbr) fills the link.
//! A shaper with a token bucket lets short bursts pass at any speed, however. So once the uplink has had a standing queue,
//! the rate at which that queue moved is a *ceiling* on what it can carry for longer.
//!
//! The estimate only determines to how many relays this node sends a broadcast. It never delays a datagram.

use core::time::Duration;

use super::bbr::rate_of;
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

/// The capacity that is assumed without an estimate, in bytes per second: a little above 100 Mbit/s.
const CAPACITY_UNKNOWN: u64 = 16_000_000;

/// Time within which datagrams count as one burst.
const BURST_TIME: Duration = Duration::from_millis(4);

/// The uplink has a standing queue if all acks within `QUEUE_TIME` are late by more than `QUEUE_MIN`, as in CoDel (RFC 8289).
const QUEUE_MIN: Duration = Duration::from_millis(10);
const QUEUE_TIME: Duration = Duration::from_millis(100);

/// Time for which a ceiling is kept. Finding it again delays one large payload by a few round trips.
const CEILING_KEPT_FOR: Duration = Duration::from_secs(300);

/// A burst, up to and including one of its datagrams.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Burst {
    bytes: usize,
    duration: Duration,
    /// Bytes of all datagrams that this node had sent by then, in any burst.
    offset: u64,
}

/// Consecutive acks that were all late.
#[derive(Clone, Copy, Debug)]
struct LateAcks {
    first_at: Instant,
    /// The [`Burst::offset`] of the first acknowledged datagram.
    first_offset: u64,
    latest_at: Instant,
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
    burst_began_at: Instant,
    burst_bytes: usize,
    sent_bytes: u64,
    late_acks: Option<LateAcks>,
    /// The uplink's rate during the last standing queue, and the time of that queue.
    ceiling: Option<(u64, Instant)>,
}

impl Uplink {
    /// Records a datagram. Pass the result to [`on_ack`](Self::on_ack).
    pub(super) fn on_sent(&mut self, now: Instant, len: usize) -> Burst {
        if now >= self.burst_began_at + BURST_TIME {
            self.burst_began_at = now;
            self.burst_bytes = 0;
        }
        self.burst_bytes += len;
        self.sent_bytes += len as u64;
        let duration = now.saturating_since(self.burst_began_at);
        Burst { bytes: self.burst_bytes, duration, offset: self.sent_bytes }
    }

    /// Records an ack's `excess` over the shortest round trip, and the present delivery `rate` in bytes per second.
    pub(super) fn watch_queue(&mut self, now: Instant, burst: Burst, excess: Duration, rate: u64) {
        let new = LateAcks { first_at: now, first_offset: burst.offset, latest_at: now };
        let run = self.late_acks.filter(|run| now < run.latest_at + QUEUE_TIME).unwrap_or(new);
        self.late_acks = (excess > QUEUE_MIN).then_some(LateAcks { latest_at: now, ..run });
        let elapsed = now.saturating_since(run.first_at);
        if self.late_acks.is_some() && elapsed >= QUEUE_TIME {
            // The delivery rate omits the datagrams that have passed the uplink and now wait for a narrow line. The uplink
            // would seem too slow to fill that line, and the origin would let several delegates overfill it.
            let passed = burst.offset.saturating_sub(run.first_offset).min(1 << 30) as usize;
            self.ceiling = Some((rate.max(rate_of(passed, elapsed)), now));
        }
    }

    /// Records the `excess` of an ack from beyond a line. A late ack may have waited for that line, but a prompt ack proves
    /// that the uplink has no standing queue.
    pub(super) fn rule_out_queue(&mut self, excess: Duration) {
        if excess <= QUEUE_MIN {
            self.late_acks = None;
        }
    }

    /// The rate in bytes per second at which the uplink has recently had a standing queue.
    pub(super) fn ceiling(&self) -> Option<u64> {
        self.ceiling.map(|(rate, _)| rate)
    }

    /// Records that the round trip of a burst's last datagram took `excess` longer than the shortest one.
    pub(super) fn on_ack(&mut self, now: Instant, burst: Burst, excess: Duration) {
        if burst.bytes < BURST_MIN {
            return;
        }
        if self.samples >= SAMPLES_MIN && now >= self.young_since + GENERATION {
            (self.old, self.young, self.samples) = (Some(self.young), 0, 0);
        }
        if self.samples == 0 {
            self.young_since = now;
        }
        let bound = burst.bytes as u128 * 1_000_000 / (burst.duration + excess).as_micros().max(1);
        self.young = self.young.max(u64::try_from(bound).unwrap_or(u64::MAX));
        (self.samples, self.sampled_at) = (self.samples.saturating_add(1), now);
    }

    /// Forgets all measurements, because their delays have turned out to come from a longer route, and not from a queue.
    pub(super) fn on_longer_route(&mut self) {
        *self = Self { sent_bytes: self.sent_bytes, ..Self::default() };
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.ceiling.take_if(|(_, at)| now >= *at + CEILING_KEPT_FOR);
        if now >= self.sampled_at + KEPT_FOR {
            let Self { sent_bytes, late_acks, ceiling, .. } = *self;
            *self = Self { sent_bytes, late_acks, ceiling, ..Self::default() };
        }
    }

    /// The capacity in bytes per second, or `None` until a burst has shown it.
    pub(super) fn estimate(&self) -> Option<u64> {
        let young = (self.old.is_some() || self.samples >= SAMPLES_MIN).then_some(self.young);
        young.max(self.old)
    }

    /// The estimated or the assumed capacity in bytes per second.
    pub(super) fn capacity(&self) -> u64 {
        self.estimate().map_or(CAPACITY_UNKNOWN, |capacity| capacity.min(CAPACITY_UNKNOWN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn burst(bytes: usize) -> Burst {
        Burst { bytes, duration: Duration::ZERO, offset: 0 }
    }

    #[test]
    fn one_burst_shows_the_capacity_although_an_ack_is_late() {
        let mut uplink = Uplink::default();
        for (pieces, excess_ms) in [(1, 0), (2, 16), (3, 24), (4, 300)] {
            uplink.on_ack(Instant::ZERO, burst(pieces * 1_000), Duration::from_millis(excess_ms));
            assert_eq!(uplink.capacity(), CAPACITY_UNKNOWN);
        }
        uplink.on_ack(Instant::ZERO, burst(5_000), Duration::from_millis(45));
        assert_eq!(uplink.capacity(), 125_000);
        uplink.expire(Instant::ZERO + KEPT_FOR);
        assert_eq!(uplink.capacity(), CAPACITY_UNKNOWN);
    }

    #[test]
    fn only_a_queue_that_stands_sets_a_ceiling() {
        let ceiling_after = |times_ms: &[u64], prompt_at: u64| {
            let mut uplink = Uplink::default();
            for &ms in times_ms {
                let excess = if ms == prompt_at { Duration::ZERO } else { 2 * QUEUE_MIN };
                uplink.watch_queue(Instant::from_micros(ms * 1_000), burst(0), excess, 7);
            }
            uplink.ceiling()
        };
        assert_eq!(ceiling_after(&[0, 60, 120], 1), Some(7));
        assert_eq!(ceiling_after(&[0, 60, 120], 60), None, "the queue has drained");
        assert_eq!(ceiling_after(&[0, 0, 0, 500], 1), None, "two stalls are no queue");
    }

    #[test]
    fn the_ceiling_counts_datagrams_that_have_passed_the_uplink_without_an_ack() {
        let mut uplink = Uplink::default();
        for now in [0, 50_000, 100_000].map(Instant::from_micros) {
            uplink.on_sent(now, 4_000);
            let acknowledged = uplink.on_sent(now, 1_000);
            uplink.watch_queue(now, acknowledged, 2 * QUEUE_MIN, 20_000);
        }
        assert_eq!(uplink.ceiling(), Some(100_000));
    }

    #[test]
    fn a_prompt_ack_from_beyond_a_line_shows_that_only_the_neighbour_is_late() {
        let ceilings = [QUEUE_MIN, 2 * QUEUE_MIN].map(|beyond_line| {
            let mut uplink = Uplink::default();
            for ms in [0, 60, 120] {
                uplink.watch_queue(Instant::from_micros(ms * 1_000), burst(0), 2 * QUEUE_MIN, 7);
                uplink.rule_out_queue(beyond_line);
            }
            uplink.ceiling()
        });
        assert_eq!(ceilings, [None, Some(7)]);
    }

    #[test]
    fn a_link_that_has_become_narrow_shows_within_two_generations() {
        let mut uplink = Uplink::default();
        uplink.on_ack(Instant::ZERO, burst(5_000), Duration::ZERO);
        for second in 1..=10 {
            assert!(uplink.capacity() > 100_000, "after {second} s");
            uplink.on_ack(
                Instant::from_micros(second * 1_000_000),
                burst(5_000),
                Duration::from_millis(50),
            );
        }
        assert_eq!(uplink.capacity(), 100_000);
    }
}
