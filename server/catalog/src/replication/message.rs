//! Messages between nodes about services, encoded with postcard. New variants go to the end of an enum. Nodes that do
//! not know a variant reject the message.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::service_list::{Delta, LIST_ENTRIES_MAX, LIST_LEN_MAX, ListVersion, RECORD_LEN_MAX};
use crate::service::NAME_LEN_MAX;

/// Number of hashes in a digest. Each covers the lists of a group of nodes, so that only groups with different hashes
/// need to be compared in detail.
pub(super) const DIGEST_GROUPS: usize = 16;
/// Maximum length of a node name, in bytes. Bytes that are not UTF-8 are escaped as `\xff`.
pub(super) const NODE_NAME_LEN_MAX: usize = 4 * 255;
/// Maximum value of a start or change number. Leaves room to increment.
pub(super) const NUMBER_MAX: u64 = 1 << 62;

/// Reason to reject a message, always a fault of the sender. A rejected message has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum WireError {
    /// Not a valid message, or one of a later version.
    #[error("the message cannot be read")]
    Unreadable,
    /// A field exceeds a limit that senders keep.
    #[error("the message has too large a {0}")]
    TooLarge(&'static str),
    /// The service lists of all nodes together have reached their limit.
    #[error("other nodes tell of more services than there is room for")]
    Full,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Message {
    /// Broadcast: recent changes to the sender's own list.
    Changes(Delta),
    /// Message to one member.
    Direct { from: String, body: DirectMessage },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum DirectMessage {
    /// Hash per group over the versions of all lists of the sender.
    Digest([u64; DIGEST_GROUPS]),
    /// Versions of the sender's lists in these groups. The receiver sends newer entries, and requests those that it
    /// lacks.
    Versions { groups: u16, all: Vec<ListVersion>, has_begun: bool },
    /// Request for all entries newer than these versions.
    Request(Vec<ListVersion>),
    /// Requested or missing entries.
    Deltas(Vec<Delta>),
}

impl Message {
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        postcard::to_vec(self)
            .expect("a vector grows, and these types have no lengths that are unknown")
    }

    pub(super) fn read(bytes: &[u8]) -> Result<Self, WireError> {
        let (message, rest): (Self, _) =
            postcard::take_from_bytes(bytes).map_err(|_| WireError::Unreadable)?;
        if !rest.is_empty() {
            return Err(WireError::Unreadable);
        }
        match &message {
            Self::Changes(delta) => delta.check()?,
            Self::Direct { from, body } => {
                at_most("name", from.len(), NODE_NAME_LEN_MAX)?;
                body.check()?;
            }
        }
        Ok(message)
    }
}

impl DirectMessage {
    fn check(&self) -> Result<(), WireError> {
        match self {
            Self::Digest(_) => Ok(()),
            Self::Versions { all, .. } | Self::Request(all) => all.iter().try_for_each(|state| {
                at_most("name", state.owner.len(), NODE_NAME_LEN_MAX)?;
                are_numbers(state.start, state.last_change)
            }),
            Self::Deltas(deltas) => deltas.iter().try_for_each(Delta::check),
        }
    }
}

impl Delta {
    pub(super) fn len(&self) -> usize {
        self.entries.iter().map(|(id, entry)| entry.len(id)).sum()
    }

    fn check(&self) -> Result<(), WireError> {
        at_most("name", self.owner.len(), NODE_NAME_LEN_MAX)?;
        are_numbers(self.start, self.last_change)?;
        at_most("number of services", self.entries.len(), LIST_ENTRIES_MAX)?;
        at_most("service list", self.len(), LIST_LEN_MAX)?;
        self.entries.iter().try_for_each(|(id, entry)| {
            at_most("name", id.len(), NAME_LEN_MAX)?;
            at_most("record", entry.record.as_ref().map_or(0, String::len), RECORD_LEN_MAX)?;
            are_numbers(self.start, entry.change)
        })
    }
}

pub(super) const fn at_most(what: &'static str, len: usize, max: usize) -> Result<(), WireError> {
    if len > max { Err(WireError::TooLarge(what)) } else { Ok(()) }
}

fn are_numbers(start: u64, change: u64) -> Result<(), WireError> {
    if start.max(change) > NUMBER_MAX { Err(WireError::TooLarge("number")) } else { Ok(()) }
}
