//! The error of taking part in an election, a group, a map or key rotation.

use kv_store::snapshot::SnapshotError;
use rumormill::MetaError;
use thiserror::Error;

/// Reason why a member cannot take part in an election, a group, a map or key rotation.
#[derive(Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ParticipationError {
    /// The name is too long.
    #[error(
        "the name of an election, a group or a map has at most {max} bytes, this one has {len}"
    )]
    NameTooLong {
        /// Length of the name in bytes.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// This member takes part under the name already.
    #[error("this member already takes part under this name: make the call only once")]
    AlreadyTakesPart,
    /// This member was in the group before, and has left it.
    #[error("this member has left the group: start a new member, or choose another name")]
    LeftGroup,
    /// The member's tags have no room for another internal tag, or the member is leaving.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// A map can be restored only in place of opening it.
    #[error("the map is already open: restore it before you open it")]
    MapIsOpen,
    /// The snapshot is damaged, belongs to another map, or has a newer format.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

rumormill::debug_as_message!(ParticipationError);
