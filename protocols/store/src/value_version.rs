//! The version by which a client finds out whether the value of a key has changed.
//!
//! The stamp of the last write does not suffice for a counter. Suppose that A increments a key three times. All three
//! increments go into A's counter slot, which keeps the stamp of the first one. The value also changes without a later
//! stamp when one slot expires, or when an older write arrives late. The version of a counter therefore includes a hash of
//! all its visible parts.

use core::fmt;

use bytes::Bytes;

use crate::plain::Version;
use crate::store::Store;

/// The version of a string or a counter. It changes whenever the value does, and replicas with the same writes agree on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueVersion {
    /// Time and writer of the latest stamp in the key's item.
    last_write: Version,
    /// Hash of the visible parts, if the key has been incremented since its value was set.
    increments: Option<u64>,
}

/// Formats as a [`Version`], to which a counter adds ` #` and 16 hexadecimal digits.
impl fmt::Display for ValueVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.last_write.fmt(f)?;
        self.increments.map_or(Ok(()), |hash| write!(f, " #{hash:016x}"))
    }
}

impl Store {
    /// Returns the value of a key, as [`get`](Self::get) does, together with its version.
    #[must_use]
    pub fn get_with_version(&self, key: &[u8]) -> Option<(Bytes, ValueVersion)> {
        let row = self.table.find(key).filter(|&row| !self.is_element(row))?;
        let (value, item) = (self.get(key)?, self.table.item(row)?);
        let last = item.last_stamp(&self.origins)?;
        let origin = Bytes::copy_from_slice(&self.origins.get(last.writer).origin.name);
        let increments = if item.slots.is_empty() {
            None
        } else {
            item.visible_hash(key, self.now.wall_ms, &self.origins)
        };
        Some((value, ValueVersion { last_write: Version { at: last.at, origin }, increments }))
    }
}
