//! The *electorate*: the list of voters that a candidate attaches to its vote requests.
//!
//! A server that has lost log entries may have lost membership changes too. So it uses the candidate's list, not its
//! own, to decide which logs it must compare before it votes. The request also says whether the candidate itself has
//! lost entries.

use raft::eraftpb::{Entry, Message};
use rumormill::codec::Reader;

use super::acks::is_vote_request;
use super::membership::{MembershipChange, read_change};
use super::{Consensus, LossKind, PEERS_MAX, ServerId};
use crate::form::{Form as _, List};

type Servers = List<ServerId, { 2 * PEERS_MAX }>;

/// Value of the `context` field, in the entry that carries the electorate, if the candidate has lost entries.
const DAMAGED: &[u8] = &[1];

impl Consensus {
    /// Attaches the electorate to a vote request. It includes servers whose promotion is logged but not applied yet.
    ///
    /// The list travels as an entry of the message, which Raft ignores in a vote request.
    pub(crate) fn add_electorate_to_vote_request(&self, message: &mut Message) {
        if !is_vote_request(message) {
            return;
        }
        let mut electorate = self.voters();
        for entry in self.node.store().entries_after(self.node.raft.raft_log.applied) {
            if let Ok(Some((MembershipChange::AddVoter(server), _))) = read_change(entry)
                && !electorate.contains(&server)
            {
                electorate.push(server);
            }
        }
        let mut data = Vec::new();
        Servers::write(&electorate, &mut data);
        let context = if self.loss() == Some(LossKind::Damage) { DAMAGED } else { &[] };
        message.mut_entries().push(Entry {
            data: data.into(),
            context: context.into(),
            ..Entry::default()
        });
    }
}

/// Returns the electorate of a vote request. `None` for other messages, and if the request has no valid list.
pub(crate) fn electorate(message: &Message) -> Option<Vec<ServerId>> {
    let entry = message.entries.first().filter(|_| is_vote_request(message))?;
    Servers::read(&mut Reader::new(&entry.data), "electorate").ok()
}

/// Returns whether a vote request says that its candidate lacks entries that it had acknowledged.
pub(crate) fn is_from_damaged_candidate(message: &Message) -> bool {
    message.entries.first().is_some_and(|entry| entry.context == DAMAGED)
}
