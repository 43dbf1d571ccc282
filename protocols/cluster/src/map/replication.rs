//! Replication of one map, as a state machine without sockets or clocks.
//!
//! The data lives in a `Store`. New writes are broadcast to all members. Anti-entropy repairs whatever the broadcasts
//! miss, through direct messages between the map's *holders*, which are the members that have opened the map.
//!
//! Each message is `version u8 | length u8 | "in:m/" and the name of the map | message of the store`.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kv_store::driver::{self, Handoff, HandoffFacts, ReplicaDriver};
use kv_store::snapshot::{self, SnapshotError};
use kv_store::{
    FullPolicy, KeyEvent, Limits, Now, Origin, Replica, SetOptions, Store, TOMBSTONE_TIME_MS,
    WriteError,
};
use rumormill::{Event, EventKind, Instant, Node, NodeName};

use super::error::MapError;
use super::large_writes::{Burst, LargeWrites};
use super::limits::MAP_BYTES_MAX;
use super::owned::{OWNED, OwnedEntries};
use crate::channels::MAPS;
use crate::error::ParticipationError;
use crate::figures::Figures;
use crate::tags::TagKind;
use crate::time::Time;

/// Text before the name of a map in the header of its messages.
const TAG_PREFIX: &str = "in:m/";
/// Version of the header. Messages with another one belong to no map.
const VERSION: u8 = 1;
const LIMITS: Limits = Limits { bytes_max: MAP_BYTES_MAX, when_full: FullPolicy::Refuse };
/// Time in milliseconds after which the entries of a dead owner are deleted. The second, shorter timeout applies while
/// the map is more than three quarters full.
const DEAD_OWNER_TIMEOUT_MS: u64 = 3_600_000;
const CROWDED_DEAD_OWNER_TIMEOUT_MS: u64 = 60_000;
/// Maximum time to live: a hundred years. A longer one could overflow the clocks.
const TTL_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The other live members that have a map, each with the generation of its copy.
pub(super) type Holders = BTreeMap<NodeName, u64>;

/// The limits of each map's *tombstones*, which are the records of removed keys. The defaults are one day and 8 MiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TombstoneLimits {
    /// After any partition that is shorter than this, the later of a write and a removal wins.
    pub time: Duration,
    /// Memory for the tombstones of one map, each of which counts about 150 bytes plus its key. Beyond that, the oldest go early.
    pub bytes: usize,
}

impl Default for TombstoneLimits {
    fn default() -> Self {
        Self { time: Duration::from_millis(TOMBSTONE_TIME_MS), bytes: MAP_BYTES_MAX / 8 }
    }
}

impl TombstoneLimits {
    fn apply(self, store: &mut Store) {
        store.set_tombstone_time_ms(u64::try_from(self.time.as_millis()).unwrap_or(u64::MAX));
        store.set_tombstone_budget(self.bytes);
    }
}

/// The condition that ends an entry, apart from a later write.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lifetime {
    Unlimited,
    Ttl(Duration),
    Owner,
}

/// Name of the map to which the message in an event belongs. `None` for any other event.
pub(super) fn addressed_map(event: &Event) -> Option<&str> {
    let (EventKind::Rumor { channel: MAPS, payload, .. }
    | EventKind::Message { channel: MAPS, payload, .. }) = &event.fact
    else {
        return None;
    };
    let [VERSION, len, rest @ ..] = &payload[..] else { return None };
    str::from_utf8(rest.get(..usize::from(*len))?).ok()?.strip_prefix(TAG_PREFIX)
}

/// A copy of a map from a snapshot, for [`Protocols::restore_map`](crate::Protocols::restore_map).
///
/// A large snapshot takes a while to decode. This step needs no node, so it can run on another thread.
#[derive(Debug)]
pub struct RestoredMap(pub(crate) Replication);

impl RestoredMap {
    /// Decodes a snapshot of the map `map` for the member that will open it. `random` must differ at each call, and `tombstones`
    /// are that member's [limits](crate::Protocols::tombstone_limits).
    ///
    /// # Errors
    ///
    /// [`ParticipationError`] if the name is too long, or if the snapshot is damaged, belongs to another map or has a newer format.
    pub fn decode(
        (member, map): (&NodeName, &str),
        time: Time,
        random: [u8; 16],
        snapshot: &[u8],
        tombstones: TombstoneLimits,
    ) -> Result<Self, ParticipationError> {
        TagKind::Map.tag(map)?;
        Ok(Self(Replication::new((member, map), time, random, Some(snapshot), tombstones)?))
    }
}

/// This member's replica of a map.
#[derive(Debug)]
pub(crate) struct Replication {
    name: String,
    replica: Replica,
    driver: ReplicaDriver,
    handoff: Handoff,
    holders: Holders,
    owned: OwnedEntries,
    /// Whether the copy has ever had an entry or a removal that was meant to outlive its writer. A tombstone does not say
    /// whether its entry was owned, so every removal counts unless this copy had the owned entry.
    has_lasting_writes: bool,
    /// Time of the last call.
    time: Time,
    /// Whether `turn` must run now, before the deadline from [`wake_at`](Self::wake_at).
    has_input: bool,
    /// Time of the next expiry of a key, as of the last turn.
    expiry_at: Option<Instant>,
    /// Whether the copy was overfull at the last turn.
    was_overfull: bool,
    burst: Burst,
    writes_refused: u64,
    messages_malformed: u64,
}

impl Replication {
    /// Creates the replica of a member, empty or from a snapshot. The name of the map has at most 250 bytes.
    pub(crate) fn new(
        (member, name): (&NodeName, &str),
        time: Time,
        seed: [u8; 16],
        snapshot: Option<&[u8]>,
        tombstones: TombstoneLimits,
    ) -> Result<Self, SnapshotError> {
        // Writes are numbered per origin, and a restarted member no longer knows its last number. So each start uses a
        // new generation, which makes it a new origin.
        let generation = Now::from(time).wall_ms.max(1);
        let own = Origin { name: member.as_bytes().into(), generation };
        let mut store = match snapshot {
            Some(bytes) => snapshot::decode(bytes, name, own, LIMITS, seed)?,
            None => Store::new(own, LIMITS, seed),
        };
        tombstones.apply(&mut store);
        store.catch_up(time.into());
        let tag = format!("{TAG_PREFIX}{name}");
        let len = u8::try_from(tag.len()).expect("the length of the name was checked");
        let header = [&[VERSION, len], tag.as_bytes()].concat();
        let mut replica = Replica::new(store, seed);
        replica.check_new_writers();
        replica.store_mut().keep_events(true);
        Ok(Self {
            name: name.to_owned(),
            driver: ReplicaDriver::new(&replica, MAPS, header.into()),
            handoff: Handoff::new(driver::Holders::OnDemand),
            replica,
            holders: Holders::new(),
            owned: OwnedEntries::default(),
            has_lasting_writes: snapshot.is_some(),
            time,
            has_input: true,
            expiry_at: None,
            was_overfull: false,
            burst: Burst::default(),
            writes_refused: 0,
            messages_malformed: 0,
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Number that distinguishes this copy from the copies that the member had before a restart.
    pub(super) fn generation(&self) -> u64 {
        self.replica.store().own().generation
    }

    pub(super) fn set_tombstone_limits(&mut self, limits: TombstoneLimits) {
        limits.apply(self.replica.store_mut());
    }

    pub(crate) fn get(&self, key: &str) -> Option<Bytes> {
        self.replica.store().get(key.as_bytes())
    }

    /// The keys with a prefix, in no order. Keys that are not UTF-8 can only come from a broken member, and are left out.
    pub(super) fn keys(&self, prefix: &str) -> impl Iterator<Item = String> {
        let matching =
            self.replica.store().iter_keys().filter(|key| key.starts_with(prefix.as_bytes()));
        matching.filter_map(|key| String::from_utf8(key.into()).ok())
    }

    /// Returns whether this member owns the key, and the key has this value.
    pub(crate) fn owns(&self, key: &str, value: &[u8]) -> bool {
        let (store, key) = (self.replica.store(), key.as_bytes());
        store.ephemeral_writer(key) == Some(store.own())
            && store.get(key).is_some_and(|owned| owned == value)
    }

    pub(super) fn snapshot(&self) -> Vec<u8> {
        snapshot::encode(self.replica.store(), &self.name)
    }

    pub(super) fn is_overfull(&self) -> bool {
        self.replica.store().is_overfull()
    }

    /// Expires keys before a read. If no key has a time to live, returns `false` without reading the wall clock.
    pub(super) fn expire_keys(&mut self, wall_clock: impl FnOnce() -> Duration) -> bool {
        let has_expiries = self.replica.store().next_expiry_ms().is_some();
        if has_expiries {
            self.replica.store_mut().pass_time(Time { wall: wall_clock(), ..self.time }.into());
        }
        has_expiries
    }

    /// Sets a value, or removes the key.
    pub(crate) fn write(
        &mut self,
        time: Time,
        key: &str,
        value: Option<(&[u8], Lifetime)>,
    ) -> Result<(), MapError> {
        (self.time, self.has_input) = (time, true);
        let (store, now, bytes) = (self.replica.store_mut(), time.into(), key.as_bytes());
        store.pass_time(now);
        let removes_unowned = value.is_none() && store.ephemeral_writer(bytes).is_none();
        let written = match value {
            Some((value, lifetime)) => store.set(now, bytes, value, options(store, lifetime)),
            None if store.ephemeral_writer(bytes).is_some_and(|owner| owner != store.own()) => {
                return Err(MapError::Owned);
            }
            // Write a tombstone even if we have no value, because an earlier write may still be in flight.
            None => store.delete_unseen(now, bytes),
        };
        written.map_err(|error| self.convert_error(&error, key))?;
        self.has_lasting_writes |= removes_unowned;
        self.owned.release(key);
        self.burst.add(value.map_or(0, |(value, _)| value.len()));
        Ok(())
    }

    /// Adds to a counter, and returns the sum. A counter without an expiry gets `ttl`.
    pub(crate) fn add(
        &mut self,
        time: Time,
        key: &str,
        amount: i64,
        ttl: Option<Duration>,
    ) -> Result<i64, MapError> {
        (self.time, self.has_input) = (time, true);
        let (store, now, bytes) = (self.replica.store_mut(), time.into(), key.as_bytes());
        store.pass_time(now);
        // The additions would disappear with the entry's owner.
        if store.is_ephemeral(bytes) {
            return Err(MapError::NotACounter);
        }
        let sum = match store.add(now, bytes, amount) {
            Ok((sum, _)) => sum,
            Err(error) => return Err(self.convert_error(&error, key)),
        };
        if let Some(ttl) = ttl.filter(|_| store.expires(bytes) == Some(None)) {
            store.expire(now, bytes, options(store, Lifetime::Ttl(ttl)).expires);
        }
        self.owned.release(key);
        Ok(sum)
    }

    fn convert_error(&mut self, error: &WriteError, key: &str) -> MapError {
        match *error {
            WriteError::Full { .. } if self.replica.store().has_too_many_writers() => {
                MapError::TooManyWriters
            }
            WriteError::Full { .. } => {
                self.writes_refused += 1;
                MapError::Full
            }
            WriteError::ValueTooLong { len } => MapError::ValueTooLong { len },
            WriteError::NotANumber => MapError::NotACounter,
            WriteError::Overflow => MapError::Overflow,
            // Only a bad key length remains. A `&str` cannot be one of the store's reserved keys, which are not UTF-8,
            // and the store's other errors concern its collections.
            _ => MapError::KeyLength { len: key.len() },
        }
    }

    /// Returns the keys that have changed since the last call, each with `true` if it was set and `false` if removed.
    ///
    /// This also hides new entries of dead owners, and restores this member's deleted entries. So call it after every
    /// change, before the application can read the map.
    pub(super) fn take_changes(&mut self) -> Vec<(String, bool)> {
        self.replica.check_new_writers();
        let store = self.replica.store_mut();
        let mut changes: Vec<_> = take_events(store).collect();
        changes.iter().for_each(|(key, _)| self.owned.on_change(store, key));
        self.has_lasting_writes = self.has_lasting_writes
            || store.has_merged_lasting_delete()
            || changes.iter().any(|(key, _)| {
                store.ephemeral_writer(key.as_bytes()).is_none()
                    && store.get(key.as_bytes()).is_some()
            });
        self.owned.restore(store, self.time.into());
        changes.extend(take_events(store));
        changes
    }

    /// Handles an event of the node that [is addressed](addressed_map) to this map.
    pub(super) fn on_event(&mut self, time: Time, event: &Event) {
        (self.time, self.has_input) = (time, true);
        if let Some(Err(error)) = self.driver.on_event(&mut self.replica, time.into(), event) {
            self.messages_malformed += 1;
            tracing::debug!(map = self.name, %error, "dropped a message");
        }
    }

    /// Sets the members with which the map is replicated.
    pub(super) fn set_holders(&mut self, time: Time, holders: Holders) {
        if holders.keys().any(|name| !self.holders.contains_key(name)) {
            self.replica.restart_initial_sync();
        }
        self.replica.set_members(time.into(), holders.keys().map(NodeName::as_bytes));
        let generations =
            holders.iter().map(|(name, &generation)| (name.as_bytes().into(), generation));
        let store = self.replica.store_mut();
        store.pass_time(time.into());
        store.set_generations(generations.collect());
        (self.holders, self.has_input) = (holders, true);
    }

    pub(super) const fn has_input(&self) -> bool {
        self.has_input
    }

    /// Returns whether a [`turn`](Self::turn) has anything to do.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.has_input || self.wake_at() <= now
    }

    /// Runs the timers that are due, and passes all outgoing messages to the node.
    pub(super) fn turn(&mut self, node: &mut Node, time: Time, large_writes: &mut LargeWrites) {
        self.time = time;
        self.broadcast_writes(node, time.now, large_writes);
        let store = self.replica.store_mut();
        store.pass_time(time.into());
        let is_crowded = store.counted_bytes() > MAP_BYTES_MAX / 4 * 3;
        store.set_ephemeral_timeout(if is_crowded {
            CROWDED_DEAD_OWNER_TIMEOUT_MS
        } else {
            DEAD_OWNER_TIMEOUT_MS
        });
        if Now::from(time).steady_ms >= self.replica.wake_at() {
            self.replica.tick(time.into());
        }
        self.driver.poll_heir_search(&mut self.replica, time.now, time.into());
        while let Some(message) = self.replica.poll() {
            self.driver.send(node, time.now, &message);
        }
        let store = self.replica.store();
        let left_ms = store.next_expiry_ms().map(|at| at.saturating_sub(store.clock_ms()));
        self.expiry_at = left_ms.map(|ms| time.now + Duration::from_millis(ms).min(TTL_MAX));
        // Writes are held back while the node is backlogged, so we need another turn afterwards.
        self.has_input = node.is_backlogged_for(node.traffic_class(MAPS));
        self.log_overflow();
        if let Some(keys) = self.replica.take_repairs() {
            tracing::warn!(
                map = self.name,
                keys,
                "this copy of the map differed from another member's, and has been repaired"
            );
        }
    }

    fn broadcast_writes(&mut self, node: &mut Node, now: Instant, large_writes: &mut LargeWrites) {
        let burst = self.burst.take(self.replica.store());
        let needs_fetch = !large_writes.is_enabled || burst.needs_fetch(self.replica.store());
        let mut has_large = false;
        let admit = |len| {
            let is_admitted =
                large_writes.try_admit(node, now, self.holders.len(), len) && !needs_fetch;
            has_large |= is_admitted;
            is_admitted
        };
        for payload in self.driver.take_broadcasts(&mut self.replica, node, now, admit) {
            // If the broadcast fails, anti-entropy delivers the writes later.
            if let Ok(id) = node.broadcast(now, MAPS, &payload)
                && has_large
            {
                large_writes.on_broadcast(id, now, payload.len());
            }
        }
    }

    fn log_overflow(&mut self) {
        let (map, is_overfull) = (&self.name, self.is_overfull());
        match (std::mem::replace(&mut self.was_overfull, is_overfull), is_overfull) {
            (false, true) => tracing::warn!(
                map,
                bytes = self.replica.store().counted_bytes(),
                "this copy of the map has no room for the writes of other members, and differs from theirs: remove keys"
            ),
            (true, false) => tracing::info!(map, "this copy of the map is no longer overfull"),
            _ => {}
        }
    }

    /// Deadline for the next call of [`turn`](Self::turn).
    pub(super) fn wake_at(&self) -> Instant {
        self.expiry_at.into_iter().fold(self.driver.wake_at(&self.replica), Instant::min)
    }

    /// Returns whether the initial sync is over: no live holder has values that this copy still waits for.
    pub(super) fn is_loaded(&self) -> bool {
        self.replica.has_synced() || self.holders.is_empty() && !self.replica.is_loading()
    }

    pub(super) const fn is_incomplete(&self) -> bool {
        self.replica.is_incomplete()
    }

    /// Stops expecting the values that the last sync has given up.
    pub(super) fn forget_missing_writes(&mut self) {
        self.replica.forget_missing_writes();
    }

    /// Number of holders that have not reported which writes they have.
    pub(super) fn count_silent(&self) -> usize {
        self.replica.silent_members()
    }

    pub(super) fn prepare_handoff(&mut self, now: Instant) {
        self.driver.prepare_handoff(now);
    }

    /// Starts asking the other holders whether they have all of our values, in preparation for leaving.
    pub(super) fn start_handoff(&mut self, now: Instant) {
        self.driver.start_handoff(&mut self.replica, now);
        self.handoff.start(now);
    }

    /// Returns whether a member that stays has all values. Owned entries need no heir, because they end with their owners.
    pub(super) fn is_handed_off(&self) -> bool {
        !self.has_lasting_writes || !self.replica.lacks_heir()
    }

    /// Makes the node accept the `claimants` of members' names, so that one of them can inherit the map.
    pub(super) fn seek_heir(
        &mut self,
        node: &mut Node,
        now: Instant,
        claimants: Vec<(NodeName, Option<SocketAddr>)>,
    ) {
        let mut facts = HandoffFacts::default();
        facts.expects_successor = !claimants.is_empty();
        self.handoff.seek_heir(node, now, &self.replica, facts, claimants);
    }

    /// Returns whether the map has an heir, or none is in sight.
    pub(super) fn is_handoff_over(&self, now: Instant, expects_successor: bool) -> bool {
        let mut facts = HandoffFacts::default();
        facts.expects_successor = expects_successor;
        self.is_handed_off() || self.handoff.is_over(now, &self.replica, facts)
    }

    pub(super) fn add_figures(&self, figures: &mut Figures) {
        let (store, label) = (self.replica.store(), ("map", self.name.as_str()));
        let gauges = [
            ("map_keys", "Keys that readers see.", store.len()),
            ("map_tombstones", "Removed, expired and hidden keys in memory.", store.deleted()),
            ("map_bytes", "Memory of this copy, without its tombstones.", store.counted_bytes()),
            ("map_tombstone_bytes", "Memory of the tombstones.", store.tombstone_bytes()),
            (
                "map_members",
                "Live members with the map, this one included.",
                self.holders.len() + 1,
            ),
            ("map_overfull", "1 while writes of others find no room.", self.is_overfull().into()),
        ];
        for (name, help, value) in gauges {
            figures.gauge(name, help, label, value as u64);
        }
        let help = "Time for which this copy has the tombstones of all removals.";
        figures.gauge("map_tombstones_cover_seconds", help, label, store.covered_time_ms() / 1_000);
        let help = "Time since this copy was last compared with another copy.";
        figures.gauge("map_uncompared_seconds", help, label, self.replica.uncompared_ms() / 1_000);
        let counters = [
            ("map_repairs", "Keys that the self-check has repaired.", store.repairs()),
            ("map_writes", "Writes of this member.", store.last_write()),
            ("map_writes_refused", "Writes refused because the map was full.", self.writes_refused),
            ("map_messages_malformed", "Malformed messages.", self.messages_malformed),
        ];
        for (name, help, value) in counters {
            figures.counter(name, help, label, value);
        }
    }
}

fn options(store: &Store, lifetime: Lifetime) -> SetOptions {
    match lifetime {
        Lifetime::Unlimited => SetOptions::default(),
        Lifetime::Ttl(ttl) => {
            let ttl_ms = u64::try_from(ttl.min(TTL_MAX).as_micros().div_ceil(1_000)).unwrap_or(0);
            SetOptions { expires: Some(store.clock_ms() + ttl_ms), is_bound: false }
        }
        Lifetime::Owner => OWNED,
    }
}

fn take_events(store: &mut Store) -> impl Iterator<Item = (String, bool)> + use<> {
    store.take_events().into_iter().filter_map(|(key, event)| {
        Some((String::from_utf8(key.into()).ok()?, event == KeyEvent::Set))
    })
}
