//! Ephemeral keys: the store deletes them when the writer leaves the cluster. Most are registrations.
//!
//! While the writer is no live member, readers do not see its ephemeral keys. After a minute, the member with the
//! lowest name deletes them on all nodes.

use std::collections::{BTreeMap, BTreeSet};

use super::Store;
use super::events::KeyEvent;
use crate::log::CellId;
use crate::origin::{OriginIndex, Origins};

/// Time after which the keys of an absent writer are deleted.
const AWAY_MAX_MS: u64 = 60_000;

/// Ephemeral keys, and absent writers.
#[derive(Clone, Debug, Default)]
pub(crate) struct EphemeralKeys {
    keys: BTreeSet<(OriginIndex, CellId)>,
    /// Absent writers, and the time since which each is absent, on the steady clock.
    away: BTreeMap<OriginIndex, u64>,
}

impl EphemeralKeys {
    pub(crate) fn add(&mut self, writer: OriginIndex, cell: CellId) {
        self.keys.insert((writer, cell));
    }

    pub(crate) fn remove(&mut self, writer: OriginIndex, cell: CellId) {
        self.keys.remove(&(writer, cell));
    }

    pub(crate) fn is_away(&self, writer: OriginIndex) -> bool {
        self.away.contains_key(&writer)
    }

    fn of(&self, writer: OriginIndex) -> Vec<CellId> {
        let keys = self.keys.range((writer, CellId(0))..=(writer, CellId(u32::MAX)));
        keys.map(|&(_, cell)| cell).collect()
    }

    fn writers(&self) -> BTreeSet<OriginIndex> {
        self.keys.iter().map(|&(writer, _)| writer).collect()
    }
}

impl Store {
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
    }

    /// Returns whether the incarnation that wrote is still a member.
    fn is_alive(&self, writer: OriginIndex, is_member: impl Fn(&[u8]) -> bool) -> bool {
        if writer == Origins::OWN {
            return true;
        }
        let origin = &self.origins.get(writer).origin;
        let is_later = |(_, known): (OriginIndex, &crate::origin::OriginState)| {
            known.origin.name == origin.name && known.origin.generation > origin.generation
        };
        is_member(&origin.name) && !self.origins.iter().any(is_later)
    }

    /// Deletes the keys of writers that have been absent for [`AWAY_MAX_MS`].
    pub(crate) fn delete_ephemeral(&mut self) {
        let now = self.now.steady_ms;
        let away = self.ephemeral.away.iter().filter(|&(_, &since)| now >= since + AWAY_MAX_MS);
        let keys: Vec<CellId> = away.flat_map(|(&writer, _)| self.ephemeral.of(writer)).collect();
        for id in keys {
            self.delete_item(id);
        }
    }
}
