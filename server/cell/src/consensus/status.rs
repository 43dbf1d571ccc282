//! Raft's status of this server: term, leader, log position and members.

use raft::StateRole;
use raft::eraftpb::HardState;

use super::{Consensus, LossKind, ServerId};

/// The result of comparing this server's log with an entry that another server has committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogRelation {
    /// The log contains the entry, or the entry is compacted and its term is plausible.
    Contains,
    /// The log does not have the entry, and a leader could still restore it.
    Lacks,
    /// The entry conflicts with entries that this server has committed.
    Contradicts,
}

impl Consensus {
    /// Reason why the disk may lack entries that this server had acknowledged. `None` once a leader has restored them.
    pub(crate) fn loss(&self) -> Option<LossKind> {
        self.node.store().loss()
    }

    pub(crate) fn set_loss(&mut self, loss: Option<LossKind>) {
        self.node.mut_store().set_loss(loss);
    }

    /// Term, vote and commit index.
    pub(crate) fn hard_state(&self) -> &HardState {
        self.node.store().hard_state()
    }

    pub(crate) fn leads(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// Returns whether this server leads and has applied all entries of earlier terms. Required before a leader makes
    /// decisions.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.leads() && self.node.raft.apply_to_current_term()
    }

    pub(crate) fn leader(&self) -> Option<ServerId> {
        Some(self.node.raft.leader_id).filter(|&id| id != raft::INVALID_ID).map(ServerId)
    }

    pub(crate) fn term(&self) -> u64 {
        self.node.raft.term
    }

    /// The leader with a different log, and term and index of its last known entry.
    pub(crate) const fn diverging_leader(&self) -> Option<(ServerId, (u64, u64))> {
        self.diverging_leader
    }

    /// Records the server whose committed entries differ from this server's, with term and index of one such entry.
    pub(crate) const fn note_divergence(&mut self, server: ServerId, entry: (u64, u64)) {
        self.diverging_leader = Some((server, entry));
    }

    /// Term and index of the last committed entry.
    pub(crate) fn last_committed(&self) -> (u64, u64) {
        let log = &self.node.raft.raft_log;
        (log.term(log.committed).unwrap_or_default(), log.committed)
    }

    /// Compares the log with term and index of an entry that another server has committed.
    pub(crate) fn relation_to(&self, (term, index): (u64, u64)) -> LogRelation {
        let (own_term, own_index) = self.last_committed();
        // `raft` reports the term 0 for entries that the log does not contain.
        let here = self.node.raft.raft_log.term(index).unwrap_or_default();
        let is_compacted = here == 0 && index <= own_index;
        if here == term || is_compacted && term <= self.node.store().compacted_term() {
            LogRelation::Contains
        } else if index <= own_index || term < own_term {
            LogRelation::Contradicts
        } else {
            LogRelation::Lacks
        }
    }

    /// Returns whether the cell has committed entries that are not on this server's disk yet.
    pub(crate) fn is_behind_others(&self) -> bool {
        let log = &self.node.raft.raft_log;
        log.persisted < log.committed
    }

    /// Returns whether the last entry is neither on this server's disk nor committed.
    pub(crate) fn is_saving_last_entry(&self) -> bool {
        let log = &self.node.raft.raft_log;
        log.persisted.max(log.committed) < log.last_index()
    }

    /// Term and index of the last entry.
    pub(crate) fn log_end(&self) -> (u64, u64) {
        let log = &self.node.raft.raft_log;
        (log.last_term(), log.last_index())
    }

    pub(crate) fn committed(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    /// Term and index of the last stored entry.
    pub(crate) fn last_entry(&self) -> (u64, u64) {
        let (index, term) = self.node.store().last();
        (term, index)
    }

    pub(crate) fn has_pending_change(&self) -> bool {
        self.node.raft.has_pending_conf()
    }

    /// Returns whether a server is a voter or learner.
    pub(crate) fn has_member(&self, server: ServerId) -> bool {
        let peers = self.node.store().conf_state();
        peers.voters.contains(&server.0) || peers.learners.contains(&server.0)
    }

    /// Voters, sorted by ID.
    pub(crate) fn voters(&self) -> Vec<ServerId> {
        sorted(&self.node.store().conf_state().voters)
    }

    /// Returns whether the voters are known, even if the snapshot with the list has not been processed yet.
    pub(crate) fn has_received_voters(&self) -> bool {
        !self.node.raft.prs().conf().voters().ids().is_empty()
    }

    /// Learners, which receive the log without a vote, sorted by ID.
    pub(crate) fn learners(&self) -> Vec<ServerId> {
        sorted(&self.node.store().conf_state().learners)
    }

    /// The other members, each with the index up to which it has the log. Empty unless this server leads.
    pub(crate) fn followers(&self) -> impl Iterator<Item = (ServerId, u64)> {
        let members = self.voters().into_iter().chain(self.learners());
        let others = members.filter(|server| server.0 != self.node.raft.id);
        others.filter_map(|server| Some((server, self.matched(server)?)))
    }

    /// Index up to which a server has the log. `None` unless this server leads.
    pub(crate) fn matched(&self, server: ServerId) -> Option<u64> {
        let known = self.leads().then(|| self.node.raft.prs().get(server.0));
        known.flatten().map(|progress| progress.matched)
    }
}

fn sorted(ids: &[u64]) -> Vec<ServerId> {
    let mut servers: Vec<_> = ids.iter().copied().map(ServerId).collect();
    servers.sort_unstable();
    servers
}
