//! Schedule of the exchanges that repair differences between member tables (`docs/reference/protocol.md#differences`).
//!
//! Gossip carries some 200 statements a second to a node, whatever the size of the cluster. When thousands start or
//! return at once, that is too few. An exchange carries any number, so after a large one a node goes on at each gossip
//! tick, and knowledge doubles from round to round.

use core::time::Duration;

use super::member::MemberId;
use crate::time::Instant;
use crate::wire::difference::TableDigest;

/// Number of changes from which a list counts as bulk: gossip would need more than a tick to pass them on once.
pub(crate) const BULK_MIN: usize = 32;

/// Number of exchanges without a pause after a bulk of changes.
const FAST_ROUNDS: u8 = 4;

/// Longest pause in probe intervals. Tables can differ for good: if members refuse different newcomers, or are full.
const PAUSE_MAX: u32 = 16;

/// Longest pause in probe intervals after an exchange that changed the table.
const PAUSE_AFTER_CHANGE_MAX: u32 = 4;

/// A member whose table is known to differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Partner {
    pub(crate) member: MemberId,
    /// Digest of its table, if an ack brought that.
    pub(crate) digest: Option<TableDigest>,
}

/// Partner and time of the next exchange. Peers can propose a partner, but only changes of the table shorten the pause.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropy {
    pub(crate) partner: Option<Partner>,
    /// Remaining exchanges without a pause; with random members if there is no partner.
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

    /// Records the start of an exchange. The pause is that for a failure, until an answer shortens it.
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

    /// Ticks of 200 ms at which exchanges begin, if tables always differ and exchanges bring these changes.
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
