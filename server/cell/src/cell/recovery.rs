//! Log recovery: decides when a restarted server may vote.
//!
//! A restarted server may lack entries that it has acknowledged. A crash may have lost the last second of writes, or
//! the data directory may be an old copy. Suppose that A and B commit an entry that C lacks, and B restarts without
//! that entry. If B then voted for C, C would become leader and the committed entry would be lost.
//!
//! # With a leader
//!
//! A restarted server asks the leader to append a *marker*, a unique entry that has no effect. The marker comes after
//! every entry that the server has ever acknowledged. So once the server has applied the marker, its log is complete,
//! and it votes as usual.
//!
//! An old copy has also forgotten its votes. That is harmless if the server starts more than a second after it cast
//! them, because a deposed leader has stepped down by then.
//!
//! # Without a leader
//!
//! If a majority was down at once, no leader exists to append the marker. A recovering server then votes for the
//! candidate with the most up-to-date log, unless the server knows of a *loss*. There are two kinds of loss:
//!
//! - *Damage*: the files show that acknowledged entries are missing, or a candidate knows that this server has
//!   acknowledged more entries than it now has.
//! - *Copy*: the files were copied, so they may be out of date.
//!
//! A server with a loss follows these rules until a leader has restored its log:
//!
//! - A damaged server does not vote. If the other voters cannot form a quorum, then the damaged servers may have held
//!   the only copies of a committed entry, and no election is safe.
//! - A copy, or a damaged server in a cell of two, waits until it knows the last entry of every other voter. It then
//!   votes only for a log that is at least as up to date as all of those.
//! - The server may itself have the most up-to-date log. It stands for election if the pre-votes of other voters form a
//!   quorum without its own vote. That proves that it has every committed entry.
//!
//! These rules use the list of voters that the candidate sends, because the lost entries may have changed the voters.
//!
//! # A sole voter
//!
//! A sole voter can elect itself, but it may have forgotten that other voters were added. So it first waits for a
//! message from a leader, and [compares its log with those of other servers](super::forks). A sole voter with a loss
//! never elects itself.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};
use rumormill::Instant;

use super::message::MessageBody;
use super::saves::AfterSave;
use super::{Cell, encode_entry, seed_half, storage};
use crate::command::{Command, Ending, SessionId};
use crate::consensus::{self, LossKind, ServerId};

/// Time without a leader after which a recovering server votes. Every leaderless server campaigns at least once in this
/// time, so it is also the time for which the best candidate is remembered.
const LEADERLESS_FOR: Duration = Duration::from_millis(1_500);
/// Time without a leader after which a sole voter elects itself. This is longer than `LEADERLESS_FOR`, because no other
/// voter could prevent a wrong election.
const ALONE_FOR: Duration = Duration::from_secs(3);
/// Replaces `ALONE_FOR` on a server that has no seeds and has never seen another server. If a leader knows this
/// server's address, a few of its heartbeats arrive within this time.
const ALONE_WITHOUT_SEEDS_FOR: Duration = Duration::from_millis(600);
/// Upper limit of the random number that a sole voter adds to its term after a restart. If the log forks, the two
/// branches then have different terms, which makes the fork detectable.
const OWN_TERMS: u128 = 1 << 20;
/// Interval between proposals of the marker, as messages may be lost.
const PROPOSE_AGAIN: Duration = Duration::from_millis(250);

/// State of a server whose log may lack acknowledged entries.
#[derive(Debug)]
pub(super) struct LogRecovery {
    /// The marker entry. It closes a session that never existed, so it has no effect and every version can read it.
    marker: Bytes,
    propose_at: Instant,
    /// Earliest time at which this server votes.
    vote_at: Instant,
    /// Time from which this server may elect itself if it is the only voter.
    alone_at: Instant,
    /// Last term and index of the most up-to-date candidate so far, and the time at which that candidate is forgotten.
    best: ((u64, u64), Instant),
    /// Set if the server synced every write before acknowledging it. A crash then cannot explain missing entries.
    is_synced: bool,
    /// Set if acknowledged entries are missing.
    loss: Option<Loss>,
}

/// State of a server that has lost a part of its log.
#[derive(Debug)]
struct Loss {
    kind: LossKind,
    /// Earliest time at which this server votes. It may have forgotten a vote, so it waits until any deposed leader has
    /// stepped down.
    listen_at: Instant,
    /// Last term and index of each candidate's log. A damaged server does not record other damaged candidates.
    logs: BTreeMap<ServerId, (u64, u64)>,
    /// Servers that have granted this server a pre-vote. Their logs are no more up to date than this server's log.
    supporters: BTreeSet<ServerId>,
}

impl LogRecovery {
    /// Returns whether this server votes for a candidate with this log. `is_other` is `false` if the candidate is this
    /// server itself.
    fn votes_for(&mut self, now: Instant, log: (u64, u64), is_other: bool) -> bool {
        let (best, until) = self.best;
        let is_best = best <= log || until <= now;
        if is_best && is_other {
            self.best = (log, now + LEADERLESS_FOR);
        }
        is_best && self.vote_at <= now
    }
}

impl Loss {
    fn begin(kind: LossKind, now: Instant) -> Self {
        let listen_at = now + LEADERLESS_FOR;
        Self { kind, listen_at, logs: BTreeMap::new(), supporters: BTreeSet::new() }
    }

    /// Records a pre-vote, and returns whether the other voters would elect this server without its own vote.
    fn add_supporter(&mut self, supporter: ServerId, voters: &[ServerId], me: ServerId) -> bool {
        if supporter != me && voters.contains(&supporter) {
            self.supporters.insert(supporter);
        }
        voters.iter().filter(|voter| self.supporters.contains(voter)).count() > voters.len() / 2
    }

    /// Returns whether this server may vote for a candidate whose log ends at `log`.
    ///
    /// Every committed entry that this server has lost is also in another voter's log. So the candidate must be at
    /// least as up to date as all other voters.
    fn votes_for(&self, voters: &[ServerId], me: ServerId, log: (u64, u64)) -> bool {
        let others = voters.iter().filter(|&&voter| voter != me);
        // Among three or more voters, the vote of a damaged server is needed only if others have lost entries, too.
        let may_vote = voters.len() == 2 || voters.len() > 2 && self.kind == LossKind::Copy;
        may_vote
            && others.map(|voter| self.logs.get(voter)).all(|it| it.is_some_and(|&it| it <= log))
    }
}

impl Cell {
    /// Starts recovery.
    pub(super) fn begin_recovery(&mut self) {
        let unused_session = seed_half(self.settings.seed, 0) ^ u128::from(self.now.as_micros());
        let marker = encode_entry(Command::EndSession(SessionId(unused_session), Ending::Closed));
        self.recovery = Some(LogRecovery {
            marker,
            propose_at: self.now,
            vote_at: self.now + LEADERLESS_FOR,
            alone_at: self.now + ALONE_FOR,
            best: ((0, 0), self.now),
            is_synced: false,
            loss: self.consensus.loss().map(|kind| Loss::begin(kind, self.now)),
        });
    }

    /// Describes the conflict for the operator, if this server's committed entries differ from another server's.
    #[must_use]
    pub fn divergence(&self) -> Option<String> {
        let (leader, (their_term, their_index)) = self.consensus.diverging_leader()?;
        let (term, index) = self.consensus.log_end();
        let name = self.membership.discovered.get(&leader).map(|info| &info.name);
        let name = name.or(self.membership.names.get(&leader)).cloned().unwrap_or_default();
        let name = String::from_utf8_lossy(&name).escape_debug().to_string();
        Some(format!(
            "the log ends with entry {index} of term {term} here, while {name} has entry {their_index} of term {their_term}"
        ))
    }

    /// Returns whether this server has lost acknowledged entries, and waits for other servers to restore them.
    #[must_use]
    pub fn has_loss(&self) -> bool {
        self.consensus.loss().is_some()
    }

    /// Returns whether there is no other voter, as far as this server knows.
    pub fn is_only_voter(&self) -> bool {
        self.consensus.voters() == [self.settings.id]
    }

    /// Returns whether this server is a sole voter that has not been elected since it started.
    ///
    /// Raft must not tick in that state, or it would elect the server too early.
    /// [`propose_marker`](Self::propose_marker) starts the election when that is safe.
    pub(super) fn awaits_leader(&self) -> bool {
        self.recovery.is_some() && !self.leads() && self.is_only_voter()
    }

    /// Shortens the time for which a sole voter waits before it elects itself.
    ///
    /// Call this only if the server has no seeds and has never seen another server.
    pub fn expect_no_peers(&mut self) {
        if let Some(recovery) = &mut self.recovery {
            recovery.alone_at = self.now + ALONE_WITHOUT_SEEDS_FOR;
        }
    }

    /// Lets a restarted server vote without the usual delay.
    ///
    /// Call this only if the previous run synced every write before acknowledging it. The checks for an old copy of the
    /// disk still apply.
    pub fn trust_disk(&mut self) {
        if let Some(recovery) = &mut self.recovery {
            recovery.vote_at = self.now;
            recovery.is_synced = true;
        }
    }

    /// Returns whether a Raft message should be passed to Raft.
    ///
    /// During recovery, this also clears the commit index in heartbeats. The leader derives that index from this
    /// server's earlier acknowledgements, so it may point beyond the end of the log.
    pub(super) fn accepts_message(&mut self, message: &mut Message) -> bool {
        let kind = message.get_msg_type();
        let is_heartbeat = kind == MessageType::MsgHeartbeat;
        let (own, is_current_term) =
            (self.consensus.log_end(), message.term >= self.consensus.term());
        if self.recovery.is_none() && is_heartbeat && own.1 < message.commit {
            self.begin_recovery();
        }
        self.find_loss(message);
        let is_from_leader = is_heartbeat || kind == MessageType::MsgAppend;
        if let Some(recovery) = self.recovery.as_mut().filter(|_| is_from_leader) {
            recovery.alone_at = recovery.alone_at.max(self.now + ALONE_FOR);
        }
        if let Some(accepts) = self.accepts_after_loss(message) {
            return accepts;
        }
        let (now, Some(recovery)) = (self.now, &mut self.recovery) else { return true };
        match kind {
            MessageType::MsgHeartbeat | MessageType::MsgAppend | MessageType::MsgSnapshot => {
                if is_current_term {
                    recovery.vote_at = now + LEADERLESS_FOR;
                }
                if self.consensus.leader().is_none() {
                    recovery.propose_at = now;
                }
                if is_heartbeat {
                    message.commit = 0;
                }
                true
            }
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                recovery.votes_for(now, (message.log_term, message.index), true)
            }
            MessageType::MsgRequestPreVoteResponse | MessageType::MsgTimeoutNow => {
                recovery.votes_for(now, own, false)
            }
            _ => true,
        }
    }

    /// Records a loss if a vote request shows that this server has acknowledged more entries than it now has.
    fn find_loss(&mut self, message: &Message) {
        let (_, last) = self.consensus.log_end();
        let acknowledged = consensus::acknowledged_index(message);
        if acknowledged <= last {
            return;
        }
        // The start of a log is always synced before it is acknowledged, so a server without a log has lost it.
        let is_synced = self.recovery.as_ref().is_some_and(|recovery| recovery.is_synced);
        if is_synced || !self.has_received_log() {
            self.record_loss(&format!(
                "the log ends with entry {last}, but this server has acknowledged entry {acknowledged}: the disk is an old copy"
            ));
        }
    }

    /// Records that acknowledged entries are missing, unless that is known already.
    pub(super) fn record_loss(&mut self, reason: &str) {
        if self.recovery.is_none() {
            self.begin_recovery();
        }
        let is_new = |recovery: &&mut LogRecovery| recovery.loss.is_none();
        let Some(recovery) = self.recovery.as_mut().filter(is_new) else { return };
        recovery.loss = Some(Loss::begin(LossKind::Damage, self.now));
        self.consensus.set_loss(Some(LossKind::Damage));
        self.save(storage::loss(reason), AfterSave::Nothing);
    }

    /// Applies the voting rules for a server with a loss. Returns `None` if those rules do not cover the message.
    fn accepts_after_loss(&mut self, message: &Message) -> Option<bool> {
        let loss = self.recovery.as_mut()?.loss.as_mut()?;
        let log = match message.get_msg_type() {
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                let log = (message.log_term, message.index);
                // Two damaged servers may both lack the same entry, so neither can vouch for the other.
                if loss.kind == LossKind::Copy || !consensus::is_from_damaged_candidate(message) {
                    loss.logs.insert(ServerId(message.from), log);
                }
                Some(log)
            }
            MessageType::MsgRequestPreVoteResponse | MessageType::MsgTimeoutNow => {
                Some(self.consensus.log_end())
            }
            _ => None,
        };
        if self.now < loss.listen_at {
            return Some(false);
        }
        let voters = consensus::electorate(message).unwrap_or_else(|| self.consensus.voters());
        let me = self.settings.id;
        // Always accept a rejection. It carries the current term, which this server may have forgotten.
        if message.get_msg_type() == MessageType::MsgRequestPreVoteResponse
            && (message.reject || loss.add_supporter(ServerId(message.from), &voters, me))
        {
            return Some(true);
        }
        log.map(|log| loss.votes_for(&voters, me, log))
    }

    /// Sends the marker to the leader at intervals until recovery ends. Without a leader, this may start an election.
    pub(super) fn propose_marker(&mut self) {
        let due = self.recovery.as_mut().filter(|recovery| recovery.propose_at <= self.now);
        let Some(recovery) = due else { return };
        recovery.propose_at = self.now + PROPOSE_AGAIN;
        let marker = vec![recovery.marker.clone()];
        let (has_loss, vote_at) = (recovery.loss.is_some(), recovery.vote_at);
        // A sole voter has no election timeout, so Raft would never forget a removed leader. Ignore a silent leader.
        match self.consensus.leader().filter(|_| self.hears_leader() || !self.is_only_voter()) {
            // A rejected marker is proposed again.
            Some(me) if me == self.settings.id => _ = self.consensus.propose(marker),
            Some(leader) => self.send_to_cell(leader, MessageBody::Propose(marker)),
            None if self.is_only_voter() => self.lead_alone_if_safe(),
            // The vote requests tell the other voters where this server's log ends.
            None if has_loss || self.now < vote_at => self.consensus.campaign(),
            None => {}
        }
    }

    /// Lets a sole voter elect itself, once it has waited long enough and all live servers have passed the fork check.
    fn lead_alone_if_safe(&mut self) {
        let has_waited =
            |recovery: &LogRecovery| recovery.loss.is_none() && recovery.alone_at <= self.now;
        if self.recovery.as_ref().is_some_and(has_waited)
            && self.has_applied_all()
            && self.leader_commit <= self.consensus.log_end().1
            && self.uncleared_servers().is_empty()
        {
            let skipped_terms = seed_half(self.settings.seed, 0) % OWN_TERMS;
            self.consensus.campaign_alone(skipped_terms as u64);
        }
    }

    /// Ends recovery if a committed entry is the marker.
    pub(super) fn on_marker(&mut self, data: &Bytes) {
        let recovery = self.recovery.take_if(|recovery| recovery.marker == *data);
        if recovery.is_some_and(|recovery| recovery.loss.is_some()) {
            self.save(storage::loss(""), AfterSave::ClearLoss);
        }
    }

    /// Clears the loss. Call this only after the disk has recorded that the log is complete, because a restart before
    /// then would report the loss again.
    pub(super) fn clear_loss(&mut self) {
        if self.recovery.is_none() {
            self.consensus.set_loss(None);
        }
    }
}
