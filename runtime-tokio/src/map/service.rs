//! The state of one map, which is shared between the application's handles and the member's task.

use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::Waker;
use std::time::Duration;

use rumormill::Instant;

use super::agenda::AgendaEntry;
use super::changes::ChangedKeys;
use super::completeness::Completeness;
use super::replication::{Replication, Time};
use crate::environment::wall_clock;
use crate::subscription::Subscriptions;
use crate::sync::lock;

/// Time for which a dropped watch can be resumed.
const RESUME_WITHIN: Duration = Duration::from_secs(1);

/// A map with its watches.
///
/// To avoid deadlocks, take locks in this order: the node, the registry of maps, `state`, and the keys of a watch.
pub(crate) struct MapService {
    state: Mutex<MapState>,
    pub(super) watches: Arc<Subscriptions<Arc<Mutex<ChangedKeys>>>>,
}

pub(super) struct MapState {
    pub(super) replication: Replication,
    pub(super) completeness: Completeness,
    agenda_entry: AgendaEntry,
    watches: Vec<Weak<Mutex<ChangedKeys>>>,
    /// Whether the map has been loaded once. Opening it again never waits.
    pub(super) was_loaded: bool,
    pub(super) is_leaving: bool,
    pub(super) has_ended: bool,
}

pub(super) fn time(now: Instant) -> Time {
    Time { now, wall: wall_clock() }
}

impl MapService {
    pub(super) fn new(
        now: Instant,
        replication: Replication,
        agenda_entry: AgendaEntry,
    ) -> Arc<Self> {
        let state = MapState {
            completeness: Completeness::new(now, replication.generation()),
            replication,
            agenda_entry,
            watches: Vec::new(),
            was_loaded: false,
            is_leaving: false,
            has_ended: false,
        };
        Arc::new(Self { state: Mutex::new(state), watches: Subscriptions::new(RESUME_WITHIN) })
    }

    /// Locks the state without expiring keys. Use `read` instead to access entries, and `update` for any change that
    /// may give the map work.
    pub(super) fn lock(&self) -> MutexGuard<'_, MapState> {
        lock(&self.state)
    }

    /// Locks the state and expires keys, so that the caller never sees an expired entry. We cannot leave expiry to the
    /// member's task, which may be late or may have stopped.
    pub(super) fn read(&self) -> MutexGuard<'_, MapState> {
        let mut state = self.lock();
        if state.replication.expire_keys(wall_clock) {
            state.notify_watches();
            state.update_agenda();
        }
        state
    }

    /// Runs a closure that may change the map, passes the changes to the watches, and schedules the map's next turn.
    pub(super) fn update<R>(&self, update: impl FnOnce(&mut MapState) -> R) -> R {
        let mut state = self.lock();
        let result = update(&mut state);
        state.notify_watches();
        state.update_agenda();
        result
    }
}

impl MapState {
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
    pub(super) fn repeat_for_idle_watches(&self) {
        self.watches
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|watch| lock(&watch).repeat_if_idle());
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
