//! A cache of recent broadcasts on the relay route, from which this node answers members that missed them.
//!
//! Broadcasts are stored by *position*, which consists of a *feed* (one boot of one origin) and a *serial* (the number
//! within that feed). An *offer* tells another member which range of a feed's serials this node has.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use super::bundle::Bundle;
use super::rumor_cost;
use crate::broadcast::rumor::Rumor;
use crate::time::Instant;
use crate::wire::relay::{Offer, Position};

/// Maximum number of times that a node relays a broadcast again after it has received all of it. The limit stops
/// replayed datagrams from triggering unlimited copies.
const REPEATS_MAX: usize = 8;

#[derive(Debug)]
struct ArchivedRumor {
    bundle: Bundle,
    /// Time at which the origin sent the last piece. The entry expires relative to this time. If it expired relative to
    /// its arrival, a series of joining members could keep the broadcast alive forever.
    started_at: Instant,
    /// Payload bytes that this node has relayed again since the broadcast was complete.
    repeated: usize,
}

/// Recent broadcasts by position, limited by total size and by age. Entries are evicted in the order of arrival.
#[derive(Debug, Default)]
pub(super) struct Archive {
    rumors: BTreeMap<Position, ArchivedRumor>,
    order: VecDeque<Position>,
    bytes: usize,
    /// Number of entries at the end of `order` that [`take_new`](Self::take_new) has not returned.
    new: usize,
    /// The feed at which the next list of offers starts. Feeds rotate, because they may not all fit one message.
    next_offered: u64,
}

impl Archive {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Returns whether `len` bytes of a kept broadcast may be relayed again, and counts them if so.
    pub(super) fn allow_repeat(&mut self, position: Position, len: usize) -> bool {
        self.rumors.get_mut(&self.find_start(position)).is_some_and(|archived| {
            // A repeated bundle may be longer than the entry of its first broadcast, if that broadcast has arrived singly.
            let whole = archived.bundle.head.payload.len().max(1);
            archived.repeated = archived.repeated.saturating_add(len.clamp(1, whole));
            archived.repeated <= REPEATS_MAX * whole
        })
    }

    /// Returns the position of the bundle that contains a broadcast, or else the broadcast's own position.
    fn find_start(&self, position: Position) -> Position {
        let before = self.rumors.range(Position { serial: 0, ..position }..=position).next_back();
        let around =
            before.filter(|(start, it)| position.serial - start.serial < it.bundle.count.into());
        around.map_or(position, |(&start, _)| start)
    }

    pub(super) fn insert(
        &mut self,
        position: Position,
        bundle: Bundle,
        started_at: Instant,
        bytes_max: usize,
    ) {
        self.bytes += bundle.cost();
        match self.rumors.insert(position, ArchivedRumor { bundle, started_at, repeated: 0 }) {
            Some(before) => self.bytes -= before.bundle.cost(),
            None => {
                self.order.push_back(position);
                self.new = (self.new + 1).min(self.order.len());
            }
        }
        while self.bytes > bytes_max {
            self.forget_first();
        }
    }

    /// Forgets the broadcasts that were started before `then`.
    pub(super) fn expire(&mut self, then: Instant) {
        let first_start =
            |archive: &Self| Some(archive.rumors.get(archive.order.front()?)?.started_at);
        while first_start(self).is_some_and(|at| at < then) {
            self.forget_first();
        }
    }

    fn forget_first(&mut self) {
        if let Some(archived) = self.order.pop_front().and_then(|first| self.rumors.remove(&first))
        {
            self.bytes -= archived.bundle.cost();
        }
    }

    /// Returns the newest broadcasts that were inserted since the last call, up to a total of `bytes_max`.
    pub(super) fn take_new(&mut self, mut bytes_max: usize) -> Vec<Arc<Rumor>> {
        let latest = self.order.iter().rev().take(core::mem::take(&mut self.new));
        let mut rumors = Vec::new();
        for archived in latest.filter_map(|position| self.rumors.get(position)) {
            // A bundle of which not even the packed form fits is not worth unpacking.
            if archived.bundle.cost() > bytes_max {
                continue;
            }
            for rumor in Vec::from_iter(archived.bundle.unpack(0)).into_iter().rev() {
                if let Some(rest) = bytes_max.checked_sub(rumor_cost(&rumor)) {
                    bytes_max = rest;
                    rumors.push(rumor);
                }
            }
        }
        rumors.reverse();
        rumors
    }

    /// Returns offers for up to `max` feeds whose last broadcast started after `then`. The next call continues with the
    /// following feeds.
    pub(super) fn offers(&mut self, now: Instant, then: Instant, max: usize) -> Vec<Offer> {
        let first_turn = self.next_offered;
        let mut offers = Vec::new();
        for (mut from, last) in [(first_turn, Some(u64::MAX)), (0, first_turn.checked_sub(1))] {
            while offers.len() < max
                && let Some((&first, _)) =
                    self.rumors.range(Position { feed: from, serial: 0 }..).next()
                && Some(first.feed) <= last
                && let Some((end, newest)) =
                    self.rumors.range(..=Position { serial: u32::MAX, ..first }).next_back()
            {
                if newest.started_at >= then {
                    let age = now.saturating_since(newest.started_at).as_millis() / 100;
                    let age_tenths = u8::try_from(age).unwrap_or(u8::MAX);
                    offers.push(Offer {
                        feed: first.feed,
                        first: first.serial,
                        end: end.serial + u32::from(newest.bundle.count),
                        age_tenths,
                    });
                }
                self.next_offered = first.feed.wrapping_add(1);
                let Some(next) = first.feed.checked_add(1) else { break };
                from = next;
            }
        }
        offers
    }

    /// Returns the kept broadcasts among a feed's `serials`, each with its serial and the time at which it was sent.
    pub(super) fn find(
        &self,
        feed: u64,
        serials: Range<u32>,
    ) -> impl Iterator<Item = (u32, Arc<Rumor>, Instant)> {
        let Range { start, end } = serials;
        let first = self.find_start(Position { feed, serial: start });
        self.rumors.range(first..Position { feed, serial: end }).flat_map(move |(position, it)| {
            let rumors = it.bundle.unpack(start.saturating_sub(position.serial) as usize);
            (start.max(position.serial)..end)
                .zip(rumors)
                .map(|(serial, rumor)| (serial, rumor, it.started_at))
        })
    }

    /// Returns the serial from which the kept broadcasts of a feed were not started before `then`.
    pub(super) fn first_since(&self, feed: u64, then: Instant) -> u32 {
        // An origin starts its broadcasts in the order of their serials, which allows a binary search.
        let mut candidates = 0..u32::MAX;
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            match self.find(feed, middle..candidates.end).next() {
                Some((serial, _, started_at)) if started_at < then => candidates.start = serial + 1,
                _ => candidates.end = middle,
            }
        }
        candidates.start
    }

    pub(super) fn check(&self) {
        assert_eq!(self.rumors.len(), self.order.len(), "every archived broadcast has its turn");
    }
}

#[cfg(test)]
mod tests {
    use super::super::fragment::Fragment;
    use super::*;
    use crate::identity::Channel;
    use crate::wire::relay::MissingRange;

    fn archive(positions: &[(u64, u32)]) -> Archive {
        let mut archive = Archive::default();
        for (second, &(feed, serial)) in (0..).zip(positions) {
            let (rumor, at) =
                (Arc::new(Rumor::sample(Channel(1))), Instant::from_micros(second * 1_000_000));
            archive.insert(Position { feed, serial }, rumor.into(), at, usize::MAX);
        }
        archive
    }

    #[test]
    fn feeds_take_turns_in_offers_and_old_ones_are_left_out() {
        let mut archive = archive(&[(5, 0), (0, 3), (0, 7), (9, 1), (u64::MAX, 2)]);
        let (now, then) = (Instant::from_micros(4_000_000), Instant::from_micros(1));
        let mut offers = || {
            Vec::from_iter(
                archive.offers(now, then, 2).iter().map(|o| (o.feed, o.first, o.end, o.age_tenths)),
            )
        };
        assert_eq!(offers(), [(0, 3, 8, 20), (9, 1, 2, 10)]);
        assert_eq!(offers(), [(u64::MAX, 2, 3, 0), (0, 3, 8, 20)]);
        assert_eq!(offers(), [(9, 1, 2, 10), (u64::MAX, 2, 3, 0)]);
    }

    #[test]
    fn a_request_gets_only_bytes_that_exist() {
        let archive = archive(&[(1, 0), (1, 2), (2, 1)]);
        let find = |first_byte, end_byte| {
            let range = MissingRange { serial: 1, count: u32::MAX, first_byte, end_byte };
            Vec::from_iter(
                archive
                    .find(1, 1..u32::MAX)
                    .filter_map(|(serial, rumor, at)| {
                        Fragment::whole(&rumor, Position { feed: 1, serial }, at)?
                            .answer(range, 100)
                    })
                    .map(|fragment| (fragment.offset, fragment.bytes)),
            )
        };
        assert_eq!(find(0, u32::MAX), [(0, "hi".into())]);
        assert_eq!(find(1, 2), [(1, "i".into())]);
        assert_eq!((find(2, 9), find(9, 1)), (Vec::new(), Vec::new()));
    }

    #[test]
    fn the_first_broadcast_since_a_time_is_found_across_holes() {
        let archive = archive(&[(1, 3), (2, 9), (1, 4), (1, 70)]);
        let first_since =
            |second: u64| archive.first_since(1, Instant::from_micros(second * 1_000_000));
        assert_eq!([0, 1, 2, 3, 4].map(first_since), [0, 4, 4, 5, 71]);
    }

    #[test]
    fn the_oldest_broadcasts_make_room() {
        let mut archive = archive(&[(1, 0), (1, 1), (1, 2)]);
        let rumor = Arc::new(Rumor::sample(Channel(1)));
        let cost = rumor_cost(&rumor);
        archive.insert(
            Position { feed: 1, serial: 3 },
            rumor.into(),
            Instant::from_micros(3_000_000),
            3 * cost,
        );
        archive.expire(Instant::from_micros(1_000_001));
        let kept = [0, 1, 2, 3].map(|serial| archive.find(1, serial..serial + 1).next().is_some());
        assert_eq!((kept, archive.bytes()), ([false, false, true, true], 2 * cost));
        assert_eq!([archive.take_new(cost).len(), archive.take_new(cost).len()], [1, 0]);
    }
}
