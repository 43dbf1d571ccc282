//! A queue of tickets in which all feeds get the same bandwidth, and each feed keeps its order.
//!
//! This is self-clocked fair queueing (Golestani 1994). Each entry has a *finish*, which is a virtual time in bytes, and the
//! lowest finish leaves first. Suppose that the clock is 0, and that the pieces of a file wait with the finishes 1 200, 2 400 and
//! so on. The two pieces of a write then get 1 200 and 2 000, so they wait for only one piece of the file.
//!
//! The only departure from the algorithm is that an entry can be put at the front, as retransmissions are.

use alloc::collections::VecDeque;

#[derive(Clone, Copy, Debug)]
struct Entry {
    ticket: u32,
    feed: u64,
    finish: u64,
}

#[derive(Debug, Default)]
pub(super) struct FairQueue {
    /// The entries, sorted by their finish.
    entries: VecDeque<Entry>,
    /// The finish of the entry that has left last.
    clock: u64,
}

impl FairQueue {
    /// Queues a copy of `len` bytes behind the other copies of its feed.
    pub(super) fn push(&mut self, ticket: u32, feed: u64, len: usize) {
        let previous = self.entries.iter().rfind(|entry| entry.feed == feed);
        let finish = previous.map_or(self.clock, |entry| entry.finish) + len as u64;
        let index = self.entries.partition_point(|entry| entry.finish <= finish);
        self.entries.insert(index, Entry { ticket, feed, finish });
    }

    pub(super) fn push_front(&mut self, ticket: u32, feed: u64) {
        self.entries.push_front(Entry { ticket, feed, finish: self.clock });
    }

    pub(super) fn front(&self) -> Option<u32> {
        self.iter().next()
    }

    pub(super) fn pop_front(&mut self) {
        self.clock = self.entries.pop_front().map_or(self.clock, |entry| entry.finish);
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = u32> + ExactSizeIterator {
        self.entries.iter().map(|entry| entry.ticket)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn retain(&mut self, mut keep: impl FnMut(u32) -> bool) {
        self.entries.retain(|entry| keep(entry.ticket));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_feed_passes_a_long_queue_but_neither_its_own_pieces_nor_a_retransmission() {
        let mut queue = FairQueue::default();
        (0..5).for_each(|ticket| queue.push(ticket, 1, 1_200));
        (0..2).for_each(|_| queue.pop_front());
        queue.push_front(0, 1);
        for (ticket, len) in [(10, 1_200), (11, 800), (12, 20)] {
            queue.push(ticket, 2, len);
        }
        assert!(queue.iter().eq([0, 2, 10, 11, 12, 3, 4]));
    }
}
