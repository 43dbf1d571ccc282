//! Membership changes. Only changes of a single server have an encoding, as a cell makes no others.

use std::borrow::Cow;

use bytes::Bytes;
use protobuf::{Message, ProtobufError};

use crate::eraftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, Entry,
};

/// Protobuf tags of the fields `change_type` and `node_id`.
const CHANGE_TYPE: u8 = 2 << 3;
const NODE_ID: u8 = 3 << 3;

impl Message for ConfChange {
    fn write_to_bytes(&self) -> Result<Vec<u8>, ProtobufError> {
        let mut bytes = Vec::new();
        for (tag, number) in [(CHANGE_TYPE, self.change_type as u64), (NODE_ID, self.node_id)] {
            if number != 0 {
                bytes.push(tag);
                put_varint(&mut bytes, number);
            }
        }
        Ok(bytes)
    }

    fn merge_from_bytes(&mut self, mut bytes: &[u8]) -> Result<(), ProtobufError> {
        while let Some((&tag, rest)) = bytes.split_first() {
            let number;
            (number, bytes) = varint(rest).ok_or(ProtobufError)?;
            match (tag, number) {
                (CHANGE_TYPE, 0) => self.change_type = ConfChangeType::AddNode,
                (CHANGE_TYPE, 1) => self.change_type = ConfChangeType::RemoveNode,
                (CHANGE_TYPE, 2) => self.change_type = ConfChangeType::AddLearnerNode,
                (NODE_ID, id) => self.node_id = id,
                _ => return Err(ProtobufError),
            }
        }
        Ok(())
    }
}

impl Message for ConfChangeV2 {}

impl Message for Entry {
    /// Encoded length, used by `raft` to limit the size of messages.
    fn compute_size(&self) -> u32 {
        let number = |number: u64| if number == 0 { 0 } else { 1 + varint_len(number) };
        let bytes = |bytes: &Bytes| number(bytes.len() as u64) + bytes.len();
        let len = number(self.entry_type as u64)
            + number(self.term)
            + number(self.index)
            + number(self.sync_log.into())
            + bytes(&self.data)
            + bytes(&self.context);
        u32::try_from(len).unwrap_or(u32::MAX)
    }
}

/// Appends a varint: seven bits per byte, the lowest first.
fn put_varint(bytes: &mut Vec<u8>, mut number: u64) {
    while number > 0x7f {
        bytes.push((number & 0x7f) as u8 | 0x80);
        number >>= 7;
    }
    bytes.push((number & 0x7f) as u8);
}

/// Reads a varint. Returns it with the remaining bytes.
fn varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let end = bytes.iter().position(|byte| byte & 0x80 == 0).filter(|&end| end < 10)?;
    let (number, rest) = bytes.split_at(end + 1);
    Some((number.iter().rev().fold(0, |so_far, byte| so_far << 7 | u64::from(byte & 0x7f)), rest))
}

const fn varint_len(number: u64) -> usize {
    (64 - (number | 1).leading_zeros() as usize).div_ceil(7)
}

/// A change of one server, or of several at once.
pub trait ConfChangeI {
    /// Converts the change to the form for several servers.
    fn into_v2(self) -> ConfChangeV2;

    /// Like [`into_v2`](Self::into_v2), by reference.
    fn as_v2(&self) -> Cow<'_, ConfChangeV2>;

    /// Returns the change if it concerns a single server.
    fn as_v1(&self) -> Option<&ConfChange>;
}

impl ConfChangeI for ConfChange {
    fn into_v2(self) -> ConfChangeV2 {
        let changes = vec![new_conf_change_single(self.node_id, self.change_type)];
        ConfChangeV2 { changes, context: self.context, ..ConfChangeV2::default() }
    }

    fn as_v2(&self) -> Cow<'_, ConfChangeV2> {
        Cow::Owned(self.clone().into_v2())
    }

    fn as_v1(&self) -> Option<&ConfChange> {
        Some(self)
    }
}

impl ConfChangeI for ConfChangeV2 {
    fn into_v2(self) -> Self {
        self
    }

    fn as_v2(&self) -> Cow<'_, Self> {
        Cow::Borrowed(self)
    }

    fn as_v1(&self) -> Option<&ConfChange> {
        None
    }
}

/// One change of a [`ConfChangeV2`].
#[must_use]
pub const fn new_conf_change_single(node_id: u64, change_type: ConfChangeType) -> ConfChangeSingle {
    ConfChangeSingle { change_type, node_id }
}

impl ConfChangeV2 {
    /// Returns `None` if the change needs no joint consensus, in which majorities of both the old and the new servers
    /// must agree. Otherwise, returns whether that phase ends automatically.
    #[must_use]
    pub const fn enter_joint(&self) -> Option<bool> {
        match self.transition {
            ConfChangeTransition::Auto if self.changes.len() <= 1 => None,
            ConfChangeTransition::Auto | ConfChangeTransition::Implicit => Some(true),
            ConfChangeTransition::Explicit => Some(false),
        }
    }

    /// Returns whether this change ends the joint consensus.
    #[must_use]
    pub fn leave_joint(&self) -> bool {
        self.transition == ConfChangeTransition::Auto && self.changes.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stored logs contain these bytes, and servers of earlier releases read them.
    #[test]
    fn a_change_is_encoded_as_in_protobuf() {
        let mut change = ConfChange { node_id: 300, ..ConfChange::default() };
        assert_eq!(change.write_to_bytes(), Ok(vec![0x18, 0xac, 0x02]));
        change.change_type = ConfChangeType::AddLearnerNode;
        let bytes = change.write_to_bytes().unwrap();
        assert_eq!(bytes, [0x10, 2, 0x18, 0xac, 0x02]);
        let mut read = ConfChange::default();
        assert_eq!((read.merge_from_bytes(&bytes), &read), (Ok(()), &change));
        assert!(read.merge_from_bytes(&bytes[..4]).is_err());
    }

    #[test]
    fn the_size_of_an_entry_is_that_of_protobuf() {
        let mut entry = Entry { term: 1, index: 128, ..Entry::default() };
        assert_eq!(entry.compute_size(), 2 + 3);
        entry.data = vec![7; 200].into();
        assert_eq!(entry.compute_size(), 2 + 3 + 1 + 2 + 200);
    }
}
