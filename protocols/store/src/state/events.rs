//! The kinds of changes that a store reports to watchers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

/// Event of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyEvent {
    /// The key has a new value or a new expiry.
    Set,
    /// The key was deleted.
    Deleted,
    /// The key expired.
    Expired,
}

/// Shows whether a key that was missing has been created since, even if the key is missing again.
#[derive(Clone, Debug)]
pub struct CreationWatch(Arc<AtomicBool>);

impl CreationWatch {
    /// Returns whether the key has had a value since the watch began.
    #[must_use]
    pub fn has_fired(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The watches of missing keys, by a hash of the key.
#[derive(Clone, Debug, Default)]
pub(crate) struct CreationWatches {
    by_key: BTreeMap<u64, Weak<AtomicBool>>,
    /// Number of entries at which the dropped watches are removed next.
    sweep_at: usize,
}

impl CreationWatches {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub(crate) fn add(&mut self, key_hash: u64) -> CreationWatch {
        if self.by_key.len() >= self.sweep_at {
            self.by_key.retain(|_, watch| watch.strong_count() > 0);
            self.sweep_at = 2 * self.by_key.len();
        }
        let watch = self.by_key.get(&key_hash).and_then(Weak::upgrade).unwrap_or_default();
        self.by_key.insert(key_hash, Arc::downgrade(&watch));
        CreationWatch(watch)
    }

    pub(crate) fn fire(&mut self, key_hash: u64) {
        if let Some(watch) = self.by_key.remove(&key_hash).and_then(|watch| watch.upgrade()) {
            watch.store(true, Ordering::Relaxed);
        }
    }
}
