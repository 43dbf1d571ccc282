//! The list of the most recently written keys.

use crate::log::RowId;

/// Maximum number of recently written keys that the store tracks. It has no index by time to find older ones.
pub const LATEST_MAX: usize = 32;

/// Rows of keys with the time of each key's last write, in milliseconds since the Unix epoch, latest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Latest(pub(crate) Vec<(u64, RowId)>);

impl Latest {
    /// Inserts a key in timestamp order. Arrival order would be wrong, since a new node receives keys in any order.
    pub(crate) fn note(&mut self, at_ms: u64, id: RowId) {
        let index = self.0.partition_point(|&(held, _)| held > at_ms);
        if index < LATEST_MAX {
            self.0.truncate(LATEST_MAX - 1);
            self.0.insert(index, (at_ms, id));
        }
    }
}
