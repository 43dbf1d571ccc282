//! Membership of a cell, and the automatic changes that the leader makes to it.
//!
//! Gossip only discovers servers. A server becomes a member through an entry in the Raft log.
//!
//! Suppose that A, B and C are voters, C dies, and D starts. The leader adds D as a learner, which receives the log but
//! does not vote. Once D has caught up and C has been dead for `DEAD_FOR`, the leader removes C and then promotes D.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rumormill::Instant;
use rumormill::codec::{Malformed, Reader, Write};

use super::{Cell, Health, Settings, encode_entry};
use crate::command::{Command, LEVEL, NAME_MAX};
use crate::consensus::{Consensus, MembershipChange, PEERS_MAX, ServerId};
use crate::form::form;

/// Time for which a learner must be healthy and nearly caught up before it is promoted to voter.
const STABLE_FOR: Duration = Duration::from_secs(2);
/// Maximum number of committed entries that a learner may lack and still count as nearly caught up.
const LAG_MAX: u64 = 1_000;
/// Time for which a server must be dead before the leader may remove it.
const DEAD_FOR: Duration = Duration::from_secs(10);
/// Time for which a server counts as responsive after its last message.
const RESPONSIVE_FOR: Duration = Duration::from_millis(600);
/// Time without a leader after which the remaining voter of a two-voter cell commits the other's removal by itself.
const ABANDONED_AFTER: Duration = Duration::from_secs(3);
/// Maximum number of removed servers that are remembered.
const REMOVED_MAX: usize = 1_024;

/// The cell that this server has joined. The cell may still be waiting for enough servers to bootstrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct JoinedCell {
    pub(super) cell: u128,
    /// Server that sent the invitation.
    pub(super) founder: ServerId,
}

form!(
    impl struct JoinedCell {
        cell: u128,
        founder: ServerId,
    }
);

/// A server as seen by gossip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveredServer {
    /// Name of the gossip member.
    pub name: Bytes,
    /// Set unless the member is dead or has left.
    pub is_alive: bool,
    /// Set if the member has sent a leave message.
    pub has_left: bool,
    /// ID of the cell that the server serves.
    pub cell: Option<u128>,
    /// The server's `--expect` setting: the number of servers needed to bootstrap a new cell.
    pub expect: usize,
    /// Newest level (version of the log format) that the server can read.
    pub level: usize,
    /// The health that the server announces. [`Health::Unreachable`] if the member is dead or has left.
    pub health: Health,
}

/// The leader's assessment of the servers, which is the input for membership changes.
struct LeaderView {
    /// Members that are [`Health::Healthy`].
    healthy: BTreeSet<ServerId>,
    /// Discovered servers that have passed the fork check: they have committed no entry that the leader lacks.
    cleared: BTreeSet<ServerId>,
}

/// The members of a cell. `names` and `removed` are replicated, and the other fields are local observations.
#[derive(Clone, Debug, Default)]
pub(super) struct Membership {
    pub(super) names: BTreeMap<ServerId, Bytes>,
    /// Servers removed by an operator, which may not join again.
    removed: BTreeSet<ServerId>,
    pub(super) discovered: BTreeMap<ServerId, DiscoveredServer>,
    /// Time of the last message, by member.
    pub(super) heard_at: BTreeMap<ServerId, Instant>,
    /// For each learner that is ready for promotion, the time at which it became ready.
    fit_since: BTreeMap<ServerId, Instant>,
    /// For each dead server, the time at which the leader first found it dead. A voter is dead if it does not respond
    /// to the leader. A learner is dead if gossip says so.
    dead_since: BTreeMap<ServerId, Instant>,
}

impl Membership {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_count(self.names.len());
        for (server, name) in &self.names {
            out.put_u64(server.0);
            out.put_bytes(name);
        }
        out.put_count(self.removed.len());
        self.removed.iter().for_each(|server| out.put_u64(server.0));
    }

    /// Decodes the replicated fields.
    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let mut membership = Self::default();
        for _ in 0..reader.count(REMOVED_MAX, "servers")? {
            let server = ServerId(reader.u64("server")?);
            membership.names.insert(server, reader.owned(NAME_MAX, "name")?);
        }
        for _ in 0..reader.count(REMOVED_MAX, "servers")? {
            membership.removed.insert(ServerId(reader.u64("server")?));
        }
        Ok(membership)
    }

    /// Replaces the replicated fields, and keeps the local observations.
    pub(super) fn replace(&mut self, replicated: Self) {
        (self.names, self.removed) = (replicated.names, replicated.removed);
    }

    /// Encodes the context of a membership change for the log: whether an operator requested it, and the server's name.
    pub(super) fn change_context(&self, server: ServerId, by_operator: bool) -> Vec<u8> {
        let mut context = vec![by_operator.into()];
        let discovered = self.discovered.get(&server).map(|info| &info.name);
        context.put_bytes(discovered.or(self.names.get(&server)).map_or(b"", |name| name));
        context
    }

    /// Applies a committed change.
    pub(super) fn apply(&mut self, change: MembershipChange, context: &[u8]) {
        let mut reader = Reader::new(context);
        let by_operator = reader.bool("operator").unwrap_or_default();
        let name = reader.owned(NAME_MAX, "name").unwrap_or_default();
        match change {
            MembershipChange::AddLearner(server) | MembershipChange::AddVoter(server) => {
                self.names.insert(server, name);
            }
            MembershipChange::Remove(server) => {
                self.names.remove(&server);
                self.heard_at.remove(&server);
                if by_operator {
                    self.mark_removed(server);
                }
            }
        }
    }

    pub(super) fn mark_removed(&mut self, server: ServerId) {
        if self.removed.len() < REMOVED_MAX {
            self.removed.insert(server);
        }
    }

    pub(super) fn is_removed(&self, server: ServerId) -> bool {
        self.removed.contains(&server)
    }

    /// Returns whether this leader has recently received a message from `server`. This detects a failure sooner than
    /// gossip does.
    pub(super) fn is_responsive(&self, now: Instant, server: ServerId) -> bool {
        self.heard_at.get(&server).is_some_and(|&at| now < at + RESPONSIVE_FOR)
    }

    pub(super) fn is_alive(&self, server: ServerId) -> bool {
        self.discovered.get(&server).is_some_and(|info| info.is_alive)
    }

    pub(super) fn announced_health(&self, server: ServerId) -> Health {
        self.discovered.get(&server).map_or(Health::Unreachable, |info| info.health)
    }

    /// Newest level of the log that all of `servers` can read. A dead server counts as the oldest version, as it may
    /// return with an older program.
    pub(super) fn common_level(&self, me: ServerId, servers: &[ServerId]) -> usize {
        let others = servers.iter().filter(|&&server| server != me);
        let level =
            |server| self.discovered.get(server).filter(|it| it.is_alive).map(|it| it.level);
        others.map(|server| level(server).unwrap_or_default()).fold(LEVEL, usize::min)
    }

    /// Returns whether `server` will never return, because it has left the cluster or a live server has taken its name.
    fn is_gone(&self, server: ServerId) -> bool {
        let name = self.names.get(&server);
        let has_name = |(&id, info): (&ServerId, &DiscoveredServer)| {
            id != server && info.is_alive && Some(&info.name) == name
        };
        self.discovered.get(&server).is_some_and(|info| info.has_left)
            || self.discovered.iter().any(has_name)
    }

    /// Returns the next membership change that the leader should propose. Raft allows only one change at a time.
    ///
    /// `level` is the current level of the log. A server that cannot read that level is not admitted.
    fn next_change(
        &mut self,
        now: Instant,
        cell: u128,
        me: ServerId,
        level: usize,
        consensus: &Consensus,
        LeaderView { healthy, cleared }: &LeaderView,
    ) -> Option<MembershipChange> {
        let (voters, learners) = (consensus.voters(), consensus.learners());
        self.update_health(now, me, healthy, consensus);
        let for_long = |since: Option<&Instant>, long| since.is_some_and(|&at| at + long <= now);
        let fit = learners.iter().find(|server| for_long(self.fit_since.get(server), STABLE_FOR));
        // Four voters tolerate no more failures than three, but need a larger quorum. So if the number of voters is odd
        // and one is dead, we remove the dead voter first and promote the learner afterwards.
        let is_odd = voters.len() % 2 == 1;
        let promotion_waits =
            is_odd && voters.iter().any(|server| self.dead_since.contains_key(server));
        if let Some(&server) = fit.filter(|_| !promotion_waits) {
            return Some(MembershipChange::AddVoter(server));
        }
        let is_gone = |server: ServerId| {
            let since = self.dead_since.get(&server);
            since.is_some_and(|&since| self.is_gone(server) || since + DEAD_FOR <= now)
        };
        let has_left =
            |server: &ServerId| self.discovered.get(server).is_some_and(|info| info.has_left);
        let is_healthy = |server| healthy.contains(&server);
        let is_removable = |server: &&ServerId| {
            let is_replaced = has_left(server) || fit.is_some() || !is_odd;
            is_replaced && is_gone(**server) && can_spare(&voters, **server, is_healthy)
        };
        let removable = voters.iter().find(is_removable);
        let removable = removable.or_else(|| learners.iter().find(|&&server| is_gone(server)));
        if let Some(&server) = removable {
            return Some(MembershipChange::Remove(server));
        }
        if voters.len() + learners.len() >= PEERS_MAX {
            return None;
        }
        let is_new = |server: &ServerId| {
            !voters.contains(server) && !learners.contains(server) && !self.is_removed(*server)
        };
        let newcomers = self.discovered.iter().filter(|(server, info)| {
            let is_free = info.cell.is_none_or(|theirs| theirs == cell);
            info.is_alive
                && is_free
                && info.level >= level
                && is_new(server)
                && cleared.contains(server)
        });
        newcomers.map(|(&server, _)| MembershipChange::AddLearner(server)).next()
    }

    fn update_health(
        &mut self,
        now: Instant,
        me: ServerId,
        healthy: &BTreeSet<ServerId>,
        consensus: &Consensus,
    ) {
        let (voters, learners) = (consensus.voters(), consensus.learners());
        let is_fit = |server: ServerId| {
            let matched = consensus.matched(server).unwrap_or_default();
            let has_log = matched > 0 && matched + LAG_MAX >= consensus.committed();
            self.is_alive(server) && healthy.contains(&server) && has_log
        };
        let fit: Vec<_> = learners.iter().copied().filter(|&server| is_fit(server)).collect();
        let silent =
            voters.iter().filter(|&&server| server != me && !self.is_responsive(now, server));
        // A learner cannot respond until it has received the log, so we rely on gossip for learners.
        let dead = silent.chain(learners.iter().filter(|&&server| !self.is_alive(server)));
        let dead: Vec<_> = dead.copied().collect();
        for (since, those) in [(&mut self.fit_since, fit), (&mut self.dead_since, dead)] {
            since.retain(|server, _| those.contains(server));
            for server in those {
                since.entry(server).or_insert(now);
            }
        }
    }

    /// Resets the timers for promotion and removal. A new leader must base its decisions on its own observations.
    pub(super) fn reset_health(&mut self) {
        self.fit_since.clear();
        self.dead_since.clear();
    }
}

/// Returns whether a majority of the remaining voters would be healthy if `server` were removed.
pub(super) fn can_spare(
    voters: &[ServerId],
    server: ServerId,
    is_healthy: impl Fn(ServerId) -> bool,
) -> bool {
    let rest: Vec<_> = voters.iter().copied().filter(|&voter| voter != server).collect();
    is_majority(&rest, is_healthy)
}

/// Returns whether a majority of `voters` is healthy.
pub(super) fn is_majority(voters: &[ServerId], is_healthy: impl Fn(ServerId) -> bool) -> bool {
    2 * voters.iter().filter(|&&voter| is_healthy(voter)).count() > voters.len()
}

impl Cell {
    /// Runs the leader's periodic checks, and proposes a higher log level or a membership change if one is due.
    ///
    /// Also invalidates sessions whose gossip member is gone, and tells removed servers to exit.
    pub(super) fn check_members(&mut self) {
        self.end_orphaned_sessions();
        self.dismiss_removed_servers();
        let Some(JoinedCell { cell, .. }) = self.joined else { return };
        if self.consensus.has_pending_change() {
            return;
        }
        let Settings { id, .. } = self.settings;
        let servers = [self.consensus.voters(), self.consensus.learners()].concat();
        let (level, common) = (self.state.level(), self.membership.common_level(id, &servers));
        if level < common {
            // Admit no server until the new level is applied, because a newcomer might be unable to read that level.
            self.consensus.propose(vec![encode_entry(Command::RaiseVersion(common))]);
            return;
        }
        let discovered = self.membership.discovered.keys().copied();
        let view = LeaderView {
            healthy: servers.into_iter().filter(|&server| self.is_healthy(server)).collect(),
            cleared: discovered.filter(|&server| self.is_cleared(server)).collect(),
        };
        let change = self.membership.next_change(self.now, cell, id, level, &self.consensus, &view);
        if let Some(change) = change {
            self.propose_change(change, false);
        }
    }

    /// Completes a removal that shrinks the cell from two voters to one.
    ///
    /// The removed server exits as soon as it has applied its removal. If this server has not learned of the commit by
    /// then, it would wait forever for the removed server's vote.
    pub(super) fn finish_removal(&mut self) {
        if self.leader().is_none() && self.last_contact() >= ABANDONED_AFTER {
            self.consensus.commit_removal_of_other_voter();
        }
    }

    pub(super) fn propose_change(&mut self, change: MembershipChange, by_operator: bool) -> bool {
        let (MembershipChange::AddLearner(server)
        | MembershipChange::AddVoter(server)
        | MembershipChange::Remove(server)) = change;
        let context = self.membership.change_context(server, by_operator);
        self.consensus.propose_change(change, &context)
    }
}
