//! The gossip queue, which sends each entry a limited number of times (SWIM §4.1, `docs/reference/protocol.md#news`).
//!
//! To fill a datagram, the caller *collects* entries: the queue offers them one by one, and the caller takes or skips
//! each. The entry with the fewest transmissions is offered first. Ties go to the longest entry, then to the newest.
//!
//! Transmissions to recipients that may be dead are counted separately. In memberlist they count towards the normal
//! limit, so an entry can use up all its transmissions on dead members and never reach a live one.
//!
//! A new entry replaces the queued entry with the same key. The total size of the entries is bounded, and every
//! operation costs O(log n) per entry that it touches.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::ops::Bound;

use crate::wire::packet::PacketWriter;

/// The sort key of an entry: urgent entries first, then the fewest transmissions, then the longest, then the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    priority: Priority,
    transmits: u32,
    len: Reverse<usize>,
    id: Reverse<u64>,
}

/// The priority of an entry. An urgent entry precedes all normal entries for as long as it is queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Urgent,
    Normal,
}

#[derive(Debug)]
struct QueueEntry<T, K> {
    key: Option<K>,
    /// Number of transmissions to recipients that may be dead.
    maybe_dead_transmits: u32,
    item: T,
}

/// Selects which transmission counter `collect` increments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Account {
    /// The normal counter, for a recipient that is believed to be alive. An entry that reaches the limit is removed.
    Budget,
    /// A separate counter with the same limit, for recipients that may be dead. An entry that reaches this limit stays
    /// queued for live recipients.
    MaybeDead,
}

/// The caller's decision about an entry that `collect` offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Offer {
    /// The entry was sent.
    Taken,
    /// The entry is not for this recipient, and stays in the queue.
    Skipped,
    /// The entry stays in the queue, and no further entries are offered.
    Stop,
    /// The entry is removed unsent.
    Drop,
}

/// The result of `collect`: the number of entries taken, and the remaining budget in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Collection {
    pub(crate) taken: usize,
    pub(crate) budget: usize,
}

/// A priority queue of items, each of which is sent a limited number of times.
#[derive(Debug)]
pub(crate) struct TransmitQueue<T, K = u64> {
    entries: BTreeMap<Rank, QueueEntry<T, K>>,
    keyed: BTreeMap<K, Rank>,
    /// Scratch space for the entries taken during `collect`. It is a field so that its allocation is reused.
    collected: Vec<(Rank, QueueEntry<T, K>)>,
    next_id: u64,
    bytes: usize,
    bytes_max: usize,
}

impl<T, K: Copy + Ord> TransmitQueue<T, K> {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            entries: BTreeMap::new(),
            keyed: BTreeMap::new(),
            collected: Vec::new(),
            next_id: 0,
            bytes: 0,
            bytes_max,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Length of all entries together in bytes, without overhead.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// All entries, the next to be sent first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.entries.values().map(|entry| &entry.item)
    }

    /// Returns whether an entry with this key still waits to be sent.
    pub(crate) fn contains(&self, key: K) -> bool {
        self.keyed.contains_key(&key)
    }

    /// Queues an item of `len` bytes that has already been sent `transmits` times. Replaces any entry with the same
    /// key.
    ///
    /// Returns the number of entries that were evicted to stay within the byte limit. Eviction starts with the entry
    /// that would be sent last.
    #[must_use = "dropped entries are counted"]
    pub(crate) fn insert(&mut self, key: Option<K>, len: usize, item: T, transmits: u32) -> usize {
        self.insert_with(Priority::Normal, key, len, item, transmits)
    }

    /// Like [`insert`](Self::insert), but the entry is sent before all normal entries.
    #[must_use = "dropped entries are counted"]
    pub(crate) fn insert_urgent(&mut self, key: K, len: usize, item: T) -> usize {
        self.insert_with(Priority::Urgent, Some(key), len, item, 0)
    }

    fn insert_with(
        &mut self,
        priority: Priority,
        key: Option<K>,
        len: usize,
        item: T,
        transmits: u32,
    ) -> usize {
        if let Some(key) = key {
            self.remove(key);
        }
        let rank = Rank { priority, transmits, len: Reverse(len), id: Reverse(self.next_id) };
        self.next_id += 1;
        self.put(rank, QueueEntry { key, maybe_dead_transmits: 0, item });
        let mut dropped = 0;
        while self.bytes > self.bytes_max
            && let Some((&last, _)) = self.entries.last_key_value()
        {
            self.take(last);
            dropped += 1;
        }
        dropped
    }

    /// Drops the entries that would be sent last, until `len` entries remain. Returns the number of dropped entries.
    pub(crate) fn truncate(&mut self, len: usize) -> usize {
        let surplus = self.len().saturating_sub(len);
        for _ in 0..surplus {
            if let Some((rank, entry)) = self.entries.pop_last() {
                self.forget(rank, &entry);
            }
        }
        surplus
    }

    /// Removes the entry with this key. Returns `false` if there is no such entry.
    pub(crate) fn remove(&mut self, key: K) -> bool {
        let rank = self.keyed.get(&key).copied();
        rank.is_some_and(|rank| self.take(rank).is_some())
    }

    /// Drops the entries for which `keep` returns false. Returns the number of dropped entries.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) -> usize {
        let unwanted = self.entries.iter().filter(|(_, entry)| !keep(&entry.item));
        let unwanted: Vec<Rank> = unwanted.map(|(&rank, _)| rank).collect();
        for &rank in &unwanted {
            self.take(rank);
        }
        unwanted.len()
    }

    /// Calls `offer` for each entry, in order, that still fits in `budget` bytes.
    ///
    /// A taken entry uses its length plus `overhead` bytes of the budget, and the counter that `account` selects is
    /// incremented. An entry is offered at most once per call, and is removed after `limit` normal transmissions.
    pub(crate) fn collect(
        &mut self,
        mut budget: usize,
        overhead: usize,
        limit: u32,
        account: Account,
        mut offer: impl FnMut(&T) -> Offer,
    ) -> Collection {
        let mut taken = 0;
        let mut from = Bound::Unbounded;
        while let Some(rank) = self.next_fitting(from, budget, overhead) {
            from = Bound::Excluded(rank);
            let Some(entry) = self.entries.get(&rank) else { break };
            if account == Account::MaybeDead && entry.maybe_dead_transmits >= limit {
                continue;
            }
            match offer(&entry.item) {
                Offer::Taken => {}
                Offer::Skipped => continue,
                Offer::Drop => {
                    self.take(rank);
                    continue;
                }
                Offer::Stop => break,
            }
            budget -= overhead + rank.len.0;
            taken += 1;
            // Most entries are reinserted below, so leave `self.bytes` and `self.keyed` unchanged for now.
            if let Some(entry) = self.entries.remove(&rank) {
                self.collected.push((rank, entry));
            }
        }
        let mut collected = core::mem::take(&mut self.collected);
        for (rank, mut entry) in collected.drain(..) {
            let next = match account {
                Account::MaybeDead => {
                    entry.maybe_dead_transmits += 1;
                    Some(rank)
                }
                Account::Budget => {
                    let transmits = rank.transmits + 1;
                    (transmits < limit).then_some(Rank { transmits, ..rank })
                }
            };
            match next {
                Some(next) => self.put_back(next, entry),
                None => self.forget(rank, &entry),
            }
        }
        self.collected = collected;
        Collection { taken, budget }
    }

    /// Returns the first entry after `from` that fits in the budget.
    ///
    /// Entries with the same priority and number of transmissions are sorted by descending length. One lookup therefore
    /// skips all entries of such a group that are too long.
    fn next_fitting(&self, mut from: Bound<Rank>, budget: usize, overhead: usize) -> Option<Rank> {
        let len_max = Reverse(budget.checked_sub(overhead)?);
        loop {
            let (&rank, _) = self.entries.range((from, Bound::Unbounded)).next()?;
            if rank.len >= len_max {
                return Some(rank);
            }
            let jump = Rank { len: len_max, id: Reverse(u64::MAX), ..rank };
            from = Bound::Included(jump);
        }
    }

    fn put(&mut self, rank: Rank, entry: QueueEntry<T, K>) {
        self.bytes += rank.len.0;
        if let Some(key) = entry.key {
            self.keyed.insert(key, rank);
        }
        self.entries.insert(rank, entry);
    }

    fn take(&mut self, rank: Rank) -> Option<QueueEntry<T, K>> {
        let entry = self.entries.remove(&rank)?;
        self.forget(rank, &entry);
        Some(entry)
    }

    /// Updates `bytes` and `keyed` for an entry that has been removed from `entries`.
    fn forget(&mut self, rank: Rank, entry: &QueueEntry<T, K>) {
        self.bytes -= rank.len.0;
        if let Some(key) = entry.key {
            self.keyed.remove(&key);
        }
    }

    /// Reinserts an entry that `collect` took out. The entry is still included in `bytes` and `keyed`.
    fn put_back(&mut self, rank: Rank, entry: QueueEntry<T, K>) {
        if let Some(index) = entry.key.and_then(|key| self.keyed.get_mut(&key)) {
            *index = rank;
        }
        self.entries.insert(rank, entry);
    }

    /// Checks the counters against the entries.
    pub(crate) fn check(&self) {
        let bytes: usize = self.entries.keys().map(|rank| rank.len.0).sum();
        assert_eq!(bytes, self.bytes, "the byte count is kept");
        assert!(self.bytes <= self.bytes_max, "the queue stays within its bytes");
        let keyed = self.entries.values().filter(|entry| entry.key.is_some()).count();
        assert_eq!(keyed, self.keyed.len(), "every key names one entry");
        assert!(self.collected.is_empty(), "nothing is left aside between collections");
    }
}

/// Converts the result of writing an entry into an `Offer`. A failed write stops the collection if the datagram is
/// full.
pub(crate) fn offer(written: bool, writer: &PacketWriter<'_>) -> Offer {
    match written {
        true => Offer::Taken,
        false if writer.budget() == 0 => Offer::Stop,
        false => Offer::Skipped,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::{Rng, RngStream};
    use alloc::string::String;
    use alloc::vec;

    const PLENTY: usize = 1 << 20;

    fn queue(items: &[(&str, usize)]) -> TransmitQueue<String> {
        let mut queue = TransmitQueue::new(PLENTY);
        for &(name, len) in items {
            assert_eq!(queue.insert(None, len, name.into(), 0), 0);
        }
        queue
    }

    fn take(
        queue: &mut TransmitQueue<String>,
        overhead: usize,
        budget: usize,
        limit: u32,
    ) -> Vec<String> {
        take_for(queue, Account::Budget, overhead, budget, limit)
    }

    fn take_for(
        queue: &mut TransmitQueue<String>,
        account: Account,
        overhead: usize,
        budget: usize,
        limit: u32,
    ) -> Vec<String> {
        let mut taken = Vec::new();
        queue.collect(budget, overhead, limit, account, |item| {
            taken.push(item.clone());
            Offer::Taken
        });
        queue.check();
        taken
    }

    #[test]
    fn a_collection_stays_within_its_budget() {
        let four = [("a", 18), ("b", 18), ("c", 18), ("d", 18)];
        assert_eq!(take(&mut queue(&four), 2, 80, 10).len(), 4);
        assert_eq!(take(&mut queue(&four), 3, 80, 10).len(), 3);
    }

    #[test]
    fn an_entry_is_sent_as_often_as_the_limit_says() {
        let mut queue = queue(&[("a", 18), ("b", 18), ("c", 18), ("d", 18)]);
        let sizes: Vec<usize> = (0..4).map(|_| take(&mut queue, 3, 80, 2).len()).collect();
        assert_eq!(sizes, [3, 3, 2, 0]);
        assert!(queue.is_empty());
    }

    #[test]
    fn an_entry_is_sent_once_even_when_the_limit_is_zero() {
        let mut queue = queue(&[("a", 1)]);
        assert_eq!(take(&mut queue, 2, 80, 0), ["a"]);
        assert!(queue.is_empty());
    }

    #[test]
    fn the_least_sent_go_first_then_the_longest_then_the_newest() {
        let mut queue = queue(&[("sent", 50)]);
        take(&mut queue, 2, 80, 10);
        for (name, len) in [("short", 5), ("old", 9), ("new", 9)] {
            let _ = queue.insert(None, len, name.into(), 0);
        }
        assert_eq!(take(&mut queue, 2, 1_000, 10), ["new", "old", "short", "sent"]);
    }

    #[test]
    fn a_shorter_entry_fills_the_room_that_a_longer_one_cannot() {
        let mut queue = queue(&[("long", 60), ("middle", 30), ("short", 8)]);
        assert_eq!(take(&mut queue, 2, 75, 10), ["long", "short"]);
        assert_eq!(take(&mut queue, 2, 75, 10), ["middle", "short"]);
    }

    #[test]
    fn what_is_urgent_goes_first_until_it_was_sent_often_enough() {
        let mut queue = queue(&[("long", 40), ("fresh", 20)]);
        assert_eq!(queue.insert_urgent(1, 5, "bye".into()), 0);
        assert_eq!(take(&mut queue, 2, 50, 3), ["bye", "long"]);
        assert_eq!(take(&mut queue, 2, 30, 3), ["bye", "fresh"]);
        assert_eq!(take(&mut queue, 2, 7, 3), ["bye"]);
        assert_eq!(take(&mut queue, 2, 100, 3), ["long", "fresh"]);
    }

    #[test]
    fn a_key_replaces_its_queued_entry() {
        let mut queue = TransmitQueue::new(PLENTY);
        for (key, item) in [(1, "old"), (2, "other"), (1, "new")] {
            let _ = queue.insert(Some(key), 5, String::from(item), 0);
        }
        assert_eq!(queue.len(), 2);
        assert_eq!(take(&mut queue, 2, 100, 10), ["new", "other"]);
        assert!(queue.contains(1));
        queue.remove(1);
        assert!(!queue.contains(1));
        queue.check();
    }

    #[test]
    fn entries_that_are_not_kept_are_dropped_with_their_bytes_and_keys() {
        let mut queue = TransmitQueue::new(PLENTY);
        for (key, item) in [(1, "stays"), (2, "goes"), (3, "goes")] {
            let _ = queue.insert(Some(key), 5, String::from(item), 0);
        }
        assert_eq!(queue.retain(|item| item == "stays"), 2);
        queue.check();
        assert!(queue.contains(1) && !queue.contains(2));
    }

    #[test]
    fn an_entry_skipped_is_not_counted_as_sent() {
        let mut queue = queue(&[("a", 5), ("b", 5)]);
        let collection = queue.collect(100, 2, 1, Account::Budget, |item| {
            if item == "a" { Offer::Skipped } else { Offer::Taken }
        });
        assert_eq!(collection, Collection { taken: 1, budget: 93 });
        assert_eq!(take(&mut queue, 2, 100, 1), ["a"]);
    }

    #[test]
    fn copies_for_who_may_not_be_there_are_limited_and_leave_the_budget_alone() {
        let mut queue = queue(&[("old", 5)]);
        let maybe_dead_transmits =
            |queue: &mut TransmitQueue<String>| take_for(queue, Account::MaybeDead, 2, 100, 2);
        assert_eq!(maybe_dead_transmits(&mut queue), ["old"]);
        let _ = queue.insert(None, 5, "new".into(), 0);
        assert_eq!(maybe_dead_transmits(&mut queue), ["new", "old"]);
        assert_eq!(maybe_dead_transmits(&mut queue), ["new"], "the old one was sent twice");
        assert_eq!(maybe_dead_transmits(&mut queue), [""; 0]);
        assert_eq!(take(&mut queue, 2, 100, 2), ["new", "old"]);
        assert_eq!(take(&mut queue, 2, 100, 2), ["new", "old"]);
        assert!(queue.is_empty());
    }

    #[test]
    fn beyond_the_byte_limit_the_most_sent_shortest_oldest_are_dropped() {
        let mut queue = TransmitQueue::new(30);
        for name in ["first", "second"] {
            assert_eq!(queue.insert(None, 10, String::from(name), 0), 0);
        }
        take(&mut queue, 2, 14, 10);
        assert_eq!(queue.insert(None, 10, "third".into(), 0), 0);
        assert_eq!(queue.insert(None, 10, "fourth".into(), 0), 1);
        queue.check();
        assert_eq!(take(&mut queue, 2, 1_000, 10), ["fourth", "third", "first"]);
        assert_eq!(queue.insert(None, 31, "too long".into(), 0), 4);
        queue.check();
    }

    /// A literal implementation of the rule in `docs/reference/protocol.md#news`, on a plain list.
    #[derive(Default)]
    struct Oracle(Vec<(u32, usize, u64)>);

    impl Oracle {
        fn collect(&mut self, mut budget: usize, overhead: usize, limit: u32) -> Vec<u64> {
            let mut taken = Vec::new();
            let mut tiers: Vec<u32> = self.0.iter().map(|entry| entry.0).collect();
            tiers.sort_unstable();
            tiers.dedup();
            for tier in tiers {
                loop {
                    let fits = |entry: &&(u32, usize, u64)| {
                        entry.0 == tier && entry.1 + overhead <= budget && !taken.contains(&entry.2)
                    };
                    let best = self.0.iter().filter(fits).max_by_key(|entry| (entry.1, entry.2));
                    let Some(&(_, len, id)) = best else { break };
                    budget -= len + overhead;
                    taken.push(id);
                }
            }
            for &id in &taken {
                let at = self.0.iter().position(|entry| entry.2 == id).unwrap();
                self.0[at].0 += 1;
                if self.0[at].0 >= limit {
                    self.0.remove(at);
                }
            }
            taken
        }
    }

    #[test]
    fn the_queue_does_what_the_naive_list_does() {
        let mut rng = Rng::child([9; 32], RngStream::Gossip);
        for _ in 0..200 {
            let mut queue: TransmitQueue<u64> = TransmitQueue::new(PLENTY);
            let mut oracle = Oracle::default();
            let mut next = 0;
            for _ in 0..60 {
                if rng.below(2) == 0 {
                    let len = rng.below(40) + 1;
                    let _ = queue.insert(None, len, next, 0);
                    oracle.0.push((0, len, next));
                    next += 1;
                } else {
                    let (budget, limit) = (rng.below(150), 3);
                    let mut taken = vec![];
                    queue.collect(budget, 2, limit, Account::Budget, |&item| {
                        taken.push(item);
                        Offer::Taken
                    });
                    queue.check();
                    assert_eq!(taken, oracle.collect(budget, 2, limit));
                }
            }
        }
    }

    #[test]
    fn entries_that_were_sent_before_stand_by_how_often() {
        let mut queue = TransmitQueue::new(PLENTY);
        for transmits in [0, 10, 3, 4, 7] {
            let item = alloc::format!("{transmits}");
            assert_eq!(queue.insert(None, 10, item, transmits), 0);
        }
        assert_eq!(take(&mut queue, 2, 1_000, 20), ["0", "3", "4", "7", "10"]);
    }
}
