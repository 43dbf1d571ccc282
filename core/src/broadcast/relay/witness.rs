//! Lets a member that was away count its losses, even if their origin has never listed that member or has gone since.
//!
//! Heartbeats cover only the time in which a running origin lists the member. Suppose that B is paused for a minute, in
//! which A joins, broadcasts and leaves. C has received those broadcasts, and acts as their *witness*:
//!
//! 1. C keeps offering the last serial of A's feed, although its copies have expired. B thus learns of its gap.
//! 2. B cannot tell whether that gap is older than its own membership, so it asks C when the feed began.
//! 3. C answers with A's name, and with the age of the first broadcast. B was a member by then, and reports the gap.
//!
//! If A is still running, it answers that question itself.

use alloc::vec::Vec;
use core::time::Duration;

use super::RelayRoute;
use super::feeds::{FORGOTTEN_AFTER, Feed};
use crate::context::Context;
use crate::identity::NodeName;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::time::Instant;
use crate::wire::relay::{FeedStart, Offer, Position, RelayControl};

/// Maximum age of the broadcasts of which a witness tells. It covers an absence of five minutes and the recovery, and keeps
/// two clusters that merge from counting each other's whole past as lost.
const WITNESSED_FOR: Duration = Duration::from_secs(360);

/// Interval at which the feeds without a running origin are listed anew.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum number of such feeds in one list of offers. The feeds take turns.
const OFFERS_MAX: usize = 4;

/// The period in which this node has sent or received the broadcasts of a feed.
#[derive(Clone, Copy, Debug)]
pub(super) struct ActivePeriod {
    first_serial: u32,
    first_at: Instant,
    last_at: Instant,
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

/// The feeds that this node offers in place of their origins.
#[derive(Debug, Default)]
pub(super) struct Witness {
    offers: Vec<Offer>,
    next_index: usize,
    sweep_at: Instant,
}

impl Witness {
    pub(super) const fn has_offers(&self) -> bool {
        !self.offers.is_empty()
    }

    /// Returns up to `max` offers. The next call continues with the following ones.
    pub(super) fn next_offers(&mut self, max: usize) -> impl Iterator<Item = Offer> {
        let first = self.next_index.checked_rem(self.offers.len()).unwrap_or(0);
        let count = max.min(OFFERS_MAX).min(self.offers.len());
        self.next_index = first + count;
        self.offers.iter().cycle().skip(first).take(count).copied()
    }
}

impl RelayRoute {
    /// Lists the recent feeds that neither the archive nor their origin may offer any more. Call this at each gossip tick.
    pub(super) fn sweep_witnessed(&mut self, cx: &Context, table: &Table) {
        if cx.now < self.witness.sweep_at {
            return;
        }
        self.witness.sweep_at = cx.now + SWEEP_INTERVAL;
        let to_offer = |(feed, state): (u64, &Feed)| {
            let age = cx.now.saturating_since(state.period?.last_at);
            let is_due = (cx.params.payloads_found_for()..WITNESSED_FOR).contains(&age);
            (is_due && state.arrived_end > 0 && state.may_be_orphaned(table))
                .then(|| Offer::witnessed(feed, state.arrived_end, age))
        };
        self.witness.offers = self.feeds.iter().filter_map(to_offer).collect();
    }

    /// Returns whether this node had already met another member this long ago.
    pub(super) fn was_member(&self, now: Instant, ago: Duration) -> bool {
        self.member_since.is_some_and(|at| at + ago <= now)
    }

    /// Tells a member when a feed began, if that was recently.
    pub(super) fn send_feed_start(&mut self, now: Instant, table: &Table, to: MemberId, feed: u64) {
        let known = if feed == self.backlog.feed() {
            self.own_period.zip(self.me.and_then(|me| table.name_of(me)))
        } else {
            self.feeds.get(feed).and_then(|state| state.period.zip(state.origin.clone()))
        };
        let Some((period, origin)) = known else { return };
        let age = now.saturating_since(period.first_at);
        // A broadcast from before the start of our clock has no usable time.
        if age < WITNESSED_FOR && period.first_at > Instant::ZERO {
            let start = FeedStart {
                position: Position { feed, serial: period.first_serial },
                age_ms: u32::try_from(age.as_millis()).unwrap_or(u32::MAX),
                origin: origin.as_bytes(),
            };
            self.send_control(table, to, RelayControl::FeedStart(start));
        }
    }

    pub(super) fn on_feed_start(&mut self, now: Instant, start: FeedStart<'_>) {
        if self.was_member(now, Duration::from_millis(start.age_ms.into()))
            && let Ok(origin) = NodeName::new(start.origin)
        {
            self.feeds.count_losses_from(start.position, origin);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn witnessed_feeds_take_turns_in_short_lists() {
        let offers = (0..6).map(|feed| Offer::witnessed(feed, 1, WITNESSED_FOR)).collect();
        let mut witness = Witness { offers, ..Witness::default() };
        let lists = [9, 3].map(|max| Vec::from_iter(witness.next_offers(max).map(|it| it.feed)));
        assert_eq!(lists, [&[0, 1, 2, 3][..], &[4, 5, 0]]);
    }
}
