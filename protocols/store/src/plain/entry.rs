//! Plain entries: last-writer-wins values that have a timestamp and an origin (the writer's name), but no sequence
//! number.

use core::cmp::Ordering;
use core::fmt;

use bytes::Bytes;
use thiserror::Error;

use crate::hlc::Hlc;
use crate::store::KEY_LEN_MAX;

// These limits are part of the format and cannot be configured. If one node rejected an entry that another node
// accepts, the two would never converge.

/// Maximum length of a value: 64 KiB. A value is sent whole in one rumour, and a single value must not fill the queues
/// of a node that forwards many.
pub const VALUE_LEN_MAX: usize = 64 * 1024;

/// Maximum length of an origin: 255 bytes, as for names of memberlist nodes.
pub const ORIGIN_LEN_MAX: usize = 255;

/// Time and origin of a write: a total order by time, then by origin.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// Hybrid time of the write. Never [`Hlc::ZERO`] in a valid entry.
    pub at: Hlc,
    /// Name of the writer, at most [`ORIGIN_LEN_MAX`] bytes. Empty if the message did not contain one.
    pub origin: Bytes,
}

/// Formats as `milliseconds+counter by origin`. An HTTP header holds ASCII only, so other names are percent-encoded,
/// and so is the percent sign.
impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by ", self.at)?;
        self.origin.iter().try_for_each(|&byte| match byte {
            b' '..=b'~' if byte != b'%' => write!(f, "{}", char::from(byte)),
            _ => write!(f, "%{byte:02X}"),
        })
    }
}

/// Last-writer-wins register: the last known write to a key.
///
/// A merge keeps the greater entry. Entries are ordered by version. If the versions are equal, a tombstone beats a
/// value, and of two values the one with the greater bytes wins. Equal versions only come from messages without an
/// origin or from a bug, but these rules make all replicas agree even then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Time and origin of the write.
    pub version: Version,
    /// The value, at most [`VALUE_LEN_MAX`] bytes. `None` is a tombstone: the key was deleted.
    pub value: Option<Bytes>,
}

impl Entry {
    /// Returns whether this entry is a delete.
    #[must_use]
    pub const fn is_tombstone(&self) -> bool {
        self.value.is_none()
    }

    /// Returns whether two entries have the same version but different values: a sign of a bug or of a writer without
    /// an origin.
    #[must_use]
    pub fn conflicts_with(&self, other: &Self) -> bool {
        self.version == other.version && self.value != other.value
    }

    /// Checks whether a store may hold this entry under a key.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidEntry`] if the key is empty, a field is too long, or the timestamp is zero.
    pub fn validate(&self, key: &[u8]) -> Result<(), InvalidEntry> {
        validate(key, self.version.at, &self.version.origin, self.value.as_deref())
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_version = self.version.cmp(&other.version);
        by_version
            .then_with(|| self.is_tombstone().cmp(&other.is_tombstone()))
            .then_with(|| self.value.cmp(&other.value))
    }
}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Reason why an entry is invalid. No store accepts such an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum InvalidEntry {
    /// The key is empty.
    #[error("the key is empty")]
    KeyEmpty,
    /// The key is longer than [`KEY_LEN_MAX`].
    #[error("the key has {len} bytes, at most {KEY_LEN_MAX} are allowed")]
    KeyTooLong {
        /// Length of the key in bytes.
        len: usize,
    },
    /// The value is longer than [`VALUE_LEN_MAX`].
    #[error("the value has {len} bytes, at most {VALUE_LEN_MAX} are allowed")]
    ValueTooLong {
        /// Length of the value in bytes.
        len: usize,
    },
    /// The origin is longer than [`ORIGIN_LEN_MAX`].
    #[error("the origin has {len} bytes, at most {ORIGIN_LEN_MAX} are allowed")]
    OriginTooLong {
        /// Length of the origin in bytes.
        len: usize,
    },
    /// The timestamp is [`Hlc::ZERO`], which no clock issues.
    #[error("the timestamp is zero")]
    TimeZero,
}

/// Checks an entry, either in memory or as fields of a received message.
pub(super) fn validate(
    key: &[u8],
    at: Hlc,
    origin: &[u8],
    value: Option<&[u8]>,
) -> Result<(), InvalidEntry> {
    let value_len = value.map_or(0, <[u8]>::len);
    if key.is_empty() {
        return Err(InvalidEntry::KeyEmpty);
    }
    if key.len() > KEY_LEN_MAX {
        return Err(InvalidEntry::KeyTooLong { len: key.len() });
    }
    if value_len > VALUE_LEN_MAX {
        return Err(InvalidEntry::ValueTooLong { len: value_len });
    }
    if origin.len() > ORIGIN_LEN_MAX {
        return Err(InvalidEntry::OriginTooLong { len: origin.len() });
    }
    if at == Hlc::ZERO {
        return Err(InvalidEntry::TimeZero);
    }
    Ok(())
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn order_goes_by_time_then_origin_then_delete_then_bytes() {
        let ascending = [
            entry(1, "z", Some("z")),
            entry(2, "", Some("z")),
            entry(2, "a", Some("")),
            entry(2, "a", Some("a")),
            entry(2, "a", Some("aa")),
            entry(2, "a", Some("b")),
            entry(2, "a", None),
            entry(2, "aa", Some("")),
            entry(2, "b", None),
            entry(3, "a", Some("a")),
        ];
        assert!(ascending.is_sorted_by(|left, right| left < right));
    }

    #[test]
    fn conflict_is_one_version_with_two_values() {
        let written = entry(1, "a", Some("x"));
        assert!(written.conflicts_with(&entry(1, "a", Some("y"))));
        assert!(written.conflicts_with(&entry(1, "a", None)));
        assert!(!written.conflicts_with(&written));
        assert!(!written.conflicts_with(&entry(1, "b", Some("y"))));
    }

    #[test]
    fn lengths_are_valid_up_to_their_limit() {
        let at = Hlc::from_bits(1);
        let longest = [0; VALUE_LEN_MAX + 1];
        let checked = |key: usize, origin: usize, value: usize| {
            validate(&longest[..key], at, &longest[..origin], Some(&longest[..value]))
        };
        for less in [1, 0] {
            let (key, origin, value) =
                (KEY_LEN_MAX - less, ORIGIN_LEN_MAX - less, VALUE_LEN_MAX - less);
            assert_eq!(checked(key, origin, value), Ok(()));
        }
        assert_eq!(checked(KEY_LEN_MAX + 1, 0, 0), Err(InvalidEntry::KeyTooLong { len: 513 }));
        assert_eq!(
            checked(1, ORIGIN_LEN_MAX + 1, 0),
            Err(InvalidEntry::OriginTooLong { len: 256 })
        );
        assert_eq!(
            checked(1, 0, VALUE_LEN_MAX + 1),
            Err(InvalidEntry::ValueTooLong { len: 65_537 })
        );
        assert_eq!(checked(0, 0, 0), Err(InvalidEntry::KeyEmpty));
        assert_eq!(checked(1, 0, 0), Ok(()));
    }

    #[test]
    fn timestamp_of_zero_is_invalid() {
        assert_eq!(entry(0, "a", None).validate(b"key"), Err(InvalidEntry::TimeZero));
        assert_eq!(entry(1, "a", None).validate(b"key"), Ok(()));
    }

    proptest! {
        #[test]
        fn order_is_equal_exactly_for_equal_entries(left in entries(), right in entries()) {
            prop_assert_eq!(left.cmp(&right) == Ordering::Equal, left == right);
            prop_assert_eq!(left.cmp(&right), right.cmp(&left).reverse());
        }
    }

    pub(in crate::plain) fn entry(bits: u64, origin: &'static str, value: Option<&str>) -> Entry {
        let version = Version { at: Hlc::from_bits(bits), origin: origin.into() };
        Entry { version, value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())) }
    }

    /// Strategy with few times, origins and values, so that ties of every kind are frequent.
    pub(in crate::plain) fn entries() -> impl Strategy<Value = Entry> {
        let value = prop_oneof![Just(None), Just(Some("")), Just(Some("x")), Just(Some("y"))];
        let origin = prop_oneof![Just(""), Just("a"), Just("b")];
        (1..5_u64, origin, value).prop_map(|(bits, origin, value)| entry(bits, origin, value))
    }
}
