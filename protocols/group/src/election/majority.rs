//! Election by majority vote, as in Raft and Redis Cluster.
//!
//! Each member has one vote per epoch (Raft's term), and persists that vote. This module adapts [`votes`](crate::votes)
//! to the interface of the election algorithms.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader};
use rumormill::{Instant, NodeName};

use super::contest::{ElectionProtocol, GroupView};
use super::recovery::Recovery;
use crate::machine::Peer;
use crate::votes::{Ballot, Position, VoteMessage, Votes};

/// A voter identified by its name alone, because a vote also holds after a restart.
#[derive(Debug)]
pub(super) struct Majority {
    pub(super) votes: Votes<NodeName>,
    /// The ballot that the application has stored, or `None` if that ballot may be outdated.
    saved: Option<Ballot<NodeName>>,
    /// Set while the voter abstains, because its stored ballot may be outdated.
    recovery: Option<Recovery>,
}

impl Majority {
    pub(super) fn new(now: Instant, own: &Peer, ballot: Ballot<NodeName>, seed: [u8; 32]) -> Self {
        let saved = Some(ballot.clone());
        Self { votes: Votes::new(now, own.name.clone(), ballot, seed), saved, recovery: None }
    }
}

impl ElectionProtocol for Majority {
    fn begin_recovery(&mut self, now: Instant) {
        self.votes.abstain();
        (self.saved, self.recovery) = (None, Some(Recovery::new(now)));
    }

    fn lacks_answer(&self, voter: &NodeName) -> bool {
        self.recovery.as_ref().is_some_and(|recovery| !recovery.has_answered(voter))
    }

    fn on_view(&mut self, _: Instant, view: &GroupView, _: &[Peer]) {
        let voters = view.live.iter().map(|peer| peer.name.clone()).collect();
        self.votes.set_voters(voters, view.quorum());
    }

    fn on_message(
        &mut self,
        now: Instant,
        _: &GroupView,
        from: &Peer,
        body: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        let word = VoteMessage::read(body)?;
        body.end("word")?;
        // Acknowledging a heartbeat could renew the lease of a leader whose successor the forgotten vote has elected.
        if self.recovery.is_some() && matches!(word, VoteMessage::Beat { .. }) {
            return Ok(());
        }
        self.votes.on_word(now, &from.name, word);
        if let (Some(recovery), VoteMessage::Newer { epoch }) = (&mut self.recovery, word)
            && epoch <= self.votes.ballot().epoch
        {
            recovery.on_answer(&from.name);
        }
        Ok(())
    }

    fn on_tick(&mut self, now: Instant, view: &GroupView) {
        if self.recovery.take_if(|recovery| recovery.is_complete(view)).is_some() {
            self.votes.end_abstention(now);
        }
        if let Some(recovery) = &mut self.recovery {
            recovery.on_tick(now, view);
        }
        self.votes.on_tick(now);
    }

    fn wake_at(&self, now: Instant) -> Option<Instant> {
        Some(self.recovery.as_ref().map_or_else(|| self.votes.wake_at(now), |it| it.ask_at))
    }

    fn leader(&self, now: Instant, view: &GroupView) -> Option<(Peer, Option<u64>)> {
        let (leader, epoch) = self.votes.leader(now)?;
        view.live_peer(leader).map(|leader| (leader.clone(), Some(epoch)))
    }

    #[cfg(feature = "tracing")]
    fn epoch(&self) -> Option<u64> {
        Some(self.votes.ballot().epoch)
    }

    fn next_message(&mut self, view: &GroupView) -> Option<(Peer, Vec<u8>)> {
        loop {
            let question = self.recovery.as_mut().and_then(Recovery::next_question);
            let (to, word) = question.or_else(|| self.votes.next_word())?;
            if let Some(to) = view.live_peer(&to) {
                let mut out = Vec::new();
                word.put(&mut out);
                return Some((to.clone(), out));
            }
        }
    }

    fn unsaved(&mut self) -> Option<Bytes> {
        let ballot = self.votes.ballot();
        // A ballot that was stored during the recovery would be trusted after the next restart.
        if self.recovery.is_some() || self.saved.as_ref() == Some(ballot) {
            return None;
        }
        self.saved = Some(ballot.clone());
        Some(ballot.to_bytes())
    }

    fn retire(&mut self, now: Instant) {
        self.votes.retire(now);
    }

    fn set_position(&mut self, position: Position) {
        self.votes.set_position(position);
    }

    fn set_unix_time(&mut self, now: Instant, unix_time: Duration) {
        self.votes.set_unix_time(now, unix_time);
    }
}
