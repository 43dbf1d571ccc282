//! Log recovery: a restarted server may lack entries that it has acknowledged. The disk may have lost the last second,
//! or the folder may be an old copy: a log does not show that its end is missing. With such a log, the server could
//! help to elect a leader that lacks committed entries.
//!
//! So a restarted server has the leader append a marker, an entry of its own. The marker follows everything that the
//! server has ever acknowledged: a server that has received the marker has a complete log, and votes as before.
//!
//! An old copy has forgotten votes as well. That is harmless if it starts more than a second after the votes were
//! given: by then, a deposed leader has stepped down.
//!
//! Without a leader, a majority of servers was down at the same time, and perhaps none has a complete log. Then a
//! recovering server votes for the best log among the candidates, unless it knows of a loss:
//!
//! - The disk reports that acknowledged entries are missing, or that it is a copy.
//! - A candidate knows from the log that this server has acknowledged more entries than it has.
//!
//! Missing entries do not come back with time. The server votes once a leader has restored its log. Without a leader,
//! a damaged server leaves the election to the others: if they are no quorum, then a quorum is damaged, and may have
//! been the only holder of committed entries. A copy, and a damaged server in a cell of two, first learns the end of
//! every other voter's log, and then votes for the best. The best log may be that of the server with the loss. So that
//! server does become a candidate if a quorum of others would vote for it: then it has every committed entry.
//!
//! "Other voters" are those that the candidate names, because the lost entries may have changed the voters.
//!
//! The only known voter elects itself. But it may have forgotten that others have become voters. So it first waits for a
//! message of their leader, and [asks the servers that it sees](super::forks). A server that has lost entries never
//! becomes leader by itself.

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

/// Time without a leader after which a recovering server votes, and for which the logs of candidates are remembered. In
/// this time, every server without a leader becomes a candidate once.
const LEADERLESS_FOR: Duration = Duration::from_millis(1_500);
/// Time without a leader after which an only voter elects itself. Longer, as no other server would prevent the
/// election.
const ALONE_FOR: Duration = Duration::from_secs(3);
/// The same time for a server that has no seeds and has never seen another server. It covers a few heartbeats of a leader
/// that knows this server's address.
const ALONE_WITHOUT_SEEDS_FOR: Duration = Duration::from_millis(600);
/// Upper limit of the random number that an only voter adds to its term at each start.
const OWN_TERMS: u128 = 1 << 20;
/// Interval between proposals of the marker, as messages may be lost.
const PROPOSE_AGAIN: Duration = Duration::from_millis(250);

/// State of a server whose log may lack acknowledged entries.
#[derive(Debug)]
pub(super) struct LogRecovery {
    /// Command that ends a session that never existed: changes nothing, and is readable for all versions.
    marker: Bytes,
    propose_at: Instant,
    vote_at: Instant,
    /// Time from which this server may elect itself if it is the only voter.
    alone_at: Instant,
    /// Term and index at the end of the best log among other candidates, and the time until which the pair counts.
    best: ((u64, u64), Instant),
    /// Set if everything acknowledged was synced to the disk. Then a shorter log is not explained by a lost last
    /// second.
    is_synced: bool,
    /// Set if acknowledged entries are missing.
    loss: Option<Loss>,
}

/// State of a server that has lost a part of its log.
#[derive(Debug)]
struct Loss {
    kind: LossKind,
    /// Earliest time of a vote, as the lost part may contain a vote. By then, a deposed leader has stepped down.
    listen_at: Instant,
    /// Term and index at the end of the logs of other candidates, which have everything that they acknowledged.
    logs: BTreeMap<ServerId, (u64, u64)>,
    /// Servers that have granted this server a pre-vote, so that their logs are no better than its own.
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

    /// Returns whether a candidate's log contains all committed entries of the lost part: each of them is also in the
    /// log of another voter.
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

    /// Describes the ends of both logs if this server has committed other entries than another server.
    #[must_use]
    pub fn divergence(&self) -> Option<String> {
        let (leader, (their_term, their_index)) = self.consensus.diverging_leader()?;
        let (term, index) = self.consensus.log_end();
        let name = self.roster.discovered.get(&leader).map(|info| &info.name);
        let name = name.or(self.roster.names.get(&leader)).cloned().unwrap_or_default();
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

    /// Returns whether this server is an only voter that has not been elected since its start. Raft's election timeout
    /// must not run then, because [`propose_marker`](Self::propose_marker) decides when the server elects itself.
    pub(super) fn awaits_leader(&self) -> bool {
        self.recovery.is_some() && !self.leads() && self.is_only_voter()
    }

    /// Shortens the time for which an only voter waits for other servers. Call it only if the server has no seeds and has
    /// never seen another server.
    pub fn expect_no_peers(&mut self) {
        if let Some(recovery) = &mut self.recovery {
            recovery.alone_at = self.now + ALONE_WITHOUT_SEEDS_FOR;
        }
    }

    /// Lets the server vote at once: the caller guarantees that everything acknowledged was synced to the disk, unless
    /// the disk is an old copy.
    pub fn trust_disk(&mut self) {
        if let Some(recovery) = &mut self.recovery {
            recovery.vote_at = self.now;
            recovery.is_synced = true;
        }
    }

    /// Returns whether to process a message. During recovery, the commit index of heartbeats is removed: the leader
    /// relies on acknowledged entries, which this server may no longer have.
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

    /// Records a loss if a candidate knows that this server has acknowledged more entries than it has: then the disk is
    /// an old copy.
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

    /// Returns whether a server with a loss processes a message. `None` leaves the decision to the caller.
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
        // A rejection has the current term, which this server may have lost.
        if message.get_msg_type() == MessageType::MsgRequestPreVoteResponse
            && (message.reject || loss.add_supporter(ServerId(message.from), &voters, me))
        {
            return Some(true);
        }
        log.map(|log| loss.votes_for(&voters, me, log))
    }

    /// Has the leader append the marker, again and again until it is received.
    pub(super) fn propose_marker(&mut self) {
        let due = self.recovery.as_mut().filter(|recovery| recovery.propose_at <= self.now);
        let Some(recovery) = due else { return };
        recovery.propose_at = self.now + PROPOSE_AGAIN;
        let marker = vec![recovery.marker.clone()];
        let (has_loss, vote_at) = (recovery.loss.is_some(), recovery.vote_at);
        // An only voter runs no election timeout, and so would never forget a leader that has been removed meanwhile.
        match self.consensus.leader().filter(|_| self.hears_leader() || !self.is_only_voter()) {
            // A rejected marker is proposed again.
            Some(me) if me == self.settings.id => _ = self.consensus.propose(marker),
            Some(leader) => self.send_to_cell(leader, MessageBody::Propose(marker)),
            None if self.is_only_voter() => self.lead_alone_if_safe(),
            // The campaign shows the end of this server's log to the other voters.
            None if has_loss || self.now < vote_at => self.consensus.campaign(),
            None => {}
        }
    }

    /// Elects an only voter. It would win at once, so it waits until no other server can be expected to object.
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

    /// Stops reporting a loss once the disk has the end of recovery. Until then, a restart would find the loss again.
    pub(super) fn clear_loss(&mut self) {
        if self.recovery.is_none() {
            self.consensus.set_loss(None);
        }
    }
}
