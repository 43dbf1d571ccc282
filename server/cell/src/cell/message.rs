//! Messages between the servers of a cell: their encoding, and how a server handles them.
//!
//! Besides Raft's own messages, servers forward client requests to the leader, bootstrap a new cell, and compare logs.

use bytes::Bytes;
use raft::eraftpb::{Message as RaftMessage, MessageType};
use rumormill::Instant;
use rumormill::codec::{Malformed, Reader};

use super::forks::LogReport;
use super::reads::PendingRead;
use super::request::Operation;
use super::{Cell, Output, storage};
use crate::command::{BatchReply, BatchRequest, Entry, RequestId, SessionId};
use crate::consensus::{
    self, CONTRADICTS, ENTRY_MAX, MessageWithSnapshot, ServerId, SnapshotPayload,
};
use crate::form::{Form, List, Read, UpTo, form};
use crate::parcel::{LongReader, Parcel};
use crate::state::NEWER;

/// Maximum number of entries in a forwarded proposal.
pub(super) const FORWARDED_MAX: usize = 4_096;
/// Version of the encoding. Changes whenever older servers would misread a message.
const VERSION: u8 = 1;
/// Version that Raft's messages carry once the log's level (its format version) is above 0.
///
/// The earliest servers silently skip log entries that they cannot read. This version makes them reject the whole
/// message instead. Later releases exit when they meet an unreadable entry, so no further version is needed.
const VERSION_RAISED: u8 = 2;

/// A message between servers, with the IDs of its sender and of the sender's cell.
#[derive(Debug)]
pub struct PeerMessage {
    pub(super) cell: u128,
    pub(super) from: ServerId,
    pub(super) body: MessageBody,
}

#[derive(Debug)]
pub(super) enum MessageBody {
    /// A Raft message. If the message has a snapshot, the second field holds the snapshot's data.
    Raft(Box<RaftMessage>, Option<SnapshotPayload>),
    /// Entries for the leader to append to the log.
    Propose(Vec<Bytes>),
    /// To the leader: a client renews its session.
    Renew { number: u64, session: SessionId },
    /// From the leader: result of a renewal.
    Renewed { number: u64, is_alive: bool },
    /// To the leader: request of an operator.
    Operate(Operation),
    /// From a founder (the server that bootstraps a cell): an invitation to join the new cell.
    Invite,
    /// To the founder: acceptance of the invitation.
    Accept,
    /// From the founder: the cell will not be founded.
    Withdraw,
    /// To a removed server: an order to exit. That server no longer receives the log, so it may miss its own removal.
    Removed,
    /// To the leader of this term: Redis commands to execute.
    RunBatches { term: u64, batches: Vec<BatchRequest> },
    /// From the leader of this term: the replies to Redis commands, each with the ID of its request.
    BatchReply { term: u64, replies: Vec<(RequestId, BatchReply)> },
    /// From the leader of this term: confirmation that the clients with these requests are blocked.
    Blocked { term: u64, ids: Vec<RequestId> },
    /// A request for a report on the receiver's log. Includes the sender's own report.
    AskForLog(LogReport),
    /// The answer to [`AskForLog`](Self::AskForLog).
    Log(LogReport),
}

form!(
    impl struct PeerMessage {
        cell: u128,
        from: ServerId,
        body: MessageBody,
    }
);

form!(impl enum MessageBody {
    0 => Raft(message: MessageWithSnapshot, payload: DecodedSeparately),
    1 => Propose(entries: List<UpTo<ENTRY_MAX>, FORWARDED_MAX>),
    2 => Renew { number: u64, session: SessionId },
    3 => Renewed { number: u64, is_alive: bool },
    4 => Operate(operation: Operation),
    5 => Invite,
    6 => Accept,
    7 => Withdraw,
    8 => Removed,
    9 => RunBatches { term: u64, batches: List<BatchRequest, FORWARDED_MAX> },
    10 => BatchReply { term: u64, replies: List<(RequestId, BatchReply), FORWARDED_MAX> },
    11 => Blocked { term: u64, ids: List<RequestId, FORWARDED_MAX> },
    12 => AskForLog(report: LogReport),
    13 => Log(report: LogReport),
});

/// A placeholder encoding that writes no bytes. A snapshot's data can be very large, so it is appended to the message.
struct DecodedSeparately;

impl Form<Option<SnapshotPayload>> for DecodedSeparately {
    fn write(_: &Option<SnapshotPayload>, _: &mut Vec<u8>) {}

    fn read(_: &mut Reader<'_>, _: &'static str) -> Read<Option<SnapshotPayload>> {
        Ok(None)
    }
}

impl PeerMessage {
    /// Encodes the message for a log at `level`. Returns `None` for Raft's local messages, which are never sent.
    pub(super) fn encode(&self, level: usize) -> Option<Parcel> {
        let MessageBody::Raft(message, payload) = &self.body else {
            let mut out = vec![VERSION];
            Self::write(self, &mut out);
            return Some(out.into());
        };
        consensus::is_peer_message(message).then(|| {
            // Many messages may queue up for a slow server, so avoid spare capacity in the buffer.
            let entries: usize = message.entries.iter().map(consensus::size).sum();
            let mut out = Vec::with_capacity(256 + entries);
            out.push(if level > 0 { VERSION_RAISED } else { VERSION });
            Self::write(self, &mut out);
            storage::append_payload(out, payload.as_ref())
        })
    }

    /// Decodes a message. This can be slow if the message contains a snapshot.
    ///
    /// # Errors
    ///
    /// Returns an error if the message is malformed or has an unknown version.
    pub fn decode(mut reader: LongReader) -> Result<Self, Malformed> {
        if !matches!(reader.u8("version")?, VERSION | VERSION_RAISED) {
            return Err(Malformed("version: this server is older or newer than others"));
        }
        let mut message: Self = reader.form("message")?;
        if let MessageBody::Raft(raft, payload) = &mut message.body {
            if raft.from != message.from.0 {
                return Err(Malformed("sender"));
            }
            if !raft.get_snapshot().is_empty() {
                match storage::read_payload(&mut reader) {
                    // The sender is not at fault. Pass the message on, so that this server notices that it is
                    // too old and exits.
                    Err(NEWER) => return Ok(message),
                    state => *payload = Some(state?),
                }
            }
        }
        reader.end("message")?;
        Ok(message)
    }

    /// Returns whether the message contains a state that only a newer program can read.
    pub(super) fn needs_newer_program(&self) -> bool {
        matches!(&self.body, MessageBody::Raft(raft, None) if !raft.get_snapshot().is_empty())
    }

    /// Returns whether re-encoding the message yields `bytes`. Messages with a snapshot are not checked.
    pub(super) fn is_canonical(&self, bytes: &[u8]) -> bool {
        let is_equal = |encoded: &[u8]| encoded[1..] == bytes[1..];
        self.needs_newer_program()
            || self.encode(0).is_some_and(|encoded| encoded.short().is_none_or(is_equal))
    }
}

impl Cell {
    /// Handles a message of another server.
    ///
    /// # Errors
    ///
    /// Returns an error if the message is malformed, or violates the protocol.
    pub fn handle_message(&mut self, now: Instant, bytes: &[u8]) -> Result<(), Malformed> {
        let message = PeerMessage::decode(bytes.into())?;
        debug_assert!(message.is_canonical(bytes), "a message has one form");
        self.handle_decoded(now, message)
    }

    /// Handles a decoded message. This lets the caller decode large messages on another thread.
    ///
    /// # Errors
    ///
    /// Returns an error if the message violates the protocol.
    pub fn handle_decoded(&mut self, now: Instant, message: PeerMessage) -> Result<(), Malformed> {
        self.now = self.now.max(now);
        let needs_newer_program = message.needs_newer_program();
        let PeerMessage { cell, from, body } = message;
        match body {
            MessageBody::Invite => self.on_invite(cell, from),
            MessageBody::Accept => self.on_accept(cell, from),
            MessageBody::Withdraw => {
                if self.awaited_cell() == Some((cell, from)) {
                    self.join_cell(None);
                }
            }
            MessageBody::Removed => {
                // Messages do not name their recipient. If the cell differs, this was for an earlier
                // server at our address.
                if self.joined.is_some_and(|joined| joined.cell == cell) {
                    self.membership.mark_removed(self.settings.id);
                }
            }
            // Drop log reports from other cells here. Otherwise `accepts_cell` would make a new server join that cell.
            MessageBody::AskForLog(_) | MessageBody::Log(_)
                if self.joined.is_none_or(|joined| joined.cell != cell) => {}
            _ if !self.accepts_cell(cell, from) => {}
            _ if self.membership.is_removed(from) => self.send(from, cell, MessageBody::Removed),
            MessageBody::Raft(..) if needs_newer_program => self.failure = Some(NEWER),
            MessageBody::Raft(message, payload) => self.on_raft_message(from, *message, payload)?,
            MessageBody::AskForLog(report) => self.on_log_question(from, report),
            MessageBody::Log(report) => self.on_log_report(from, report),
            MessageBody::Propose(mut entries) => {
                entries.retain(|bytes| self.consensus.leads() && self.is_readable_by_all(bytes));
                self.pending_entries.append(&mut entries);
            }
            MessageBody::RunBatches { term, batches } => {
                if self.consensus.leads() && self.consensus.term() == term {
                    self.pending_batches.extend(batches.into_iter().map(|batch| (from, batch)));
                }
            }
            MessageBody::BatchReply { term, replies } => self.on_batch_replies(term, replies),
            MessageBody::Blocked { term, ids } => {
                self.blocking_commands.on_blocked(self.now, term, &ids);
            }
            MessageBody::Renew { number, session } => {
                let renewal = PendingRead::Renewal { from, number, session, received_at: self.now };
                if self.consensus.leads() {
                    self.reads.add(renewal);
                }
            }
            MessageBody::Renewed { number, is_alive } => self.on_renewed(number, is_alive),
            MessageBody::Operate(operation) => {
                if self.consensus.leads() {
                    // No reply is sent. The operator checks the list of servers for the result.
                    let _ = self.operate(operation);
                }
            }
        }
        Ok(())
    }

    fn on_raft_message(
        &mut self,
        from: ServerId,
        mut message: RaftMessage,
        payload: Option<SnapshotPayload>,
    ) -> Result<(), Malformed> {
        let is_vote_request = consensus::is_vote_request(&message);
        // A server that requests votes is not following this leader, so it must not count as responsive.
        if self.consensus.has_member(from) && !(is_vote_request && self.leads()) {
            self.membership.heard_at.insert(from, self.now);
        }
        if is_vote_request && message.commit_term > 0 {
            self.check_sole_voter(from, (message.commit_term, message.commit));
        }
        // Entries would pile up in memory while the disk hangs. The leader sends them again later.
        let has_data =
            matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgSnapshot);
        let is_dropped = has_data && self.saves.is_hanging(self.ticks);
        let leader_commit = consensus::leader_commit(&message);
        if !is_dropped && self.accepts_message(&mut message) {
            let received = self.consensus.receive(message, payload);
            if received == Err(CONTRADICTS) {
                // The states have diverged, so this server must stop.
                self.failure = Some(CONTRADICTS);
            }
            received?;
        }
        if self.consensus.leader() == Some(from) {
            self.leader_heard_at = self.now;
            self.leader_commit = leader_commit.unwrap_or(self.leader_commit);
        }
        Ok(())
    }

    /// Returns whether all servers of the cell can read a forwarded entry.
    fn is_readable_by_all(&self, bytes: &[u8]) -> bool {
        Entry::decode(bytes).is_ok_and(|entry| entry.command.level() <= self.state.level())
    }

    pub(super) fn send_to_cell(&mut self, to: ServerId, body: MessageBody) {
        if let Some(joined) = self.joined {
            self.send(to, joined.cell, body);
        }
    }

    pub(super) fn send(&mut self, to: ServerId, cell: u128, body: MessageBody) {
        let message = PeerMessage { cell, from: self.settings.id, body };
        if let Some(parcel) = message.encode(self.state.level()) {
            self.outputs.push_back(Output::Send(to, parcel));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::Settings;
    use crate::saved::Saved;

    #[test]
    fn a_new_server_ignores_the_removal_of_its_predecessor() {
        let settings = Settings { id: ServerId(1), expect: 3, snapshot_after: 1, seed: [0; 32] };
        let mut cell = Cell::open(Instant::ZERO, settings, Saved::default()).unwrap();
        let message = |body| PeerMessage { cell: 7, from: ServerId(2), body };
        cell.handle_decoded(Instant::ZERO, message(MessageBody::Removed)).unwrap();
        assert!(!cell.is_removed() && cell.joined.is_none());
        for body in [MessageBody::Invite, MessageBody::Removed] {
            cell.handle_decoded(Instant::ZERO, message(body)).unwrap();
        }
        assert!(cell.is_removed());
    }
}
