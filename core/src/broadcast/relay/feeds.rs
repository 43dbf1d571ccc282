//! Detects the broadcasts that this node has missed on the relay route.
//!
//! A *feed* is the sequence of broadcasts from one boot of one origin. The origin numbers them with consecutive
//! *serials*. A *gap* is a range of serials that are known to exist but have not arrived completely.
//!
//! For example, if serial 7 arrives after serial 4, then 5 and 6 form a gap. `repair.rs` requests them. If they do not
//! arrive in time, this node gives up the gap and reports a loss to the application.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use crate::identity::NodeName;
use crate::membership::member::MemberId;
use crate::time::Instant;
use crate::wire::relay::Position;

/// Maximum number of tracked feeds. Broadcasts of other feeds are delivered and relayed, but not ordered or repaired.
const FEEDS_MAX: usize = 16_384;

/// Maximum total number of gaps. A gap beyond the limit is given up at once.
const GAPS_MAX: usize = 16_384;

/// Time without a new broadcast after which a feed is forgotten. Losses during a longer partition are not reported.
pub(super) const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// This node's knowledge of one feed.
#[derive(Debug)]
pub(super) struct Feed {
    /// The name of the origin, once a piece has arrived.
    pub(super) origin: Option<NodeName>,
    /// Whether the origin is an earlier boot of this node. Losses in such a feed are not reported.
    pub(super) is_own: bool,
    /// The serials that are known to exist. Each has arrived, has been given up, or lies in a gap.
    known: Range<u32>,
    /// The origin has finished sending all serials below this one. A missing lower serial is therefore lost, not late.
    pub(super) settled: u32,
    news_at: Instant,
    /// The member that most recently advertised broadcasts of this feed.
    pub(super) holder: Option<MemberId>,
    /// The earliest time at which this node may send the next request for this feed.
    pub(super) next_request_at: Instant,
    pub(super) unanswered: u8,
}

/// Consecutive serials that are missing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gap {
    pub(super) end: u32,
    /// Time at which the missing broadcasts were first known to exist.
    pub(super) since: Instant,
    /// Whether this node already knew the feed when these broadcasts were sent. If not, they may predate this node's
    /// join. They are then requested too, but their loss is not reported.
    is_owed: bool,
}

/// The number of broadcasts from one origin that this node has stopped waiting for.
#[derive(Debug)]
pub(super) struct Loss {
    pub(super) origin: Option<NodeName>,
    pub(super) count: u64,
}

/// All known feeds and their gaps. A gap is keyed by its feed and its first serial.
#[derive(Debug, Default)]
pub(super) struct Feeds {
    feeds: BTreeMap<u64, Feed>,
    gaps: BTreeMap<Position, Gap>,
    /// The number of broadcasts given up since the last report, by feed.
    losses: BTreeMap<u64, u64>,
}

impl Feeds {
    pub(super) fn get_mut(&mut self, feed: u64) -> Option<&mut Feed> {
        self.feeds.get_mut(&feed)
    }

    /// Iterates over the gaps that start at or after `position`, including those of later feeds.
    pub(super) fn gaps_from(&self, position: Position) -> impl Iterator<Item = (Position, Gap)> {
        self.gaps.range(position..).map(|(&position, &gap)| (position, gap))
    }

    /// Returns the first gap of a feed, or else of the next feed that has one.
    pub(super) fn first_gap_from(&self, feed: u64) -> Option<(Position, Gap)> {
        self.gaps_from(Position { feed, serial: 0 }).next()
    }

    /// Records that `serials` have existed in `feed` since the time `since`, and opens gaps for the unknown ones.
    ///
    /// Returns the feed's state, or `None` if the feed is new and the limit of feeds is reached.
    pub(super) fn note(
        &mut self,
        now: Instant,
        feed: u64,
        serials: Range<u32>,
        since: Instant,
    ) -> Option<&mut Feed> {
        let is_new = !self.feeds.contains_key(&feed);
        if is_new && self.feeds.len() >= FEEDS_MAX {
            return None;
        }
        let state = self.feeds.entry(feed).or_insert_with(|| Feed {
            origin: None,
            is_own: false,
            known: serials.end..serials.end,
            settled: 0,
            news_at: now,
            holder: None,
            next_request_at: now,
            unanswered: 0,
        });
        let (before, after) = (serials.start..state.known.start, state.known.end..serials.end);
        state.known = state.known.start.min(serials.start)..state.known.end.max(serials.end);
        if !after.is_empty() {
            state.news_at = now;
        }
        for (range, is_owed) in [(before, false), (after, true)] {
            self.add_gap(
                Position { feed, serial: range.start },
                Gap { end: range.end, since, is_owed },
            );
        }
        self.feeds.get_mut(&feed)
    }

    fn add_gap(&mut self, position: Position, gap: Gap) {
        if gap.end <= position.serial {
            return;
        }
        if self.gaps.len() < GAPS_MAX {
            self.gaps.insert(position, gap);
        } else {
            self.count_loss(position, gap);
        }
    }

    fn gap_around(&self, position: Position) -> Option<(Position, Gap)> {
        let (&start, &gap) = self.gaps.range(..=position).next_back()?;
        (start.feed == position.feed && position.serial < gap.end).then_some((start, gap))
    }

    /// Records that a broadcast has arrived completely.
    pub(super) fn on_complete(&mut self, now: Instant, position: Position) {
        if let Some(feed) =
            self.feeds.get_mut(&position.feed).filter(|feed| feed.known.end == position.serial)
        {
            (feed.known.end, feed.news_at) = (position.serial + 1, now);
        } else if let Some((start, gap)) = self.gap_around(position) {
            self.gaps.remove(&start);
            self.add_gap(start, Gap { end: position.serial, ..gap });
            self.add_gap(Position { serial: position.serial + 1, ..position }, gap);
        }
    }

    /// Returns the first serial of a feed that is missing and may still be in flight.
    pub(super) fn first_awaited(&self, feed: u64) -> Option<u32> {
        let settled = Position { feed, serial: self.feeds.get(&feed)?.settled };
        if self.gap_around(settled).is_some() {
            return Some(settled.serial);
        }
        let (next, _) = self.gaps_from(settled).next()?;
        (next.feed == feed).then_some(next.serial)
    }

    /// Gives up the gaps that are older than `then`. Returns all losses since the last call.
    ///
    /// A gap is kept if `is_progressing` returns true for it, which means that pieces of it are still arriving.
    pub(super) fn give_up(
        &mut self,
        then: Instant,
        is_progressing: impl Fn(u64, Range<u32>) -> bool,
    ) -> Vec<Loss> {
        let is_hopeless = |&(start, gap): &(Position, Gap)| {
            gap.since < then && !is_progressing(start.feed, start.serial..gap.end)
        };
        let hopeless: Vec<_> =
            self.gaps_from(Position { feed: 0, serial: 0 }).filter(is_hopeless).collect();
        for (start, gap) in hopeless {
            self.gaps.remove(&start);
            self.count_loss(start, gap);
        }
        let origin_of = |feed| self.feeds.get(&feed).and_then(|feed| feed.origin.clone());
        let losses = core::mem::take(&mut self.losses).into_iter();
        losses.map(|(feed, count)| Loss { origin: origin_of(feed), count }).collect()
    }

    fn count_loss(&mut self, start: Position, gap: Gap) {
        if gap.is_owed && !self.feeds.get(&start.feed).is_some_and(|feed| feed.is_own) {
            *self.losses.entry(start.feed).or_default() += u64::from(gap.end - start.serial);
        }
    }

    /// Forgets each feed that has no gaps and has had no new broadcast for `FORGOTTEN_AFTER`.
    pub(super) fn expire(&mut self, now: Instant) {
        self.feeds.retain(|&feed, state| {
            let has_gaps = || {
                self.gaps
                    .range(Position { feed, serial: 0 }..)
                    .next()
                    .is_some_and(|(next, _)| next.feed == feed)
            };
            now < state.news_at + FORGOTTEN_AFTER || has_gaps()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::ZERO;

    fn gaps(feeds: &Feeds) -> Vec<Range<u32>> {
        feeds
            .gaps_from(Position { feed: 0, serial: 0 })
            .map(|(start, gap)| start.serial..gap.end)
            .collect()
    }

    #[test]
    fn arrivals_split_gaps_and_only_later_broadcasts_are_owed() {
        let mut feeds = Feeds::default();
        feeds.note(NOW, 1, 10..12, NOW);
        feeds.note(NOW, 1, 8..20, NOW);
        [8, 11, 15, 20, 15]
            .into_iter()
            .for_each(|serial| feeds.on_complete(NOW, Position { feed: 1, serial }));
        assert_eq!(gaps(&feeds), [9..10, 10..11, 12..15, 16..20]);
        assert!(feeds.give_up(NOW, |_, _| false).is_empty(), "the gaps are still young");

        let later = Instant::from_micros(1);
        let losses = feeds.give_up(later, |_, serials| serials.contains(&16));
        assert_eq!((losses.len(), losses[0].count, gaps(&feeds).len()), (1, 3, 1));
        feeds.note(later, 1, 8..21, later);
        assert_eq!(gaps(&feeds).len(), 1, "an offer does not revive what was given up");
    }

    #[test]
    fn nothing_below_the_settled_serial_is_awaited() {
        let mut feeds = Feeds::default();
        feeds.note(NOW, 1, 0..6, NOW);
        feeds.note(NOW, 2, 0..1, NOW);
        feeds.on_complete(NOW, Position { feed: 1, serial: 3 });
        let awaited = [0, 2, 3, 6].map(|settled| {
            feeds.get_mut(1).unwrap().settled = settled;
            feeds.first_awaited(1)
        });
        assert_eq!(awaited, [Some(0), Some(2), Some(4), None]);
    }

    #[test]
    fn feeds_and_gaps_are_bounded() {
        let mut feeds = Feeds::default();
        let kept =
            (0..=FEEDS_MAX as u64).filter(|&feed| feeds.note(NOW, feed, 0..1, NOW).is_some());
        assert_eq!(kept.count(), FEEDS_MAX);
        feeds.note(NOW, 0, 0..5, NOW);
        assert_eq!((gaps(&feeds).len(), feeds.give_up(NOW, |_, _| false)[0].count), (GAPS_MAX, 4));
    }
}
