//! The *floor*: a record of the tombstones that a store no longer has.
//!
//! The floor is saved with the keys. A member that fetches from a store inherits the part of the floor that concerns
//! the fetched writes, because the member will never receive those tombstones either.

use crate::vector::VersionVector;

/// The tombstones that a store has dropped, or has never received because another store had dropped them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Floor {
    /// For each origin, the highest write in such a tombstone. A member with a lower vector may have missed a delete.
    pub(crate) writes: VersionVector,
    /// Time of the latest write in such a tombstone, in milliseconds since the Unix epoch.
    pub(crate) deleted_until_ms: u64,
    /// Latest expiry of a key that was dropped because it had expired, in milliseconds since the Unix epoch.
    ///
    /// If this time is still in the future, a wrong clock has expired keys early.
    pub(crate) expired_until_ms: u64,
}

impl Floor {
    pub(crate) fn join(&mut self, other: &Self) {
        self.writes.join(&other.writes);
        self.deleted_until_ms = self.deleted_until_ms.max(other.deleted_until_ms);
        self.expired_until_ms = self.expired_until_ms.max(other.expired_until_ms);
    }
}
