//! The ring election algorithm (Chang and Roberts 1979).
//!
//! The members form a ring, sorted by name. A candidate sends its name to the next member, and each member forwards
//! only names that are higher than its own. The member that receives its own name back is the leader.
//!
//! The algorithm assumes that all members see the same ring during an election. If an election has no result in time,
//! the member starts another. A message cannot circle forever, because members forward only the names of live members,
//! and a name stops at its owner.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::Bound;
use core::time::Duration;

use rumormill::Instant;
use rumormill::codec::{Malformed, Reader, Write as _};

use super::contest::{ElectionProtocol, GroupView};
use crate::machine::Peer;

/// Base timeout of an election. `TIME_PER_MEMBER` is added for each member of the ring.
const ROUND_TIMEOUT: Duration = Duration::from_millis(500);
const TIME_PER_MEMBER: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RingMessage {
    /// The named member is a candidate.
    Candidate,
    /// The named member is elected.
    Elected,
}

#[derive(Debug)]
pub(super) struct Ring {
    leader: Option<Peer>,
    /// Time until which this member waits for an outcome, after sending its own name or a higher name.
    until: Option<Instant>,
    outbox: VecDeque<(Peer, RingMessage, Peer)>,
}

impl Ring {
    /// Creates a member that starts an election on its first tick.
    pub(super) const fn new(now: Instant) -> Self {
        Self { leader: None, until: Some(now), outbox: VecDeque::new() }
    }

    fn start_election(&mut self, now: Instant, view: &GroupView) {
        if view.others().next().is_none() {
            (self.leader, self.until) = (Some(view.own.clone()), None);
            return;
        }
        self.restart_timeout(now, view);
        self.forward(view, RingMessage::Candidate, &view.own);
    }

    fn restart_timeout(&mut self, now: Instant, view: &GroupView) {
        let members = u32::try_from(view.live.len()).unwrap_or(u32::MAX);
        self.until = Some(now + ROUND_TIMEOUT + TIME_PER_MEMBER * members);
    }

    /// Sends a name to the next member.
    fn forward(&mut self, view: &GroupView, kind: RingMessage, named: &Peer) {
        let successor = view.live.range((Bound::Excluded(&view.own), Bound::Unbounded)).next();
        if let Some(next) = successor.or_else(|| view.live.first()) {
            self.outbox.push_back((next.clone(), kind, named.clone()));
        }
    }
}

impl ElectionProtocol for Ring {
    fn on_view(&mut self, now: Instant, view: &GroupView, joined: &[Peer]) {
        let is_new_to_some = self.leader.as_ref() == Some(&view.own) && !joined.is_empty();
        if self.leader.as_ref() != Some(view.highest()) || is_new_to_some {
            self.start_election(now, view);
        }
    }

    fn on_message(
        &mut self,
        now: Instant,
        view: &GroupView,
        _: &Peer,
        body: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        let kind = if body.bool("kind")? { RingMessage::Elected } else { RingMessage::Candidate };
        let named = Peer::read(body)?;
        body.end("name")?;
        if !view.live.contains(&named) {
            return Ok(());
        }
        match (kind, named.cmp(&view.own)) {
            (RingMessage::Candidate, Ordering::Less) if self.until.is_none() => {
                self.start_election(now, view);
            }
            (RingMessage::Candidate, Ordering::Less) | (RingMessage::Elected, Ordering::Equal) => {}
            (RingMessage::Candidate, Ordering::Equal) => {
                (self.leader, self.until) = (Some(named), None);
                self.forward(view, RingMessage::Elected, &view.own);
            }
            (RingMessage::Candidate, Ordering::Greater) => {
                self.restart_timeout(now, view);
                self.forward(view, kind, &named);
            }
            // The leader does not know of this member yet.
            (RingMessage::Elected, Ordering::Less) => self.start_election(now, view),
            (RingMessage::Elected, Ordering::Greater) => {
                self.forward(view, kind, &named);
                (self.leader, self.until) = (Some(named), None);
            }
        }
        Ok(())
    }

    fn on_tick(&mut self, now: Instant, view: &GroupView) {
        if self.until.is_some_and(|until| now >= until) {
            self.start_election(now, view);
        }
    }

    fn wake_at(&self, _: Instant) -> Option<Instant> {
        self.until
    }

    fn leader(&self, _: Instant, view: &GroupView) -> Option<(Peer, Option<u64>)> {
        let leader = self.leader.clone().filter(|leader| view.live.contains(leader))?;
        Some((leader, None))
    }

    fn next_message(&mut self, _: &GroupView) -> Option<(Peer, Vec<u8>)> {
        let (to, kind, named) = self.outbox.pop_front()?;
        let mut out = Vec::new();
        out.put_bool(kind == RingMessage::Elected);
        named.put(&mut out);
        Some((to, out))
    }
}
