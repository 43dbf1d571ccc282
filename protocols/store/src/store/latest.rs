//! Tracks the keys that were most recently written on any node, for display to operators.

use bytes::Bytes;

use super::Store;
use crate::log::RowId;

impl Store {
    /// Updates the list after a write to a key.
    pub(crate) fn note_latest(&mut self, id: RowId, was_held: bool) {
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
    /// [`LATEST_MAX`](crate::LATEST_MAX).
    pub fn latest(&self) -> impl Iterator<Item = (Bytes, u64)> {
        let live = self.latest.0.iter().filter(|(_, id)| self.is_live(*id));
        live.filter_map(|&(at_ms, id)| Some((Bytes::copy_from_slice(self.table.key(id)?), at_ms)))
    }
}
