//! Raft's membership changes: proposing, decoding and applying them. Each change concerns one server.

use bytes::Bytes;
use raft::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType};
use rumormill::codec::{Malformed, Reader, Write as _};

use super::{Consensus, ServerId};

/// A change of the cell's members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MembershipChange {
    /// Adds a server that receives the log, but has no vote.
    AddLearner(ServerId),
    /// Gives a server a vote.
    AddVoter(ServerId),
    /// Removes a server.
    Remove(ServerId),
}

impl MembershipChange {
    const fn to_raft(self) -> (ConfChangeType, ServerId) {
        match self {
            Self::AddLearner(server) => (ConfChangeType::AddLearnerNode, server),
            Self::AddVoter(server) => (ConfChangeType::AddNode, server),
            Self::Remove(server) => (ConfChangeType::RemoveNode, server),
        }
    }
}

/// Decodes the membership change in an entry, and the `context_suffix` that was proposed with it. Returns `None` for a
/// normal entry.
pub(super) fn read_change(entry: &Entry) -> Result<Option<(MembershipChange, Bytes)>, Malformed> {
    if entry.get_entry_type() == EntryType::EntryNormal {
        return Ok(None);
    }
    let mut reader = Reader::new(&entry.context);
    let kind = reader.u8("change")?;
    let server = ServerId(reader.u64("server")?);
    let change = match kind {
        0 => MembershipChange::AddVoter(server),
        1 => MembershipChange::Remove(server),
        2 => MembershipChange::AddLearner(server),
        _ => return Err(Malformed("change of members")),
    };
    Ok(Some((change, entry.context.slice(entry.context.len() - reader.len()..))))
}

impl Consensus {
    /// Proposes a change of members. Returns `false` if another change is in progress, or this server does not lead.
    pub(crate) fn propose_change(
        &mut self,
        change: MembershipChange,
        context_suffix: &[u8],
    ) -> bool {
        if !self.leads() || self.node.raft.has_pending_conf() {
            return false;
        }
        let (kind, server) = change.to_raft();
        let mut proposed = ConfChange { node_id: server.0, ..ConfChange::default() };
        proposed.set_change_type(kind);
        // Followers read the change from the context, in our own encoding, because we do not use protobuf.
        let mut context = vec![kind as u8];
        context.put_u64(server.0);
        context.extend_from_slice(context_suffix);
        self.node.propose_conf_change(context, proposed).is_ok()
    }

    /// Commits the removal of the only other voter without a quorum, if that is the next membership change in the log.
    ///
    /// This is safe with two voters. Any leader needs this server's vote, and must therefore have this server's whole
    /// log, so no entry in that log can ever be overwritten.
    pub(crate) fn commit_removal_of_other_voter(&mut self) {
        let (voters, me) = (self.voters(), ServerId(self.node.raft.id));
        if voters.len() != 2
            || !voters.contains(&me)
            || self.loss().is_some()
            || !self.has_all_saved()
        {
            return;
        }
        let next =
            self.node.store().entries_after(self.node.raft.raft_log.applied).find_map(|entry| {
                let (change, _) = read_change(entry).ok()??;
                Some((change, entry.index))
            });
        if let Some((MembershipChange::Remove(server), index)) = next
            && server != me
            && voters.contains(&server)
        {
            self.node.raft.raft_log.commit_to(index);
        }
    }

    /// Applies a committed change of members. Returns the change with the `context_suffix` of its proposal, or `None`
    /// for other entries.
    ///
    /// # Errors
    ///
    /// Returns an error if the change was proposed by a newer program.
    pub(crate) fn apply_change(
        &mut self,
        entry: &Entry,
    ) -> Result<Option<(MembershipChange, Bytes)>, Malformed> {
        let Some((change, context_suffix)) = read_change(entry)? else { return Ok(None) };
        let (kind, server) = change.to_raft();
        let mut committed = ConfChange { node_id: server.0, ..ConfChange::default() };
        committed.set_change_type(kind);
        let Ok(peers) = self.node.apply_conf_change(&committed) else { return Ok(None) };
        let is_voter = peers.voters.contains(&self.node.raft.id);
        self.node.mut_store().set_conf_state(peers);
        if self.leads() && !is_voter {
            // This leader has just applied its own removal. Step down, because `raft` panics if the leader is no voter.
            self.node.raft.become_follower(self.term(), raft::INVALID_ID);
        }
        Ok(Some((change, context_suffix)))
    }
}
