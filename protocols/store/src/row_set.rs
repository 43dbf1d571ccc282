//! A compact set of row ids. A *row* is the part of the store's table that holds one key.
//!
//! The set is a bitmap, because the rows of one collection mostly have neighbouring ids. The bitmap is split into
//! *pieces* of a fixed size, and empty pieces take no memory.

use crate::log::RowId;

/// Number of 64-bit words in a piece.
const WORDS: usize = 64;
/// Number of neighbouring rows that share a piece.
const PIECE_LEN: usize = WORDS * 64;

/// Bitmap in pieces, allocated only where the set has rows. A million insertions take some milliseconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct RowSet {
    pieces: Vec<Option<Box<[u64; WORDS]>>>,
    len: usize,
}

/// Returns the index of a row's piece, the index of the word in that piece, and the bit mask.
const fn position(row: RowId) -> (usize, usize, u64) {
    let at = row.0 as usize;
    (at / PIECE_LEN, at % PIECE_LEN / 64, 1 << (at % 64))
}

impl RowSet {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn insert(&mut self, row: RowId) {
        let (piece, word, bit) = position(row);
        if piece >= self.pieces.len() {
            self.pieces.resize(piece + 1, None);
        }
        let word = &mut self.pieces[piece].get_or_insert_with(|| Box::new([0; WORDS]))[word];
        self.len += usize::from(*word & bit == 0);
        *word |= bit;
    }

    pub(crate) fn contains(&self, row: RowId) -> bool {
        let (piece, word, bit) = position(row);
        let words = self.pieces.get(piece).and_then(Option::as_ref);
        words.is_some_and(|words| words[word] & bit != 0)
    }

    /// Removes a row. Returns whether the set contained the row.
    pub(crate) fn remove(&mut self, row: RowId) -> bool {
        let (piece, word, bit) = position(row);
        let Some(held) = self.pieces.get_mut(piece) else { return false };
        let Some(words) = held.as_mut().filter(|words| words[word] & bit != 0) else {
            return false;
        };
        words[word] &= !bit;
        self.len -= 1;
        if words[word] == 0 && words.iter().all(|&word| word == 0) {
            *held = None;
        }
        true
    }

    /// Removes the rows of another set.
    pub(crate) fn remove_all(&mut self, other: &Self) {
        for (piece, removed) in self.pieces.iter_mut().zip(&other.pieces) {
            let (Some(words), Some(removed)) = (piece.as_mut(), removed) else { continue };
            for (word, removed) in words.iter_mut().zip(removed.iter()) {
                self.len -= (*word & removed).count_ones() as usize;
                *word &= !removed;
            }
            piece.take_if(|words| words.iter().all(|&word| word == 0));
        }
    }

    /// Returns the lowest row in the set that is not below `from`.
    pub(crate) fn next(&self, from: RowId) -> Option<RowId> {
        let (first, start, bit) = position(from);
        let pieces = self.pieces.iter().enumerate().skip(first);
        pieces.filter_map(|(piece, words)| Some((piece, words.as_ref()?))).find_map(
            |(piece, words)| {
                let skipped = if piece == first { start } else { 0 };
                words.iter().enumerate().skip(skipped).find_map(|(word, &bits)| {
                    let is_first = (piece, word) == (first, start);
                    let bits = if is_first { bits & !(bit - 1) } else { bits };
                    let at = piece * PIECE_LEN + word * 64 + bits.trailing_zeros() as usize;
                    (bits != 0).then_some(RowId(u32::try_from(at).ok()?))
                })
            },
        )
    }

    /// Returns the row that has `rank` lower rows in the set.
    pub(crate) fn nth(&self, mut rank: usize) -> Option<RowId> {
        for (piece, words) in self.pieces.iter().enumerate() {
            let len = words
                .as_ref()
                .map_or(0, |words| words.iter().map(|word| word.count_ones() as usize).sum());
            if rank < len {
                return self.iter_from(RowId(u32::try_from(piece * PIECE_LEN).ok()?)).nth(rank);
            }
            rank -= len;
        }
        None
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = RowId> + '_ {
        self.iter_from(RowId(0))
    }

    /// Returns the rows that are not below `first`, in ascending order.
    pub(crate) fn iter_from(&self, first: RowId) -> impl Iterator<Item = RowId> + '_ {
        let after = |row: &RowId| self.next(RowId(row.0.checked_add(1)?));
        core::iter::successors(self.next(first), after)
    }
}

impl FromIterator<RowId> for RowSet {
    fn from_iter<I: IntoIterator<Item = RowId>>(rows: I) -> Self {
        let mut set = Self::default();
        rows.into_iter().for_each(|row| set.insert(row));
        set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_has_what_was_put_in_and_not_taken_out(
            steps in vec((any::<bool>(), prop_oneof![0..200_u32, 9_000..9_100_u32]), 0..300),
            from in 0..10_000_u32,
        ) {
            let (mut set, mut model) = (RowSet::default(), BTreeSet::new());
            for (is_new, row) in steps {
                let row = RowId(row);
                if is_new {
                    set.insert(row);
                    model.insert(row);
                } else {
                    prop_assert_eq!(set.remove(row), model.remove(&row));
                }
                prop_assert_eq!((set.len(), set.contains(row)), (model.len(), is_new));
            }
            prop_assert!(set.iter().eq(model.iter().copied()));
            prop_assert_eq!(set.next(RowId(from)), model.range(RowId(from)..).next().copied());
            prop_assert!((0..).map_while(|rank| set.nth(rank)).eq(set.iter()));
            set.remove_all(&(0..from).map(RowId).collect());
            prop_assert!(set.iter().eq(model.range(RowId(from)..).copied()));
            prop_assert_eq!(set.len(), set.iter().count());
        }
    }
}
