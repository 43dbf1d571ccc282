//! Validates incoming Raft messages. The `raft` crate panics on some invalid messages, and a faulty peer must not be
//! able to crash this server.

use raft::eraftpb::{ConfState, Message, MessageType};
use raft::{RawNode, StateRole};
use rumormill::codec::Malformed;

use super::PEERS_MAX;
use super::log::{Log, NUMBER_MAX};

/// Error for a leader whose log differs from this server's committed entries.
pub(crate) const CONTRADICTS: Malformed =
    Malformed("agreement: the leader's log differs from the committed entries of this server");

/// Checks a message before it is passed to Raft.
pub(super) fn check(node: &RawNode<Log>, mut message: Message) -> Result<Message, Malformed> {
    let raft = &node.raft;
    let numbers =
        [message.term, message.log_term, message.index, message.commit, message.reject_hint];
    if message.from == raft::INVALID_ID || message.from == raft.id {
        return Err(Malformed("sender"));
    }
    if numbers.into_iter().any(|number| number > NUMBER_MAX) {
        return Err(Malformed("number"));
    }
    // Only read requests have no term. Raft would process any other message without a term as if sent in this server's
    // own term.
    let is_question = message.get_msg_type() == MessageType::MsgReadIndex;
    if (message.term == 0) != is_question {
        return Err(Malformed("term"));
    }
    message.to = raft.id;
    match message.get_msg_type() {
        MessageType::MsgAppend => check_entries(node, &message)?,
        MessageType::MsgHeartbeat if message.commit > raft.raft_log.last_index() => {
            return Err(Malformed("agreement: this server has lost entries that it confirmed"));
        }
        MessageType::MsgAppendResponse
            if !message.reject
                && raft.state == StateRole::Leader
                && raft.raft_log.last_index() < message.index
                && message.term == raft.term =>
        {
            return Err(Malformed("acknowledgement of entries that were never sent"));
        }
        MessageType::MsgReadIndex | MessageType::MsgReadIndexResp
            if message.entries.len() != 1 || message.entries[0].data.len() != 16 =>
        {
            return Err(Malformed("read"));
        }
        MessageType::MsgSnapshot if !is_of_past(&message) => return Err(Malformed("snapshot")),
        _ => {}
    }
    Ok(message)
}

fn check_entries(node: &RawNode<Log>, message: &Message) -> Result<(), Malformed> {
    let log = &node.raft.raft_log;
    let (mut index, mut term) = (message.index, message.log_term);
    // `raft` reports the term 0 for entries that the log does not contain.
    if (index == 0) != (term == 0) {
        return Err(Malformed("index of entries"));
    }
    // A delayed message may repeat committed entries, but never changes them.
    let contradicts = |index, term| {
        message.term >= node.raft.term
            && index <= log.committed
            // Compacted entries have the term 0.
            && log.term(index).is_ok_and(|ours| ours != 0 && ours != term)
    };
    if contradicts(index, term) {
        return Err(CONTRADICTS);
    }
    for entry in &message.entries {
        if entry.index != index + 1 || entry.term < term.max(1) || entry.term > message.term {
            return Err(Malformed("order of entries"));
        }
        (index, term) = (entry.index, entry.term);
        if contradicts(index, term) {
            return Err(CONTRADICTS);
        }
    }
    Ok(())
}

/// Returns whether the message has a snapshot whose term is not later than that of the message.
fn is_of_past(message: &Message) -> bool {
    let snapshot = message.get_snapshot();
    !snapshot.is_empty() && snapshot.get_metadata().term <= message.term
}

/// Checks the lists of voters and learners.
pub(super) fn check_peers(peers: &ConfState) -> Result<(), Malformed> {
    let mut all: Vec<_> = peers.voters.iter().chain(&peers.learners).copied().collect();
    let len = all.len();
    all.sort_unstable();
    all.dedup();
    let is_simple = peers.voters_outgoing.is_empty() && peers.learners_next.is_empty();
    if peers.voters.is_empty() || all.len() != len || len > PEERS_MAX || all[0] == 0 || !is_simple {
        return Err(Malformed("servers"));
    }
    Ok(())
}
