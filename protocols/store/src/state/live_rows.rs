//! The rows that the store's totals count as live. Readers walk this set, so that they never pass a tombstone.

use crate::log::RowId;
use crate::row_set::RowSet;

#[derive(Clone, Debug, Default)]
pub(crate) struct LiveRows {
    pub(crate) all: RowSet,
    /// The rows that have become live without a new write, so that no writer's log shows them as new. That happens if the
    /// clock is set back, if the writer of an ephemeral key returns, and in a repair.
    pub(crate) revived: RowSet,
    /// Number of such events so far.
    pub(crate) revivals: u64,
}

impl LiveRows {
    pub(crate) fn remove(&mut self, row: RowId) {
        self.all.remove(row);
        self.revived.remove(row);
    }

    /// Notes a row that may have become live without a new write.
    pub(crate) fn note_revival(&mut self, row: RowId) {
        if self.all.contains(row) {
            self.revived.insert(row);
            self.revivals += 1;
        }
    }
}
