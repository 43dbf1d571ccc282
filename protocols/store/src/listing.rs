//! Paginated listing of keys. The store's table is unsorted, so a sorted listing keeps its own copy of the keys.

use core::ops::Bound::{Excluded, Included, Unbounded};
use std::collections::BTreeSet;

use bytes::Bytes;

use crate::log::RowId;
use crate::store::Store;
use crate::vector::VersionVector;

/// Minimum number of items that a scan examines before it returns fewer keys than requested.
const SCANNED_MIN: u32 = 10_000;

/// Number of pages that the first window of a listing holds.
const FIRST_WINDOW_PAGES: usize = 16;
/// Factor by which the window grows when it does not hold a requested page.
const WINDOW_GROWTH: usize = 8;

/// A sorted window of a store's keys. The keys take memory a second time, so drop the listing when it is not used.
///
/// Sorting a million keys takes far longer than reading them once, and most clients want only a few pages. So the first
/// page copies and sorts only the keys of the next few pages. Each request outside this window reads the table again for
/// a larger window. After a few such requests the window holds all keys, and no request reads the whole table again.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// All keys from `start` up to `end`. Deleted keys stay for a while.
    keys: BTreeSet<Box<[u8]>>,
    /// Lowest key that the window covers.
    start: Box<[u8]>,
    /// Lowest key above the window. `None`: the window reaches to the last key.
    end: Option<Box<[u8]>>,
    /// Maximum number of keys in the window. It is 0 before the first page.
    capacity: usize,
    /// Version vector up to which the window has all its keys.
    listed: VersionVector,
}

impl Listing {
    /// Returns the first `limit` keys that begin with `prefix` and come after `after`. The first page reads all keys of
    /// the store. A later page in the same window reads only the keys that were written since the previous page.
    pub fn page(&mut self, store: &Store, prefix: &[u8], after: &[u8], limit: usize) -> Vec<Bytes> {
        if self.keys.len() / 2 > store.table.len() {
            *self = Self::default();
        }
        let first = prefix.max(after);
        loop {
            if self.capacity > 0 && *self.start <= *first {
                self.add_new_keys(store);
                if let Some(page) = self.read_page(store, prefix, after, limit) {
                    return page;
                }
            }
            let grown = self.capacity.saturating_mul(WINDOW_GROWTH);
            let capacity = grown.max(limit.max(1).saturating_mul(FIRST_WINDOW_PAGES));
            let start = if capacity >= store.table.len() { &[] } else { first };
            *self = Self { start: start.into(), capacity, ..Self::default() };
        }
    }

    /// Takes in the writes since the last page, so that the next page need not. Call this regularly between pages:
    /// otherwise a page that follows a bulk load reads all of that load at once.
    pub fn refresh(&mut self, store: &Store) {
        // Writes of plain entries can only be found by reading the whole table, which is left to the next page.
        if self.capacity > 0 && !store.has_plain {
            self.add_new_keys(store);
        }
    }

    /// Adds the keys that were written since the last call. Beyond the capacity, the highest keys leave the window.
    fn add_new_keys(&mut self, store: &Store) {
        let listed = core::mem::replace(&mut self.listed, store.origins.held_vector());
        let new_keys = store.keys_beyond(&listed).filter(|key| **key >= *self.start);
        if self.keys.is_empty() && self.capacity >= store.table.len() {
            // Sorting all keys at once is faster than inserting them one by one.
            self.keys = new_keys.map(Box::from).collect();
            return;
        }
        for key in new_keys {
            if self.end.as_deref().is_none_or(|end| key < end) {
                self.keys.insert(key.into());
                if self.keys.len() > self.capacity {
                    self.end = self.keys.pop_last();
                }
            }
        }
    }

    /// Returns a page that begins in the window, or `None` if the page may continue beyond the window.
    fn read_page(
        &self,
        store: &Store,
        prefix: &[u8],
        after: &[u8],
        limit: usize,
    ) -> Option<Vec<Bytes>> {
        let first = if after < prefix { Included(prefix) } else { Excluded(after) };
        let keys = self.keys.range::<[u8], _>((first, Unbounded));
        let keys = keys.take_while(|key| key.starts_with(prefix)).filter(|key| store.has(key));
        let page: Vec<_> = keys.take(limit).map(|key| Bytes::copy_from_slice(key)).collect();
        let covers_prefix =
            self.end.as_deref().is_none_or(|end| end > prefix && !end.starts_with(prefix));
        (page.len() == limit || covers_prefix).then_some(page)
    }
}

impl Store {
    /// Scans the table from the cursor `from`. Returns up to `count` keys and the next cursor, or `None` at the end.
    ///
    /// Collections are not included. A page may be short or empty if the scan passes many elements or tombstones. A
    /// scan that starts at cursor 0 finds every key that exists during the whole scan.
    #[must_use]
    pub fn scan(&self, from: u32, count: usize) -> (Vec<Bytes>, Option<u32>) {
        let mut keys = Vec::new();
        let end = from.saturating_add(u32::try_from(count).unwrap_or(u32::MAX).max(SCANNED_MIN));
        for index in from..self.table.capacity() {
            if keys.len() >= count || index >= end {
                return (keys, Some(index));
            }
            let id = RowId(index);
            if let Some(key) =
                self.table.key(id).filter(|_| !self.is_element(id) && self.is_live(id))
            {
                keys.push(Bytes::copy_from_slice(key));
            }
        }
        (keys, None)
    }

    /// Returns whether a key has a value.
    fn has(&self, key: &[u8]) -> bool {
        self.table.find(key).is_some_and(|id| self.is_live(id))
    }

    /// Returns the keys with writes that the version vector `listed` does not include. A key may occur more than once.
    fn keys_beyond(&self, listed: &VersionVector) -> impl Iterator<Item = &[u8]> {
        // Plain entries have no sequence numbers and so appear in no log. If the store has any, we read all keys.
        let plain = if self.has_plain { self.table.capacity() } else { 0 };
        let numbered = self
            .origins
            .iter_held()
            .flat_map(|(_, origin)| origin.log.after(listed.get(origin.id)).map(|(_, row)| row));
        let rows = (0..plain).map(RowId).chain(numbered);
        rows.filter(|&row| !self.is_element(row)).filter_map(|row| self.table.key(row))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::origin::Origin;
    use crate::store::{Limits, Now, SetOptions};

    fn store() -> Store {
        let origin = Origin { name: b"a"[..].into(), generation: 1 };
        Store::new(origin, Limits::default(), [7; 16])
    }

    const NOW: Now = Now { wall_ms: 1_000_000, steady_ms: 1 };

    #[test]
    fn a_later_page_reads_only_what_was_written_since() {
        let (mut store, mut listing) = (store(), Listing::default());
        for number in 0..1_000 {
            store.set(NOW, format!("k{number:03}").as_bytes(), b"", SetOptions::default()).unwrap();
        }
        assert_eq!(listing.page(&store, b"k", b"", 2), ["k000", "k001"]);
        assert_eq!(store.keys_beyond(&listing.listed).count(), 0);
        store.set(NOW, b"k0015", b"", SetOptions::default()).unwrap();
        assert_eq!(store.keys_beyond(&listing.listed).count(), 1);
        assert_eq!(listing.page(&store, b"k", b"k001", 2), ["k0015", "k002"]);
        store.set(NOW, b"k0025", b"", SetOptions::default()).unwrap();
        listing.refresh(&store);
        assert_eq!(store.keys_beyond(&listing.listed).count(), 0);
        assert_eq!(listing.page(&store, b"k", b"k002", 2), ["k0025", "k003"]);
    }

    #[test]
    fn few_pages_sort_few_keys_and_all_pages_read_the_table_a_few_times() {
        let (mut store, mut listing) = (store(), Listing::default());
        let key = |number: u32| format!("k{number:05}");
        // 7 919 is prime, so this writes each key once, out of order.
        for number in (0..20_000).map(|number| number * 7_919 % 20_000) {
            store.set(NOW, key(number).as_bytes(), b"", SetOptions::default()).unwrap();
        }
        let mut capacities = BTreeSet::new();
        for last in (9..19_990).step_by(10) {
            let expected: Vec<_> = (last + 1..=last + 10).map(key).collect();
            assert_eq!(listing.page(&store, b"k", key(last).as_bytes(), 10), expected);
            assert!(last > 100 || listing.keys.len() <= 160, "{}", listing.keys.len());
            capacities.insert(listing.capacity);
        }
        assert_eq!(capacities.len(), 4, "each window has read the table once");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 256 } else { 32 }))]

        #[test]
        fn pages_are_right_wherever_the_window_is(
            keys in proptest::collection::btree_set("[abc]{1,6}", 0..400),
            steps in proptest::collection::vec(("[abc]{1,6}", "[abc]{0,3}", "[abc]{0,4}", 0_usize..3), 0..20),
        ) {
            let (mut store, mut listing, mut model) = (store(), Listing::default(), keys);
            for key in &model {
                store.set(NOW, key.as_bytes(), b"", SetOptions::default()).unwrap();
            }
            for (toggled, prefix, after, limit) in steps {
                if model.remove(&toggled) {
                    store.delete(NOW, toggled.as_bytes());
                } else {
                    store.set(NOW, toggled.as_bytes(), b"", SetOptions::default()).unwrap();
                    model.insert(toggled);
                }
                let expected = model.iter().filter(|key| key.starts_with(&prefix) && **key > after);
                let expected: Vec<String> = expected.take(limit).cloned().collect();
                prop_assert_eq!(listing.page(&store, prefix.as_bytes(), after.as_bytes(), limit), expected);
            }
        }

        #[test]
        fn pages_show_what_is_there_in_order(
            steps in proptest::collection::vec((any::<bool>(), "[ab]{1,4}"), 0..200),
            prefix in "[ab]{0,2}",
            limit in 1_usize..9,
        ) {
            let (mut store, mut listing) = (store(), Listing::default());
            let mut model = BTreeSet::new();
            let mut after = String::new();
            for (is_set, key) in steps {
                if is_set {
                    store.set(NOW, key.as_bytes(), b"", SetOptions::default()).unwrap();
                    model.insert(key);
                } else {
                    store.delete(NOW, key.as_bytes());
                    model.remove(&key);
                }
                let expected = model.iter().filter(|key| key.starts_with(&prefix) && **key > after);
                let expected: Vec<String> = expected.take(limit).cloned().collect();
                let found = listing.page(&store, prefix.as_bytes(), after.as_bytes(), limit);
                prop_assert_eq!(&found, &expected);
                after = expected.last().cloned().unwrap_or_default();
            }
        }
    }
}
