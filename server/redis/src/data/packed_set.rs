//! Small sorted sets in a single allocation, like Redis' listpack. A member takes 9 bytes beside its name. A search
//! reads the members from the start, and a change copies them all.

use core::cmp::Ordering;
use core::{fmt, iter};

use triomphe::ThinArc;

use super::tree::PIECE_OVERHEAD;

/// Maximum number of members: Redis' default for `zset-max-listpack-entries`.
const MEMBERS_MAX: usize = 128;
/// Maximum length of a member in bytes: Redis' default for `zset-max-listpack-value`.
const MEMBER_LEN_MAX: u8 = 64;
/// Bytes before each member: its score and its length.
const HEAD_LEN: usize = size_of::<f64>() + 1;

/// Members by score, then by their bytes. Each is stored as score, length and bytes. Clones share the allocation.
#[derive(Clone)]
pub(super) struct PackedSet(ThinArc<(), u8>);

/// Compares members of a sorted set: by score, then by their bytes. No score is NaN.
pub(super) fn score_order(a: (f64, &[u8]), b: (f64, &[u8])) -> Ordering {
    a.0.partial_cmp(&b.0).unwrap_or(Ordering::Equal).then_with(|| a.1.cmp(b.1))
}

impl Default for PackedSet {
    fn default() -> Self {
        Self::from_parts(&[])
    }
}

impl fmt::Debug for PackedSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = self.iter().map(|(score, member)| (score, member.escape_ascii().to_string()));
        f.debug_list().entries(members).finish()
    }
}

impl PackedSet {
    fn from_parts(parts: &[&[u8]]) -> Self {
        Self(ThinArc::from_header_and_slice((), &parts.concat()))
    }

    /// Scores and members, from the lowest score on.
    pub(super) fn iter(&self) -> impl Iterator<Item = (f64, &[u8])> {
        let mut rest = &self.0.slice;
        iter::from_fn(move || {
            let (&[score @ .., len], behind) = rest.split_first_chunk::<HEAD_LEN>()?;
            let (member, behind) = behind.split_at(len.into());
            rest = behind;
            Some((f64::from_le_bytes(score), member))
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.slice.is_empty()
    }

    /// Approximate size of the allocation in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        PIECE_OVERHEAD + size_of::<usize>() * 2 + self.0.slice.len()
    }

    /// Splits the bytes before the first member for which `predicate` holds, or at the end.
    fn split_at(&self, predicate: impl Fn((f64, &[u8])) -> bool) -> (&[u8], &[u8]) {
        let before = self.iter().take_while(|scored| !predicate(*scored));
        self.0.slice.split_at(before.map(|(_, member)| HEAD_LEN + member.len()).sum())
    }

    /// Sets the score of a member. Returns `false` and changes nothing if the member is too long or one too many.
    pub(super) fn set(&mut self, score: f64, member: &[u8]) -> bool {
        let Ok(len @ ..=MEMBER_LEN_MAX) = u8::try_from(member.len()) else { return false };
        if !self.remove(member) && self.iter().count() == MEMBERS_MAX {
            return false;
        }
        let (before, after) = self.split_at(|other| score_order(other, (score, member)).is_gt());
        *self = Self::from_parts(&[before, &score.to_le_bytes(), &[len], member, after]);
        true
    }

    /// Removes a member. Returns whether it was there.
    pub(super) fn remove(&mut self, member: &[u8]) -> bool {
        let (before, rest) = self.split_at(|(_, other)| other == member);
        let Some(after) = rest.get(HEAD_LEN + member.len()..) else { return false };
        *self = Self::from_parts(&[before, after]);
        true
    }
}
