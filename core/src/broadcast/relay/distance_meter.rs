//! This node's round-trip time to one *landmark*, which is a member that others ping in order to locate themselves.

use alloc::vec::Vec;
use core::time::Duration;

use crate::membership::member::MemberId;
use crate::time::Instant;

/// Timeout of a ping to a landmark.
///
/// A new landmark gets `PINGS_MAX` pings. The shortest round-trip time is used, because a single ping may have waited in
/// a queue. A landmark that answers none of the pings is treated as unreachable.
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const PINGS_MAX: u8 = 3;

/// Maximum number of first pings that one call of [`poll_first_pings`] sends.
const PINGS_PER_TICK: usize = 4;

/// The measured round trips to one landmark, and the schedule of its first pings.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DistanceMeter {
    shortest: Option<Duration>,
    /// The latest round trips, newest first.
    latest: [Option<Duration>; PINGS_MAX as usize],
    /// Number of first pings that have been sent, up to `PINGS_MAX`.
    pings: u8,
    ping_expires_at: Instant,
}

impl DistanceMeter {
    /// Records a round-trip time. Returns whether that time is the shortest so far.
    pub(super) fn measure(&mut self, rtt: Duration) -> bool {
        self.latest.rotate_right(1);
        self.latest[0] = Some(rtt);
        let is_shortest = self.shortest.is_none_or(|known| rtt < known);
        if is_shortest {
            self.shortest = Some(rtt);
        }
        is_shortest
    }

    /// The shortest of all measured round trips.
    pub(super) const fn shortest(&self) -> Option<Duration> {
        self.shortest
    }

    /// The shortest of the latest round trips. Unlike [`shortest`](Self::shortest), it follows a route that has become longer.
    pub(super) fn recent(&self) -> Option<Duration> {
        self.latest.iter().flatten().min().copied()
    }

    /// Returns whether the landmark has not answered yet, but may still answer one of its first pings.
    pub(super) fn is_pending(&self, now: Instant) -> bool {
        self.shortest.is_none() && (self.pings < PINGS_MAX || now < self.ping_expires_at)
    }
}

/// Returns the new landmarks whose next ping is due. The caller must ping them now.
pub(super) fn poll_first_pings<'a>(
    now: Instant,
    meters: impl Iterator<Item = (MemberId, &'a mut DistanceMeter)>,
) -> Vec<MemberId> {
    let due = meters.filter(|(_, meter)| meter.pings < PINGS_MAX && now >= meter.ping_expires_at);
    let mut targets = Vec::new();
    for (member, meter) in due.take(PINGS_PER_TICK) {
        (meter.pings, meter.ping_expires_at) = (meter.pings + 1, now + PING_TIMEOUT);
        targets.push(member);
    }
    targets
}
