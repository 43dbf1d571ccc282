//! Protection against a fork of the log by a server that wrongly believes that it is the only voter.
//!
//! Suppose that A starts a cell alone, and somebody takes a snapshot of A's disk. B and C join and become voters. Later
//! A is rolled back to the snapshot. Raft alone would let A elect itself, grant locks that are already held, and then
//! force its log onto B and C.
//!
//! To prevent this, a sole voter first requests the last committed entry from every live server of its cell. It becomes
//! leader only if its own log has all those entries. If B reports an entry that A lacks, A records that it has lost
//! entries, and waits for B and C to restore them. If A was partitioned and has already committed entries of its own,
//! A exits, because the majority's log takes precedence.
//!
//! A server whose report matches our log is *cleared*. A sole voter sends entries only to cleared servers, and a leader
//! admits only cleared servers to the cell. A healthy server therefore never receives a forked log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rumormill::Instant;

use super::membership::DiscoveredServer;
use super::message::MessageBody;
use super::{Cell, TICK};
use crate::consensus::{CONTRADICTS, LogRelation, ServerId};
use crate::form::form;

/// Number of ticks after which a request for a report is retransmitted.
const ASK_AGAIN_TICKS: u32 = 5;
/// Number of consecutive reports of another leader after which a sole voter exits.
///
/// That many reports take three seconds. A leader that was merely deposed would step down within one second.
const RIVAL_REPORTS_MAX: usize = 12;

/// A server's report on its log and its leader, from which the receiver can detect a fork.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogReport {
    /// Term and index of the last committed entry.
    committed: (u64, u64),
    /// Set if the server hears a leader other than the receiver of the report.
    has_other_leader: bool,
    /// Set if the server knows several voters. Its leader then has a majority behind it.
    has_several_voters: bool,
}

form!(
    impl struct LogReport {
        committed: (u64, u64),
        has_other_leader: bool,
        has_several_voters: bool,
    }
);

/// The results of the log reports that this server has received. Servers that gossip reports as dead are dropped.
#[derive(Debug)]
pub(super) struct ForkCheck {
    /// Servers that have committed nothing that this server lacks.
    cleared: BTreeSet<ServerId>,
    /// Servers whose committed entries this server does not have.
    forked: BTreeSet<ServerId>,
    /// For each server, the number of consecutive reports in which it followed another leader with several voters.
    rival_reports: BTreeMap<ServerId, usize>,
    ask_at: Instant,
}

impl ForkCheck {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            cleared: BTreeSet::new(),
            forked: BTreeSet::new(),
            rival_reports: BTreeMap::new(),
            ask_at: now,
        }
    }
}

impl Cell {
    /// Returns the names of live servers of this cell that have committed entries which this leader lacks.
    ///
    /// The leader does not admit these servers, so an operator must intervene.
    #[must_use]
    pub fn forked_servers(&self) -> Vec<Bytes> {
        self.discovered_names(self.forks.forked.iter().filter(|_| self.leads()))
    }

    /// Names of the servers whose reports this sole voter awaits before it elects itself.
    #[must_use]
    pub fn awaited_servers(&self) -> Vec<Bytes> {
        self.discovered_names(self.uncleared_servers().iter().filter(|_| self.awaits_leader()))
    }

    fn discovered_names<'a>(&self, servers: impl Iterator<Item = &'a ServerId>) -> Vec<Bytes> {
        servers
            .filter_map(|server| Some(self.membership.discovered.get(server)?.name.clone()))
            .collect()
    }

    /// Returns whether this server may send its log to another server, or admit that server to the cell.
    pub(super) fn is_cleared(&self, server: ServerId) -> bool {
        let cannot_differ = |info: &DiscoveredServer| info.cell.is_none();
        self.forks.cleared.contains(&server)
            || self.membership.discovered.get(&server).is_some_and(cannot_differ)
    }

    /// Live servers of this cell that still have to report their logs to this server.
    pub(super) fn uncleared_servers(&self) -> Vec<ServerId> {
        let (cell, is_alone) = (self.cell(), self.is_only_voter());
        let servers = self.membership.discovered.iter();
        let servers = servers.filter(|(_, info)| info.is_alive && info.cell == cell);
        servers
            .map(|(&server, _)| server)
            .filter(|&server| server != self.settings.id && !self.membership.is_removed(server))
            .filter(|&server| is_alone || self.leads() && !self.consensus.has_member(server))
            .filter(|&server| !self.is_cleared(server))
            .collect()
    }

    /// Requests a log report from each server that is not cleared yet.
    pub(super) fn ask_for_log_reports(&mut self) {
        let membership = &self.membership;
        self.forks.cleared.retain(|&server| membership.is_alive(server));
        // Clear servers that have no cell yet. They stay cleared after joining, because our leader supplies their log.
        let newcomers =
            membership.discovered.iter().filter(|(_, info)| info.is_alive && info.cell.is_none());
        self.forks.cleared.extend(newcomers.map(|(&server, _)| server));
        self.forks.forked.retain(|&server| membership.is_alive(server));
        self.forks.rival_reports.retain(|&server, _| membership.is_alive(server));
        if self.now < self.forks.ask_at {
            return;
        }
        for server in self.uncleared_servers() {
            self.forks.ask_at = self.now + TICK * ASK_AGAIN_TICKS;
            self.send_to_cell(server, MessageBody::AskForLog(self.log_report(server)));
        }
    }

    fn log_report(&self, to: ServerId) -> LogReport {
        let has_other_leader = self.hears_leader() && self.leader() != Some(to);
        let has_several_voters = self.consensus.voters().len() > 1;
        LogReport {
            committed: self.consensus.last_committed(),
            has_other_leader,
            has_several_voters,
        }
    }

    /// Answers a request for a log report, and checks the sender's own report, which came with the request.
    pub(super) fn on_log_question(&mut self, from: ServerId, report: LogReport) {
        self.send_to_cell(from, MessageBody::Log(self.log_report(from)));
        self.check_sole_voter(from, report.committed);
    }

    pub(super) fn on_log_report(&mut self, from: ServerId, report: LogReport) {
        self.check_sole_voter(from, report.committed);
        if !self.membership.is_alive(from) {
            return;
        }
        if self.consensus.relation_to(report.committed) != LogRelation::Contains {
            self.forks.forked.insert(from);
        } else if !report.has_other_leader {
            self.forks.forked.remove(&from);
            self.forks.cleared.insert(from);
        }
        // Compacted entries cannot be compared. The only sign of an old fork is that a majority follows another leader.
        let is_rival = report.has_other_leader
            && report.has_several_voters
            && self.leads()
            && self.is_only_voter();
        let count = self.forks.rival_reports.entry(from).or_default();
        *count = if is_rival { *count + 1 } else { 0 };
        if *count >= RIVAL_REPORTS_MAX {
            self.stop_as_fork(from, report.committed);
        }
    }

    /// Checks a sole voter's log against an entry that another server has committed.
    ///
    /// If this server really is the sole voter, nothing can be committed without it. So a missing entry proves that
    /// this server's disk is an old copy.
    pub(super) fn check_sole_voter(&mut self, from: ServerId, committed: (u64, u64)) {
        if !self.is_only_voter() || !self.has_applied_all() {
            return;
        }
        match self.consensus.relation_to(committed) {
            LogRelation::Contains => {}
            LogRelation::Lacks if !self.leads() => {
                let ((_, last), (_, theirs)) = (self.consensus.log_end(), committed);
                self.record_loss(&format!(
                    "the log ends with entry {last}, but the cell has committed entry {theirs}: the disk is an old copy"
                ));
            }
            LogRelation::Lacks | LogRelation::Contradicts => self.stop_as_fork(from, committed),
        }
    }

    /// Stops this server, because its log conflicts with an entry that `other` has committed.
    fn stop_as_fork(&mut self, other: ServerId, committed: (u64, u64)) {
        self.consensus.note_divergence(other, committed);
        self.failure = Some(CONTRADICTS);
    }
}
