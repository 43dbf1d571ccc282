//! Replicated maps.
//!
//! | module | holds |
//! |---|---|
//! | this one | the application's handles of a map |
//! | `registry` | all maps of a member: opening, loading, and the handoff |
//! | `service`, `changes` | the state that handles and the member's task share; the queue of a watch |
//! | `discovery` | which members have which maps |
//! | `replication`, `owned` | one copy and its messages; the entries that this member owns |
//! | `error` | limits and errors |

mod changes;
mod discovery;
mod error;
mod owned;
mod registry;
mod replication;
mod service;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;

use crate::shared::Shared;
use crate::subscription::Subscription;
use crate::sync::lock;
use changes::ChangedKeys;
pub use error::{MAP_BYTES_MAX, MapError};
pub(crate) use registry::Maps;
use replication::Lifetime;
use service::{MapService, time};

/// A map from text to bytes, of which each member has a copy in memory; see [`Cluster::map`](crate::Cluster::map).
/// Clones are handles of the same map.
///
/// Reads and writes are local and never wait for another member. Other members see a write about as soon as a
/// broadcast, or after a partition has healed. **The last write wins**: of two writes to a key that did not know of each
/// other, all members keep the later one by the writers' clocks. So a map suits flags, settings and routes, but no
/// counters or locks.
///
/// Values of more than about 1 KiB, and writes that come faster than the network takes them, stay in this member's copy,
/// from which the others fetch them. Of several writes to one key they may get only the last, and writes to different
/// keys may arrive in another order.
///
/// | an entry from | lasts until it is overwritten or removed, or |
/// |---|---|
/// | [`set`](Self::set) | the last member with the map ends. A [`snapshot`](Self::snapshot) outlasts that |
/// | [`set_with_ttl`](Self::set_with_ttl) | its time to live is over |
/// | [`set_owned`](Self::set_owned) | its owner leaves, fails or restarts |
///
/// Members forget a removed or expired key after a minute, but wait up to ten minutes for a member that is cut off. After
/// a longer partition, a write that the other side has never seen may therefore survive a later removal there.
///
/// A write is lost if its writer crashes before another member has received it.
/// [`Cluster::leave`](crate::Cluster::leave) waits up to 5 s for another member to receive this member's writes.
#[derive(Clone)]
pub struct Map {
    shared: Arc<Shared>,
    service: Arc<MapService>,
}

/// Changes of a map; see [`Map::watch`]. Also a [`futures_core::Stream`].
pub struct MapWatch {
    service: Arc<MapService>,
    subscription: Subscription<Arc<Mutex<ChangedKeys>>>,
}

impl Map {
    pub(crate) const fn new(shared: Arc<Shared>, service: Arc<MapService>) -> Self {
        Self { shared, service }
    }

    /// Value of a key in this member's copy. [`Bytes`] compares with text: `value == "on"`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Bytes> {
        self.service.read().replication.get(key)
    }

    /// Sets the value of a key for all members. A key has 1 to 512 bytes, a value at most 1 MiB. The new entry has no
    /// time to live and no owner, whatever the key had before.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), MapError> {
        self.write(key, Some((value.as_ref(), Lifetime::Unlimited)))
    }

    /// Like [`set`](Self::set), for an entry that expires at all members after a time to live. Write the key again to
    /// extend it. Watches report the expiry like a removal.
    ///
    /// ```
    /// # fn ban(banned: rumormill_tokio::Map) -> Result<(), rumormill_tokio::MapError> {
    /// banned.set_with_ttl("192.0.2.7", "too many logins", std::time::Duration::from_secs(600))?;
    /// # Ok(()) }
    /// ```
    ///
    /// Each member goes by its wall clock, so the entry also expires at members that are cut off, and in a snapshot. A
    /// clock that is more than half a second from the median of three or more members is corrected. An expired entry
    /// counts towards [`MAP_BYTES_MAX`] for another minute, or for ten after a member has left or failed.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set_with_ttl(
        &self,
        key: &str,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<(), MapError> {
        self.write(key, Some((value.as_ref(), Lifetime::Ttl(ttl))))
    }

    /// Like [`set`](Self::set), for an entry that this member owns, such as its load or its shards. A member hides the
    /// entry while it takes the owner for dead or gone, and shows it again when the owner is back, as after a partition.
    /// Watches report both.
    ///
    /// ```
    /// # fn report(loads: rumormill_tokio::Map, name: &str) -> Result<(), rumormill_tokio::MapError> {
    /// loads.set_owned(name, "0.7")?;
    /// for (member, load) in loads.iter() {
    ///     println!("{member} is alive, and has a load of {}", load.escape_ascii());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// Put the member's name into the key: a later write by another member replaces the entry, and ends the ownership.
    /// Only the owner can [`remove`](Self::remove) it. A restarted member owns nothing until it writes again, so stale
    /// entries do not return with it.
    ///
    /// Members delete the entries of an owner that has been dead for an hour, or for a minute if the map is three quarters
    /// full. An owner that was only cut off writes them again as soon as the delete reaches it, so they are missing for a
    /// moment after such a long partition. Members of release 0.1.3 always delete after a minute.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set_owned(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), MapError> {
        self.write(key, Some((value.as_ref(), Lifetime::Owner)))
    }

    /// Removes a key for all members. A key without a value is no error.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn remove(&self, key: &str) -> Result<(), MapError> {
        self.write(key, None)
    }

    /// Copy of all keys with their values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (String, Bytes)> + use<> {
        let replication = &self.service.read().replication;
        let entries =
            replication.keys().filter_map(|key| replication.get(&key).map(|value| (key, value)));
        entries.collect::<BTreeMap<_, _>>().into_iter()
    }

    /// Encodes this member's copy for [`Cluster::restore_map`](crate::Cluster::restore_map): all entries with their
    /// versions, and what has been removed. Later releases can read the bytes. The member pauses while they are copied.
    ///
    /// Do not save the result of [`iter`](Self::iter) and `set` it again. Those writes would be new, so they would
    /// overwrite later values and revive removed keys.
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        self.service.read().replication.snapshot()
    }

    /// Returns whether this copy lacks writes of other members because it has no room for them. The log has a warning
    /// when that begins.
    ///
    /// A copy overflows when members together have written more than [`MAP_BYTES_MAX`] and an eighth without knowing of each
    /// other, as on both sides of a partition. The copies then differ until enough keys are removed, at any member. Then
    /// they converge by themselves within about ten seconds, and no write is lost.
    ///
    /// ```
    /// # let is_ready = |routes: rumormill_tokio::Map| {
    /// // In a readiness check: this member may not know all routes.
    /// !routes.is_overfull()
    /// # };
    /// ```
    #[must_use]
    pub fn is_overfull(&self) -> bool {
        self.service.read().replication.is_overfull()
    }

    /// Watches the map: yields each present key with its value, then each key that any member changes, with `None` if
    /// it was removed, has expired, or is hidden because its owner is dead. A slow reader gets the latest value of a key
    /// and none in between, but misses no key that still has a value. The same value may be reported twice.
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
        let subscription =
            self.service.watches.subscribe(String::new(), || self.service.read().add_watch());
        MapWatch { service: Arc::clone(&self.service), subscription }
    }

    fn write(&self, key: &str, value: Option<(&[u8], Lifetime)>) -> Result<(), MapError> {
        self.shared.call(|_, now| {
            self.service.update(|state| {
                if state.is_leaving || state.has_ended {
                    return Err(MapError::Left);
                }
                state.replication.write(time(now), key, value)
            })
        })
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
        let state = service.read();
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
