//! Immutable byte strings. A dataset has millions, so each takes 16 bytes, and only long strings have an allocation.

use core::cmp::Ordering;
use core::fmt;
use core::ops::Deref;

use bytes::Bytes;
use triomphe::ThinArc;

use super::tree::{HASH_BITS, PIECE_OVERHEAD};

/// Maximum length of a text that is stored inline, in bytes.
const INLINE_LEN_MAX: usize = 14;
/// Minimum length of a text that becomes [`Bytes`] without a copy, in bytes. Copying a shorter text is cheaper.
const SHARED_LEN_MIN: usize = 256;

/// Immutable byte string. Clones share the allocation.
#[derive(Clone)]
pub(super) struct Text(Repr);

#[derive(Clone)]
enum Repr {
    Short {
        len: u8,
        bytes: [u8; INLINE_LEN_MAX],
    },
    /// Bytes on the heap. `name_hash` is the [`name_hash`] of the bytes, or 0 if unknown. Comparing hashes saves
    /// fetching the bytes of each name from memory.
    Long {
        name_hash: [u8; HASH_LEN],
        bytes: ThinArc<(), u8>,
    },
}

// Keys, members and values consist of texts, so each byte here counts a million times.
const _: () = assert!(size_of::<Text>() == 16);

impl Deref for Text {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Repr::Short { len, bytes } => &bytes[..usize::from(*len)],
            Repr::Long { bytes, .. } => &bytes.slice,
        }
    }
}

impl Default for Text {
    fn default() -> Self {
        Self(Repr::Short { len: 0, bytes: [0; INLINE_LEN_MAX] })
    }
}

impl Text {
    /// Creates the name of a key, a field or a member, and stores the hash for comparisons.
    pub(super) fn name(name: &[u8]) -> Self {
        let mut text = Self::from(name);
        if let Repr::Long { name_hash: known, .. } = &mut text.0 {
            known.copy_from_slice(&name_hash(name).to_le_bytes()[..HASH_LEN]);
        }
        text
    }

    #[inline]
    pub(super) fn name_hash(&self) -> u64 {
        let Repr::Long { name_hash: known, .. } = &self.0 else { return name_hash(self) };
        let mut bytes = [0; 8];
        bytes[..HASH_LEN].copy_from_slice(known);
        match u64::from_le_bytes(bytes) {
            0 => name_hash(self),
            known => known,
        }
    }

    /// Compares names in the order of a dataset: by hash, then by bytes. `SCAN` follows this order, so that an insertion
    /// or a removal does not move the other names.
    pub(super) fn name_order(&self, other: &Self) -> Ordering {
        self.name_hash().cmp(&other.name_hash()).then_with(|| (**self).cmp(other))
    }

    /// Approximate size of the allocation in bytes, without `size_of::<Text>()`.
    pub(super) fn heap_bytes(&self) -> usize {
        match &self.0 {
            Repr::Short { .. } => 0,
            Repr::Long { bytes, .. } => PIECE_OVERHEAD + size_of::<usize>() * 2 + bytes.slice.len(),
        }
    }
}

impl AsRef<[u8]> for Text {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl From<&[u8]> for Text {
    fn from(from: &[u8]) -> Self {
        let mut bytes = [0; INLINE_LEN_MAX];
        Self(match (u8::try_from(from.len()), bytes.get_mut(..from.len())) {
            (Ok(len), Some(target)) => {
                target.copy_from_slice(from);
                Repr::Short { len, bytes }
            }
            _ => Repr::Long {
                name_hash: [0; HASH_LEN],
                bytes: ThinArc::from_header_and_slice((), from),
            },
        })
    }
}

impl From<&Text> for Bytes {
    fn from(text: &Text) -> Self {
        match &text.0 {
            Repr::Long { bytes, .. } if bytes.slice.len() >= SHARED_LEN_MIN => {
                Self::from_owner(text.clone())
            }
            _ => Self::copy_from_slice(text),
        }
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Text {}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

/// Length of a hash in bytes. Hashes are also the cursors of `SCAN`, and some clients read cursors as floating-point
/// numbers, with exact integers only up to 53 bits.
const HASH_LEN: usize = HASH_BITS / 8;

/// Hashes a name. The result is never 0. No protection against collisions on purpose is needed: the only effect is that
/// the same step of `SCAN` returns all names with equal hashes.
pub(super) fn name_hash(name: &[u8]) -> u64 {
    const MIX: u128 = 0x9e37_79b9_7f4a_7c15;
    let mix = |sum: u64, word: u64| {
        let product = u128::from(sum ^ word) * MIX;
        // Mixes both halves of the product.
        let [high, low] = [product >> 64, product & u128::from(u64::MAX)];
        u64::try_from(high ^ low).unwrap_or_default()
    };
    let (words, rest) = name.as_chunks::<8>();
    let last = rest.iter().rev().fold(0, |word, &byte| word << 8 | u64::from(byte));
    let sum = words.iter().fold(name.len() as u64 ^ 0x5bd1_e995_2bb1_0f47, |sum, word| {
        mix(sum, u64::from_le_bytes(*word))
    });
    let sum = mix(mix(sum, last), 0x2545_f491_4f6c_dd1d);
    (sum >> (64 - HASH_BITS)).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_all_lengths_are_stored_unchanged() {
        for len in [0, 1, INLINE_LEN_MAX, INLINE_LEN_MAX + 1, SHARED_LEN_MIN, 5_000] {
            let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(len).collect();
            for text in [Text::from(&bytes[..]), Text::name(&bytes)] {
                assert_eq!((&*text, &*Bytes::from(&text)), (&bytes[..], &bytes[..]));
                assert_eq!(text.name_hash(), name_hash(&bytes));
            }
        }
    }

    /// Clients carry cursors of `SCAN` from servers of one release to those of another.
    #[test]
    fn hashes_are_those_of_earlier_releases() {
        let names: [&[u8]; 4] = [b"", b"user:1", b"12345678", b"key:000000012345:\xff"];
        assert_eq!(
            names.map(name_hash),
            [0x8bcf_ddf6_3a21, 0x638d_ec5b_b66f, 0xeb55_b200_fa0f, 0x9582_0355_028a]
        );
    }

    #[test]
    fn hashes_of_similar_names_are_spread_evenly() {
        let mut counts = [0_u32; 64];
        for number in 0..64_000 {
            let name_hash = name_hash(format!("user:{number}").as_bytes());
            counts[usize::try_from(name_hash >> (HASH_BITS - 6)).unwrap()] += 1;
        }
        assert!(counts.iter().all(|&count| (800..1_200).contains(&count)), "{counts:?}");
    }
}
