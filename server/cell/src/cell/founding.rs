//! Bootstrap of a new cell by servers that were started with the same `expect` setting.
//!
//! Suppose that A, B and C start with `expect` 3. A has the lowest ID, so A becomes the *founder* and invites B and C.
//! Each of them records the invitation on disk and accepts. It accepts no other invitation until A withdraws or another
//! cell has started. When `expect` servers, A included, have agreed, A creates the log.
//!
//! Two servers with different views of the cluster may both become founders. At most one of them can collect enough
//! acceptances, provided that `expect` is a majority of all servers.
//!
//! No server bootstraps a cell while another cell is visible. If two cells discover each other after both have started,
//! [`other_cells`](Cell::other_cells) reports the split brain.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use rumormill::Instant;

use super::membership::{DiscoveredServer, JoinedCell};
use super::message::MessageBody;
use super::saves::{AfterSave, PendingSave};
use super::{Cell, Settings, seed_half, storage};
use crate::consensus::{Consensus, ServerId};
use crate::state::State;

/// Interval between invitations.
const INVITE_EVERY: Duration = Duration::from_millis(250);

/// Next action of a founder.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FoundingStep {
    Wait,
    Invite(Vec<ServerId>),
    /// Enough servers have accepted: start the cell.
    Bootstrap(Vec<ServerId>),
    /// Another cell exists.
    GiveUp,
}

/// Returns whether another live server already serves a cell.
fn sees_other_cell(me: ServerId, servers: &BTreeMap<ServerId, DiscoveredServer>) -> bool {
    servers.iter().any(|(id, info)| *id != me && info.is_alive && info.cell.is_some())
}

/// Progress of a founder. Not persistent: after a restart, the founder starts again with a new cell ID.
#[derive(Debug)]
pub(super) struct Founding {
    pub(super) cell: u128,
    accepted: BTreeSet<ServerId>,
    invite_at: Instant,
}

impl Founding {
    pub(super) const fn new(cell: u128) -> Self {
        Self { cell, accepted: BTreeSet::new(), invite_at: Instant::ZERO }
    }

    /// Returns whether this server should become the founder. That requires that no cell is visible, that enough live
    /// servers have the same `expect`, and that this server has the lowest ID among them.
    pub(super) fn is_for(
        me: ServerId,
        expect: usize,
        servers: &BTreeMap<ServerId, DiscoveredServer>,
    ) -> bool {
        let others = || servers.iter().filter(|(id, info)| **id != me && info.is_alive);
        let free = others().filter(|(_, info)| info.expect == expect).map(|(&server, _)| server);
        let free: Vec<_> = free.collect();
        expect > 0
            && !sees_other_cell(me, servers)
            && free.len() + 1 >= expect
            && free.iter().all(|&other| me < other)
    }

    pub(super) fn on_accept(&mut self, by: ServerId) {
        self.accepted.insert(by);
    }

    pub(super) fn next(
        &mut self,
        now: Instant,
        me: ServerId,
        expect: usize,
        servers: &BTreeMap<ServerId, DiscoveredServer>,
    ) -> FoundingStep {
        if sees_other_cell(me, servers) {
            return FoundingStep::GiveUp;
        }
        let is_free = |(id, info): &(&ServerId, &DiscoveredServer)| {
            **id != me && info.is_alive && info.cell.is_none() && info.expect == expect
        };
        let free: Vec<_> = servers.iter().filter(is_free).map(|(&server, _)| server).collect();
        let accepted = free.iter().copied().filter(|server| self.accepted.contains(server));
        let mut members: Vec<_> = core::iter::once(me).chain(accepted).take(expect).collect();
        if members.len() == expect {
            members.sort_unstable();
            return FoundingStep::Bootstrap(members);
        }
        if now < self.invite_at {
            return FoundingStep::Wait;
        }
        self.invite_at = now + INVITE_EVERY;
        FoundingStep::Invite(free)
    }
}

impl Cell {
    pub(super) fn progress_founding(&mut self) {
        let Settings { id: me, expect, .. } = self.settings;
        if let Some(JoinedCell { cell, founder }) = self.joined {
            // Repeat the acceptance, so that a founder that has restarted can answer with a withdrawal. The acceptance
            // must be on disk before it is sent.
            let is_unsaved = |save: &PendingSave| matches!(save.after, AfterSave::Accept(_));
            if !self.saves.pending.iter().any(is_unsaved) {
                self.send(founder, cell, MessageBody::Accept);
            }
            return;
        }
        // Until gossip shows this server itself, the view of the cluster is incomplete.
        if !self.membership.discovered.contains_key(&me) {
            return;
        }
        if self.founding.is_none() && Founding::is_for(me, expect, &self.membership.discovered) {
            self.founding = Some(Founding::new(self.draw_cell_id()));
        }
        let Some(founding) = &mut self.founding else { return };
        let cell = founding.cell;
        match founding.next(self.now, me, expect, &self.membership.discovered) {
            FoundingStep::Wait => {}
            FoundingStep::Invite(others) => {
                others.into_iter().for_each(|server| self.send(server, cell, MessageBody::Invite));
            }
            FoundingStep::Bootstrap(members) => {
                self.bootstrap(JoinedCell { cell, founder: me }, &members);
            }
            // Servers that have accepted keep repeating their acceptance, and get a withdrawal in reply.
            FoundingStep::GiveUp => self.founding = None,
        }
    }

    /// Generates a cell ID that differs from those of other cells and of this server's earlier attempts.
    fn draw_cell_id(&self) -> u128 {
        seed_half(self.settings.seed, 16) ^ u128::from(self.now.as_micros())
    }

    /// Creates the log. The other members receive the log from this server.
    fn bootstrap(&mut self, joined: JoinedCell, members: &[ServerId]) {
        self.founding = None;
        self.joined = Some(joined);
        for &server in members {
            let name = self.membership.discovered.get(&server).map(|info| info.name.clone());
            self.membership.names.insert(server, name.unwrap_or_default());
        }
        self.state = State::new(self.membership.common_level(self.settings.id, members));
        let (save, log) = storage::bootstrap(joined, members, &self.membership, &self.state);
        self.applied = log.newest_snapshot().get_metadata().index;
        self.consensus =
            Consensus::bootstrap(self.settings.id, log, self.settings.seed, &self.membership.names);
        // Disk writes that are still in progress belong to the old Raft instance, so ignore their completion.
        self.saves.pending.iter_mut().for_each(|save| save.after = AfterSave::Nothing);
        self.save(save, AfterSave::Raft(0));
    }

    pub(super) fn on_invite(&mut self, cell: u128, founder: ServerId) {
        let invitation = JoinedCell { cell, founder };
        if self.has_received_log() {
            return;
        }
        match self.joined {
            Some(joined) if joined.founder != founder || joined == invitation => {}
            // If two founders invite each other, the founder with the lower ID wins.
            None if self.founding.is_some() && self.settings.id < founder => {}
            _ => self.join_cell(Some(invitation)),
        }
    }

    pub(super) fn on_accept(&mut self, cell: u128, by: ServerId) {
        match &mut self.founding {
            Some(founding) if founding.cell == cell => founding.on_accept(by),
            _ if self.joined.is_some_and(|joined| joined.cell == cell) => {}
            _ => self.send(by, cell, MessageBody::Withdraw),
        }
    }

    /// Returns whether to accept a message from `cell`. A server that has no log yet joins that cell.
    ///
    /// This is safe even if the server has accepted another invitation. `expect` is a majority of all servers, so the
    /// other founder can no longer succeed.
    pub(super) fn accepts_cell(&mut self, cell: u128, from: ServerId) -> bool {
        let is_mine = self.joined.is_some_and(|joined| joined.cell == cell);
        let is_free = !is_mine && !self.has_received_log();
        if is_free {
            self.join_cell(Some(JoinedCell { cell, founder: from }));
        }
        is_mine || is_free
    }

    /// Returns whether this server has received the start of a cell's log, even if it has not processed it yet. From
    /// then on, a delayed invitation must not move the server to another cell.
    pub(super) fn has_received_log(&self) -> bool {
        self.serves_cell() || self.consensus.has_received_voters()
    }

    pub(super) fn join_cell(&mut self, joined: Option<JoinedCell>) {
        self.founding = None;
        self.joined = joined;
        let after = joined.map_or(AfterSave::Nothing, AfterSave::Accept);
        self.save(storage::joined_cell(joined), after);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: ServerId = ServerId(1);

    fn discovered(cell: Option<u128>, is_alive: bool) -> DiscoveredServer {
        let name = bytes::Bytes::from_static(b"other");
        let health = crate::cell::Health::NoLeader;
        DiscoveredServer { name, is_alive, has_left: false, cell, expect: 1, level: 0, health }
    }

    #[test]
    fn nobody_founds_a_cell_beside_one_that_runs() {
        let view = |other| BTreeMap::from([(ME, discovered(None, true)), (ServerId(2), other)]);
        let (free, serves) = (view(discovered(None, true)), view(discovered(Some(7), true)));
        assert!(Founding::is_for(ME, 1, &free) && !Founding::is_for(ME, 1, &serves));
        assert!(Founding::is_for(ME, 1, &view(discovered(Some(7), false))), "it is dead");
        let mut founding = Founding::new(9);
        founding.on_accept(ServerId(2));
        assert_eq!(founding.next(Instant::ZERO, ME, 2, &serves), FoundingStep::GiveUp);
    }
}
