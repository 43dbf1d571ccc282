//! Moves writers into the [ledger](crate::ledger), and frees their state. No item changes in the process.

use super::{Store, WriteError};
use crate::vector::VersionVector;

impl Store {
    /// Number of departed writers that no longer take part in the comparison of version vectors.
    #[must_use]
    pub const fn retired_writers(&self) -> usize {
        self.origins.ledger.len()
    }

    /// Returns whether a member knows too many writers to accept another one. Writes at this node then fail with
    /// [`WriteError::Full`], because they would never reach that member.
    ///
    /// Deletes and changes of an expiry would not reach that member either. Their methods return no error, so the
    /// caller must reject such requests itself.
    #[must_use]
    pub const fn has_too_many_writers(&self) -> bool {
        self.has_too_many_writers
    }

    pub(super) const fn check_writers(&self) -> Result<(), WriteError> {
        if self.has_too_many_writers {
            Err(WriteError::Full { bytes_max: self.limits.bytes_max })
        } else {
            Ok(())
        }
    }

    /// Adds entries to the ledger. The store must already have their writes, or the writes that superseded them.
    ///
    /// Returns `false` and changes nothing if the ledger has no room.
    pub(crate) fn retire(&mut self, retired: &VersionVector) -> bool {
        let before = self.origins.ledger.checksum();
        if !self.origins.ledger.join(retired) {
            return false;
        }
        for (id, number) in retired.iter() {
            let Some(writer) = self.origins.find(id) else { continue };
            self.learn(writer, |received| received.raise(number));
            self.origins.get_mut(writer).retired = self.origins.ledger.get(id);
        }
        self.drop_retired_from_floor();
        self.is_ledger_unsaved |= self.origins.ledger.checksum() != before;
        true
    }

    /// Removes the entries that the ledger implies from the floor.
    pub(crate) fn drop_retired_from_floor(&mut self) {
        let ledger = &self.origins.ledger;
        self.collector.floor.writes.retain(|origin, number| number > ledger.get(origin));
    }

    /// Frees the state of retired writers. The caller must not hold decoded records, which refer to writers by index.
    pub(crate) fn sweep_origins(&mut self) {
        // The last batch of a transfer must name every writer of its cover. Otherwise the receiver would adopt a delete
        // without the deleted write, and would later accept that write from another member.
        let is_in_cover = |id| self.transfers.values().any(|transfer| transfer.cover.get(id) > 0);
        for writer in self.origins.sweep(is_in_cover) {
            self.ephemeral.away.remove(&writer);
            self.ephemeral.checked.remove(&writer);
        }
    }
}
