//! The commands for maps.

use core::time::Duration;

use bytes::Bytes;
use rumormill::Node;

use crate::error::ParticipationError;
use crate::map::{
    HandoffError, Lifetime, MapError, MapReader, Replication, RestoredMap, TombstoneLimits,
};
use crate::protocols::Protocols;
use crate::tags::TagKind;
use crate::time::Time;

/// Replicated maps from text to bytes, of which each member has a copy in memory.
///
/// Reads and writes are local. A write reaches the other members about as fast as a broadcast, or after a partition has healed.
/// If two members set a key concurrently, all keep the value with the later timestamp. A write is lost if its writer crashes
/// before another member has received it.
impl Protocols {
    /// Opens the map with this name, unless it is open. All members that open the same name share one map, on any runtime.
    ///
    /// [`ProtocolEvent::MapLoaded`](crate::ProtocolEvent::MapLoaded) follows when the copy has the values of the live members.
    /// You can read and write before that. A map stays open for as long as its member runs. `random` must differ at each call.
    ///
    /// # Errors
    ///
    /// [`ParticipationError`] if the name is longer than 59 bytes, or the member is leaving.
    pub fn open_map(
        &mut self,
        node: &mut Node,
        time: Time,
        name: &str,
        random: [u8; 16],
    ) -> Result<(), ParticipationError> {
        TagKind::Map.tag(name)?;
        if self.machines.maps.find(name).is_some() {
            return Ok(());
        }
        let names = (node.local().name, name);
        let copy = Replication::new(names, time, random, None, self.tombstone_limits())?;
        self.restore_map(node, time, RestoredMap(copy))
    }

    /// Like [`open_map`](Self::open_map), for a copy that starts from a [snapshot](MapReader::snapshot) of any member and any age.
    ///
    /// The restored member behaves as if it had been partitioned since the snapshot, so it overwrites no later write, and no
    /// addition counts twice.
    ///
    /// # Errors
    ///
    /// [`ParticipationError`] if the map is open already, or the member is leaving.
    pub fn restore_map(
        &mut self,
        node: &mut Node,
        time: Time,
        RestoredMap(copy): RestoredMap,
    ) -> Result<(), ParticipationError> {
        self.machines.maps.add(node, time.now, copy)?;
        self.machines.tags.announce_maps();
        self.on_call(node, time);
        Ok(())
    }

    /// Returns whether a map has had its [`MapLoaded`](crate::ProtocolEvent::MapLoaded).
    #[must_use]
    pub fn is_map_loaded(&self, map: &str) -> bool {
        self.machines.maps.is_loaded(map)
    }

    /// Returns the value of a key in this member's copy, as of the last turn or write. The result is `None` if the map is not open.
    #[must_use]
    pub fn get(&self, map: &str, key: &str) -> Option<Bytes> {
        self.machines.maps.find(map)?.lock().replication.get(key)
    }

    /// Returns a reader of an open map, which lists its entries, takes snapshots, and works on any thread.
    ///
    /// Give the reader [a wall clock](MapReader::with_wall_clock), or it shows an expired entry until the next turn.
    #[must_use]
    pub fn share(&self, map: &str) -> Option<MapReader> {
        self.machines.maps.find(map).cloned().map(MapReader::new)
    }

    /// Sets the value of a key for all members. A key has 1 to 512 bytes, and a value has at most 1 MiB.
    ///
    /// The write clears any time to live or owner that the key had before.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set(&mut self, time: Time, map: &str, key: &str, value: &[u8]) -> Result<(), MapError> {
        self.write(time, map, |copy| copy.write(time, key, Some((value, Lifetime::Unlimited))))
    }

    /// Like [`set`](Self::set), for an entry that each member expires by its own wall clock after a time to live.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set_with_ttl(
        &mut self,
        time: Time,
        map: &str,
        key: &str,
        value: &[u8],
        ttl: Duration,
    ) -> Result<(), MapError> {
        self.write(time, map, |copy| copy.write(time, key, Some((value, Lifetime::Ttl(ttl)))))
    }

    /// Like [`set`](Self::set), for an entry that is visible only while this member is alive, such as its current load.
    ///
    /// Put the member's name into the key, because a later write by another member ends the ownership.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set_owned(
        &mut self,
        time: Time,
        map: &str,
        key: &str,
        value: &[u8],
    ) -> Result<(), MapError> {
        self.write(time, map, |copy| copy.write(time, key, Some((value, Lifetime::Owner))))
    }

    /// Like [`set_owned`](Self::set_owned), but does nothing if this member already owns the key with this value.
    /// Returns whether it has written.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn set_owned_if_changed(
        &mut self,
        time: Time,
        map: &str,
        key: &str,
        value: &[u8],
    ) -> Result<bool, MapError> {
        self.write(time, map, |copy| {
            if copy.owns(key, value) {
                return Ok(false);
            }
            copy.write(time, key, Some((value, Lifetime::Owner))).map(|()| true)
        })
    }

    /// Adds to a counter, and returns the sum as this member knows it. A missing key counts as 0.
    ///
    /// Unlike values from [`set`](Self::set), concurrent additions all count, also across a partition. They stay when their
    /// member leaves or fails, **except that a crash loses the additions that no other member has received yet**.
    ///
    /// [`get`](Self::get) returns the sum as decimal text. The sum lacks the additions that are still on their way, so a limit
    /// that several members enforce with it can be exceeded by that much.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn add(&mut self, time: Time, map: &str, key: &str, amount: i64) -> Result<i64, MapError> {
        self.write(time, map, |copy| copy.add(time, key, amount, None))
    }

    /// Like [`add`](Self::add), but a counter without a time to live gets this one.
    ///
    /// The counter begins anew at 0 after it has expired. Later additions do not extend its life, unless their member has not
    /// received the counter, for example across a partition. Merged additions can then outlive their time to live.
    ///
    /// For a rate limit, put the number of the time window into the key, and let the time to live outlast the window. Each side of
    /// a partition grants the whole rest of the quota, and a crash refunds the last grants, because no event tells you that another
    /// member has a write. [The crate's documentation](crate#a-rate-limit-that-survives-a-crash) shows how to avoid the refund.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn add_with_ttl(
        &mut self,
        time: Time,
        map: &str,
        key: &str,
        amount: i64,
        ttl: Duration,
    ) -> Result<i64, MapError> {
        self.write(time, map, |copy| copy.add(time, key, amount, Some(ttl)))
    }

    /// Removes a key for all members. Removing a key that does not exist succeeds.
    ///
    /// # Errors
    ///
    /// [`MapError`]; nothing changed.
    pub fn remove(&mut self, time: Time, map: &str, key: &str) -> Result<(), MapError> {
        self.write(time, map, |copy| copy.write(time, key, None))
    }

    /// Returns how long this member's maps remember removals, and how much memory each may use for that.
    #[must_use]
    pub const fn tombstone_limits(&self) -> TombstoneLimits {
        self.machines.maps.tombstone_limits()
    }

    /// Sets the limits of all maps' tombstones. Give all members the same limits, before they open their maps.
    pub fn set_tombstone_limits(&mut self, limits: TombstoneLimits) {
        self.machines.maps.set_tombstone_limits(limits);
    }

    /// Lets the maps broadcast values of up to about 16 KiB, instead of 1 KiB. The other members fetch larger values.
    ///
    /// Use this only on a fast network. On a link of a few Mbit/s, later writes and a leave can wait seconds for those values.
    pub const fn broadcast_large_values(&mut self) {
        self.machines.maps.broadcast_large_values();
    }

    /// Closes the maps for writes, and begins to pass their values to a member that stays. A [leave](Self::leave) does that too.
    ///
    /// Use this to wait for a successor that has yet to start: call [`check_handoff`](Self::check_handoff) after each turn.
    pub fn hand_off(&mut self, node: &mut Node, time: Time) {
        self.machines.maps.start_handoff(node, time.now);
        self.on_call(node, time);
    }

    /// Checks that a member that stays has confirmed all values of each map, after [`hand_off`](Self::hand_off).
    ///
    /// # Errors
    ///
    /// [`HandoffError`] with the maps whose values may be lost if this member stops now.
    pub fn check_handoff(&self) -> Result<(), HandoffError> {
        let maps = self.machines.maps.list_without_heir();
        if maps.is_empty() { Ok(()) } else { Err(HandoffError { maps }) }
    }

    fn write<R>(
        &mut self,
        time: Time,
        map: &str,
        write: impl FnOnce(&mut Replication) -> Result<R, MapError>,
    ) -> Result<R, MapError> {
        self.note_input(time);
        self.machines.request_turn();
        self.machines.maps.find(map).ok_or(MapError::NotOpen)?.update(|map| {
            if map.is_leaving || map.has_ended {
                return Err(MapError::Left);
            }
            write(&mut map.replication)
        })
    }
}
