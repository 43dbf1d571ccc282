//! The definition of a healthy server.
//!
//! Everything that reports health uses this module: `/readyz`, autopilot, `cell status`, the status page and the
//! metrics. So do the decisions which server a node connects to, which servers vote, and when a leader steps aside.
//!
//! Each server determines its own health and announces it by gossip. The leader uses these announcements only to learn
//! about disk problems. Raft's messages tell the leader sooner whether a follower responds and keeps up with the log.

use core::time::Duration;

use super::Cell;
use crate::consensus::ServerId;

/// Time without a message from the leader after which a server reports that it has no leader.
///
/// Raft forgets a leader only when an election starts. A learner never starts an election, and neither does a follower
/// that is waiting for its disk.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(1);

/// The health of a server. A server with several problems reports the variant that is listed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// The disk is full, so the server acknowledges no writes.
    DiskFull,
    /// A write has waited for the disk for two seconds or more, or the server's files have been deleted.
    DiskStalled,
    /// The disk has lost acknowledged entries. The server votes again once a leader has restored them.
    Restoring,
    /// The server does not respond. A server never reports this state for itself.
    Unreachable,
    /// The server has not heard from a leader recently.
    NoLeader,
    /// The server lacks entries that were committed before it started, or more than two seconds ago.
    CatchingUp,
    /// The server can persist entries, hears a leader, and keeps up with the log.
    Healthy,
}

impl Health {
    /// All states.
    pub const ALL: [Self; 7] = [
        Self::DiskFull,
        Self::DiskStalled,
        Self::Restoring,
        Self::Unreachable,
        Self::NoLeader,
        Self::CatchingUp,
        Self::Healthy,
    ];

    /// Name of the state in tags, metrics and JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::DiskFull => "disk-full",
            Self::DiskStalled => "disk-stalled",
            Self::Restoring => "restoring",
            Self::Unreachable => "unreachable",
            Self::NoLeader => "no-leader",
            Self::CatchingUp => "catching-up",
            Self::Healthy => "healthy",
        }
    }

    /// Parses the name of a state.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|health| health.name() == name)
    }

    /// Returns a description to put after the server's name, such as "has a full disk". `None` for a healthy server.
    #[must_use]
    pub const fn problem(self) -> Option<&'static str> {
        Some(match self {
            Self::DiskFull => "has a full disk",
            Self::DiskStalled => "waits for a disk that hangs or is very slow",
            Self::Restoring => "has lost entries, and votes when the others have restored them",
            Self::Unreachable => "does not respond",
            Self::NoLeader => "knows no leader",
            Self::CatchingUp => "is catching up with the log",
            Self::Healthy => return None,
        })
    }

    /// Returns `false` for the states in which the disk does not complete writes.
    pub(super) const fn can_persist(self) -> bool {
        !matches!(self, Self::DiskFull | Self::DiskStalled)
    }
}

/// The voters of a cell, as one server sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterCounts {
    /// Number of voters.
    pub all: usize,
    /// Number of voters that are [`Health::Healthy`].
    pub healthy: usize,
}

impl VoterCounts {
    /// Returns how many more voters can fail before the quorum is lost. `None` if the quorum is already lost.
    #[must_use]
    pub const fn failure_tolerance(self) -> Option<usize> {
        self.healthy.checked_sub(self.all / 2 + 1)
    }
}

impl Cell {
    /// The health of this server.
    #[must_use]
    pub fn health(&self) -> Health {
        if self.saves.is_disk_full {
            Health::DiskFull
        } else if self.saves.is_stalled(self.ticks) {
            Health::DiskStalled
        } else if self.has_loss() {
            Health::Restoring
        } else if !self.hears_leader() {
            Health::NoLeader
        } else if self.is_catching_up() {
            Health::CatchingUp
        } else {
            Health::Healthy
        }
    }

    /// The health of a member of the cell, as far as this server knows.
    #[must_use]
    pub fn health_of(&self, server: ServerId) -> Health {
        if server == self.settings.id {
            return self.health();
        }
        let announced = self.membership.announced_health(server);
        if !announced.can_persist() || announced == Health::Restoring {
            announced
        } else if !self.is_responsive(server) {
            Health::Unreachable
        } else if let Some(matched) = self.consensus.matched(server) {
            let keeps_up = self.lags.get(&server).is_some_and(|lag| !lag.is_lagging(matched));
            if keeps_up { Health::Healthy } else { Health::CatchingUp }
        } else {
            announced
        }
    }

    /// Counts the voters, and the healthy ones among them.
    #[must_use]
    pub fn voter_counts(&self) -> VoterCounts {
        let voters = self.consensus.voters();
        let healthy = voters.iter().filter(|&&voter| self.is_healthy(voter)).count();
        VoterCounts { all: voters.len(), healthy }
    }

    /// Returns whether this server is the leader, or has recently received a message from the leader.
    #[must_use]
    pub fn hears_leader(&self) -> bool {
        self.leader().is_some() && self.last_contact() < LEADER_SILENCE_MAX
    }

    /// Returns whether `server` is reachable. The leader judges by Raft's messages, and other servers by gossip.
    #[must_use]
    pub fn is_responsive(&self, server: ServerId) -> bool {
        match self.leads() {
            true => server == self.settings.id || self.membership.is_responsive(self.now, server),
            false => self.membership.is_alive(server),
        }
    }

    /// Voters that do not respond to this server. Empty unless this server leads.
    #[must_use]
    pub fn unresponsive_voters(&self) -> Vec<ServerId> {
        let voters = if self.leads() { self.consensus.voters() } else { Vec::new() };
        voters.into_iter().filter(|&server| !self.is_responsive(server)).collect()
    }

    /// Returns whether a follower counts as healthy although it lacks the entry at `index`. Only a leader can tell.
    ///
    /// A follower that lacks a committed entry counts as lagging after at most twice [`LAG_TICKS_MAX`].
    pub(crate) fn has_healthy_follower_behind(&self, index: u64) -> bool {
        let mut followers = self.consensus.followers();
        followers.any(|(server, matched)| matched < index && self.is_healthy(server))
    }

    pub(super) fn is_healthy(&self, server: ServerId) -> bool {
        self.health_of(server) == Health::Healthy
    }

    fn is_catching_up(&self) -> bool {
        let keeps_up = match self.leads() {
            true => self.consensus.is_caught_up(),
            false => {
                self.lags.get(&self.settings.id).is_some_and(|lag| !lag.is_lagging(self.applied))
            }
        };
        self.recovery.is_some() || !keeps_up
    }

    /// Updates the replication lag of all followers if this server leads, and its own lag otherwise.
    ///
    /// The record of an unreachable server is dropped. When that server returns, it counts as lagging until it has
    /// caught up.
    pub(super) fn watch_lags(&mut self) {
        let (progress, committed): (Vec<_>, _) = if self.leads() {
            let followers = self.consensus.followers();
            let responsive = followers.filter(|&(server, _)| self.is_responsive(server));
            (responsive.collect(), self.consensus.committed())
        } else {
            let own = self.hears_leader().then_some((self.settings.id, self.applied));
            (own.into_iter().collect(), self.leader_commit)
        };
        self.lags.retain(|server, _| progress.iter().any(|(watched, _)| watched == server));
        for (server, reached) in progress {
            let lag = self.lags.entry(server).or_insert_with(|| Lag::new(self.ticks, committed));
            lag.update(self.ticks, reached, committed);
        }
    }
}

/// Number of ticks within which a server must reach a commit index.
///
/// The limit is a time rather than a number of entries, because a thousand entries may take a moment in a busy cell and
/// a day in a quiet cell.
const LAG_TICKS_MAX: u64 = 40;

/// Measures how long a server takes to reach a commit index. When it gets there, the current index is the next goal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lag {
    /// The commit index that the server has to reach.
    goal: u64,
    /// The tick at which `goal` was set.
    since: u64,
    /// Set while the server is late for `goal`, was late for the previous goal, or has not reached any goal yet.
    is_late: bool,
}

impl Lag {
    const fn new(tick: u64, goal: u64) -> Self {
        Self { goal, since: tick, is_late: true }
    }

    const fn update(&mut self, tick: u64, reached: u64, committed: u64) {
        let is_late = tick - self.since > LAG_TICKS_MAX;
        if reached >= self.goal {
            *self = Self { goal: committed, since: tick, is_late };
        } else {
            self.is_late |= is_late;
        }
    }

    const fn is_lagging(&self, reached: u64) -> bool {
        self.is_late && reached < self.goal
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_lags_only_while_it_needs_too_long_for_a_commit_index() {
        let mut lag = Lag::new(0, 100);
        assert!(lag.is_lagging(99) && !lag.is_lagging(100), "a server starts as lagging");
        lag.update(1, 100, 5_000);
        assert!(!lag.is_lagging(100), "a burst of entries is no lag");
        lag.update(2 + LAG_TICKS_MAX, 4_999, 6_000);
        assert!(lag.is_lagging(4_999));
        lag.update(3 + LAG_TICKS_MAX, 5_000, 9_000);
        assert!(lag.is_lagging(5_000), "the server has reached only an old commit index");
        lag.update(4 + LAG_TICKS_MAX, 9_000, 9_010);
        assert!(!lag.is_lagging(9_000));
    }

    #[test]
    fn only_healthy_voters_beyond_the_quorum_may_fail() {
        let tolerance = |all, healthy| VoterCounts { all, healthy }.failure_tolerance();
        assert_eq!([tolerance(3, 3), tolerance(3, 2), tolerance(3, 1)], [Some(1), Some(0), None]);
        assert_eq!([tolerance(4, 4), tolerance(1, 1), tolerance(0, 0)], [Some(1), Some(0), None]);
    }
}
