//! The watched keys of a transaction, in a form that leaders of all releases accept.
//!
//! The version of a missing key tells when the key was missing. A leader of 0.1.5 expects 0 instead, and would refuse
//! every such transaction during a rolling upgrade. So a missing key is sent with the version 0, after a *marker* that
//! carries the real version as its name. The marker is a key in a database that does not exist, so an older leader finds
//! it unchanged.

use bytes::Bytes;
use rumormill_redis::data::{Dataset, MISSING_SINCE};
use rumormill_redis::transaction::WatchedKey;

use super::{WATCHED_MAX, Watched};

/// Database of a marker.
const MARKER_DB: u8 = u8::MAX;

/// Converts the keys that a connection watches for [`BatchStep::Exec`](super::BatchStep::Exec).
pub(crate) fn encode_watched(keys: Vec<WatchedKey>) -> Vec<Watched> {
    let mut spare = WATCHED_MAX.saturating_sub(keys.len());
    let (mut watched, mut marked) = (Vec::with_capacity(keys.len()), 0);
    for WatchedKey { db, key, version } in keys {
        // Without room for a marker, the key keeps its real version. An older leader then refuses the transaction.
        if version & MISSING_SINCE != 0 && version != marked && spare > 0 {
            let key = Bytes::copy_from_slice(&version.to_be_bytes());
            watched.push(Watched { db: MARKER_DB, key, changed: 0 });
            (marked, spare) = (version, spare - 1);
        }
        watched.push(Watched { db, key, changed: if version == marked { 0 } else { version } });
    }
    watched
}

/// Returns whether a transaction must fail because a watched key has changed.
pub(super) fn has_any_changed(watched: &[Watched], dataset: &Dataset, now_ms: u64) -> bool {
    let mut marked = 0;
    let keys = watched.iter().filter_map(|Watched { db, key, changed }| {
        if *db == MARKER_DB {
            marked = key[..].try_into().map_or(0, u64::from_be_bytes);
            return None;
        }
        Some((*db, &key[..], if *changed == 0 { marked } else { *changed }))
    });
    dataset.has_any_changed(keys, now_ms)
}

#[cfg(test)]
mod tests {
    use rumormill_redis::data::{Change, Write};

    use super::*;

    fn watch(dataset: &Dataset, key: &'static str) -> WatchedKey {
        WatchedKey { db: 0, key: key.into(), version: dataset.watch_version(0, key.as_bytes(), 0) }
    }

    fn set_and_delete(dataset: &mut Dataset, key: &'static str) {
        for change in [Change::Put("1".into()), Change::Delete] {
            dataset.apply(&Write::Key { db: 0, key: key.into(), change });
        }
    }

    #[test]
    fn each_key_is_watched_from_its_own_watch_on() {
        let mut dataset = Dataset::default();
        let first = watch(&dataset, "a");
        set_and_delete(&mut dataset, "b");
        let watched = encode_watched(vec![first, watch(&dataset, "b")]);
        assert!(!has_any_changed(&watched, &dataset, 0));
        // This is the check that a leader of 0.1.5 makes.
        assert!(watched.iter().all(|one| dataset.changed(one.db, &one.key, 0) == one.changed));
        for key in ["a", "b"] {
            let mut dataset = dataset.clone();
            set_and_delete(&mut dataset, key);
            assert!(has_any_changed(&watched, &dataset, 0), "{key}");
        }
    }

    #[test]
    fn markers_do_not_exceed_the_limit_of_watched_keys() {
        let mut dataset = Dataset::default();
        let watched = encode_watched((0..WATCHED_MAX).map(|_| watch(&dataset, "a")).collect());
        assert_eq!((watched.len(), has_any_changed(&watched, &dataset, 0)), (WATCHED_MAX, false));
        set_and_delete(&mut dataset, "a");
        assert!(has_any_changed(&watched, &dataset, 0));
    }
}
