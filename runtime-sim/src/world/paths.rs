//! Properties of ordinary network paths: a path MTU, jitter that keeps the order, and bursts of loss.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;

use rumormill::Instant;

use super::{Ends, HEADERS_LEN, Watch, World};
use crate::chance::Chance;
use crate::process::{App, ProcessId};

/// Bytes of UDP and IPv6 headers around a datagram.
const IPV6_HEADERS_LEN: u64 = 48;

/// The settings of this module and their state. A world that uses none of them draws no random numbers for them.
#[derive(Debug, Default)]
pub(super) struct Paths {
    mtus: BTreeMap<ProcessId, usize>,
    bursts: BTreeMap<ProcessId, LossBursts>,
    jitter: Duration,
    /// For each link, the time until which the jitter holds the latest datagram.
    held_until: BTreeMap<Ends, Instant>,
}

/// An interface that alternates between losing nothing and losing everything.
#[derive(Debug)]
struct LossBursts {
    length: Duration,
    gap: Duration,
    /// The current or the next burst.
    burst: Range<Instant>,
}

impl LossBursts {
    /// Returns the time until the current burst ends, or zero between two bursts.
    fn time_left(&mut self, now: Instant, rng: &mut Chance) -> Duration {
        while self.burst.end <= now {
            let start = self.burst.end + rng.below_duration(self.gap.saturating_mul(2));
            let length = rng.below_duration(self.length.saturating_mul(2));
            self.burst = start..start + length.max(Duration::from_micros(1));
        }
        if self.burst.start <= now { self.burst.end.saturating_since(now) } else { Duration::ZERO }
    }
}

impl<A: App, W: Watch> World<A, W> {
    /// Sets the MTU of all paths from and to a process, like a tunnel that drops fragments; `None` removes the limit.
    ///
    /// The MTU includes the headers of IP and UDP, so an MTU of 1280 lets datagrams of 1252 bytes pass over IPv4, and
    /// of 1232 bytes over IPv6. Longer datagrams are lost silently. Streams are not affected, because TCP adapts the
    /// size of its segments.
    pub fn set_mtu(&mut self, id: ProcessId, mtu: Option<usize>) {
        match mtu {
            Some(mtu) => self.paths.mtus.insert(id, mtu),
            None => self.paths.mtus.remove(&id),
        };
    }

    pub(super) fn exceeds_mtu(&self, from: ProcessId, to: ProcessId, len: usize) -> bool {
        let headers = if self.addr(to).is_ipv6() { IPV6_HEADERS_LEN } else { HEADERS_LEN };
        let mut mtus = [from, to].into_iter().filter_map(|id| self.paths.mtus.get(&id));
        mtus.any(|&mtu| len as u64 + headers > mtu as u64)
    }

    /// Delays all traffic by a random time below `jitter`, without reordering the datagrams between two processes.
    ///
    /// A datagram waits for the datagrams before it, as on Wi-Fi, so datagrams arrive in clumps. In contrast,
    /// [`Network::jitter`](crate::Network::jitter) delays each datagram independently.
    pub const fn set_ordered_jitter(&mut self, jitter: Duration) {
        self.paths.jitter = jitter;
    }

    pub(super) fn draw_jitter(&mut self) -> Duration {
        self.fault_rng.below_duration(self.paths.jitter)
    }

    /// Returns the time until which the ordered jitter holds a datagram that leaves its sender at `sent_at`.
    pub(super) fn hold_in_order(&mut self, link: Ends, sent_at: Instant) -> Instant {
        let previous = self.paths.held_until.get(&link).copied().unwrap_or(sent_at);
        let until = previous.max(sent_at + self.draw_jitter());
        if until > sent_at {
            self.paths.held_until.insert(link, until);
        }
        until
    }

    /// Makes a process lose all packets in both directions now and then. A `length` of zero ends the fault.
    ///
    /// On average, a burst lasts for `length`, and the next burst begins `gap` later. Both times are uniformly random,
    /// up to twice their mean. Streams retransmit what a burst has lost, after timeouts that double.
    pub fn set_loss_bursts(&mut self, id: ProcessId, length: Duration, gap: Duration) {
        if length.is_zero() {
            self.paths.bursts.remove(&id);
        } else {
            self.paths.bursts.insert(id, LossBursts { length, gap, burst: self.now..self.now });
        }
    }

    /// Returns the time until the current bursts of loss at both ends of a link are over.
    pub(super) fn burst_left(&mut self, from: ProcessId, to: ProcessId) -> Duration {
        let [sender, receiver] = [from, to].map(|id| {
            let bursts = self.paths.bursts.get_mut(&id);
            bursts.map_or(Duration::ZERO, |it| it.time_left(self.now, &mut self.fault_rng))
        });
        sender.max(receiver)
    }
}
