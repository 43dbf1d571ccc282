//! A range of members, by which both the scope of a relayed piece and the stops of a subtree are given.

/// The members of one region whose keys lie from `first` to `last`, both included. Keys form a ring, so a span with
/// `last < first` wraps around.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) region: u8,
    pub(crate) first: u32,
    pub(crate) last: u32,
}

impl Span {
    pub(crate) const fn contains(self, key: u32) -> bool {
        key.wrapping_sub(self.first) <= self.last.wrapping_sub(self.first)
    }

    /// Returns whether a member can belong to both spans.
    pub(crate) const fn overlaps(self, other: Self) -> bool {
        self.region == other.region && (self.contains(other.first) || other.contains(self.first))
    }
}
