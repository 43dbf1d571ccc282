//! A table of how far each server has acknowledged the log, used to detect a server that runs on an old disk.
//!
//! The leader regularly attaches the table to a log entry, so every server learns it. In a vote request, a candidate
//! tells each voter that voter's index from the table. If the voter's log is shorter, the voter has lost entries.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use rumormill::codec::Reader;

use super::PEERS_MAX;
use crate::form::{Form, List};

/// First byte of an entry's `context` field if that field holds a table. Older versions ignore the field.
const TABLE: u8 = 1;

type Pairs = List<(u64, u64), PEERS_MAX>;

/// Index of the last committed entry that each server has acknowledged, by server ID.
#[derive(Clone, Debug, Default)]
pub(super) struct AckTable(BTreeMap<u64, u64>);

impl AckTable {
    /// Records an acknowledgement. Indexes never decrease.
    pub(super) fn note(&mut self, server: u64, index: u64) {
        let known = self.0.entry(server).or_default();
        *known = index.max(*known);
    }

    /// Merges the table of an entry, if present.
    pub(super) fn read(&mut self, entry: &Entry) {
        let is_normal = entry.get_entry_type() == EntryType::EntryNormal;
        let Some((&TABLE, table)) = entry.context.split_first().filter(|_| is_normal) else {
            return;
        };
        let table: Vec<(u64, u64)> =
            Pairs::read(&mut Reader::new(table), "acknowledged").unwrap_or_default();
        // A table is written before its entry is replicated, so valid indexes are below the entry's own index.
        let table = table.into_iter().filter(|&(_, index)| index < entry.index);
        table.for_each(|(server, index)| self.note(server, index));
    }

    /// Drops servers for which `servers` returns `false`, and encodes the table as the context of an entry.
    pub(super) fn write(&mut self, servers: impl Fn(u64) -> bool) -> Bytes {
        self.0.retain(|&server, _| servers(server));
        let mut context = vec![TABLE];
        let table: Vec<_> = self.0.iter().map(|(&server, &index)| (server, index)).collect();
        Pairs::write(&table, &mut context);
        context.into()
    }

    /// Adds the receiver's acknowledged index to a vote request. Earlier programs ignore the context.
    pub(super) fn add_to(&self, message: &mut Message) {
        if is_vote_request(message)
            && message.context.is_empty()
            && let Some(index) = self.0.get(&message.to)
        {
            message.context = Bytes::copy_from_slice(&index.to_be_bytes());
        }
    }
}

pub(crate) fn is_vote_request(message: &Message) -> bool {
    matches!(message.msg_type, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
}

/// Returns the index that, according to a vote request, the receiver has acknowledged in the past. The index never
/// exceeds the candidate's own log. Returns 0 for other messages.
pub(crate) fn acknowledged_index(message: &Message) -> u64 {
    let index = message.context.as_ref().try_into().map(u64::from_be_bytes).ok();
    let is_known = |index: &u64| is_vote_request(message) && *index <= message.index;
    index.filter(is_known).unwrap_or_default()
}
