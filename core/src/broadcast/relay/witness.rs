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
//!
//! A's feed may also be older than B, if B was paused right after its join. C therefore *marks* the first broadcast after
//! each new member, and tells the ages of those too. B counts from the first one that is younger than its membership.

use alloc::vec::Vec;
use core::time::Duration;

use super::RelayRoute;
use super::feeds::Feed;
use crate::context::Context;
use crate::identity::NodeName;
use crate::membership::member::{MemberId, MemberState};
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

/// Returns whether this node has ever seen a sign of an outage. Otherwise an unknown feed comes from a cluster that has merged
/// with ours, and whose broadcasts were not meant for us.
pub(super) const fn may_have_been_away(cx: &Context) -> bool {
    cx.stats.pauses > 0 || cx.stats.probes_failed > 0 || cx.stats.refutations > 0
}

/// The feeds that this node offers in place of their origins.
#[derive(Debug, Default)]
pub(super) struct Witness {
    offers: Vec<Offer>,
    next_index: usize,
    sweep_at: Instant,
    /// The latest time at which a member has appeared or returned.
    pub(super) newcomer_at: Instant,
}

impl Witness {
    pub(super) fn note_members(&mut self, table: &Table) {
        let alive = table.iter().filter(|(_, record)| record.state == MemberState::Alive);
        self.newcomer_at = alive.map(|(_, record)| record.since).fold(self.newcomer_at, Ord::max);
    }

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

    /// Tells a member when a feed began, if that was recently. A member that the origin may never tell what it is owed also
    /// gets the marks.
    pub(super) fn send_feed_start(
        &mut self,
        now: Instant,
        table: &Table,
        to: MemberId,
        feed: u64,
        has_heartbeat: bool,
    ) {
        let known = if let Some(class) = self.own.find(feed) {
            self.own[class].period.zip(self.me.and_then(|me| table.name_of(me)))
        } else {
            self.feeds.get(feed).and_then(|state| state.period.zip(state.origin.clone()))
        };
        let Some((period, origin)) = known else { return };
        let mut starts = alloc::vec![(period.first_serial, period.first_at)];
        if let Some(state) =
            self.feeds.get(feed).filter(|it| !has_heartbeat && it.may_be_orphaned(table))
        {
            starts
                .extend(state.marks.0.iter().filter(|&&(serial, _)| serial > period.first_serial));
        }
        // A broadcast from before the start of our clock has no usable time.
        starts.retain(|&(_, at)| now < at + WITNESSED_FOR && at > Instant::ZERO);
        for (serial, at) in starts {
            let age = now.saturating_since(at);
            let start = FeedStart {
                position: Position { feed, serial },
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
    use super::super::feed_times::Marks;
    use super::*;

    #[test]
    fn a_feed_keeps_one_mark_for_each_of_the_latest_newcomers() {
        let time = |seconds: u32| Instant::ZERO + Duration::from_secs(seconds.into());
        let mut marks = Marks::default();
        for serial in 0..100 {
            marks.note(serial, time(serial), time(serial / 10 * 10));
        }
        assert!(marks.0.iter().map(|&(serial, _)| serial).eq((20..100).step_by(10)));
    }

    #[test]
    fn witnessed_feeds_take_turns_in_short_lists() {
        let offers = (0..6).map(|feed| Offer::witnessed(feed, 1, WITNESSED_FOR)).collect();
        let mut witness = Witness { offers, ..Witness::default() };
        let lists = [9, 3].map(|max| Vec::from_iter(witness.next_offers(max).map(|it| it.feed)));
        assert_eq!(lists, [&[0, 1, 2, 3][..], &[4, 5, 0]]);
    }
}
