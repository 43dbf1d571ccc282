//! Replicated maps: the application's handles of a [`Replication`].

mod changes;
mod replication;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_core::Stream;
use kv_store::{KEY_LEN_MAX, VALUE_LEN_MAX, WriteError};
use rumormill::{Event, Instant, Node};
use thiserror::Error;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::environment::{entropy, wall_clock};
use crate::shared::Shared;
use crate::shared::machines::{MachineKind, MachineTask};
use crate::subscription::{Subscription, Subscriptions};
use crate::sync::lock;
use changes::ChangedKeys;
pub use replication::MAP_BYTES_MAX;
use replication::{Replication, Time};

/// Maximum time for which a member that leaves waits until another member has its maps.
const HANDOFF_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a dropped watch can be resumed.
const RESUME_WITHIN: Duration = Duration::from_secs(1);

/// A map from text to bytes, of which each member has a copy in memory; see [`Cluster::map`](crate::Cluster::map).
/// Clones are handles of the same map.
///
/// Reads and writes are local and never wait. Other members see a write within milliseconds, or after a partition has
/// healed. **The last write wins**: of two writes to a key that did not know of each other, all members keep the later
/// one by the writers' clocks. So a map suits flags, settings and routes, but no counters or locks.
///
/// Writes that come faster than the network takes them stay in this member's copy, from which the others fetch them. Of
/// several writes to one key they may get only the last.
///
/// Values outlive their writer, and are gone when the last member with the map ends.
#[derive(Clone)]
pub struct Map {
    shared: Arc<Shared>,
    service: Arc<MapService>,
}

/// Reason why a write to a [`Map`] was refused; nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MapError {
    /// The key is empty, or longer than 512 bytes.
    #[error("the key has {len} bytes: use 1 to {KEY_LEN_MAX}")]
    KeyLength {
        /// Length of the key in bytes.
        len: usize,
    },
    /// The value is longer than 1 MiB.
    #[error("the value has {len} bytes: use at most {VALUE_LEN_MAX}")]
    ValueTooLong {
        /// Length of the value in bytes.
        len: usize,
    },
    /// The map has reached [`MAP_BYTES_MAX`].
    #[error("the map has reached its limit of {MAP_BYTES_MAX} bytes: remove keys")]
    Full,
    /// The member is leaving or has stopped, so no other member would get the write.
    #[error("this member has left the cluster: start a new one to write again")]
    Left,
}

rumormill::debug_as_message!(MapError);

/// Changes of a map; see [`Map::watch`]. Also a [`futures_core::Stream`].
pub struct MapWatch {
    service: Arc<MapService>,
    subscription: Subscription<Arc<Mutex<ChangedKeys>>>,
}

/// Part of a map that the member's task drives. The order of locks is: node, `state`, keys of a watch.
struct MapService {
    state: Mutex<MapState>,
    watches: Arc<Subscriptions<Arc<Mutex<ChangedKeys>>>>,
    /// Notified after each turn, and at the end.
    progress: Notify,
}

struct MapState {
    replication: Replication,
    watches: Vec<Weak<Mutex<ChangedKeys>>>,
    is_leaving: bool,
    has_ended: bool,
}

fn time(now: Instant) -> Time {
    Time { now, wall: wall_clock() }
}

impl MapState {
    /// Passes the changes since the last call to all watches. Must follow each change under the same lock, so that a
    /// watch never reads a value whose change it gets later.
    fn notify_watches(&mut self) {
        let changes: Vec<_> = self.replication.take_changes().collect();
        if changes.is_empty() && !self.has_ended {
            return;
        }
        self.watches.retain(|watch| watch.strong_count() > 0);
        for watch in self.watches.iter().filter_map(Weak::upgrade) {
            let mut keys = lock(&watch);
            changes.iter().for_each(|(key, has_value)| keys.push(key, *has_value));
            keys.reader.take().into_iter().for_each(std::task::Waker::wake);
        }
    }
}

impl MachineTask for MapService {
    fn on_event(&self, _: &mut Node, now: Instant, event: &Event) -> bool {
        let mut state = lock(&self.state);
        let is_taken = state.replication.on_event(time(now), event);
        state.notify_watches();
        is_taken
    }

    fn turn(self: Arc<Self>, node: &mut Node, now: Instant, _: &Arc<Shared>) {
        let mut state = lock(&self.state);
        state.replication.turn(node, time(now));
        state.notify_watches();
        self.watches.expire();
        self.progress.notify_waiters();
    }

    fn wake_at(&self) -> Option<Instant> {
        Some(lock(&self.state).replication.wake_at())
    }

    fn end(&self) {
        let mut state = lock(&self.state);
        state.has_ended = true;
        state.notify_watches();
        self.progress.notify_waiters();
    }
}

impl Map {
    /// Value of a key in this member's copy. [`Bytes`] compares with text: `value == "on"`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Bytes> {
        lock(&self.service.state).replication.get(key)
    }

    /// Sets the value of a key for all members. A key has 1 to 512 bytes, a value at most 1 MiB.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), MapError> {
        self.write(key, Some(value.as_ref()))
    }

    /// Removes a key for all members. A key without a value is no error.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn remove(&self, key: &str) -> Result<(), MapError> {
        self.write(key, None)
    }

    /// Snapshot of all keys with their values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (String, Bytes)> + use<> {
        let replication = &lock(&self.service.state).replication;
        let entries =
            replication.keys().filter_map(|key| replication.get(&key).map(|value| (key, value)));
        entries.collect::<BTreeMap<_, _>>().into_iter()
    }

    /// Watches the map: yields each present key with its value, then each key that any member changes, with `None` if
    /// it was removed. A slow reader gets the latest value of a key and none in between, but misses no key.
    ///
    /// ```no_run
    /// # async fn watch(flags: rumormill_tokio::Map) {
    /// let mut changes = flags.watch();
    /// while let Some((key, value)) = changes.next().await {
    ///     match value {
    ///         Some(value) => println!("{key} is {}", value.escape_ascii()),
    ///         None => println!("{key} was removed"),
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// A loop that calls `flags.watch().next()` in each round continues one watch, as with
    /// [`Cluster::events`](crate::Cluster::events).
    #[must_use]
    #[track_caller]
    pub fn watch(&self) -> MapWatch {
        let subscription = self.service.watches.subscribe(String::new(), || {
            let (mut state, mut keys) = (lock(&self.service.state), ChangedKeys::default());
            state.replication.keys().for_each(|key| keys.push(&key, true));
            let keys = Arc::new(Mutex::new(keys));
            state.watches.retain(|watch| watch.strong_count() > 0);
            state.watches.push(Arc::downgrade(&keys));
            keys
        });
        MapWatch { service: Arc::clone(&self.service), subscription }
    }

    fn write(&self, key: &str, value: Option<&[u8]>) -> Result<(), MapError> {
        self.shared.call(|_, now| {
            let mut state = lock(&self.service.state);
            if state.is_leaving || state.has_ended {
                return Err(MapError::Left);
            }
            let written = state.replication.write(time(now), key, value);
            state.notify_watches();
            written.map_err(|error| match error {
                WriteError::Full { .. } => MapError::Full,
                WriteError::ValueTooLong { len } => MapError::ValueTooLong { len },
                // The store's reserved keys are not UTF-8, and its other errors belong to other commands.
                _ => MapError::KeyLength { len: key.len() },
            })
        })
    }

    /// Waits until the map has the values of the other members.
    pub(crate) async fn wait_until_loaded(&self) {
        self.wait_until(Replication::is_loaded).await;
    }

    /// Waits until a condition holds or the member has ended.
    async fn wait_until(&self, holds: impl Fn(&Replication, &Node) -> bool) {
        loop {
            let progress = self.service.progress.notified();
            {
                let (member, state) = (self.shared.lock(), lock(&self.service.state));
                if state.has_ended || holds(&state.replication, &member.node) {
                    return;
                }
            }
            progress.await;
        }
    }
}

impl fmt::Debug for Map {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl MapWatch {
    /// Waits for the next changed key, and returns it with its value, or with `None` if it was removed. `None` when the
    /// member has left or stopped. Cancel safe, as in `select!`.
    pub async fn next(&mut self) -> Option<(String, Option<Bytes>)> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for MapWatch {
    type Item = (String, Option<Bytes>);

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { service, subscription } = self.get_mut();
        let state = lock(&service.state);
        let mut keys = lock(&subscription.state);
        let change = keys.pop(|key| state.replication.get(key));
        if change.is_none() && !state.has_ended {
            keys.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        drop(keys);
        subscription.count_item();
        Poll::Ready(change)
    }
}

impl fmt::Debug for MapWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MapWatch").finish_non_exhaustive()
    }
}

/// All maps of a member by name. They stay when the application drops its handles, which would otherwise lose writes
/// that no other member has yet.
#[derive(Default)]
pub(crate) struct Maps(Mutex<BTreeMap<String, Map>>);

impl Maps {
    /// Returns the map with this name, and creates it at the first call.
    pub(crate) fn open(&self, shared: &Arc<Shared>, name: &str) -> io::Result<Map> {
        let (tag, seed) = (MachineKind::Map.tag(name)?, entropy()?);
        shared.call(|member, now| {
            let mut maps = lock(&self.0);
            if let Some(map) = maps.get(name) {
                return Ok(map.clone());
            }
            let state = MapState {
                replication: Replication::new(&member.node, time(now), tag.clone(), seed),
                watches: Vec::new(),
                is_leaving: false,
                has_ended: member.listeners.has_ended(),
            };
            let (watches, progress) = (Subscriptions::new(RESUME_WITHIN), Notify::new());
            let service = Arc::new(MapService { state: Mutex::new(state), watches, progress });
            let task: Weak<MapService> = Arc::downgrade(&service);
            member.machines.begin(&mut member.node, now, (MachineKind::Map, tag), task)?;
            let map = Map { shared: Arc::clone(shared), service };
            maps.insert(name.to_owned(), map.clone());
            Ok(map)
        })
    }

    fn all(&self) -> Vec<Map> {
        lock(&self.0).values().cloned().collect()
    }

    /// Waits until all maps have the values of the other members.
    pub(crate) async fn wait_until_loaded(&self) {
        for map in self.all() {
            map.wait_until_loaded().await;
        }
    }

    /// Refuses further writes, and waits until each map's values are at another member too, or the timeout has expired.
    pub(crate) async fn hand_off(&self) {
        let maps = self.all();
        for map in &maps {
            map.shared.call(|_, now| {
                let mut state = lock(&map.service.state);
                if !std::mem::replace(&mut state.is_leaving, true) {
                    state.replication.start_handoff(now);
                }
            });
        }
        let handed_off = async {
            for map in &maps {
                map.wait_until(|replication, _| replication.is_handed_off()).await;
            }
        };
        // Without maps, `leave` needs no timer, and so works on any executor.
        if !maps.is_empty() && timeout(HANDOFF_TIMEOUT, handed_off).await.is_err() {
            tracing::warn!(
                "no other member has confirmed all values of the maps: the last writes may be lost"
            );
        }
    }
}

impl fmt::Debug for Maps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(lock(&self.0).keys()).finish()
    }
}
