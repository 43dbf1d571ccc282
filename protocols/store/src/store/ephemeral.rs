//! Ephemeral keys, which the store deletes when their writer leaves the cluster. A typical use is service registration.
//!
//! While the writer is not a live member, its ephemeral keys are hidden from readers. After a timeout, by default a
//! minute, the member with the lowest name deletes the keys on all nodes.

use std::collections::BTreeMap;

use super::Store;
use crate::log::RowId;
use crate::origin::{Origin, OriginIndex, Origins};
use crate::state::events::KeyEvent;

/// Default time after which the keys of an absent writer are deleted.
const AWAY_MAX_MS: u64 = 60_000;

impl Store {
    /// Returns the writer of an ephemeral key. Returns `None` if the key has no visible value or is not ephemeral.
    #[must_use]
    pub fn ephemeral_writer(&self, key: &[u8]) -> Option<&Origin> {
        let id = self.table.find(key).filter(|&id| self.is_live(id))?;
        Some(&self.origins.get(self.table.ephemeral_writer(id)?).origin)
    }

    /// Returns whether a key has an ephemeral value, even one that is hidden because its writer is absent.
    #[must_use]
    pub fn is_ephemeral(&self, key: &[u8]) -> bool {
        self.table.find(key).and_then(|id| self.table.ephemeral_writer(id)).is_some()
    }

    /// Returns whether another writer has set the key's last value, even if that value is deleted, expired or hidden.
    #[must_use]
    pub fn was_set_by_other(&self, key: &[u8]) -> bool {
        let set = self.table.find(key).and_then(|id| self.table.item(id)?.set);
        set.is_some_and(|set| set.stamp.writer != Origins::OWN)
    }

    /// Sets the time after which this node deletes the keys of an absent writer, in milliseconds.
    pub const fn set_ephemeral_timeout(&mut self, timeout_ms: u64) {
        self.ephemeral.timeout_ms = Some(timeout_ms);
    }

    /// Sets the current generation of each member.
    ///
    /// Without this information, the keys of a restarted member's earlier incarnation stay visible until the first
    /// write of the new incarnation arrives.
    pub fn set_generations(&mut self, generations: BTreeMap<Box<[u8]>, u64>) {
        self.ephemeral.generations = generations;
        self.ephemeral.is_check_due = true;
    }

    /// Returns whether there is a new writer of ephemeral keys, or new generations, since the last call of
    /// [`note_writers`](Self::note_writers).
    pub(crate) const fn has_unchecked_writers(&self) -> bool {
        self.ephemeral.is_check_due
    }

    /// Hides the keys of writers that have left, and shows those of writers that have returned.
    pub(crate) fn note_writers(&mut self, is_member: impl Fn(&[u8]) -> bool) {
        for writer in self.ephemeral.writers() {
            let is_away = !self.is_alive(writer, &is_member);
            if is_away == self.ephemeral.is_away(writer) {
                continue;
            }
            let keys = self.ephemeral.of(writer);
            self.change_visibility(&keys, KeyEvent::Deleted, |store| {
                if is_away {
                    store.ephemeral.away.insert(writer, store.now.steady_ms);
                } else {
                    store.ephemeral.away.remove(&writer);
                }
            });
        }
        self.ephemeral.checked = self.ephemeral.writers();
        self.ephemeral.is_check_due = false;
    }

    /// Returns whether the incarnation that wrote is still a member.
    fn is_alive(&self, writer: OriginIndex, is_member: impl Fn(&[u8]) -> bool) -> bool {
        if writer == Origins::OWN {
            return true;
        }
        let origin = &self.origins.get(writer).origin;
        if let Some(&generation) = self.ephemeral.generations.get(&origin.name) {
            return generation == origin.generation && is_member(&origin.name);
        }
        let is_later = |(_, known): (OriginIndex, &crate::origin::OriginState)| {
            known.origin.name == origin.name && known.origin.generation > origin.generation
        };
        is_member(&origin.name) && !self.origins.iter_held().any(is_later)
    }

    /// Deletes the keys of writers that have been absent for the timeout.
    pub(crate) fn delete_ephemeral(&mut self) {
        let (now, timeout_ms) =
            (self.now.steady_ms, self.ephemeral.timeout_ms.unwrap_or(AWAY_MAX_MS));
        let away = self.ephemeral.away.iter().filter(|&(_, &since)| now >= since + timeout_ms);
        let keys: Vec<RowId> = away.flat_map(|(&writer, _)| self.ephemeral.of(writer)).collect();
        for id in keys {
            self.delete_item(id);
        }
    }
}
