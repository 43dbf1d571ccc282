//! The schedule of the exchanges that repair differences between member tables
//! (`docs/reference/protocol.md#differences`).
//!
//! Gossip brings a node about 200 membership updates per second, whatever the size of the cluster. That is too slow
//! when thousands of members start or return at once. An *exchange* over a stream carries any number of updates. After
//! an exchange that brought many changes, a node therefore starts another one at each of its next gossip ticks. The
//! number of members that each node knows then doubles in every round. Otherwise the node backs off exponentially.

use core::time::Duration;

use super::member::MemberId;
use crate::time::Instant;
use crate::wire::difference::TableDigest;

/// Minimum number of changes for which a merged member list counts as *bulk*. Gossip would need more than one tick to
/// forward that many changes once.
pub(crate) const BULK_MIN: usize = 32;

/// Number of exchanges without a pause after a bulk of changes.
const FAST_ROUNDS: u8 = 4;

/// Maximum pause between exchanges, in probe intervals. The backoff is needed because tables can differ permanently,
/// for example if they are full or if members refuse different newcomers.
const PAUSE_MAX: u32 = 16;

/// Longest pause in probe intervals after an exchange that changed the table.
const PAUSE_AFTER_CHANGE_MAX: u32 = 4;

/// A member whose table is known to differ from ours, and with which we therefore start the next exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Partner {
    pub(crate) member: MemberId,
    /// Digest of the member's table, if we received the digest with an ack.
    pub(crate) digest: Option<TableDigest>,
}

/// The partner and the time of the next exchange.
///
/// A peer can become the partner by reporting a difference. Only a real change of our table shortens the pause.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropy {
    pub(crate) partner: Option<Partner>,
    /// Number of exchanges that may still start without a pause. If there is no partner, they go to random members.
    fast_rounds: u8,
    /// Present pause in probe intervals.
    pause: u32,
    paused_until: Option<Instant>,
}

impl AntiEntropy {
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        (self.partner.is_some() || self.fast_rounds > 0)
            && self.paused_until.is_none_or(|until| until <= now)
    }

    /// Records the start of an exchange, and backs off as if it will fail. An answer with changes shortens the pause.
    pub(crate) fn on_started(&mut self, now: Instant, probe_interval: Duration) {
        let was_idle = self.paused_until.is_none_or(|at| at + probe_interval * PAUSE_MAX < now);
        let is_first = was_idle || self.fast_rounds > 0;
        self.pause = if is_first { 1 } else { (2 * self.pause).clamp(1, PAUSE_MAX) };
        self.fast_rounds = self.fast_rounds.saturating_sub(1);
        self.paused_until = Some(now + probe_interval * self.pause);
    }

    /// Records the number of changes that a peer's list has caused.
    pub(crate) fn on_merged(&mut self, now: Instant, changes: usize, probe_interval: Duration) {
        if changes >= BULK_MIN {
            self.fast_rounds = FAST_ROUNDS;
        }
        if self.fast_rounds > 0 {
            self.paused_until = None;
        } else if changes > 0 {
            self.pause = self.pause.min(PAUSE_AFTER_CHANGE_MAX);
            let latest = now + probe_interval * self.pause;
            self.paused_until = self.paused_until.map(|until| until.min(latest));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::table::Table;
    use alloc::vec::Vec;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the ticks (of 200 ms) at which exchanges begin, if the tables always differ.
    fn ticks_of_exchanges(changes: &[usize]) -> Vec<u32> {
        let member = Table::sample(1).0.find(b"0").unwrap();
        let partner = Some(Partner { member, digest: None });
        let mut schedule = AntiEntropy { partner, ..AntiEntropy::default() };
        let (mut tick, at) = (0, |tick: u32| Instant::ZERO + SECOND / 5 * tick);
        let exchange = |&changes: &usize| {
            tick = (tick + 1..).find(|&tick| schedule.is_due(at(tick))).unwrap();
            schedule.on_started(at(tick), SECOND);
            schedule.on_merged(at(tick), changes, SECOND);
            tick
        };
        changes.iter().map(exchange).collect()
    }

    #[test]
    fn pauses_grow_unless_exchanges_bring_much() {
        assert_eq!(ticks_of_exchanges(&[0; 7]), [1, 6, 16, 36, 76, 156, 236]);
        assert_eq!(ticks_of_exchanges(&[1; 6]), [1, 6, 16, 36, 56, 76]);
        assert_eq!(ticks_of_exchanges(&[0, BULK_MIN, 0, 0, 0, 0, 0]), [1, 6, 7, 8, 9, 10, 15]);
    }
}
