//! Strings as values. Long strings are stored in pieces, so that a change copies only the affected pieces.

use super::text::Text;
use super::value::Value;

/// Length of a piece in bytes. A piece with header fits a page of memory.
const PIECE_LEN: usize = 4_080;

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Self {
        if bytes.len() <= PIECE_LEN {
            Self::Text(bytes.into())
        } else {
            Self::Long(bytes.chunks(PIECE_LEN).map(Text::from).collect())
        }
    }
}

impl Value {
    /// Length of a string in bytes.
    pub(super) fn text_len(&self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Long(pieces) => {
                let last = pieces.len().saturating_sub(1);
                last * PIECE_LEN + pieces.get(last).map_or(0, |piece| piece.len())
            }
            _ => 0,
        }
    }

    /// Slices that together are the bytes of a string from `from` up to `to`.
    pub(super) fn parts(&self, from: usize, to: usize) -> impl Iterator<Item = &[u8]> {
        let (single, pieces) = match self {
            Self::Text(text) => (text.get(from..to.min(text.len())), None),
            Self::Long(pieces) => {
                (None, Some(pieces.range(from / PIECE_LEN..to.div_ceil(PIECE_LEN))))
            }
            _ => (None, None),
        };
        let first = from / PIECE_LEN;
        let pieces = pieces.into_iter().flatten().enumerate().map(move |(index, piece)| {
            let start = (first + index) * PIECE_LEN;
            let end = to.saturating_sub(start).min(piece.len());
            piece.get(from.saturating_sub(start)..end).unwrap_or_default()
        });
        single.into_iter().chain(pieces)
    }

    /// Overwrites a string from an offset on. Zeros fill the gap if the string is shorter.
    pub(super) fn patch(&mut self, at: usize, bytes: &[u8]) {
        let (len, end) = (self.text_len(), at + bytes.len());
        if let Self::Text(text) = self {
            if len.max(end) <= PIECE_LEN {
                *self = Self::Text(Text::from(&*patched(text, at, bytes)));
                return;
            }
            *self = Self::Long([text.clone()].into_iter().collect());
        }
        let Self::Long(pieces) = self else { return };
        // The last piece may be short, and has to be filled up if further pieces follow.
        let first = at.min(len.saturating_sub(1)) / PIECE_LEN;
        for index in first..end.div_ceil(PIECE_LEN) {
            let start = index * PIECE_LEN;
            let old = pieces.get(index).map_or(&[][..], |piece| piece);
            let from = at.clamp(start, start + PIECE_LEN);
            let to = end.min(start + PIECE_LEN).max(from);
            // A gap before the change may take whole pieces of zeros.
            let part = from.checked_sub(at).and_then(|skip| bytes.get(skip..to - at));
            let piece = Text::from(&*patched(old, from - start, part.unwrap_or_default()));
            if index < pieces.len() {
                pieces.replace(index, piece);
            } else {
                pieces.insert(index, piece);
            }
        }
    }
}

fn patched(old: &[u8], at: usize, bytes: &[u8]) -> Vec<u8> {
    let mut new = old.to_vec();
    new.resize(old.len().max(at + bytes.len()), 0);
    new[at..at + bytes.len()].copy_from_slice(bytes);
    new
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn whole(value: &Value) -> Vec<u8> {
        value.parts(0, usize::MAX - PIECE_LEN).flatten().copied().collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if crate::is_whole() { 256 } else { 64 }))]

        #[test]
        fn long_strings_are_changed_piece_by_piece(
            start in prop::sample::select(vec![0, 10, PIECE_LEN, 3 * PIECE_LEN, 20_000]),
            changes in prop::collection::vec((0_usize..30_000, prop::sample::select(vec![1, 9, PIECE_LEN, 9_000]), any::<u8>()), 0..9),
        ) {
            let mut plain = vec![7; start];
            let mut value = Value::from(&plain[..]);
            for (at, len, byte) in changes {
                let bytes = vec![byte; len];
                value.patch(at, &bytes);
                plain.resize(plain.len().max(at + len), 0);
                plain[at..at + len].copy_from_slice(&bytes);
                prop_assert_eq!(value.text_len(), plain.len());
                prop_assert!(whole(&value) == plain);
                let (from, to) = (at / 2, (at + len / 2).min(plain.len()));
                let part: Vec<u8> = value.parts(from, to).flatten().copied().collect();
                prop_assert!(part == plain[from..to]);
                prop_assert_eq!(matches!(value, Value::Long(_)), plain.len() > PIECE_LEN);
            }
        }
    }
}
