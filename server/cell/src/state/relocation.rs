//! Keeps the indexes and fencing tokens of a new cell above those of the lost cell that it replaces.

use super::State;
use super::recent::RecentItems;
use crate::command::{FENCING_LEVEL, TOKEN_FLOOR_MAX, Token};

impl State {
    /// Advances the state to a later log index, and marks every key as modified at that index.
    ///
    /// Clients may have seen changes that were lost with the old cell. The new modify indexes make them
    /// reread all keys. `unix_us` is the Unix time in microseconds.
    pub(crate) fn move_to(&mut self, index: u64, unix_us: u64) {
        let last_token = self.applied.saturating_add(self.token_offset);
        (self.applied, self.sessions_changed_at, self.token_offset) = (index, index, 0);
        if self.level >= FENCING_LEVEL {
            // The lost entries may include a restore, whose tokens only the clock exceeds. The skipped indexes are not
            // added to raised tokens, which would then be ahead of the clock, and would fall at the next restore.
            self.raise_tokens(last_token.max(unix_us.min(TOKEN_FLOOR_MAX)));
        }
        self.nodes.for_each_mut(|node| node.modified = index);
        self.deletions = RecentItems::starting_at(index);
    }

    /// Makes the fencing tokens of all later entries greater than `floor`.
    pub(super) fn raise_tokens(&mut self, floor: Token) {
        self.token_offset = self.token_offset.max(floor.saturating_sub(self.applied));
    }
}
