//! The start times of some broadcasts of a feed, by which a witness dates that feed for a member that was away.

use alloc::vec::Vec;
use core::time::Duration;

use crate::time::Instant;

/// Time after which the feed of a departed origin is forgotten. Losses during a longer partition are not reported.
pub(super) const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// Maximum number of marks in one feed. A member whose mark was evicted counts from a later one.
const MARKS_MAX: usize = 8;

/// The serials and start times of the first broadcasts of a feed after the latest new members, oldest first.
#[derive(Debug, Default)]
pub(super) struct Marks(pub(super) Vec<(u32, Instant)>);

impl Marks {
    /// Records a broadcast that was started at the time `at`, if it is the first since `newcomer_at`.
    pub(super) fn note(&mut self, serial: u32, at: Instant, newcomer_at: Instant) {
        if at < newcomer_at {
            return;
        }
        if let Some(last) = self.0.last_mut().filter(|(_, marked_at)| *marked_at >= newcomer_at) {
            *last = (serial, at).min(*last);
            return;
        }
        if self.0.len() == MARKS_MAX {
            self.0.remove(0);
        }
        self.0.push((serial, at));
    }
}

/// The period in which this node has sent or received the broadcasts of a feed.
#[derive(Clone, Copy, Debug)]
pub(super) struct ActivePeriod {
    pub(super) first_serial: u32,
    pub(super) first_at: Instant,
    pub(super) last_at: Instant,
}

impl ActivePeriod {
    /// Extends a period by a broadcast that was started at the time `at`.
    pub(super) fn extend(period: &mut Option<Self>, serial: u32, at: Instant) {
        // Nobody offers a feed that has been idle for this long, so to later members the feed begins anew.
        period.take_if(|period| period.last_at + FORGOTTEN_AFTER <= at);
        let period = period.get_or_insert(Self { first_serial: serial, first_at: at, last_at: at });
        period.first_serial = period.first_serial.min(serial);
        period.first_at = period.first_at.min(at);
        period.last_at = period.last_at.max(at);
    }
}
