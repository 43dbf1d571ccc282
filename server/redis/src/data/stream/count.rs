//! Number of entries that a group has read, if known: entries that were deleted other than by trimming leave gaps.

use super::Stream;
use super::group::Group;
use super::id::Id;

impl Stream {
    /// Returns whether an entry with this id or a later one was deleted other than by trimming.
    fn has_gaps_from(&self, id: Id) -> bool {
        let may_have_gaps = !self.entries.is_empty() && self.deleted != Id::default();
        may_have_gaps && self.first().max(id) <= self.deleted
    }

    /// Number of entries ever added up to this id, if known.
    pub(in super::super) fn count_to(&self, id: Id) -> Option<u64> {
        let before = self.added.saturating_sub(self.entries.len() as u64);
        if self.added == 0 || id == self.last || (self.entries.is_empty() && id < self.last) {
            return Some(self.added);
        }
        let has_no_gaps = self.deleted == Id::default() || self.deleted < self.first();
        if id > self.last || id > self.first() || !has_no_gaps {
            return None;
        }
        Some(before.saturating_add(u64::from(id == self.first())))
    }

    /// Number of entries that a group has read including `id`, if the number was `read` before.
    pub(in super::super) fn read_with(&self, read: Option<u64>, id: Id) -> Option<u64> {
        match read {
            Some(read) if !self.has_gaps_from(id) => Some(read.saturating_add(1)),
            _ => self.count_to(id),
        }
    }

    /// Number of entries that a group has yet to read, if known. Negative if a client set the number of read entries
    /// too high.
    pub(in super::super) fn lag(&self, group: &Group) -> Option<i64> {
        if self.added == 0 {
            return Some(0);
        }
        let read = group.read.filter(|_| !self.has_gaps_from(group.last));
        let read = read.or_else(|| self.count_to(group.last))?;
        let whole = |count| i64::try_from(count).unwrap_or(i64::MAX);
        Some(whole(self.added).saturating_sub(whole(read)))
    }
}
