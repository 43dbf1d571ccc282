//! Elements of collections: the fields of hashes, and the members of sets and sorted sets.
//!
//! The store holds each element as a separate *item*, like an ordinary key. The key of that item, the *item key*,
//! encodes the collection's type and key and the element's name. So replication, merging, saving and garbage collection
//! need no special code for collections.

use bytes::Bytes;

/// Prefix of elements' item keys. These bytes are not valid UTF-8, so no text begins with them.
pub(crate) const MARK: [u8; 3] = [0xff, 0xe1, 0x00];
/// Number of bytes that an item key needs in addition to the collection's key and the element's name.
pub(crate) const HEAD_LEN: usize = MARK.len() + 3;

/// Type of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CollectionKind {
    /// Hash: fields with values.
    Hash,
    /// Set: members.
    Set,
    /// Sorted set: members with scores.
    Sorted,
    /// HyperLogLog: stored like a hash, with one sketch for each node that has written concurrently. Earlier releases
    /// replicate these elements as ordinary keys.
    Sketches,
}

impl CollectionKind {
    /// All types of collections.
    pub const ALL: [Self; 4] = [Self::Hash, Self::Set, Self::Sorted, Self::Sketches];

    const fn tag(self) -> u8 {
        match self {
            Self::Hash => b'h',
            Self::Set => b's',
            Self::Sorted => b'z',
            Self::Sketches => b'p',
        }
    }
}

/// Identifies an element by its collection and its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Element<'a> {
    /// Type of the collection.
    pub kind: CollectionKind,
    /// Key of the collection.
    pub key: &'a [u8],
    /// Field of the hash, or member of the set.
    pub name: &'a [u8],
}

/// Value of an element.
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// Value of a hash's field.
    Text(Bytes),
    /// No value: a member of a set.
    Nothing,
    /// Score of a sorted set's member.
    Score(f64),
}

/// Write to an element.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ElementUpdate<'a> {
    /// Sets a field of a hash.
    Put(&'a [u8]),
    /// Adds to the number in a field of a hash. Concurrent increments add up.
    Add(i64),
    /// Adds a member to a set. It survives a concurrent delete by a node that has not received this write.
    Join,
    /// Sets the score of a sorted set's member.
    Rank(f64),
    /// Adds to the score of a sorted set's member. Concurrent increments add up.
    Raise(f64),
}

impl<'a> Element<'a> {
    /// Key of the element's item.
    #[must_use]
    pub fn item_key(&self) -> Bytes {
        // No store accepts a longer key.
        let len = u16::try_from(self.key.len()).unwrap_or(u16::MAX).to_be_bytes();
        [&MARK, &[self.kind.tag()][..], &len, self.key, self.name].concat().into()
    }

    /// Parses an item key. Returns `None` if the item is not an element.
    #[must_use]
    pub fn of(item_key: &'a [u8]) -> Option<Self> {
        let (&tag, rest) = item_key.strip_prefix(&MARK)?.split_first()?;
        let kind = CollectionKind::ALL.into_iter().find(|kind| kind.tag() == tag)?;
        let (len, rest) = rest.split_first_chunk()?;
        let (key, name) = rest.split_at_checked(usize::from(u16::from_be_bytes(*len)))?;
        Some(Self { kind, key, name }).filter(|element| !element.key.is_empty())
    }

    /// Returns the key by which clients know an item: the collection's key for an element, otherwise the item key
    /// itself.
    pub(crate) fn owner(item_key: &[u8]) -> &[u8] {
        Element::of(item_key).map_or(item_key, |element| element.key)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn elements_are_found_again_in_the_keys_of_their_items(
            key in proptest::collection::vec(any::<u8>(), 1..300),
            name in proptest::collection::vec(any::<u8>(), 0..300),
        ) {
            for kind in CollectionKind::ALL {
                let element = Element { kind, key: &key, name: &name };
                let item_key = element.item_key();
                prop_assert_eq!(Element::of(&item_key), Some(element));
            }
        }

        #[test]
        fn any_other_key_is_its_own(rest in proptest::collection::vec(any::<u8>(), 0..9)) {
            let key = [&MARK[..], &rest].concat();
            let is_whole = |element: Element<'_>| element.item_key() == key;
            prop_assert!(Element::of(&key).is_none_or(is_whole));
            prop_assert_eq!(Element::owner(b"key"), b"key");
        }
    }
}
