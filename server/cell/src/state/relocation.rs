//! Prepares the state of a lost cell for use in a new cell, as part of disaster recovery.

use super::State;
use super::recent::RecentItems;

impl State {
    /// Advances the state to a later log index, and marks every key as modified at that index.
    ///
    /// Clients may have seen changes that were lost with the old cell. The new modify indexes make them
    /// reread all keys.
    pub(crate) fn move_to(&mut self, index: u64) {
        (self.applied, self.sessions_changed_at) = (index, index);
        self.nodes.for_each_mut(|node| node.modified = index);
        self.deletions = RecentItems::starting_at(index);
    }
}
