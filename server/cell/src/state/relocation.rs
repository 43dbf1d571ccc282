//! Continuation of a state in a new cell.

use super::State;
use super::recent::RecentItems;

impl State {
    /// Continues at a later index. The entries in between are unknown, and changes that clients have seen may be lost.
    /// So all keys count as changed, which makes clients read them again.
    pub(crate) fn move_to(&mut self, index: u64) {
        (self.applied, self.sessions_changed_at) = (index, index);
        self.nodes.for_each_mut(|node| node.modified = index);
        self.deletions = RecentItems::starting_at(index);
    }
}
