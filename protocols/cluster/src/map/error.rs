//! The errors of writes to a map, and of a handoff.

use kv_store::{KEY_LEN_MAX, VALUE_LEN_MAX};
use thiserror::Error;

use super::limits::MAP_BYTES_MAX;

/// Reason why a write to a map was refused; nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MapError {
    /// The key is empty, or longer than 512 bytes.
    #[error("the key has {len} bytes: use 1 to {KEY_LEN_MAX}")]
    KeyLength {
        /// Length of the key in bytes.
        len: usize,
    },
    /// The value is longer than 1 MiB.
    #[error("the value has {len} bytes: use at most {VALUE_LEN_MAX}")]
    ValueTooLong {
        /// Length of the value in bytes.
        len: usize,
    },
    /// The map has reached [`MAP_BYTES_MAX`].
    #[error("the map has reached its limit of {MAP_BYTES_MAX} bytes: remove keys")]
    Full,
    /// The member is leaving or has stopped, so no other member would get the write.
    #[error("this member has left the cluster: start a new one to write again")]
    Left,
    /// The key cannot be removed here, because another live member owns it.
    #[error("another member owns the key: remove it there, or overwrite it first")]
    Owned,
    /// Another member has no room for one more writer, and would refuse the write. Each start of a member is a writer.
    ///
    /// A member accepts 131 072 writers that are recent or still have an entry in the map.
    #[error("the map has too many writers: remove the keys of departed members")]
    TooManyWriters,
    /// An addition has found an owned entry, or a value that is not a whole number of 64 bits in decimal text.
    #[error("the key does not hold a counter: remove it, or use another key")]
    NotACounter,
    /// The sum of a counter would not fit into 64 bits.
    #[error("the counter would leave 64 bits: remove it, or add less")]
    Overflow,
    /// This member has not opened the map.
    #[error("this member has not opened the map: call `open_map` first")]
    NotOpen,
}

rumormill::debug_as_message!(MapError);

/// Error of a handoff: values may be lost if this member stops now.
#[derive(Clone, PartialEq, Eq, Error)]
#[error(
    "no member that stays has confirmed all values of the maps {maps:?}: wait for such a member, or save snapshots"
)]
#[non_exhaustive]
pub struct HandoffError {
    /// Names of the maps that were not handed off.
    pub maps: Vec<String>,
}

rumormill::debug_as_message!(HandoffError);
