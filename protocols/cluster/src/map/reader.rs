//! Readers of a map that need neither the node nor [`Protocols`](crate::Protocols).

use core::time::Duration;
use std::collections::BTreeMap;
use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};

use bytes::Bytes;
use rumormill::Instant;

use super::changes::ChangedKeys;
use super::state::{MapState, SharedMap};
use crate::sync::lock;

/// A reader of this member's copy of a map; see [`Protocols::share`](crate::Protocols::share). Clones read the same copy.
///
/// Each map has a mutex of its own, so a reader on another thread never waits for the node.
#[derive(Clone)]
pub struct MapReader {
    map: Arc<SharedMap>,
    wall_clock: Option<Arc<dyn Fn() -> Duration + Send + Sync + RefUnwindSafe>>,
}

impl MapReader {
    pub(crate) const fn new(map: Arc<SharedMap>) -> Self {
        Self { map, wall_clock: None }
    }

    /// Lets this reader expire entries by itself, with a function that returns the time since the Unix epoch.
    ///
    /// Without a clock, a reader sees an expired entry until the member's next turn, which may be late or never come.
    #[must_use]
    pub fn with_wall_clock(
        self,
        clock: impl Fn() -> Duration + Send + Sync + RefUnwindSafe + 'static,
    ) -> Self {
        Self { wall_clock: Some(Arc::new(clock)), ..self }
    }

    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Bytes> {
        self.read().replication.get(key)
    }

    /// Returns a copy of the keys that begin with `prefix`, with their values, sorted by key. The call examines every key.
    pub fn iter_prefix(&self, prefix: &str) -> impl Iterator<Item = (String, Bytes)> + use<> {
        let replication = &self.read().replication;
        let keys = replication.keys(prefix);
        let entries = keys.filter_map(|key| replication.get(&key).map(|value| (key, value)));
        entries.collect::<BTreeMap<_, _>>().into_iter()
    }

    /// Serializes the copy with its versions and removals, for [`RestoredMap::decode`](crate::RestoredMap::decode).
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        self.read().replication.snapshot()
    }

    /// Returns whether the copy is too full to store the writes of other members, so that it differs from theirs until any
    /// member removes keys.
    #[must_use]
    pub fn is_overfull(&self) -> bool {
        self.read().replication.is_overfull()
    }

    /// Returns whether the copy may lack values that the cluster had before this member joined or opened the map.
    ///
    /// That is so while the copy loads, while no seed or a member with maps has not answered, and for good once its member has
    /// stopped without a leave. A complete copy stays complete while other members come and go.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        self.map.lock().is_incomplete()
    }

    /// Returns a queue of the existing entries whose keys begin with `prefix`, followed by each change of such a key.
    #[must_use]
    pub fn watch_prefix(&self, prefix: &str) -> MapChanges {
        MapChanges { keys: self.read().add_watch(prefix), reader: self.clone() }
    }

    fn read(&self) -> MutexGuard<'_, MapState> {
        let mut state = self.map.lock();
        if let Some(wall_clock) = &self.wall_clock {
            state.expire_keys(&**wall_clock);
        }
        state
    }
}

impl fmt::Debug for MapReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter_prefix("")).finish()
    }
}

/// The changes of a map for one task; see [`MapReader::watch_prefix`]. Clones take from the same queue.
///
/// The queue holds each key once, so a slow reader skips intermediate values. The same value may be reported twice.
#[derive(Clone)]
pub struct MapChanges {
    reader: MapReader,
    keys: Arc<Mutex<ChangedKeys>>,
}

impl MapChanges {
    /// Takes the next key with its value, which is `None` if the key is gone. Without a change, the next one wakes `waker`.
    ///
    /// Returns `Ready(None)` when the queue is empty and the member has left or stopped.
    pub fn poll_next(&self, waker: &Waker) -> Poll<Option<(String, Option<Bytes>)>> {
        let state = self.reader.read();
        let mut keys = lock(&self.keys);
        let change = keys.pop(|key| state.replication.get(key));
        if change.is_none() && !state.has_ended {
            keys.reader = Some(waker.clone());
            return Poll::Pending;
        }
        Poll::Ready(change)
    }

    /// Hands the queue to a reader that may expect a new one. If nothing changes for a second, the queue repeats an entry, so
    /// that the reader does not wait for ever.
    pub fn resume(&self, now: Instant) {
        lock(&self.keys).resumed_at = Some(now);
    }

    /// Queues all entries again that were reported before the last one.
    pub fn repeat_earlier(&self) {
        lock(&self.keys).repeat_earlier();
    }
}

impl fmt::Debug for MapChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MapChanges").finish_non_exhaustive()
    }
}
