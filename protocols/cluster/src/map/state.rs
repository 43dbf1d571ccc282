//! The state of one map, which is shared between its readers and the registry.

use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::Waker;

use bytes::Bytes;
use rumormill::Instant;

use super::agenda::AgendaEntry;
use super::changes::ChangedKeys;
use super::completeness::Completeness;
use super::replication::Replication;
use crate::sync::lock;

/// A map with its watches.
///
/// To avoid deadlocks, lock the state before the keys of a watch.
pub(crate) struct SharedMap(Mutex<MapState>);

pub(crate) struct MapState {
    pub(crate) replication: Replication,
    pub(super) completeness: Completeness,
    agenda_entry: AgendaEntry,
    watches: Vec<Weak<Mutex<ChangedKeys>>>,
    /// The watch behind the events about changes. It is created when the application first polls for those, so that it costs
    /// nothing in a runtime that never does.
    own_watch: Option<Arc<Mutex<ChangedKeys>>>,
    pub(crate) is_leaving: bool,
    pub(crate) has_ended: bool,
}

impl SharedMap {
    pub(super) fn new(
        now: Instant,
        replication: Replication,
        mut agenda_entry: AgendaEntry,
    ) -> Arc<Self> {
        // A restored map begins with entries.
        agenda_entry.set_unreported(true);
        Arc::new(Self(Mutex::new(MapState {
            completeness: Completeness::new(now, replication.generation()),
            replication,
            agenda_entry,
            watches: Vec::new(),
            own_watch: None,
            is_leaving: false,
            has_ended: false,
        })))
    }

    /// Locks the state. Use `update` instead for any change that may give the map work.
    pub(crate) fn lock(&self) -> MutexGuard<'_, MapState> {
        lock(&self.0)
    }

    /// Runs a closure that may change the map, passes the changes to the watches, and schedules the map's next turn.
    pub(crate) fn update<R>(&self, update: impl FnOnce(&mut MapState) -> R) -> R {
        let mut state = self.lock();
        let result = update(&mut state);
        state.notify_watches();
        state.update_agenda();
        result
    }
}

impl MapState {
    pub(super) fn is_incomplete(&self) -> bool {
        !self.completeness.is_complete() || self.has_ended && !self.is_leaving
    }

    /// Expires keys before a read, so that the reader need not rely on the member's next turn.
    pub(super) fn expire_keys(&mut self, wall_clock: impl FnOnce() -> Duration) {
        if self.replication.expire_keys(wall_clock) {
            self.notify_watches();
            self.update_agenda();
        }
    }

    /// Takes the next changed key that has had no event yet, with its value.
    pub(super) fn take_unreported(&mut self) -> Option<(String, Option<Bytes>)> {
        let watch = self.own_watch.take().unwrap_or_else(|| self.add_watch(""));
        let change = lock(&watch).pop(|key| self.replication.get(key));
        self.own_watch = Some(watch);
        self.agenda_entry.set_unreported(change.is_some());
        change
    }

    fn update_agenda(&mut self) {
        let is_busy = self.replication.has_input() || !self.completeness.is_complete();
        self.agenda_entry.update(self.replication.wake_at(), is_busy);
    }

    /// Adds a watch of the keys with a prefix, which begins with those that are present.
    pub(super) fn add_watch(&mut self, prefix: &str) -> Arc<Mutex<ChangedKeys>> {
        let mut keys = ChangedKeys::new(prefix);
        self.replication.keys(prefix).for_each(|key| keys.push(&key, true));
        let keys = Arc::new(Mutex::new(keys));
        self.watches.retain(|watch| watch.strong_count() > 0);
        self.watches.push(Arc::downgrade(&keys));
        keys
    }

    /// Lets each resumed watch that has been idle repeat an entry.
    pub(super) fn repeat_for_idle_watches(&self, now: Instant) {
        self.watches
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|watch| lock(&watch).repeat_if_idle(now));
    }

    /// Passes the changes since the last call to all watches.
    ///
    /// Call it after each change, before releasing the lock. Otherwise a watch could read a new value first, and be
    /// notified of the same change afterwards.
    fn notify_watches(&mut self) {
        let changes = self.replication.take_changes();
        if changes.is_empty() && !self.has_ended {
            return;
        }
        self.agenda_entry.set_unreported(true);
        self.watches.retain(|watch| watch.strong_count() > 0);
        for watch in self.watches.iter().filter_map(Weak::upgrade) {
            let mut keys = lock(&watch);
            changes.iter().for_each(|(key, has_value)| keys.push(key, *has_value));
            // A map may have a watch for each of many prefixes, and a change concerns only a few of them.
            if keys.has_unread() || self.has_ended {
                keys.reader.take().into_iter().for_each(Waker::wake);
            }
        }
    }
}
