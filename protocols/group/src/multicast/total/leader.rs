//! The leader's side of log replication: it tracks each follower's progress and decides when to send entries.
//!
//! This follows Raft. The voters are the members that hold a *seat*. The leader also replicates to members without a
//! seat, and gives them the seats of lost voters.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use rumormill::Instant;

use super::log::{LOG_MAX, Log, PARCELS_MAX};
use super::message::{Append, AppendResponse, OrderMessage};
use super::seats::{self, Quorum};
use crate::machine::Peer;
use crate::votes::BEAT_EVERY;

/// Minimum interval between two messages with new entries, so that entries are batched.
const PACE: Duration = Duration::from_millis(1);
/// Time after which unacknowledged entries are retransmitted.
const RETRY: Duration = Duration::from_millis(50);
/// Time for which a lost voter keeps its seat. After that, another member may get the seat.
const SEAT_TIMEOUT: Duration = Duration::from_secs(3);
/// Time without an answer after which a change of the seats no longer relies on a follower. Gossip may need much longer
/// to declare the follower dead than a leaving member can wait.
const SILENT_AFTER: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Follower {
    /// `agreed`, `received` and `taken` are copied from the follower's last [`AppendResponse`].
    agreed: u64,
    received: u64,
    taken: u64,
    /// Last entry sent to the follower.
    sent: u64,
    /// Time of the next message to the follower.
    due: Instant,
    /// Time of the last answer, or the time at which the member became our follower.
    answered_at: Instant,
}

/// State of the leader.
#[derive(Debug)]
pub(super) struct Leader {
    pub(super) epoch: u64,
    followers: BTreeMap<Peer, Follower>,
    /// Time at which new entries were last sent to all followers. The next two fields hold the indexes at that time.
    sent_at: Instant,
    sent_index: u64,
    sent_commit: u64,
    /// Time at which we noticed that a voter was lost, and the commit index at that time. The voter's successor must
    /// have caught up to that index.
    vacant_since: Option<(Instant, u64)>,
}

impl Leader {
    pub(super) const fn new(now: Instant, epoch: u64) -> Self {
        let followers = BTreeMap::new();
        Self { epoch, followers, sent_at: now, sent_index: 0, sent_commit: 0, vacant_since: None }
    }

    /// Sets the followers. `peers` should hold all live members, and also lost voters, since those may come back.
    pub(super) fn set_followers(&mut self, now: Instant, log: &Log, peers: &BTreeSet<Peer>) {
        self.followers.retain(|peer, _| peers.contains(peer));
        let received = log.committed();
        for peer in peers {
            let new = Follower {
                agreed: 0,
                received,
                taken: 0,
                sent: received,
                due: now,
                answered_at: now,
            };
            self.followers.entry(peer.clone()).or_insert(new);
        }
    }

    pub(super) fn on_answer(
        &mut self,
        now: Instant,
        log: &Log,
        from: &Peer,
        answer: &AppendResponse,
    ) {
        let Some(follower) = self.followers.get_mut(from) else { return };
        if answer.epoch != self.epoch || answer.received > log.last() {
            return;
        }
        follower.agreed = answer.agreed.min(answer.received);
        follower.received = answer.received;
        follower.taken = answer.taken;
        follower.answered_at = now;
        let wants_more = follower.received >= follower.sent && follower.sent < self.sent_index;
        if follower.received + 1 < log.first() {
            // We have compacted the entries that the follower needs, so it must load a snapshot first.
            follower.due = now + BEAT_EVERY;
        } else if answer.is_gap || wants_more {
            follower.due = now;
        } else if (follower.agreed, answer.committed) == (log.last(), log.committed()) {
            follower.due = now + BEAT_EVERY;
        }
    }

    /// Returns the index of the last entry that a quorum has accepted.
    pub(super) fn agreed(&self, log: &Log, own: &Peer, quorum: &Quorum) -> u64 {
        let (quorum, needed) = quorum;
        let agreed_by = |peer| match self.followers.get(peer) {
            _ if peer == own => log.last(),
            follower => follower.map_or(0, |follower| follower.agreed),
        };
        let mut agreed: Vec<u64> = quorum.iter().map(agreed_by).collect();
        agreed.sort_unstable_by(|a, b| b.cmp(a));
        needed.checked_sub(1).and_then(|last| agreed.get(last)).copied().unwrap_or(0)
    }

    /// Returns the index up to which the log may be compacted, because all followers have delivered those entries or
    /// the log is too long.
    pub(super) fn compactable_index(&self, log: &Log) -> u64 {
        let taken = self.followers.values().map(|follower| follower.taken).min();
        taken.unwrap_or(u64::MAX).max((log.last() + 1).saturating_sub(LOG_MAX as u64))
    }

    /// Returns the seats after replacing a lost voter, if needed and possible.
    pub(super) fn replace_lost_voter(
        &mut self,
        now: Instant,
        log: &Log,
        live: &BTreeSet<Peer>,
    ) -> Option<BTreeSet<Peer>> {
        let seats = log.seats()?;
        if seats.is_subset(live) {
            self.vacant_since = None;
            return None;
        }
        let (since, needed) = *self.vacant_since.get_or_insert((now, log.committed()));
        let taken = |peer: &Peer| self.followers.get(peer).map(|follower| follower.taken);
        seats::replace_voter(seats, live, |lost, successor| {
            let is_given_up = lost.name == successor.name || now >= since + SEAT_TIMEOUT;
            is_given_up && taken(successor) >= Some(needed)
        })
    }

    pub(super) fn is_silent(&self, now: Instant, peer: &Peer) -> bool {
        self.followers.get(peer).is_none_or(|follower| now >= follower.answered_at + SILENT_AFTER)
    }

    /// Returns whether a follower has delivered everything up to the last view, and needs no snapshot for the rest.
    pub(super) fn has_delivered_view(&self, log: &Log, peer: &Peer) -> bool {
        self.followers.get(peer).zip(log.last_view()).is_some_and(|(follower, (_, view))| {
            follower.taken.min(follower.agreed) >= view && follower.received + 1 >= log.first()
        })
    }

    /// Returns whether a follower knows the current seats and has the whole log, so that it would win an election.
    pub(super) fn can_succeed(&self, log: &Log, peer: &Peer) -> bool {
        self.has_delivered_view(log, peer)
            && self.followers.get(peer).is_some_and(|follower| follower.agreed == log.last())
    }

    // ── Sending ─────────────────────────────────────────────────────────────────────────────────

    /// Time from which on new entries may be sent.
    pub(super) fn free_at(&self) -> Instant {
        self.sent_at + PACE
    }

    fn has_news(&self, log: &Log) -> bool {
        (self.sent_index, self.sent_commit) != (log.last(), log.committed())
    }

    pub(super) fn wake_at(&self, log: &Log, live: &BTreeSet<Peer>) -> Option<Instant> {
        let pace = self.has_news(log).then(|| self.free_at());
        let live = self.followers.iter().filter(|(peer, _)| live.contains(*peer));
        live.map(|(_, follower)| follower.due).chain(pace).min()
    }

    /// Sends new entries to all followers, and retransmits unacknowledged entries.
    pub(super) fn replicate(
        &mut self,
        now: Instant,
        log: &Log,
        live: &BTreeSet<Peer>,
        has_lease: bool,
        out: &mut VecDeque<(Peer, Bytes)>,
    ) {
        let to_all = self.has_news(log) && now >= self.free_at();
        if to_all {
            (self.sent_at, self.sent_index, self.sent_commit) = (now, log.last(), log.committed());
        }
        // Most followers get the same message, so encode it once.
        let mut last: Option<(Append, Bytes)> = None;
        for (peer, follower) in self.followers.iter_mut().filter(|(peer, _)| live.contains(*peer)) {
            let is_due = now >= follower.due;
            if is_due {
                follower.sent = follower.received;
            } else if !to_all {
                continue;
            }
            let first = follower.sent + 1;
            let is_same = |append: &Append| append.first == first && append.wants_answer >= is_due;
            let (append, bytes) = match last.take().filter(|(append, _)| is_same(append)) {
                Some(same) => same,
                None => {
                    let mut append = append(self.epoch, log, has_lease, first);
                    append.wants_answer |= is_due;
                    let bytes = OrderMessage::Append(append.clone()).bytes();
                    (append, bytes)
                }
            };
            follower.sent += append.entries.len() as u64;
            follower.due = now + RETRY;
            out.push_back((peer.clone(), bytes.clone()));
            last = Some((append, bytes));
        }
    }
}

/// Builds a message with the entries from the index `first`, up to about the size of a datagram.
fn append(epoch: u64, log: &Log, has_lease: bool, first: u64) -> Append {
    let mut entries = Vec::new();
    let mut len = 0;
    while let Some(entry) = log.get(first + entries.len() as u64) {
        len += entry.parcels().len().max(1);
        if len > PARCELS_MAX && !entries.is_empty() {
            break;
        }
        entries.push(entry.clone());
    }
    let (group, oldest, committed) = (log.group(), log.first(), log.committed());
    let wants_answer = !entries.is_empty();
    Append { epoch, group, has_lease, wants_answer, oldest, committed, first, entries }
}

#[cfg(test)]
mod tests {
    use rumormill::{BootEpoch, NodeName};

    use super::*;
    use crate::multicast::total::log::{Entry, EntryKind};

    #[test]
    fn entries_are_kept_for_who_is_away_but_not_without_limit() {
        let now = Instant::from_micros(0);
        let away = Peer { name: NodeName::new(b"away").unwrap(), epoch: BootEpoch(1) };
        let mut log = Log::default();
        let mut leader = Leader::new(now, 1);
        leader.set_followers(now, &log, &BTreeSet::from([away]));
        for _ in 0..LOG_MAX {
            assert_eq!(leader.compactable_index(&log), 0);
            log.push(Entry { epoch: 1, kind: EntryKind::Noop });
        }
        assert!(log.is_full());
        assert_eq!(leader.compactable_index(&log), 1);
    }
}
