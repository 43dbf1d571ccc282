//! Paginated listing of keys. The store's table is unsorted, so a sorted listing keeps its own copy of the keys.

use core::ops::Bound::{Excluded, Included, Unbounded};
use std::collections::BTreeSet;

use bytes::Bytes;

use crate::log::CellId;
use crate::store::Store;
use crate::vector::VersionVector;

/// Minimum number of items that a scan examines before it returns fewer keys than requested.
const SCANNED_MIN: u32 = 10_000;

/// A sorted copy of a store's keys. The copy takes memory, so drop the listing when it is no longer needed.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// The keys. Deleted keys stay in this set until it is rebuilt, and are filtered out of each page.
    keys: BTreeSet<Box<[u8]>>,
    /// Version vector up to which the listing has all keys.
    listed: VersionVector,
}

impl Listing {
    /// Returns up to `limit` keys that start with `prefix` and sort after `after`.
    ///
    /// The first call reads all keys of the store. Later calls read only the keys that were written since.
    pub fn page(&mut self, store: &Store, prefix: &[u8], after: &[u8], limit: usize) -> Vec<Bytes> {
        if self.keys.len() / 2 > store.table.len() {
            *self = Self::default();
        }
        let news = store.keys_beyond(&self.listed).map(Box::from);
        if self.keys.is_empty() {
            self.keys = news.collect();
        } else {
            self.keys.extend(news);
        }
        self.listed = store.vector();
        let first = if after < prefix { Included(prefix) } else { Excluded(after) };
        let keys = self.keys.range::<[u8], _>((first, Unbounded));
        let keys = keys.take_while(|key| key.starts_with(prefix)).filter(|key| store.has(key));
        keys.take(limit).map(|key| Bytes::copy_from_slice(key)).collect()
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
            let id = CellId(index);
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
            .iter()
            .flat_map(|(_, origin)| origin.log.after(listed.get(origin.id)).map(|(_, cell)| cell));
        let cells = (0..plain).map(CellId).chain(numbered);
        cells.filter(|&cell| !self.is_element(cell)).filter_map(|cell| self.table.key(cell))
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
    }

    proptest! {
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
