//! Support for evicting keys from a full store. The caller chooses the keys.
//!
//! An eviction is a replicated delete. If a node merely dropped a key locally, the nodes would differ permanently.

use bytes::Bytes;

use super::{Now, Store, WriteReceipt};
use crate::digest::hash_numbers;
use crate::element::Element;
use crate::hlc::Hlc;
use crate::log::RowId;

/// Number of consecutive table rows that are searched for a live key from each of `STARTS` random positions.
const SEARCHED: usize = 100;
const STARTS: u64 = 10;

impl Store {
    /// Memory of live keys and elements, in bytes. Tombstones are left out, because they have a budget of their own.
    #[must_use]
    pub const fn live_bytes(&self) -> usize {
        self.live_bytes.saturating_sub(self.pending_delete_bytes())
    }

    /// Sets whether the caller has failed to find a key to evict. While this is true, clients' new values are rejected.
    pub const fn set_eviction_failed(&mut self, has_eviction_failed: bool) {
        self.has_eviction_failed = has_eviction_failed;
    }

    /// Picks a random key, and returns it with the time of its last write.
    ///
    /// The time is in milliseconds since the Unix epoch, or 0 if unknown. Collections with many elements are picked
    /// more often. If `must_end` is true, only keys with an expiry are picked.
    #[must_use]
    pub fn random_key(&self, random: u64, must_end: bool) -> Option<(Bytes, u64)> {
        let capacity = u64::from(self.table.capacity().max(1));
        let is_it = |&id: &RowId| {
            self.live.all.contains(id)
                && self.is_live(id)
                && !(must_end && self.table.expiries(id).next().is_none())
        };
        // Try several starting points, because the table may contain long runs of tombstones.
        let found = (0..STARTS).find_map(|start| {
            let first = u32::try_from(hash_numbers([random, start, 0, 0]) % capacity).unwrap_or(0);
            (first..self.table.capacity()).take(SEARCHED).map(RowId).find(is_it)
        });
        let id = found.or_else(|| {
            if must_end {
                return self.next_end();
            }
            let rank = usize::try_from(random % self.live.all.len().max(1) as u64).unwrap_or(0);
            let first = self.live.all.nth(rank).unwrap_or(RowId(0));
            self.candidate_rows(first)
                .chain(self.candidate_rows(RowId(0)))
                .find(|&id| self.is_live(id))
        })?;
        let written_at = self.table.written_at(id, &self.origins);
        Some((self.owner(id)?, written_at.map_or(0, Hlc::ms)))
    }

    /// Returns the key that expires next. For an element of a collection, returns the collection's key.
    #[must_use]
    pub fn next_to_expire(&self) -> Option<Bytes> {
        self.owner(self.next_end()?)
    }

    fn next_end(&self) -> Option<RowId> {
        // The schedule also has the ephemeral keys that are hidden.
        self.schedule.after(self.now.wall_ms).find(|&id| self.is_live(id))
    }

    fn owner(&self, id: RowId) -> Option<Bytes> {
        self.table.key(id).map(|key| Bytes::copy_from_slice(Element::owner(key)))
    }

    /// Deletes the known value of a key. Concurrent writes of other nodes survive. `None` if the key has no value.
    ///
    /// Evictions have their own share of the [budget](Self::set_tombstone_budget), apart from that of deletes.
    pub fn evict(&mut self, now: Now, key: &[u8]) -> Option<WriteReceipt> {
        self.pass_time(now);
        let id = self.table.find(key).filter(|&id| self.is_live(id))?;
        Some(self.delete_item_as(id, true))
    }
}
