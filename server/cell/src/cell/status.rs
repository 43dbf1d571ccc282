//! Read-only accessors of `Cell`, for status reports and metrics.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use rumormill::Instant;
use rumormill::codec::Malformed;

use super::Cell;
use crate::consensus::ServerId;
use crate::state::State;

impl Cell {
    /// The state. Clients may read it only after
    /// [`ClientResponse::ReadAllowed`](super::request::ClientResponse::ReadAllowed).
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// ID of the cell that this server serves.
    #[must_use]
    pub fn cell(&self) -> Option<u128> {
        self.joined.filter(|_| self.serves_cell()).map(|joined| joined.cell)
    }

    /// ID and founder of the cell whose invitation this server has accepted, until that cell starts.
    #[must_use]
    pub fn awaited_cell(&self) -> Option<(u128, ServerId)> {
        let joined = self.joined.filter(|_| !self.serves_cell());
        joined.map(|joined| (joined.cell, joined.founder))
    }

    /// Returns the other cells in the same gossip cluster, with the names of their live servers.
    ///
    /// A non-empty result means split brain: clients of two cells can hold the same lock. Removed servers are not
    /// listed, because the leader tells them to exit. A server that has no cell yet returns an empty map unless it sees
    /// at least two cells.
    #[must_use]
    pub fn other_cells(&self) -> BTreeMap<u128, Vec<Bytes>> {
        let own = self.cell();
        let mut others = BTreeMap::<_, Vec<_>>::new();
        for (&server, info) in &self.membership.discovered {
            let other = info.cell.filter(|&cell| Some(cell) != own && info.is_alive);
            if let Some(cell) = other.filter(|_| !self.membership.is_removed(server)) {
                others.entry(cell).or_default().push(info.name.clone());
            }
        }
        if own.is_none() && others.len() < 2 {
            others.clear();
        }
        others
    }

    /// The leader, as far as this server knows.
    #[must_use]
    pub fn leader(&self) -> Option<ServerId> {
        self.consensus.leader()
    }

    /// Returns whether this server leads.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.consensus.leads()
    }

    /// Returns whether this server has a vote.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.consensus.voters().contains(&self.settings.id)
    }

    /// Time since the last message of the leader.
    #[must_use]
    pub fn last_contact(&self) -> Duration {
        let silence = self.now.saturating_since(self.leader_heard_at);
        if self.leads() { Duration::ZERO } else { silence }
    }

    /// Raft's term: grows with each election.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.consensus.term()
    }

    /// Index of the last entry that was applied here.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.applied
    }

    /// Index of the last entry that this server knows to be committed.
    #[must_use]
    pub fn committed(&self) -> u64 {
        self.consensus.committed()
    }

    /// Number of elected leaders that this server has learned of since its start.
    #[must_use]
    pub const fn leader_changes(&self) -> u64 {
        self.leader_changes
    }

    /// Number of committed entries that a follower has not acknowledged. `None` unless this server leads.
    #[must_use]
    pub fn lag_of(&self, server: ServerId) -> Option<u64> {
        let matched = self.consensus.matched(server).filter(|_| server != self.settings.id)?;
        Some(self.committed().saturating_sub(matched))
    }

    /// Number of writes of this server's clients that wait for their result.
    #[must_use]
    pub fn pending_writes(&self) -> usize {
        self.writes.len()
    }

    /// All members of the cell: ID, name, and whether the server has a vote.
    #[must_use]
    pub fn servers(&self) -> Vec<(ServerId, Bytes, bool)> {
        let name = |server| {
            let known = self.membership.names.get(&server);
            let discovered = self.membership.discovered.get(&server).map(|info| &info.name);
            discovered.or(known).cloned().unwrap_or_default()
        };
        let voters = self.consensus.voters().into_iter().map(|server| (server, true));
        let learners = self.consensus.learners().into_iter().map(|server| (server, false));
        voters.chain(learners).map(|(server, votes)| (server, name(server), votes)).collect()
    }

    /// Returns whether an operator has removed this server. If so, the caller must shut the server down.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.membership.is_removed(self.settings.id)
    }

    /// Returns the fatal error, if any: an entry that this version cannot read, or a log that conflicts
    /// with the cell's.
    ///
    /// After a fatal error, the server applies no more entries, and the caller must shut it down.
    #[must_use]
    pub const fn failure(&self) -> Option<Malformed> {
        self.failure
    }

    /// Number of Redis clients of this server that are blocked.
    #[must_use]
    pub fn blocked_clients(&self) -> usize {
        self.blocking_commands.blocked()
    }

    /// Time when [`handle_tick`](Self::handle_tick) is due.
    #[must_use]
    pub const fn deadline(&self) -> Instant {
        self.tick_at
    }

    /// Returns whether this server is still recovering its log, or has committed entries left to apply.
    pub(super) fn is_behind(&self) -> bool {
        self.recovery.is_some() || !self.has_applied_all()
    }

    /// Returns whether all entries that are known to be committed have been applied. Until then, the list of voters may
    /// be outdated.
    #[must_use]
    pub fn has_applied_all(&self) -> bool {
        self.applied >= self.consensus.committed()
    }

    pub(super) fn serves_cell(&self) -> bool {
        !self.consensus.voters().is_empty()
    }
}
