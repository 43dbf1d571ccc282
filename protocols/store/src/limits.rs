//! Limits of a store, and the errors of writes that exceed them.

use thiserror::Error;

use crate::element::{Element, ElementUpdate, HEAD_LEN};

/// Maximum length of a key, in bytes.
pub const KEY_LEN_MAX: usize = 512;
/// Maximum length of an element's key and name together, in bytes.
pub const ELEMENT_LEN_MAX: usize = KEY_LEN_MAX - HEAD_LEN;
/// Maximum length of a value: 1 MiB.
pub const VALUE_LEN_MAX: usize = 1 << 20;

/// Policy for new values when the store is full, as Redis' `maxmemory-policy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FullPolicy {
    /// New values are refused.
    #[default]
    Refuse,
    /// New values are accepted. The caller [evicts keys](crate::Store::evict), and
    /// [reports](crate::Store::set_eviction_failed) when it finds none.
    Evict,
}

/// Maximum size of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum memory in bytes. The limit applies to the [keys](crate::Store::counted_bytes). Tombstones have a
    /// [budget](crate::Store::set_tombstone_budget) on top of the limit.
    pub bytes_max: usize,
    /// Policy when the limit is reached.
    pub when_full: FullPolicy,
}

/// 1 GiB, without eviction.
impl Default for Limits {
    fn default() -> Self {
        Self { bytes_max: 1 << 30, when_full: FullPolicy::Refuse }
    }
}

/// Error of a refused write. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum WriteError {
    /// The key is empty.
    #[error("the key is empty")]
    KeyEmpty,
    /// The key is longer than [`KEY_LEN_MAX`].
    #[error("the key has {len} bytes: use {KEY_LEN_MAX} at most")]
    KeyTooLong {
        /// Length of the key in bytes.
        len: usize,
    },
    /// The key has the form of an element's item key.
    #[error("the key begins as only the store's own do: choose another one")]
    KeyReserved,
    /// An element's key and name are longer than [`ELEMENT_LEN_MAX`].
    #[error(
        "the key and the field or member have {len} bytes together: use {} at most",
        ELEMENT_LEN_MAX
    )]
    NameTooLong {
        /// Length of both in bytes.
        len: usize,
    },
    /// The value is longer than [`VALUE_LEN_MAX`].
    #[error("the value has {len} bytes: use {VALUE_LEN_MAX} at most")]
    ValueTooLong {
        /// Length of the value in bytes.
        len: usize,
    },
    /// The store is full.
    #[error("the store is full: delete keys, or allow it more than {bytes_max} bytes")]
    Full {
        /// Maximum size of the store in bytes.
        bytes_max: usize,
    },
    /// The value to increment is not an integer.
    #[error("the value is not a whole number of 64 bits")]
    NotANumber,
    /// The sum does not fit into 64 bits.
    #[error("the number would leave 64 bits")]
    Overflow,
}

/// Checks the lengths of a key and a value.
///
/// # Errors
///
/// Returns [`WriteError`] if the key is empty, too long or reserved, or if the value is too long.
pub fn check(key: &[u8], value: &[u8]) -> Result<(), WriteError> {
    match (key.len(), value.len()) {
        (0, _) => Err(WriteError::KeyEmpty),
        (len, _) if len > KEY_LEN_MAX => Err(WriteError::KeyTooLong { len }),
        // Reject only keys that parse as elements. Stores of earlier releases may have other keys with that prefix.
        _ if Element::of(key).is_some() => Err(WriteError::KeyReserved),
        (_, len) if len > VALUE_LEN_MAX => Err(WriteError::ValueTooLong { len }),
        _ => Ok(()),
    }
}

/// Checks the lengths of a write to an element.
///
/// # Errors
///
/// Returns [`WriteError`] if the key is empty, or if the name or the value is too long.
pub const fn check_element(
    element: &Element<'_>,
    change: ElementUpdate<'_>,
) -> Result<(), WriteError> {
    let len = element.key.len() + element.name.len();
    match change {
        _ if element.key.is_empty() => Err(WriteError::KeyEmpty),
        _ if len > ELEMENT_LEN_MAX => Err(WriteError::NameTooLong { len }),
        ElementUpdate::Put(value) if value.len() > VALUE_LEN_MAX => {
            Err(WriteError::ValueTooLong { len: value.len() })
        }
        _ => Ok(()),
    }
}
