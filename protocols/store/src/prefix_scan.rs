//! Finds the keys of all types that begin with a prefix, in steps of limited work.

use bytes::Bytes;

use crate::log::RowId;
use crate::store::Store;

/// Maximum number of rows or collections that one step examines.
const EXAMINED_MAX: usize = 10_000;

/// A scan for the keys with a prefix, including hashes, sets and sorted sets.
///
/// The store may change between the steps. The scan finds every key that exists during the whole scan, in no particular
/// order. A key is found more than once if concurrent writes have given it values of several types.
#[derive(Clone, Debug)]
pub struct PrefixScan {
    prefix: Bytes,
    cursor: Cursor,
}

/// The position at which a scan continues.
#[derive(Clone, Copy, Debug)]
enum Cursor {
    Strings(RowId),
    /// The [number](crate::Collection::number) of the next collection.
    Collections(u64),
    Finished,
}

impl PrefixScan {
    /// Starts a scan.
    #[must_use]
    pub const fn new(prefix: Bytes) -> Self {
        Self { prefix, cursor: Cursor::Strings(RowId(0)) }
    }

    /// Returns whether the scan has passed all keys.
    #[must_use]
    pub const fn is_finished(&self) -> bool {
        matches!(self.cursor, Cursor::Finished)
    }

    /// Returns the next keys. The result may be empty although the scan is not [finished](Self::is_finished).
    ///
    /// A step ends once its keys hold `limit` values, where each element of a collection counts as one value. This bounds
    /// the work of a caller that deletes the keys.
    pub fn next_keys(&mut self, store: &Store, limit: usize) -> Vec<Bytes> {
        let (mut keys, mut values) = (Vec::new(), 0);
        // Returns false, without looking at the key, if the step is over.
        let mut visit = |examined: usize, key: Option<&[u8]>, len: usize| {
            let has_room = examined < EXAMINED_MAX && values < limit.max(1);
            if let Some(key) = key.filter(|key| has_room && key.starts_with(&self.prefix)) {
                keys.push(Bytes::copy_from_slice(key));
                values += len;
            }
            has_room
        };
        self.cursor = match self.cursor {
            Cursor::Strings(first) => {
                let mut rows = store.candidate_rows(first).enumerate();
                let next = rows.find(|&(examined, row)| !visit(examined, store.live_key(row), 1));
                next.map_or(Cursor::Collections(0), |(_, row)| Cursor::Strings(row))
            }
            Cursor::Collections(first) => {
                let mut all = store.collections_from(first).enumerate();
                let next = all.find(|(examined, it)| !visit(*examined, Some(it.key()), it.len()));
                next.map_or(Cursor::Finished, |(_, it)| Cursor::Collections(it.number()))
            }
            Cursor::Finished => Cursor::Finished,
        };
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::element::{CollectionKind, Element, ElementUpdate};
    use crate::origin::Origin;
    use crate::store::{Limits, Now, SetOptions};

    const NOW: Now = Now { wall_ms: 1_000_000, steady_ms: 1 };

    #[test]
    fn deleting_what_each_step_finds_removes_all_types_below_the_prefix_and_nothing_else() {
        let origin = Origin { name: b"a"[..].into(), generation: 1 };
        let mut store = Store::new(origin, Limits::default(), [7; 16]);
        for (prefix, count) in [("other/", EXAMINED_MAX + 5), ("user/", 30)] {
            for number in 0..count {
                let key = format!("{prefix}{number}");
                store.set(NOW, key.as_bytes(), b"", SetOptions::default()).unwrap();
            }
            for number in 0..30 {
                let key = format!("{prefix}set{number}");
                for name in [b"x", b"y"] {
                    let member = Element { kind: CollectionKind::Set, key: key.as_bytes(), name };
                    store.change_element(NOW, &member, ElementUpdate::Join, None).unwrap();
                }
            }
        }
        let (mut scan, mut lens) = (PrefixScan::new("user/".into()), Vec::new());
        while !scan.is_finished() {
            let keys = scan.next_keys(&store, 20);
            lens.push(keys.len());
            for key in keys {
                assert!(key.starts_with(b"user/"), "{key:?}");
                store.delete(NOW, &key);
                store.remove_elements(NOW, &key);
            }
        }
        assert_eq!(lens[..6], [0, 20, 10, 10, 10, 10]);
        assert_eq!(store.keys(), EXAMINED_MAX + 35);
    }
}
