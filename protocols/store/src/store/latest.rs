//! Tracks the keys that were most recently written on any node, for display to operators.

use bytes::Bytes;

use super::Store;
use crate::log::CellId;

/// Maximum number of recently written keys that the store tracks. It has no index by time to find older ones.
pub const LATEST_MAX: usize = 32;

/// Cells of keys with the time of each key's last write, in milliseconds since the Unix epoch, latest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Latest(Vec<(u64, CellId)>);

impl Latest {
    /// Inserts a key in timestamp order. Arrival order would be wrong, since a new node receives keys in any order.
    fn note(&mut self, at_ms: u64, id: CellId) {
        let index = self.0.partition_point(|&(held, _)| held > at_ms);
        if index < LATEST_MAX {
            self.0.truncate(LATEST_MAX - 1);
            self.0.insert(index, (at_ms, id));
        }
    }
}

impl Store {
    /// Updates the list after a write to a key.
    pub(crate) fn note_latest(&mut self, id: CellId, was_held: bool) {
        self.latest.0.retain(|&(_, held)| held != id);
        if !self.is_live(id) || self.is_element(id) {
            return;
        }
        let at_ms = match self.table.written_at(id, &self.origins) {
            Some(at) => at.ms(),
            // Increments carry no timestamp. If we already had the counter, we assume that the increment is recent.
            None if was_held => self.now.wall_ms,
            None => return,
        };
        self.latest.note(at_ms, id);
    }

    /// Keys that were written last, with the time in milliseconds since the Unix epoch, latest first, at most
    /// [`LATEST_MAX`].
    pub fn latest(&self) -> impl Iterator<Item = (Bytes, u64)> {
        let live = self.latest.0.iter().filter(|(_, id)| self.is_live(*id));
        live.filter_map(|&(at_ms, id)| Some((Bytes::copy_from_slice(self.table.key(id)?), at_ms)))
    }
}
