//! Collects the writes and replies of Redis commands that the leader has executed, and packs them into log entries.

use core::mem::take;

use bytes::Bytes;
use rumormill_redis::data::{Dataset, Write};

use super::blocked_clients::BlockedClient;
use super::encode_entry;
use crate::command::{
    ANSWERS_MAX, BatchReply, Command, RedisWrites, RequestId, STORED_ELEMENT_MAX, STORED_REPLY_MAX,
    Ticket, WRITES_MAX,
};
use crate::consensus::ServerId;

/// Soft limit in bytes for the replies in one entry. The last batch, and the clients that it unblocks, may exceed it.
const REPLIES_LEN_MAX: usize = 128 << 10;
/// Approximate size in bytes of a ticket, which precedes each reply.
const TICKET_LEN: usize = 40;

/// The Redis data including all proposed writes, together with the clock and the state of the random number generator.
/// The leader rolls back to an earlier copy if Raft rejects a proposal.
#[derive(Clone, Debug)]
pub(super) struct SpeculativeData {
    pub(super) dataset: Dataset,
    pub(super) now_ms: u64,
    pub(super) random: u64,
}

/// The effects of a group of executed commands, which the leader is about to propose.
#[derive(Default)]
pub(super) struct Proposal {
    /// Encoded writes of the next entry.
    pub(super) writes: Vec<u8>,
    pub(super) replies: Vec<(Ticket, BatchReply)>,
    replies_len: usize,
    pub(super) entries: Vec<Bytes>,
    /// A copy of the data after each call of `end_entry`, with the length of `entries` at that point.
    pub(super) datasets: Vec<(usize, Dataset)>,
    /// Requests that have changed something.
    pub(super) changed: Vec<RequestId>,
    /// Requests that have changed nothing.
    pub(super) unchanged: Vec<RequestId>,
    /// Stored replies to retransmitted requests that were already executed.
    pub(super) repeated: Vec<(ServerId, RequestId, BatchReply)>,
    /// Requests whose clients are blocked.
    pub(super) blocked: Vec<(ServerId, RequestId)>,
    /// Clients that have left the queue.
    pub(super) unblocked: Vec<BlockedClient>,
}

impl Proposal {
    pub(super) fn add_writes(&mut self, writes: &[Write]) {
        writes.iter().for_each(|write| write.encode(&mut self.writes));
    }

    pub(super) fn add_reply(&mut self, ticket: Ticket, reply: &BatchReply, was_blocked: bool) {
        let kept_max = if was_blocked { STORED_ELEMENT_MAX } else { STORED_REPLY_MAX };
        let reply = if reply.len() <= kept_max { reply.clone() } else { BatchReply::LOST };
        self.replies_len += reply.len() + TICKET_LEN;
        self.changed.push(ticket.id());
        self.replies.push((ticket, reply));
    }

    pub(super) const fn is_full(&self) -> bool {
        self.writes.len() >= WRITES_MAX
            || self.replies_len >= REPLIES_LEN_MAX
            || self.replies.len() >= ANSWERS_MAX
    }

    /// Packs the collected writes and replies into an entry. Large writes are split over several entries, which take
    /// effect atomically when the last is applied.
    pub(super) fn end_entry(&mut self, SpeculativeData { dataset, now_ms, .. }: &SpeculativeData) {
        let now_ms = *now_ms;
        let writes = Bytes::from(take(&mut self.writes));
        let count = writes.len().div_ceil(WRITES_MAX).max(1);
        for part in 0..count {
            let to = writes.len().min((part + 1) * WRITES_MAX);
            let (begins, ends) = (part == 0, part + 1 == count);
            let answers = if ends { take(&mut self.replies) } else { Vec::new() };
            let writes = writes.slice(part * WRITES_MAX..to);
            let entry = RedisWrites { now_ms, begins, ends, writes, answers };
            self.entries.push(encode_entry(Command::RedisWrites(entry)));
        }
        self.replies_len = 0;
        self.datasets.push((self.entries.len(), dataset.clone()));
    }
}
