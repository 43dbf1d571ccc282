//! The watched keys of a transaction, as a server sends them to the leader.
//!
//! The version of a missing key tells when the key was missing. A server of release 0.1.6 sends such a key with the
//! version 0, after a *marker* that carries the real version as its name. The marker is a key in a database that does not
//! exist. This release sends the real version, which a leader of 0.1.6 accepts too, and only reads markers.

use rumormill_redis::data::Dataset;
use rumormill_redis::transaction::WatchedKey;

use super::Watched;

/// Database of a marker.
const MARKER_DB: u8 = u8::MAX;

/// Converts the keys that a connection watches for [`BatchStep::Exec`](super::BatchStep::Exec).
pub(crate) fn encode_watched(keys: Vec<WatchedKey>) -> Vec<Watched> {
    keys.into_iter()
        .map(|WatchedKey { db, key, version }| Watched { db, key, changed: version })
        .collect()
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
        for key in ["a", "b"] {
            let mut dataset = dataset.clone();
            set_and_delete(&mut dataset, key);
            assert!(has_any_changed(&watched, &dataset, 0), "{key}");
        }
    }

    #[test]
    fn a_marker_of_release_0_1_6_gives_a_missing_key_its_version() {
        let mut dataset = Dataset::default();
        let WatchedKey { db, key, version } = watch(&dataset, "a");
        let marker =
            Watched { db: MARKER_DB, key: version.to_be_bytes().to_vec().into(), changed: 0 };
        let watched = [marker, Watched { db, key, changed: 0 }];
        assert!(!has_any_changed(&watched, &dataset, 0));
        set_and_delete(&mut dataset, "a");
        assert!(has_any_changed(&watched, &dataset, 0));
    }
}
