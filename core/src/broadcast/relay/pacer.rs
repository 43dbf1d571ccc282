//! Delay-based congestion control for the relay route.
//!
//! All datagrams leave through the same uplink, so the pacer keeps one sending rate for all peers. Its congestion
//! signal is the *excess*: a measured round-trip time minus the shortest round-trip time to the same peer.
//!
//! A single slow peer causes an excess only in its own acks. A queue at our uplink causes an excess in all acks. In
//! that case the pacer *cuts* the rate to below the measured delivery rate, so that the queue drains. TCP fills queues
//! on purpose, so the pacer yields to TCP, as LEDBAT does (RFC 6817).
//!
//! There is no slow start, because on an intercontinental path it would take longer than most transfers. The first
//! burst may therefore overload a narrow link.

use core::time::Duration;

use super::uplink::{PeakDelivery, Uplink};
use crate::time::Instant;

/// The rate of a node that has seen no congestion, in bytes per second: a little above 100 Mbit/s.
const RATE_INITIAL: u64 = 16_000_000;

/// Minimum rate in bytes per second. It keeps broadcasts moving when a competing flow never yields.
const RATE_MIN: u64 = 16_000;
const RATE_MAX: u64 = 4_000_000_000;

/// Time by which sending may run ahead of the rate. Bursts are needed because timers have at best millisecond
/// resolution.
const BURST: Duration = Duration::from_millis(4);

/// Excess from which an ack indicates a queue.
const EXCESS_TARGET: Duration = Duration::from_millis(20);

/// Excess at which a cut also halves the rate. With only the usual cut of one eighth, a queue of one second would take
/// eight seconds to drain.
const EXCESS_DEEP: Duration = Duration::from_millis(250);

/// Excess from which the rate stops growing.
///
/// Flows share a link in proportion to their queued bytes, and Linux queues only a few packets per TCP connection. If
/// the rate grew until the excess reached `EXCESS_TARGET`, this node would starve TCP.
const EXCESS_TOLERATED: Duration = Duration::from_millis(12);

/// Time for which all acks must indicate a queue before the rate is cut. At least `STANDING_ACKS` acks are needed too.
/// The queue from a single burst drains sooner than this.
const STANDING_FOR: Duration = Duration::from_millis(60);
const STANDING_ACKS: u32 = 4;

/// Minimum bytes in flight for a cut. With fewer bytes, this node cannot have caused the queue. Light traffic therefore
/// keeps its rate when a busy host delays all acks.
const IN_FLIGHT_SIGNIFICANT: usize = 4_096;

/// Divisor that raises the minimum bytes in flight for a cut on a fast uplink. The peak delivery is counted per 100 ms,
/// so an eighth of it is the amount that the uplink sends in about 12 ms.
const PEAK_SHARE: usize = 8;

/// Number of acks over which losses are counted.
///
/// A loss rate of a quarter or more indicates congestion. A lower loss rate is typical of an unreliable link, where
/// slowing down would not help.
const LOSS_WINDOW: u32 = 32;

/// Time after a cut during which the rate grows slowly.
///
/// Without further cuts, the rate also doubles at this interval, up to the initial rate. An idle node thus recovers
/// from past congestion.
const CAUTION_FOR: Duration = Duration::from_secs(2);

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// A snapshot of the pacer at the time of a transmission. When the ack arrives, the snapshot yields the delivery rate.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SendState {
    delivered: u64,
    /// Bytes sent in the current burst, up to and including this transmission.
    burst: usize,
    burst_age: Duration,
    in_flight: usize,
}

/// An unbroken series of acks whose excess reached `EXCESS_TARGET`.
#[derive(Clone, Copy, Debug)]
struct StandingQueue {
    since: Instant,
    acks: u32,
    /// The highest delivery rate that the acks showed.
    rate: u64,
}

/// Counters of the acks and losses in the current window of `LOSS_WINDOW` acks.
#[derive(Clone, Copy, Debug, Default)]
struct LossWindow {
    acks: u32,
    losses: u32,
    /// The highest delivery rate that the acks showed.
    rate: u64,
}

/// The sending rate, and the measurements that adjust it.
#[derive(Debug)]
pub(super) struct Pacer {
    rate: u64,
    /// Time at which all datagrams sent so far would have left at the current rate. The unit is nanoseconds, because a
    /// short datagram takes less than a microsecond on a fast link.
    busy_until: u128,
    delivered: u64,
    in_flight: usize,
    burst: (Instant, usize),
    standing: Option<StandingQueue>,
    losses: LossWindow,
    uplink: Uplink,
    peak: PeakDelivery,
    cut_at: Option<Instant>,
    relaxed_at: Instant,
}

impl Pacer {
    pub(super) fn new() -> Self {
        Self {
            rate: RATE_INITIAL,
            busy_until: 0,
            delivered: 0,
            in_flight: 0,
            burst: (Instant::ZERO, 0),
            standing: None,
            losses: LossWindow::default(),
            uplink: Uplink::default(),
            peak: PeakDelivery::default(),
            cut_at: None,
            relaxed_at: Instant::ZERO,
        }
    }

    /// The rate in bytes per second.
    pub(super) const fn rate(&self) -> u64 {
        self.rate
    }

    /// Returns the bytes that may be sent in a span of time.
    pub(super) fn bytes_in(&self, time: Duration) -> usize {
        bytes_at(self.rate, time)
    }

    /// Returns the bytes that can be sent in `time`, at the lower of the rate and the estimated uplink capacity.
    pub(super) fn capacity_in(&self, time: Duration) -> usize {
        bytes_at(self.uplink.capacity().map_or(self.rate, |capacity| capacity.min(self.rate)), time)
    }

    /// Returns whether the uplink is known to carry fewer than `bytes` in a span of time.
    pub(super) fn is_narrower_than(&self, bytes: usize, time: Duration) -> bool {
        self.uplink.capacity().is_some_and(|capacity| bytes_at(capacity, time) < bytes)
    }

    /// Returns whether the rate was cut within the given time.
    pub(super) fn was_cut_within(&self, now: Instant, time: Duration) -> bool {
        self.cut_at.is_some_and(|at| now < at + time)
    }

    /// The earliest time for the next datagram.
    pub(super) fn ready_at(&self) -> Instant {
        Instant::from_micros(u64::try_from(self.busy_until / 1_000).unwrap_or(u64::MAX))
            .before(BURST)
    }

    /// Records the transmission of `len` bytes, which are in flight until [`on_settled`](Self::on_settled).
    pub(super) fn on_send(&mut self, now: Instant, len: usize) -> SendState {
        let takes = len as u64 * NANOS_PER_SECOND / self.rate;
        self.busy_until =
            self.busy_until.max(u128::from(now.as_micros()) * 1_000) + u128::from(takes);
        let is_same_burst = now < self.burst.0 + BURST;
        self.burst = if is_same_burst { (self.burst.0, self.burst.1 + len) } else { (now, len) };
        self.in_flight += len;
        SendState {
            delivered: self.delivered,
            burst: self.burst.1,
            burst_age: now.saturating_since(self.burst.0),
            in_flight: self.in_flight,
        }
    }

    /// Records that `len` bytes are no longer in flight, because they were acknowledged or timed out.
    pub(super) fn on_settled(&mut self, len: usize, delivered_at: Option<Instant>) {
        self.in_flight -= len;
        if let Some(now) = delivered_at {
            self.peak.on_delivered(now, len);
            self.delivered += len as u64;
        }
    }

    /// Adjusts the rate after an ack.
    ///
    /// `follows_loss` is true if the ack is for a retransmission. Only such an ack proves that a datagram was lost,
    /// because a timeout alone may also mean that the peer is dead.
    pub(super) fn on_ack(
        &mut self,
        now: Instant,
        sent: SendState,
        rtt: Duration,
        excess: Duration,
        follows_loss: bool,
    ) {
        let delivery_rate = rate_of(self.delivered - sent.delivered, rtt);
        self.uplink.on_ack(now, sent.burst, sent.burst_age + excess);
        self.count_loss(now, follows_loss, delivery_rate);
        let significant = IN_FLIGHT_SIGNIFICANT.max(self.peak.bytes() / PEAK_SHARE);
        if excess < EXCESS_TOLERATED || sent.in_flight < significant / 2 {
            let is_clear = excess < EXCESS_TARGET / 4 && !self.was_cut_within(now, CAUTION_FOR);
            let target = if is_clear { delivery_rate * 2 } else { delivery_rate / 4 * 5 };
            // Acks that were delayed and arrive together overstate the delivery rate, so the growth per ack is limited.
            let step = if is_clear { self.rate / 4 } else { self.rate / 16 };
            self.rate = target.clamp(self.rate, self.rate + step).min(RATE_MAX);
        }
        if excess < EXCESS_TARGET {
            self.standing = None;
            return;
        }
        // On a long path, bytes per round trip understate the rate of a short burst. The time that the burst took to
        // drain gives a better estimate.
        let rate = delivery_rate.max(rate_of(sent.burst as u64, sent.burst_age + excess));
        let queue = self.standing.get_or_insert(StandingQueue { since: now, acks: 0, rate });
        (queue.acks, queue.rate) = (queue.acks.saturating_add(1), queue.rate.max(rate));
        let is_standing = queue.acks >= STANDING_ACKS && now >= queue.since + STANDING_FOR;
        if is_standing && sent.in_flight >= significant {
            let rate = if excess >= EXCESS_DEEP { queue.rate / 2 } else { queue.rate };
            self.cut(now, rate);
        }
    }

    fn count_loss(&mut self, now: Instant, follows_loss: bool, delivery_rate: u64) {
        let window = &mut self.losses;
        window.acks += 1;
        window.losses += u32::from(follows_loss);
        window.rate = window.rate.max(delivery_rate);
        if window.acks == LOSS_WINDOW {
            let window = core::mem::take(window);
            if window.losses >= LOSS_WINDOW / 4 && self.in_flight >= IN_FLIGHT_SIGNIFICANT {
                self.cut(now, window.rate);
            }
        }
    }

    fn cut(&mut self, now: Instant, delivery_rate: u64) {
        self.rate = (self.rate.min(delivery_rate) / 8 * 7).max(RATE_MIN);
        (self.standing, self.cut_at, self.relaxed_at) = (None, Some(now), now);
    }

    /// Lets the rate recover if it has not been cut recently. Call this at each gossip tick.
    pub(super) fn relax(&mut self, now: Instant) {
        self.uplink.expire(now);
        if self.rate < RATE_INITIAL && now >= self.relaxed_at + CAUTION_FOR {
            (self.rate, self.relaxed_at) = ((self.rate * 2).min(RATE_INITIAL), now);
        }
    }
}

fn bytes_at(rate: u64, time: Duration) -> usize {
    usize::try_from(u128::from(rate) * time.as_micros() / 1_000_000).unwrap_or(usize::MAX)
}

fn rate_of(bytes: u64, time: Duration) -> u64 {
    let rate = u128::from(bytes) * 1_000_000 / time.as_micros().max(1);
    u64::try_from(rate).unwrap_or(u64::MAX).min(RATE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::VecDeque;

    const LEN: usize = 1_000;
    const BASE: Duration = Duration::from_millis(10);

    /// Sends as fast as the pacer allows for ten seconds, through a link with an endless queue. Returns the bytes that
    /// the link carried and its longest queue, both in the last five seconds.
    fn saturate(link_rate: u64) -> (u64, Duration) {
        let (mut pacer, mut acks) = (Pacer::new(), VecDeque::new());
        let (mut free_at, mut carried, mut longest) = (Instant::ZERO, 0, Duration::ZERO);
        let takes = Duration::from_micros(LEN as u64 * 1_000_000 / link_rate);
        for now in (0..10_000).map(|ms| Instant::from_micros(ms * 1_000)) {
            let counts = now >= Instant::from_micros(5_000_000);
            while pacer.ready_at() <= now && acks.len() < 256 {
                free_at = free_at.max(now) + takes;
                acks.push_back((free_at + BASE, now, pacer.on_send(now, LEN)));
            }
            while let Some(&(_, sent_at, state)) = acks.front().filter(|(at, ..)| *at <= now) {
                acks.pop_front();
                let rtt = now.saturating_since(sent_at);
                pacer.on_settled(LEN, Some(now));
                pacer.on_ack(now, state, rtt, rtt - BASE, false);
                if counts {
                    (carried, longest) = (carried + LEN as u64, longest.max(rtt - BASE));
                }
            }
        }
        (carried, longest)
    }

    #[test]
    fn a_sender_fills_a_link_and_keeps_its_queue_short() {
        for link_rate in [250_000, 1_250_000, 5_000_000] {
            let (carried, longest) = saturate(link_rate);
            assert!(carried >= link_rate * 5 * 85 / 100, "{carried} bytes at {link_rate}");
            assert!(longest < 4 * EXCESS_TARGET, "{longest:?} at {link_rate}");
        }
    }

    #[test]
    fn light_traffic_keeps_its_rate_when_acks_are_late() {
        let mut pacer = Pacer::new();
        let late = Duration::from_millis(300);
        for now in (0..100).map(|second| Instant::from_micros(second * 1_000_000)) {
            let state = pacer.on_send(now, LEN);
            pacer.on_settled(LEN, Some(now + late));
            pacer.on_ack(now + late, state, late, late - BASE, true);
        }
        assert_eq!(pacer.rate(), RATE_INITIAL);
    }

    /// A busy host delays every ack by 40 ms, however little is sent, and its socket takes 128 datagrams.
    #[test]
    fn a_delay_that_no_queue_causes_does_not_starve_a_wide_link() {
        let (mut pacer, mut acks, mut carried) = (Pacer::new(), VecDeque::new(), 0);
        let late = Duration::from_millis(40);
        for now in (0..10_000).map(|ms| Instant::from_micros(ms * 1_000)) {
            while pacer.ready_at() <= now && acks.len() < 128 {
                acks.push_back((now + late, pacer.on_send(now, LEN)));
            }
            while let Some(&(_, state)) = acks.front().filter(|(at, _)| *at <= now) {
                acks.pop_front();
                pacer.on_settled(LEN, Some(now));
                pacer.on_ack(now, state, late, late, false);
                carried += LEN;
            }
        }
        assert!(carried > 5_000_000, "{carried} bytes in ten seconds");
    }

    #[test]
    fn a_cut_is_forgotten_in_time() {
        let mut pacer = Pacer::new();
        pacer.cut(Instant::ZERO, 0);
        pacer.relax(Instant::from_micros(1_999_999));
        assert_eq!(pacer.rate(), RATE_MIN);
        pacer.relax(Instant::from_micros(2_000_000));
        assert_eq!(pacer.rate(), 2 * RATE_MIN);
        (2..60).for_each(|step| pacer.relax(Instant::from_micros(step * 2_000_000)));
        assert_eq!(pacer.rate(), RATE_INITIAL);
    }
}
