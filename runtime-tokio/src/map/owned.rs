//! The entries that this member owns, which it writes again when another member has deleted them.
//!
//! Members delete the entries of an owner that has been dead for long, to free their memory. But they cannot tell a dead
//! owner from one behind a partition. For example, A is cut off for two hours, and B deletes A's entry after one. When the
//! partition heals, the delete reaches A. A is alive, so it writes the entry again, and that later write wins everywhere.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv_store::{Now, SetOptions, Store};

/// Options of the write of an owned entry.
pub(super) const OWNED: SetOptions = SetOptions { expires: None, is_bound: true };

/// Keys that this member owns.
#[derive(Debug, Default)]
pub(super) struct OwnedEntries {
    values: BTreeMap<String, Bytes>,
    /// Owned keys that have no value in the store.
    deleted: BTreeSet<String>,
}

impl OwnedEntries {
    /// Gives up a key, because the application has removed it.
    pub(super) fn release(&mut self, key: &str) {
        self.values.remove(key);
        self.deleted.remove(key);
    }

    /// Follows a change of a key in the store, by this member or another one.
    pub(super) fn on_change(&mut self, store: &Store, key: &str) {
        let is_own = store.ephemeral_writer(key.as_bytes()) == Some(store.own());
        if !is_own && !self.values.contains_key(key) {
            return;
        }
        match store.get(key.as_bytes()) {
            Some(value) if is_own => {
                self.values.insert(key.to_owned(), value);
                self.deleted.remove(key);
            }
            // A later write has replaced the entry.
            Some(_) => self.release(key),
            None => _ = self.deleted.insert(key.to_owned()),
        }
    }

    /// Writes the deleted entries again. Those for which the store has no room wait for the next call.
    pub(super) fn restore(&mut self, store: &mut Store, now: Now) {
        while let Some(key) = self.deleted.first()
            && store.set(now, key.as_bytes(), &self.values[key], OWNED).is_ok()
        {
            self.deleted.pop_first();
        }
    }
}
