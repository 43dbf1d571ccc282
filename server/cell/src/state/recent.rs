//! A bounded record of recent events, such as the deletion of a key, with the log index at which each happened.

use kv_cow_map::SharedMap;

/// Maps each item to the log index of its latest event. Beyond `MAX` items, the oldest item is evicted.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct RecentItems<K, const MAX: usize> {
    last_index: SharedMap<K, u64>,
    by_age: SharedMap<(u64, K), ()>,
    forgotten_until: u64,
}

impl<K, const MAX: usize> Default for RecentItems<K, MAX> {
    fn default() -> Self {
        Self { last_index: SharedMap::default(), by_age: SharedMap::default(), forgotten_until: 0 }
    }
}

impl<K: Ord + Clone, const MAX: usize> RecentItems<K, MAX> {
    /// Creates an empty collection that has forgotten all events up to this index.
    pub(super) fn starting_at(forgotten_until: u64) -> Self {
        Self { forgotten_until, ..Self::default() }
    }

    /// Records that `item` had an event at `index`. Returns the item that was evicted to make room, if any.
    pub(super) fn record(&mut self, item: K, index: u64) -> Option<K> {
        if let Some(before) = self.last_index.insert(item.clone(), index) {
            self.by_age.remove(&(before, item.clone()));
        }
        self.by_age.insert((index, item), ());
        if self.last_index.len() <= MAX {
            return None;
        }
        let (index, oldest) = self.by_age.first_key_value()?.0.clone();
        self.by_age.remove(&(index, oldest.clone()));
        self.last_index.remove(&oldest);
        self.forgotten_until = index;
        Some(oldest)
    }

    /// Removes an item, as if it had never had an event.
    pub(super) fn remove(&mut self, item: &K) {
        if let Some(index) = self.last_index.remove(item) {
            self.by_age.remove(&(index, item.clone()));
        }
    }

    /// All items, sorted by key.
    pub(super) const fn all(&self) -> &SharedMap<K, u64> {
        &self.last_index
    }

    /// All items, oldest first.
    pub(super) fn by_age(&self) -> impl Iterator<Item = &(u64, K)> {
        self.by_age.iter().map(|(entry, ())| entry)
    }

    /// The most recent item.
    pub(super) fn last(&self) -> Option<&(u64, K)> {
        self.by_age.last_key_value().map(|(entry, ())| entry)
    }

    /// Returns the index of the newest evicted event. No event after this index has been evicted.
    pub(super) const fn forgotten_until(&self) -> u64 {
        self.forgotten_until
    }
}
