//! The broadcasts that this node has sent on the relay route, which it keeps for members that still lack them.
//!
//! Other members cache broadcasts too, but evict them whenever they need room. Only the origin's history is a promise:
//! a broadcast is *pinned* here while it is in flight, and while a member for which the origin waits lacks it. The
//! time for which a broadcast is cached begins when it is first released. Under congestion a broadcast may be in flight
//! for longer than that time, and a skipped member cannot request it before.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use super::{rumor_cost, sequence_of};
use crate::broadcast::rumor::Rumor;
use crate::identity::Channel;
use crate::time::Instant;

#[derive(Debug)]
struct SentRumor {
    serial: u32,
    rumor: Arc<Rumor>,
    sent_at: Instant,
    /// The time at which the broadcast first ceased to be pinned. A member that is left behind again and again could
    /// otherwise keep the broadcast forever, and would never learn that it has missed it.
    released_at: Option<Instant>,
    /// Bytes of all earlier broadcasts of the feed.
    offset: u64,
}

/// This node's recent broadcasts, in the order of their serials. The serials of dropped broadcasts are absent.
#[derive(Debug, Default)]
pub(super) struct History {
    rumors: VecDeque<SentRumor>,
    /// Bytes of all broadcasts of the feed.
    end_offset: u64,
    /// The serial from which broadcasts must be kept.
    pinned_from: u32,
    pinned_offset: u64,
    /// The serials of the broadcasts that are owed to somebody, but that no member is known to have.
    undelivered: BTreeSet<u32>,
    /// The channel of each undelivered broadcast that was forgotten, and has not been reported yet.
    expired: Vec<Channel>,
}

impl History {
    pub(super) fn bytes(&self) -> usize {
        self.bytes_after(self.rumors.front().map_or(self.end_offset, |sent| sent.offset))
    }

    pub(super) fn pinned_bytes(&self) -> usize {
        self.bytes_after(self.pinned_offset)
    }

    /// Bytes of the kept broadcasts from `serial` on.
    pub(super) fn bytes_from(&self, serial: u32) -> usize {
        self.bytes_after(self.offset_of(serial))
    }

    /// Iterates over the channels of the kept broadcasts from `serial` on.
    pub(super) fn channels_from(&self, serial: u32) -> impl Iterator<Item = Channel> {
        self.starting_at(serial).map(|sent| sent.rumor.channel)
    }

    fn bytes_after(&self, offset: u64) -> usize {
        usize::try_from(self.end_offset - offset).unwrap_or(usize::MAX)
    }

    fn starting_at(&self, serial: u32) -> impl ExactSizeIterator<Item = &SentRumor> {
        // Unless broadcasts were dropped, the serial gives the index. This runs several times for each new broadcast.
        let guess =
            self.rumors.front().map_or(0, |first| serial.saturating_sub(first.serial)) as usize;
        let is_right =
            guess == 0 || self.rumors.get(guess).is_some_and(|sent| sent.serial == serial);
        self.rumors.range(
            if is_right {
                guess
            } else {
                self.rumors.partition_point(|sent| sent.serial < serial)
            }..,
        )
    }

    /// Returns the bytes of the feed that precede the first kept broadcast from `serial` on.
    pub(super) fn offset_of(&self, serial: u32) -> u64 {
        self.starting_at(serial).next().map_or(self.end_offset, |sent| sent.offset)
    }

    /// Returns the first serial from `serial` on that is kept.
    pub(super) fn first_kept(&self, serial: u32) -> Option<u32> {
        self.starting_at(serial).next().map(|sent| sent.serial)
    }

    /// Returns the time that this node needed to send the first kept broadcast from `serial` on.
    pub(super) fn sending_time(&self, serial: u32) -> Duration {
        let first = self.starting_at(serial).next();
        first.map_or(Duration::ZERO, |sent| sent.sent_at.saturating_since(sent.rumor.received_at))
    }

    /// Returns the first kept serial that was not sent before `then`.
    pub(super) fn first_since(&self, then: Instant) -> Option<u32> {
        self.rumors
            .get(self.rumors.partition_point(|sent| sent.sent_at < then))
            .map(|sent| sent.serial)
    }

    /// Returns the kept broadcasts among `serials`, each with its serial and the time at which it was sent.
    pub(super) fn find(
        &self,
        serials: Range<u32>,
    ) -> impl Iterator<Item = (u32, &Arc<Rumor>, Instant)> {
        let found =
            self.starting_at(serials.start).take_while(move |sent| sent.serial < serials.end);
        found.map(|sent| (sent.serial, &sent.rumor, sent.sent_at))
    }

    /// Returns the serial of the kept broadcast with this sequence number.
    pub(super) fn serial_of(&self, sequence: u64) -> Option<u32> {
        let index = self.rumors.binary_search_by_key(&sequence, |sent| sequence_of(&sent.rumor.id));
        Some(self.rumors.get(index.ok()?)?.serial)
    }

    pub(super) fn push(&mut self, now: Instant, serial: u32, rumor: Arc<Rumor>) {
        let offset = self.end_offset;
        self.end_offset += rumor_cost(&rumor) as u64;
        self.rumors.push_back(SentRumor { serial, rumor, sent_at: now, released_at: None, offset });
    }

    /// Pins the broadcasts from `serial` on, and releases the earlier ones.
    pub(super) fn pin(&mut self, now: Instant, serial: u32) {
        if serial != self.pinned_from {
            let first = self.rumors.partition_point(|sent| sent.serial < self.pinned_from);
            let released = self.rumors.range_mut(first..).take_while(|sent| sent.serial < serial);
            released.for_each(|sent| _ = sent.released_at.get_or_insert(now));
            self.pinned_from = serial;
            self.pinned_offset = self.offset_of(serial);
        }
    }

    /// Forgets broadcasts that are not pinned: those released before `then`, and the oldest beyond `bytes_max`.
    pub(super) fn trim(&mut self, then: Instant, bytes_max: usize) {
        while let Some(oldest) = self.rumors.front().filter(|sent| {
            let is_expired = sent.released_at.unwrap_or(sent.sent_at) < then;
            sent.serial < self.pinned_from && (is_expired || self.bytes() > bytes_max)
        }) {
            if self.undelivered.remove(&oldest.serial) {
                self.expired.push(oldest.rumor.channel);
            }
            self.rumors.pop_front();
        }
    }

    /// Records that a piece of a pinned broadcast has reached nobody.
    pub(super) fn mark_undelivered(&mut self, serial: u32) {
        self.undelivered.insert(serial);
    }

    /// Records that a member has the broadcasts among `serials`, or that nobody is owed them any more.
    pub(super) fn mark_delivered(&mut self, serials: Range<u32>) {
        while let Some(&serial) = self.undelivered.range(serials.start..).next()
            && serial < serials.end
        {
            self.undelivered.remove(&serial);
        }
    }

    /// Iterates over the channels of the undelivered broadcasts below `serial`.
    pub(super) fn undelivered_below(&self, serial: u32) -> impl Iterator<Item = Channel> {
        self.undelivered.range(..serial).filter_map(|&serial| self.channels_from(serial).next())
    }

    /// Returns the channels of the undelivered broadcasts that were forgotten since the last call.
    pub(super) fn take_expired(&mut self) -> Vec<Channel> {
        core::mem::take(&mut self.expired)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broadcast_is_cached_from_the_time_at_which_it_is_released() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut history = History::default();
        (0..3).for_each(|serial| history.push(at(0), serial, Arc::new(Rumor::sample(Channel(1)))));
        history.pin(at(1), 1);
        history.pin(at(40), 2);
        let first_kept = [1, 2, 40, 41, 99].map(|then| {
            history.trim(at(then), usize::MAX);
            history.first_kept(0)
        });
        assert_eq!(first_kept, [0, 1, 1, 2, 2].map(Some));
    }
}
