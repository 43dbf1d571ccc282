//! Paginated listing of keys. The store's table is unsorted, so a sorted listing keeps its own copy of the keys.

use core::ops::Bound::{Excluded, Included, Unbounded};
use std::collections::BTreeSet;

use bytes::Bytes;

use crate::element::{CollectionKind, Element};
use crate::log::RowId;
use crate::store::Store;
use crate::vector::VersionVector;

/// Minimum number of items that a scan examines before it returns fewer keys than requested.
const SCANNED_MIN: usize = 10_000;

/// Number of pages that the first window of a listing holds.
const FIRST_WINDOW_PAGES: usize = 16;
/// Factor by which the window grows when it does not hold a requested page.
const WINDOW_GROWTH: usize = 8;

/// A sorted window of a store's keys of all types. The keys take memory a second time, so drop the listing when it is
/// not used.
///
/// Sorting a million keys takes far longer than reading them once, and most clients want only a few pages. So the first
/// page copies and sorts only the keys of the next few pages. Each request outside this window reads the table again for
/// a larger window. After a few such requests the window holds all keys, and no request reads the whole table again.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// All keys from `start` up to `end`. A deleted key stays until a page passes it.
    keys: BTreeSet<Box<[u8]>>,
    /// Lowest key that the window covers.
    start: Box<[u8]>,
    /// Lowest key above the window. `None`: the window reaches to the last key.
    end: Option<Box<[u8]>>,
    /// Maximum number of keys in the window. It is 0 before the first page.
    capacity: usize,
    /// Version vector up to which the window has all its keys.
    listed: VersionVector,
    /// The store's count of revived rows when the window took them in. `None` while the window has not been filled.
    revivals: Option<u64>,
}

impl Listing {
    /// Returns the first `limit` keys that begin with `prefix` and come after `after`. The first page reads all keys of
    /// the store. A later page in the same window reads only the keys that were written since the previous page.
    pub fn page(&mut self, store: &Store, prefix: &[u8], after: &[u8], limit: usize) -> Vec<Bytes> {
        if self.keys.len() / 2 > store.live.all.len() {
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
            let start = if capacity >= store.live.all.len() { &[] } else { first };
            *self = Self { start: start.into(), capacity, ..Self::default() };
        }
    }

    /// Takes in the writes since the last page, so that the next page need not. Call this regularly between pages:
    /// otherwise a page that follows a bulk load reads all of that load at once.
    pub fn refresh(&mut self, store: &Store) {
        // Reading all keys is left to the next page.
        if self.capacity > 0 && !store.has_unlogged_keys() {
            self.add_new_keys(store);
        }
    }

    /// Adds the keys that were written since the last call. Beyond the capacity, the highest keys leave the window.
    fn add_new_keys(&mut self, store: &Store) {
        let listed = core::mem::replace(&mut self.listed, store.origins.held_vector());
        let revivals = self.revivals.replace(store.live.revivals);
        let new_keys = store.keys_beyond(&listed, revivals).filter(|key| **key >= *self.start);
        if revivals.is_none() && self.capacity >= store.live.all.len() {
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
        &mut self,
        store: &Store,
        prefix: &[u8],
        after: &[u8],
        limit: usize,
    ) -> Option<Vec<Bytes>> {
        let first = if after < prefix { Included(prefix) } else { Excluded(after) };
        let keys = self.keys.range::<[u8], _>((first, Unbounded));
        let (mut page, mut gone) = (Vec::new(), Vec::new());
        for key in keys.take_while(|key| key.starts_with(prefix)) {
            if page.len() == limit {
                break;
            }
            let row = store.table.find(key);
            // Until the totals have noticed an expiry, they would not report a revival either.
            let is_counted = || {
                row.is_some_and(|row| store.live.all.contains(row))
                    || CollectionKind::ALL.iter().any(|&kind| store.count_elements(kind, key) > 0)
            };
            if row.is_some_and(|row| store.is_live(row)) || store.collections(key).next().is_some()
            {
                page.push(Bytes::copy_from_slice(key));
            } else if !is_counted() {
                gone.push(key.clone());
            }
        }
        for key in gone {
            self.keys.remove(&key);
        }
        let covers_prefix =
            self.end.as_deref().is_none_or(|end| end > prefix && !end.starts_with(prefix));
        (page.len() == limit || covers_prefix).then_some(page)
    }
}

impl Store {
    /// Scans the table from the cursor `from`. Returns up to `count` keys and the next cursor, or `None` at the end.
    ///
    /// Collections are not included. A page may be short or empty if the scan passes many elements. A
    /// scan that starts at cursor 0 finds every key that exists during the whole scan.
    #[must_use]
    pub fn scan(&self, from: u32, count: usize) -> (Vec<Bytes>, Option<u32>) {
        let mut keys = Vec::new();
        for (examined, row) in self.candidate_rows(RowId(from)).enumerate() {
            if keys.len() >= count || examined >= count.max(SCANNED_MIN) {
                return (keys, Some(row.0));
            }
            keys.extend(self.live_key(row).map(Bytes::copy_from_slice));
        }
        (keys, None)
    }

    /// Returns all keys in no particular order, without copying them. Collections are not included.
    pub fn iter_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.candidate_rows(RowId(0)).filter_map(|row| self.live_key(row))
    }

    /// Returns the key of a row that holds a visible string or counter.
    fn live_key(&self, row: RowId) -> Option<&[u8]> {
        self.table.key(row).filter(|_| !self.is_element(row) && self.is_live(row))
    }

    /// Returns the rows from `first` on that may be live, in ascending order.
    pub(crate) fn candidate_rows(&self, first: RowId) -> impl Iterator<Item = RowId> {
        // Just after the clock has been set back, readers see keys that the totals still count as expired.
        let end =
            if self.schedule.is_ahead(self.now.wall_ms) { self.table.capacity() } else { first.0 };
        (first.0..end).map(RowId).chain(self.live.all.iter_from(RowId(end)))
    }

    /// Returns whether there may be new keys that only a pass over all keys finds. Plain entries, for example, have no
    /// sequence numbers and so appear in no log.
    fn has_unlogged_keys(&self) -> bool {
        self.has_plain || self.schedule.is_ahead(self.now.wall_ms)
    }

    /// Returns at least the keys that have become live since the store had the vector `listed` and that count of
    /// revivals. A key may occur more than once.
    fn keys_beyond<'a>(
        &'a self,
        listed: &'a VersionVector,
        revivals: Option<u64>,
    ) -> impl Iterator<Item = &'a [u8]> {
        let written = move || {
            let origins = self.origins.iter_held().map(|(_, origin)| origin);
            origins
                .flat_map(move |origin| origin.log.after(listed.get(origin.id)))
                .map(|(_, row)| row)
        };
        // After a burst of deletes, there are fewer live keys to read than new writes.
        let reads_all = revivals.is_none()
            || self.has_unlogged_keys()
            || written().nth(self.live.all.len()).is_some();
        // The index names each collection once, however many elements it has.
        let collections = reads_all.then(|| self.collection_keys()).into_iter().flatten();
        let rows: Box<dyn Iterator<Item = RowId>> = if reads_all {
            Box::new(self.candidate_rows(RowId(0)).filter(|&row| !self.is_element(row)))
        } else if revivals == Some(self.live.revivals) {
            Box::new(written())
        } else {
            Box::new(written().chain(self.live.revived.iter()))
        };
        let is_listed = |&row: &RowId| self.live.all.contains(row) || self.is_live(row);
        let keys = rows.filter(is_listed).filter_map(|row| self.table.key(row));
        keys.map(|key| Element::of(key).map_or(key, |element| element.key)).chain(collections)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::element::ElementUpdate;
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
        assert_eq!(store.keys_beyond(&listing.listed, listing.revivals).count(), 0);
        store.set(NOW, b"k0015", b"", SetOptions::default()).unwrap();
        assert_eq!(store.keys_beyond(&listing.listed, listing.revivals).count(), 1);
        assert_eq!(listing.page(&store, b"k", b"k001", 2), ["k0015", "k002"]);
        store.set(NOW, b"k0025", b"", SetOptions::default()).unwrap();
        listing.refresh(&store);
        assert_eq!(store.keys_beyond(&listing.listed, listing.revivals).count(), 0);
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

    #[test]
    fn reads_pass_no_tombstone() {
        let (mut store, mut listing) = (store(), Listing::default());
        for number in 0..30_000 {
            let key = format!("k{number:05}");
            store.set(NOW, key.as_bytes(), b"", SetOptions::default()).unwrap();
            if number % 10_000 != 0 {
                store.delete(NOW, key.as_bytes());
            }
        }
        let live = ["k00000", "k10000", "k20000"].map(Bytes::from).to_vec();
        assert_eq!((listing.page(&store, b"k", b"", 10), listing.keys.len()), (live.clone(), 3));
        assert_eq!(store.scan(0, 10), (live.clone(), None));
        let drawn: BTreeSet<_> =
            (0..20).map(|random| store.random_key(random, false).unwrap().0).collect();
        assert!(drawn.into_iter().eq(live));
    }

    #[test]
    fn expired_keys_are_listed_again_when_the_clock_is_set_back() {
        // With the greater count, the totals need several steps to follow the clock.
        for count in [10, 2_500_u32] {
            let (mut store, mut listing) = (store(), Listing::default());
            let options = SetOptions { expires: Some(NOW.wall_ms + 1), is_bound: false };
            (0..count)
                .for_each(|key| _ = store.set(NOW, &key.to_be_bytes(), b"", options).unwrap());
            store.catch_up(Now { wall_ms: NOW.wall_ms + 9, ..NOW });
            assert_eq!(listing.page(&store, b"", b"", 9_000).len(), 0);
            store.pass_time(NOW);
            let counts = [listing.page(&store, b"", b"", 9_000).len(), store.iter_keys().count()];
            assert_eq!(counts, [count as usize; 2]);
        }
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
            steps in proptest::collection::vec((0..4, "[ab]{1,4}"), 0..200),
            prefix in "[ab]{0,2}",
            limit in 1_usize..9,
        ) {
            let (mut store, mut listing) = (store(), Listing::default());
            let mut model = BTreeSet::new();
            let mut after = String::new();
            for (step, key) in steps {
                if step == 0 {
                    store.set(NOW, key.as_bytes(), b"", SetOptions::default()).unwrap();
                    model.insert(key);
                } else if step == 1 {
                    let member = Element { kind: CollectionKind::Set, key: key.as_bytes(), name: b"x" };
                    store.change_element(NOW, &member, ElementUpdate::Join, None).unwrap();
                    model.insert(key);
                } else {
                    store.delete(NOW, key.as_bytes());
                    store.remove_elements(NOW, key.as_bytes());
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
