//! Replicated maps: eventually consistent key-value stores, of which each member keeps a full copy.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_core::Stream;
use rumormill_cluster::{MapChanges, MapError, MapReader, ParticipationError, RestoredMap};

use crate::environment::entropy;
use crate::participation::convert_error;
use crate::shared::Shared;
use crate::subscription::{Subscription, Subscriptions};

/// A map from text to bytes, of which each member has a copy in memory; see [`Cluster::map`](crate::Cluster::map).
/// Clones are handles of the same map. They do not keep the member running, so keep the `Cluster` too.
///
/// Reads and writes are local and never wait for another member. A write reaches the other members about as fast as a
/// broadcast, or after a partition has healed. **The last write wins**: if two members write a key concurrently, all
/// members keep the value with the later timestamp. So a map suits flags, settings and routes, but not locks. To count,
/// use [`add`](Self::add).
///
/// A write is not broadcast if its value exceeds about 1 KiB, or if the network is congested. The other members then
/// fetch the value from this member's copy. So they may skip intermediate values of a key, and may see writes to
/// different keys in another order. [`Cluster::broadcast_large_values`](crate::Cluster::broadcast_large_values) raises that length.
///
/// An entry lasts until it is overwritten or removed. It also disappears as follows:
///
/// | written by | disappears when |
/// |---|---|
/// | [`set`](Self::set) | the last member with the map stops, unless you restore a [`snapshot`](Self::snapshot) |
/// | [`set_with_ttl`](Self::set_with_ttl) | its time to live has passed |
/// | [`set_owned`](Self::set_owned) | its owner leaves, fails or restarts |
///
/// Once the members can talk and the writes stop, all copies become equal, unless one is
/// [overfull](Self::is_overfull). Members also compare their copies now and then, and repair any difference. The later
/// of a write and a removal wins after any partition of up to a day, which
/// [`Cluster::set_tombstone_limits`](crate::Cluster::set_tombstone_limits) can change.
///
/// A write is lost if its writer crashes before another member has received it.
/// [`Cluster::leave`](crate::Cluster::leave) waits for a member that stays to receive this member's writes, and
/// [`Cluster::leave_within`](crate::Cluster::leave_within) tells you whether one has.
#[derive(Clone)]
pub struct Map {
    shared: Arc<Shared>,
    name: Arc<str>,
    reader: MapReader,
    watches: Arc<Subscriptions<MapChanges>>,
}

/// Changes of a map; see [`Map::watch`] and [`Map::watch_prefix`]. Also a [`futures_core::Stream`].
pub struct MapWatch(Subscription<MapChanges>);

impl Map {
    /// Returns the map with this name once it is loaded. The first call creates the map, from the snapshot if there is one.
    pub(crate) async fn open(
        shared: &Arc<Shared>,
        name: &str,
        snapshot: Option<&[u8]>,
    ) -> io::Result<Self> {
        let is_open = shared.lock().protocols.share(name).is_some();
        match snapshot {
            Some(_) if is_open => return Err(convert_error(ParticipationError::MapIsOpen)),
            Some(snapshot) => restore(shared, name, entropy()?, snapshot),
            None if is_open => Ok(()),
            None => {
                let random = entropy()?;
                shared.call(|state, time| {
                    state.protocols.open_map(&mut state.node, time, name, random)
                })
            }
        }
        .map_err(convert_error)?;
        shared.wait_for(|state| state.protocols.is_map_loaded(name).then_some(())).await;
        let (mut state, wall_clock) = (shared.lock(), shared.wall_clock);
        let reader = state.protocols.share(name).expect("a map is never closed");
        Ok(Self {
            shared: Arc::clone(shared),
            name: name.into(),
            reader: reader.with_wall_clock(move || wall_clock.read()),
            watches: state.map_watches.source_of(name),
        })
    }

    /// Value of a key in this member's copy. [`Bytes`] compares with text: `value == "on"`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Bytes> {
        self.reader.get(key)
    }

    /// Sets the value of a key for all members. A key has 1 to 512 bytes, and a value has at most 1 MiB.
    ///
    /// The write clears any time to live or owner that the key had before.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), MapError> {
        let value = value.as_ref();
        self.shared.call(|state, time| state.protocols.set(time, &self.name, key, value))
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
    /// Each member expires the entry by its own wall clock, so expiry also works during a partition and in a snapshot.
    /// With three or more members, a member compensates for clock skew of more than half a second from the median.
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
        let value = value.as_ref();
        self.shared
            .call(|state, time| state.protocols.set_with_ttl(time, &self.name, key, value, ttl))
    }

    /// Like [`set`](Self::set), for an entry that is visible only while this member is alive, such as its current load.
    ///
    /// This member becomes the entry's *owner*. Other members hide the entry when the owner fails or leaves. They show
    /// it again if the owner comes back after a partition. Watches report both changes.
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
    /// Members delete the entries of an owner that has been dead for an hour, or for a minute if the map is three
    /// quarters full. An owner that was only partitioned
    /// rewrites its entries as soon as it learns of the deletion, so they are missing only briefly. After a partition
    /// that outlasts the tombstones, it may also rewrite an entry that another member has replaced and removed meanwhile.
    ///
    /// Every call is a write that travels to all members. To publish a value periodically, use
    /// [`set_owned_if_changed`](Self::set_owned_if_changed).
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set_owned(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), MapError> {
        let value = value.as_ref();
        self.shared.call(|state, time| state.protocols.set_owned(time, &self.name, key, value))
    }

    /// Like [`set_owned`](Self::set_owned), but does nothing if this member already owns the key with this value.
    /// Returns whether it has written.
    ///
    /// A program can therefore publish its whole state on a timer, and only the changes cause traffic. An owned entry
    /// needs no refreshing: it lasts as long as its owner, and members that have missed it fetch it by themselves.
    ///
    /// ```
    /// # fn report(state: rumormill_tokio::Map) -> Result<(), rumormill_tokio::MapError> {
    /// assert!(state.set_owned_if_changed("ada/status", "ready")?);
    /// assert!(!state.set_owned_if_changed("ada/status", "ready")?);
    /// # Ok(()) }
    /// ```
    ///
    /// A call that does nothing is not reported by watches, and the entry keeps its timestamp. So a write of another
    /// member that is still on its way replaces the entry. The next call after that takes the key back.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set_owned_if_changed(
        &self,
        key: &str,
        value: impl AsRef<[u8]>,
    ) -> Result<bool, MapError> {
        let value = value.as_ref();
        self.shared
            .call(|state, time| state.protocols.set_owned_if_changed(time, &self.name, key, value))
    }

    /// Adds to a counter, and returns the sum as this member knows it. A missing key counts as 0.
    ///
    /// Unlike values from [`set`](Self::set), concurrent additions all count, also across a partition. They stay when their
    /// member leaves or fails, **except that a crash loses the additions that no other member has received yet**.
    /// [`get`](Self::get) returns the sum as decimal text, and `set` replaces it.
    ///
    /// The sum lacks the additions that are still on their way. So several members that enforce a limit with it can together
    /// exceed the limit by that much.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed. The key must not hold an owned entry, or a value other than a whole number of 64 bits.
    #[doc(alias("increment", "counter"))]
    pub fn add(&self, key: &str, amount: i64) -> Result<i64, MapError> {
        self.shared.call(|state, time| state.protocols.add(time, &self.name, key, amount))
    }

    /// Like [`add`](Self::add), but a counter without a time to live gets this one.
    ///
    /// The counter begins anew at 0 after it has expired. Later additions do not extend its life, unless their member has not
    /// received the counter, for example across a partition. Merged additions can then outlive their time to live.
    ///
    /// In a rate limit, each side of a partition grants the whole rest of the quota, and a crash refunds the last grants.
    /// [`rumormill_cluster`] shows how to avoid the refund. Put the time window into the key:
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn admit(cluster: rumormill_tokio::Cluster, calls: rumormill_tokio::Map) -> Result<bool, rumormill_tokio::MapError> {
    /// let minute = cluster.unix_time().as_secs() / 60;
    /// let count = calls.add_with_ttl(&format!("ada/{minute}"), 1, Duration::from_secs(120))?;
    /// Ok(count <= 100)
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Those of [`add`](Self::add).
    pub fn add_with_ttl(&self, key: &str, amount: i64, ttl: Duration) -> Result<i64, MapError> {
        self.shared
            .call(|state, time| state.protocols.add_with_ttl(time, &self.name, key, amount, ttl))
    }

    /// Removes a key for all members. Removing a key that does not exist succeeds.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn remove(&self, key: &str) -> Result<(), MapError> {
        self.shared.call(|state, time| state.protocols.remove(time, &self.name, key))
    }

    /// Copy of all keys with their values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (String, Bytes)> + use<> {
        self.iter_prefix("")
    }

    /// Copy of the keys that begin with `prefix`, with their values, sorted by key. The keys include the prefix.
    ///
    /// ```
    /// # fn list(state: rumormill_tokio::Map) {
    /// for (key, value) in state.iter_prefix("shards/") {
    ///     println!("{key} is at {}", value.escape_ascii());
    /// }
    /// # }
    /// ```
    ///
    /// The call examines every key of the map, but copies only the matching values. To follow a small part of a large
    /// map, use [`watch_prefix`](Self::watch_prefix) instead of calling this repeatedly.
    pub fn iter_prefix(&self, prefix: &str) -> impl Iterator<Item = (String, Bytes)> + use<> {
        self.reader.iter_prefix(prefix)
    }

    /// Serializes this member's copy for [`Cluster::restore_map`](crate::Cluster::restore_map).
    ///
    /// The snapshot holds all entries with their versions, and a record of removals. Later releases can read it. The
    /// member is blocked while the snapshot is taken.
    ///
    /// Do not save the result of [`iter`](Self::iter) and `set` it again. Those writes would be new, so they would
    /// overwrite later values and revive removed keys.
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        self.reader.snapshot()
    }

    /// Returns whether this copy is too full to store the writes of other members. A warning is logged when that
    /// begins.
    ///
    /// Concurrent writes, for example on both sides of a partition, can together exceed [`MAP_BYTES_MAX`](crate::MAP_BYTES_MAX). A copy
    /// tolerates an excess of one eighth. Beyond that, the copies differ until any member removes enough keys. They
    /// then converge within about ten seconds, and no write is lost.
    ///
    /// ```
    /// # let is_ready = |routes: rumormill_tokio::Map| {
    /// // In a readiness check: this member may not know all routes.
    /// !routes.is_overfull()
    /// # };
    /// ```
    #[must_use]
    pub fn is_overfull(&self) -> bool {
        self.reader.is_overfull()
    }

    /// Returns whether this copy may lack values that the cluster had before this member joined or opened the map.
    ///
    /// A copy is incomplete in these cases, and becomes complete when the missing answers and values arrive:
    ///
    /// - It is still loading.
    /// - No seed has answered, and this copy has met no other. The first member of a cluster can end this case with a
    ///   [`seed_timeout`](crate::NodeOptionsBuilder::seed_timeout). It does not apply to a copy that had been open for 30 s
    ///   when the join began.
    /// - A live member that has maps has not answered, for example because it has not accepted this member's new
    ///   address yet. If that member fails or leaves, the answers of the others suffice, but there must be at least one.
    ///   Only a lone, complete copy that another member has found becomes complete again without any answer, and thus
    ///   without that member's values.
    /// - A member whose metadata cannot show its maps may be unable to answer. Either it has not accepted this member's
    ///   new address yet, or it is unreachable while no copy is known that is 30 s older than this one.
    /// - All members that had some of the values went away, or this copy is full.
    ///
    /// A copy is incomplete for good if its member has stopped without a leave, because the last `Cluster` was dropped.
    ///
    /// Check this after [`Cluster::map`](crate::Cluster::map) and [`Cluster::join`](crate::Cluster::join) have
    /// returned, for example in a readiness probe. A complete copy stays complete while other members come and go. It
    /// loads again only if `join` finds further members, or if it meets a copy that is older than all that it knew.
    /// A copy that has never met another one also loads again when a join begins, and when a seed answers.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        self.reader.is_incomplete()
    }

    /// Returns a stream of all existing entries, followed by each change that any member makes.
    ///
    /// The value is `None` if the key was removed, has expired, or is hidden because its owner is dead. A slow reader
    /// skips intermediate values, but always gets the latest value of each key. The same value may be reported twice.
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
    /// A loop that calls `flags.watch().next()` in every iteration resumes the same watch, as with
    /// [`Cluster::events`](crate::Cluster::events). A function that drops its watch after one item and is called again
    /// at once looks the same at first. So a resumed watch repeats an entry after one or two seconds without a change,
    /// and reports all other entries if you keep reading it.
    #[must_use]
    #[track_caller]
    pub fn watch(&self) -> MapWatch {
        self.watch_prefix("")
    }

    /// Like [`watch`](Self::watch), but only for the keys that begin with `prefix`. The keys include the prefix.
    ///
    /// Changes of other keys neither wake the reader nor take memory in the watch.
    ///
    /// ```no_run
    /// # async fn watch(state: rumormill_tokio::Map) {
    /// let mut shards = state.watch_prefix("shards/");
    /// while let Some((key, value)) = shards.next().await {
    ///     println!("{key} is now {value:?}");
    /// }
    /// # }
    /// ```
    #[must_use]
    #[track_caller]
    pub fn watch_prefix(&self, prefix: &str) -> MapWatch {
        let subscription =
            self.watches.subscribe(prefix.to_owned(), || self.reader.watch_prefix(prefix));
        if subscription.is_resumed {
            subscription.state.resume(self.shared.now());
        }
        MapWatch(subscription)
    }
}

fn restore(
    shared: &Shared,
    name: &str,
    random: [u8; 16],
    snapshot: &[u8],
) -> Result<(), ParticipationError> {
    let (member, tombstones) = {
        let state = shared.lock();
        (state.node.local().name.clone(), state.protocols.tombstone_limits())
    };
    // A large snapshot takes a while, so it is decoded while the node is not locked.
    let map = RestoredMap::decode((&member, name), shared.time(), random, snapshot, tombstones)?;
    shared.call(|state, time| state.protocols.restore_map(&mut state.node, time, map))
}

impl fmt::Debug for Map {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl MapWatch {
    /// Waits for the next changed key, and returns it with its value. The value is `None` if the key was removed.
    ///
    /// Returns `None` when the member has left or stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<(String, Option<Bytes>)> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for MapWatch {
    type Item = (String, Option<Bytes>);

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let subscription = &mut self.get_mut().0;
        if subscription.take_mistaken_resume() {
            subscription.state.repeat_earlier();
        }
        let change = ready!(subscription.state.poll_next(cx.waker()));
        subscription.count_item();
        Poll::Ready(change)
    }
}

impl fmt::Debug for MapWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MapWatch").finish_non_exhaustive()
    }
}
