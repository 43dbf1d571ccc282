//! Deduplication of retried requests.
//!
//! A request carries a *ticket* with a client ID and a request number. The state stores each reply under that ticket,
//! so a retry gets the stored reply instead of being applied again. Each ticket also acknowledges the replies that the
//! client has received, which can then be deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use kv_cow_map::SharedMap;

use super::State;
use super::change::BYTES_MAX;
use super::recent::RecentItems;
use super::records::ANSWER_BYTES_MAX;
use crate::command::{Answer, Outcome, Record, Refusal, SessionId, Ticket, check};

/// Maximum number of stored replies for a client.
pub(super) const UNACKNOWLEDGED_MAX: usize = 64;
/// Maximum number of clients without a session whose replies are kept. The least recently active client is evicted.
pub(super) const SESSIONLESS_MAX: usize = 4_096;

/// Memory overhead in bytes of a stored reply.
const REPLY_BYTES: usize = 128;
/// Memory in bytes of a step in a reply, without records.
const STEP_BYTES: usize = 32;

/// Stored replies of all clients.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Replies {
    pub(super) clients: SharedMap<u128, Arc<ClientReplies>>,
    /// Clients without a session, with the index of the last request of each.
    pub(super) sessionless: RecentItems<u128, SESSIONLESS_MAX>,
}

/// Stored replies of a client.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ClientReplies {
    /// Number of the last request whose reply the client has acknowledged.
    pub(super) done: u64,
    pub(super) stored: BTreeMap<u64, Outcome>,
    bytes: usize,
}

impl ClientReplies {
    pub(super) fn new(done: u64) -> Self {
        Self { done, ..Self::default() }
    }

    /// Deletes acknowledged replies. Returns the number of freed bytes.
    fn acknowledge(&mut self, done: u64) -> usize {
        let before = self.bytes;
        if done > self.done {
            self.done = done;
            while let Some(first) = self.stored.first_entry().filter(|first| *first.key() <= done) {
                self.bytes -= bytes(&first.remove());
            }
        }
        before - self.bytes
    }

    /// Stores a reply. Returns its size in bytes.
    pub(super) fn add(&mut self, number: u64, outcome: Outcome) -> usize {
        let bytes = bytes(&outcome);
        self.bytes += bytes;
        self.stored.insert(number, outcome);
        bytes
    }
}

impl State {
    /// Returns the stored reply to a retried request, or a refusal if the client has too many unacknowledged replies.
    /// `None` if the request has to be applied.
    pub(super) fn find_reply(&mut self, ticket: &Ticket) -> Option<Outcome> {
        let has_ended = self.ended_sessions.all().contains_key(&SessionId(ticket.asker));
        if has_ended || ticket.number <= ticket.done {
            return Some(Outcome::Forgotten);
        }
        let client = self.replies.clients.get_mut(&ticket.asker)?;
        self.bytes -= client.acknowledge(ticket.done);
        if ticket.number <= client.done {
            return Some(Outcome::Forgotten);
        }
        let known = client.stored.get(&ticket.number).cloned();
        let is_full = client.stored.len() >= UNACKNOWLEDGED_MAX;
        let too_many = || Outcome::Refused(vec![(0, Refusal::TooMuch(check::UNANSWERED))]);
        known.or_else(|| is_full.then(too_many))
    }

    /// Returns whether no client was evicted whose last request came after the entry at `index`. A request that was
    /// first sent after that entry, and that has no stored reply, has then never been applied.
    pub(super) fn remembers_replies_after(&self, index: u64) -> bool {
        // An index that the log has not reached comes from another cell, and proves nothing.
        (self.replies.sessionless.forgotten_until()..self.applied).contains(&index)
    }

    /// Returns how many bytes of records a reply may contain, given the replies already stored for this client.
    pub(super) fn reply_budget(&self, ticket: Option<&Ticket>) -> usize {
        let Some(ticket) = ticket else {
            return ANSWER_BYTES_MAX;
        };
        let stored = self.replies.clients.get(&ticket.asker).map_or(0, |client| client.bytes);
        // Allow replies beyond the state's size limit, so that clients of a full cell can still list and delete keys.
        let rest = (BYTES_MAX + ANSWER_BYTES_MAX).saturating_sub(self.bytes);
        ANSWER_BYTES_MAX.saturating_sub(stored).min(rest)
    }

    /// Stores a reply until the client acknowledges it. Replies to a session are deleted with the session.
    pub(super) fn store_reply(&mut self, ticket: &Ticket, outcome: &Outcome) {
        let id = SessionId(ticket.asker);
        if self.ended_sessions.all().contains_key(&id) {
            return;
        }
        let client = self.replies.clients.get_or_default(&ticket.asker);
        client.done = client.done.max(ticket.done);
        self.bytes += client.add(ticket.number, outcome.clone());
        if !self.sessions.contains_key(&id)
            && let Some(oldest) = self.replies.sessionless.record(ticket.asker, self.applied)
        {
            self.remove_client(oldest);
        }
    }

    /// Deletes all stored replies of a client.
    pub(super) fn remove_client(&mut self, client: u128) {
        self.bytes -= self.replies.clients.remove(&client).map_or(0, |client| client.bytes);
        self.replies.sessionless.remove(&client);
    }
}

/// Approximate memory of a reply in bytes.
fn bytes(outcome: &Outcome) -> usize {
    let steps: usize = match outcome {
        Outcome::Done(answers) => answers.iter().map(answer_bytes).sum(),
        Outcome::Refused(refusals) => refusals.len() * STEP_BYTES,
        Outcome::Forgotten => 0,
        Outcome::BatchReply(reply) => reply.len(),
    };
    REPLY_BYTES + steps
}

fn answer_bytes(answer: &Answer) -> usize {
    let records = match answer {
        Answer::Records(records) => records.iter().map(Record::bytes).sum(),
        Answer::Granted(_) | Answer::Waits | Answer::Ok => 0,
    };
    STEP_BYTES + records
}
