//! Our own binary encoding of Raft's messages and entries, for the network and the disk.
//!
//! Every length is bounded. We avoid the `raft` crate's protobuf encoding, because it has no limits and a crafted
//! message can overflow its decoder's stack.

use core::ops::Deref;

use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot};
use rumormill::codec::{Malformed, Reader, Write as _};

use super::PEERS_MAX;
use super::ServerId;
use super::guard::check_peers;
use super::log::NUMBER_MAX;
use crate::command::TXN_BYTES_MAX;
use crate::form::{Form, List, Read, UpTo, form};

/// Maximum size in bytes of an entry: a transaction with some overhead.
pub(crate) const ENTRY_MAX: usize = TXN_BYTES_MAX + (64 << 10);
/// Maximum number of entries in a message: as many of the smallest entries as fit into a message.
const ENTRIES_MAX: usize = 64 << 10;
/// Maximum size in bytes of a message's context.
const CONTEXT_MAX: usize = 64;

/// Types of messages between servers. All other types are internal to a server.
const PEER_MESSAGES: [MessageType; 12] = [
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgSnapshot,
    MessageType::MsgReadIndex,
    MessageType::MsgReadIndexResp,
    MessageType::MsgTimeoutNow,
];

/// Returns whether a message is for other servers.
pub(crate) fn is_peer_message(message: &Message) -> bool {
    PEER_MESSAGES.contains(&message.msg_type)
}

form!(impl struct Message {
    msg_type: MessageType,
    from: u64,
    term: u64,
    log_term: u64,
    index: u64,
    commit: u64,
    commit_term: u64,
    reject_hint: u64,
    to: u64,
    reject: bool,
    context: UpTo<CONTEXT_MAX>,
    entries: Entries,
    ..Self::default()
});

/// Encoding of the list of entries, for which protobuf has a separate type.
struct Entries;

impl<L: From<Vec<Entry>> + Deref<Target = [Entry]>> Form<L> for Entries {
    fn write(value: &L, out: &mut Vec<u8>) {
        out.put_count(value.len());
        value.iter().for_each(|entry| Entry::write(entry, out));
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<L> {
        List::<Entry, ENTRIES_MAX>::read(reader, what).map(L::from)
    }
}

/// Encoding of a message with its snapshot, if present.
pub(crate) struct MessageWithSnapshot;

impl Form<Box<Message>> for MessageWithSnapshot {
    fn write(value: &Box<Message>, out: &mut Vec<u8>) {
        Message::write(value, out);
        let snapshot = value.get_snapshot();
        out.put_bool(!snapshot.is_empty());
        if !snapshot.is_empty() {
            Snapshot::write(snapshot, out);
        }
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Box<Message>> {
        let mut message = Message::read(reader, what)?;
        if let Some(snapshot) = <Option<Snapshot>>::read(reader, "snapshot")? {
            message.set_snapshot(snapshot);
        }
        Ok(message.into())
    }
}

impl Form for MessageType {
    fn write(value: &Self, out: &mut Vec<u8>) {
        let kind = PEER_MESSAGES.iter().position(|kind| kind == value);
        out.put_count(kind.expect("only messages between servers are encoded"));
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Self> {
        Ok(PEER_MESSAGES[reader.count(PEER_MESSAGES.len() - 1, what)?])
    }
}

form!(impl struct Entry {
    entry_type: EntryType,
    index: u64,
    term: u64,
    data: UpTo<ENTRY_MAX>,
    context: UpTo<ENTRY_MAX>,
    ..Self::default()
});

impl Form for EntryType {
    fn write(value: &Self, out: &mut Vec<u8>) {
        out.push(*value as u8);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Self> {
        let is_change = reader.bool(what)?;
        Ok(if is_change { Self::EntryConfChange } else { Self::EntryNormal })
    }
}

/// Encodes the metadata of a snapshot, which must be non-empty and list at least one voter. The caller appends the
/// snapshot's data separately, in its own encoding.
impl Form for Snapshot {
    fn write(value: &Self, out: &mut Vec<u8>) {
        let meta = value.get_metadata();
        out.put_u64(meta.index);
        out.put_u64(meta.term);
        ConfState::write(meta.get_conf_state(), out);
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Self> {
        let (index, term) = <(u64, u64)>::read(reader, what)?;
        if [index, term].into_iter().any(|number| !(1..=NUMBER_MAX).contains(&number)) {
            return Err(Malformed(what));
        }
        let peers = ConfState::read(reader, what)?;
        check_peers(&peers)?;
        Ok(super::snapshot(index, term, peers))
    }
}

form!(impl struct ConfState {
    voters: List<u64, PEERS_MAX>,
    learners: List<u64, PEERS_MAX>,
    ..Self::default()
});

impl Form for HardState {
    fn write(value: &Self, out: &mut Vec<u8>) {
        [value.term, value.vote, value.commit].into_iter().for_each(|number| out.put_u64(number));
    }

    fn read(reader: &mut Reader<'_>, what: &'static str) -> Read<Self> {
        let mut state = Self::default();
        for number in [&mut state.term, &mut state.vote, &mut state.commit] {
            *number = reader.u64(what)?;
        }
        Ok(state)
    }
}

form!(impl struct ServerId(u64));
