//! Replication of one map through a node, without sockets and clocks: the store's anti-entropy travels in messages to
//! single members, and new writes in broadcasts.
//!
//! Each message is `version u8 | length u8 | tag of the map | message of the store`.

use std::time::Duration;

use bytes::Bytes;
use kv_store::driver::ReplicaDriver;
use kv_store::{FullPolicy, KeyEvent, Limits, Now, Origin, Replica, SetOptions, Store, WriteError};
use rumormill::{Channel, Event, Instant, Node};

/// Channel of the messages of all maps.
const CHANNEL: Channel = Channel(0xfff2);
/// Version of the header. Messages with another one belong to no map.
const VERSION: u8 = 1;
/// Maximum memory of a map in bytes, with some overhead for each key and for recently removed keys.
pub const MAP_BYTES_MAX: usize = 64 << 20;

/// Time of a call by both clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Time {
    pub(super) now: Instant,
    /// Wall clock: time since the Unix epoch.
    pub(super) wall: Duration,
}

impl From<Time> for Now {
    fn from(time: Time) -> Self {
        let wall_ms = u64::try_from(time.wall.as_millis()).unwrap_or(u64::MAX);
        Self { wall_ms, steady_ms: time.now.as_micros() / 1_000 }
    }
}

/// This member's replica of a map.
#[derive(Debug)]
pub(super) struct Replication {
    replica: Replica,
    driver: ReplicaDriver,
    /// Tag of the members that have the map.
    tag: String,
    /// Version of the node's member list that the replica knows.
    members_version: Option<u64>,
}

impl Replication {
    /// An empty replica. The tag has at most 255 bytes.
    pub(super) fn new(node: &Node, time: Time, tag: String, seed: [u8; 16]) -> Self {
        // A restarted member has lost its writes, so it must number new ones under another origin.
        let generation = Now::from(time).wall_ms.max(1);
        let own = Origin { name: node.local().name.as_bytes().into(), generation };
        let limits = Limits { bytes_max: MAP_BYTES_MAX, when_full: FullPolicy::Refuse };
        let mut store = Store::new(own, limits, seed);
        store.keep_events(true);
        let len = u8::try_from(tag.len()).expect("the length of the name was checked");
        let header = [&[VERSION, len], tag.as_bytes()].concat();
        let replica = Replica::new(store, seed);
        let driver = ReplicaDriver::new(&replica, CHANNEL, header.into());
        Self { replica, driver, tag, members_version: None }
    }

    pub(super) fn get(&self, key: &str) -> Option<Bytes> {
        self.replica.store().get(key.as_bytes())
    }

    /// All keys, in no order. Keys that are not UTF-8 can only come from a broken member, and are left out.
    pub(super) fn keys(&self) -> impl Iterator<Item = String> + use<> {
        let (keys, _) = self.replica.store().scan(0, usize::MAX);
        keys.into_iter().filter_map(|key| String::from_utf8(key.into()).ok())
    }

    /// Sets a value, or removes the key.
    pub(super) fn write(
        &mut self,
        time: Time,
        key: &str,
        value: Option<&[u8]>,
    ) -> Result<(), WriteError> {
        let (store, key) = (self.replica.store_mut(), key.as_bytes());
        match value {
            Some(value) => store.set(time.into(), key, value, SetOptions::default()).map(drop),
            // Also without a value here: an earlier write may still be under way.
            None => store.delete_unseen(time.into(), key).map(drop),
        }
    }

    /// Keys that have changed since the last call, each with `true` if it got a value.
    pub(super) fn take_changes(&mut self) -> impl Iterator<Item = (String, bool)> + use<> {
        let events = self.replica.store_mut().take_events().into_iter();
        events.filter_map(|(key, event)| {
            Some((String::from_utf8(key.into()).ok()?, event == KeyEvent::Set))
        })
    }

    /// Handles an event of the node. Returns `true` for a message to this map.
    pub(super) fn on_event(&mut self, time: Time, event: &Event) -> bool {
        let Some(received) = self.driver.on_event(&mut self.replica, time.into(), event) else {
            return false;
        };
        if let Err(error) = received {
            tracing::debug!(map = self.tag, %error, "dropped a message");
        }
        true
    }

    /// Does what is due, and hands all messages to the node.
    pub(super) fn turn(&mut self, node: &mut Node, time: Time) {
        let version = Some(node.members_version());
        if std::mem::replace(&mut self.members_version, version) != version {
            let own = node.local().name;
            let others = node.members().live().filter(|member| member.name != own);
            let others = others.filter(|member| member.tag(&self.tag).is_some());
            self.replica.set_members(time.into(), others.map(|member| member.name.as_bytes()));
        }
        for payload in self.driver.take_broadcasts(&mut self.replica, node, time.now, |_| false) {
            // Members fetch what no broadcast has brought.
            let _ = node.broadcast(time.now, CHANNEL, &payload);
        }
        if Now::from(time).steady_ms >= self.replica.wake_at() {
            self.replica.tick(time.into());
        }
        self.driver.poll_handoff(&mut self.replica, time.now, time.into());
        while let Some(message) = self.replica.poll() {
            self.driver.send(node, time.now, &message);
        }
    }

    /// Latest time of the next [`turn`](Self::turn).
    pub(super) fn wake_at(&self) -> Instant {
        self.driver.wake_at(&self.replica)
    }

    /// Returns whether the replica has the values that the node's members had when they met, or has given up on them.
    pub(super) fn is_loaded(&self, node: &Node) -> bool {
        // Members that the node has just met count only after the next turn.
        let is_current = self.members_version == Some(node.members_version());
        self.replica.has_synced() || is_current && self.replica.members() == 0
    }

    /// Starts to ask the members whether they have all values.
    pub(super) fn start_handoff(&mut self, now: Instant) {
        self.driver.start_handoff(&mut self.replica, now);
    }

    /// Returns whether another member has all values, or there is no other member.
    pub(super) fn is_handed_off(&self) -> bool {
        self.replica.is_handed_off() || self.replica.members() == 0
    }
}
