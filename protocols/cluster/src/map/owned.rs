//! Tracks the entries that this member has written with `set_owned`, and rewrites them if another member deletes
//! them.
//!
//! To free memory, members delete the entries of an owner that has been dead for a long time. But they cannot tell a
//! dead owner from a partitioned one. Suppose that A is partitioned for two hours, and B deletes A's entry after one
//! hour. When the partition heals, the deletion reaches A. A then writes the entry again, and that newer write wins
//! everywhere.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv_store::{Now, SetOptions, Store};

/// Options of the write of an owned entry.
pub(super) const OWNED: SetOptions = SetOptions { expires: None, is_bound: true };

/// Keys that this member owns.
#[derive(Debug, Default)]
pub(super) struct OwnedEntries {
    values: BTreeMap<String, Bytes>,
    /// Owned keys that were deleted from the store, and must be written again.
    deleted: BTreeSet<String>,
}

impl OwnedEntries {
    /// Gives up a key, because the application has removed it.
    pub(super) fn release(&mut self, key: &str) {
        self.values.remove(key);
        self.deleted.remove(key);
    }

    /// Updates the owned keys after any member has changed `key` in the store.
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
            // The replacement was removed, expired or hidden before this member saw it.
            None if store.was_set_by_other(key.as_bytes()) => self.release(key),
            None => _ = self.deleted.insert(key.to_owned()),
        }
    }

    /// Rewrites the deleted entries. If the store is full, the remaining entries wait for the next call.
    pub(super) fn restore(&mut self, store: &mut Store, now: Now) {
        while let Some(key) = self.deleted.first()
            && store.set(now, key.as_bytes(), &self.values[key], OWNED).is_ok()
        {
            self.deleted.pop_first();
        }
    }
}
