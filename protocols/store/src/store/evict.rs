//! Support for the eviction of keys, which the caller chooses. An evicted key is deleted on all nodes: a key that were
//! merely dropped here would be missing on some nodes only.

use bytes::Bytes;

use super::{FullPolicy, Now, Store, WriteReceipt};
use crate::digest::hash_numbers;
use crate::element::Element;
use crate::hlc::Hlc;
use crate::log::CellId;

/// Number of neighbouring cells that a random draw searches, and number of draws.
const SEARCHED: usize = 100;
const STARTS: u64 = 10;

impl Store {
    /// Memory of live keys and elements, in bytes. Tombstones are left out: their memory is free once all members have
    /// received the deletes.
    #[must_use]
    pub const fn live_bytes(&self) -> usize {
        self.live_bytes.saturating_sub(self.pending_delete_bytes())
    }

    /// States whether the caller has found no key to evict. Clients' new values are refused as long as that is true.
    pub const fn set_eviction_failed(&mut self, has_eviction_failed: bool) {
        self.has_eviction_failed = has_eviction_failed;
    }

    /// Returns whether tombstones take so much memory that they must be collected soon.
    pub(crate) fn is_crowded(&self) -> bool {
        let max = self.limits.bytes_max;
        self.limits.when_full == FullPolicy::Evict && self.table.bytes() > max + max / 2
    }

    /// A random key, and the time of its last write in milliseconds since the Unix epoch, or 0. Keys with many elements
    /// are drawn more often. With `must_end`, only keys with an expiry are drawn.
    #[must_use]
    pub fn random_key(&self, random: u64, must_end: bool) -> Option<(Bytes, u64)> {
        let capacity = u64::from(self.table.capacity().max(1));
        let is_it =
            |&id: &CellId| self.is_live(id) && !(must_end && self.table.ends(id).is_empty());
        // There may be long rows of tombstones.
        let found = (0..STARTS).find_map(|start| {
            let first = u32::try_from(hash_numbers([random, start, 0, 0]) % capacity).unwrap_or(0);
            (first..self.table.capacity()).take(SEARCHED).map(CellId).find(is_it)
        });
        let id = found.or_else(|| {
            let any = || (0..self.table.capacity()).map(CellId).find(is_it);
            if must_end { self.next_end() } else { any() }
        })?;
        let written_at = self.table.written_at(id, &self.origins);
        Some((self.owner(id)?, written_at.map_or(0, Hlc::ms)))
    }

    /// The key that expires next, or has an element that does.
    #[must_use]
    pub fn next_to_expire(&self) -> Option<Bytes> {
        self.owner(self.next_end()?)
    }

    fn next_end(&self) -> Option<CellId> {
        // Tombstones may still have parts with an expiry.
        self.schedule.after(self.now.wall_ms).find(|&id| self.is_live(id))
    }

    fn owner(&self, id: CellId) -> Option<Bytes> {
        self.table.key(id).map(|key| Bytes::copy_from_slice(Element::owner(key)))
    }

    /// Deletes the known value of a key. Concurrent writes of other nodes survive. `None` if the key has no value.
    pub fn evict(&mut self, now: Now, key: &[u8]) -> Option<WriteReceipt> {
        self.pass_time(now);
        let id = self.table.find(key).filter(|&id| self.is_live(id))?;
        Some(self.delete_item_as(id, true))
    }
}
