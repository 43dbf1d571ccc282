//! Election by majority vote, as in Raft and Redis Cluster.
//!
//! Each member has one vote per epoch (Raft's term), and persists that vote. This module adapts [`votes`](crate::votes)
//! to the interface of the election algorithms.

use alloc::vec::Vec;

use bytes::Bytes;
use rumormill::{Instant, NodeName};

use super::contest::{ElectionProtocol, GroupView};
use crate::codec::{Malformed, Reader};
use crate::machine::Peer;
use crate::votes::{Ballot, Position, VoteMessage, Votes};

/// A voter identified by its name alone, because a vote also holds after a restart.
#[derive(Debug)]
pub(super) struct Majority {
    pub(super) votes: Votes<NodeName>,
    saved: Ballot<NodeName>,
}

impl Majority {
    pub(super) fn new(now: Instant, own: &Peer, ballot: Ballot<NodeName>, seed: [u8; 32]) -> Self {
        let saved = ballot.clone();
        Self { votes: Votes::new(now, own.name.clone(), ballot, seed), saved }
    }
}

impl ElectionProtocol for Majority {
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
        self.votes.on_word(now, &from.name, word);
        Ok(())
    }

    fn on_tick(&mut self, now: Instant, _: &GroupView) {
        self.votes.on_tick(now);
    }

    fn wake_at(&self, now: Instant) -> Option<Instant> {
        Some(self.votes.wake_at(now))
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
            let (to, word) = self.votes.next_word()?;
            if let Some(to) = view.live_peer(&to) {
                let mut out = Vec::new();
                word.put(&mut out);
                return Some((to.clone(), out));
            }
        }
    }

    fn unsaved(&mut self) -> Option<Bytes> {
        let ballot = self.votes.ballot();
        if *ballot == self.saved {
            return None;
        }
        self.saved = ballot.clone();
        Some(self.saved.to_bytes())
    }

    fn set_position(&mut self, position: Position) {
        self.votes.set_position(position);
    }
}
