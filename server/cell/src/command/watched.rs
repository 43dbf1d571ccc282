//! The watched keys of a transaction, as a server sends them to the leader.
//!
//! The version of a missing key tells when the key was missing.

use rumormill_redis::data::Dataset;
use rumormill_redis::transaction::WatchedKey;

use super::Watched;

/// Converts the keys that a connection watches for [`BatchStep::Exec`](super::BatchStep::Exec).
pub(crate) fn encode_watched(keys: Vec<WatchedKey>) -> Vec<Watched> {
    keys.into_iter()
        .map(|WatchedKey { db, key, version }| Watched { db, key, changed: version })
        .collect()
}

/// Returns whether a transaction must fail because a watched key has changed.
pub(super) fn has_any_changed(watched: &[Watched], dataset: &Dataset, now_ms: u64) -> bool {
    let keys = watched.iter().map(|Watched { db, key, changed }| (*db, &key[..], *changed));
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
        for key in ["a", "b"] {
            let mut dataset = dataset.clone();
            set_and_delete(&mut dataset, key);
            assert!(has_any_changed(&watched, &dataset, 0), "{key}");
        }
    }
}
