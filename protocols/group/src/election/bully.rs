//! The bully algorithm (Garcia-Molina 1982): a member that misses the leader asks all members with higher names for an
//! answer. Without any answer, the member leads and announces that.
//!
//! The algorithm assumes that messages arrive in time. Otherwise a lower member may lead for a while beside the
//! highest.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use rumormill::Instant;

use super::contest::{ElectionProtocol, GroupView};
use crate::codec::{Malformed, Reader};
use crate::machine::Peer;

/// Timeout for an answer from a higher member.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(400);
/// Time for which a member that got an answer waits for the leader's announcement.
const COORDINATOR_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Time for which a member accepts a leader other than the highest member, before asking again: messages may have been
/// lost.
const RECHECK_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BullyMessage {
    /// Starts an election: asks a higher member whether it is alive.
    Election,
    /// The higher member is alive, and takes over the election.
    Answer,
    /// Announces the sender as leader.
    Coordinator,
}

impl BullyMessage {
    const ALL: [Self; 3] = [Self::Election, Self::Answer, Self::Coordinator];
}

#[derive(Clone, Copy, Debug)]
enum BullyPhase {
    /// A leader is known. `ask_at` is set if that is not the highest member.
    Idle { ask_at: Option<Instant> },
    /// This member has asked the higher members, and leads without an answer.
    AwaitingAnswer { until: Instant },
    /// A higher member has answered, and will announce the leader.
    AwaitingCoordinator { until: Instant },
}

#[derive(Debug)]
pub(super) struct Bully {
    leader: Option<Peer>,
    phase: BullyPhase,
    outbox: VecDeque<(Peer, BullyMessage)>,
}

impl Bully {
    /// A member that looks for a leader at once.
    pub(super) const fn new(now: Instant) -> Self {
        let phase = BullyPhase::AwaitingCoordinator { until: now };
        Self { leader: None, phase, outbox: VecDeque::new() }
    }

    fn start_election(&mut self, now: Instant, view: &GroupView) {
        let higher = view.live.iter().filter(|&peer| *peer > view.own);
        let before = self.outbox.len();
        self.outbox.extend(higher.map(|peer| (peer.clone(), BullyMessage::Election)));
        if self.outbox.len() > before {
            self.phase = BullyPhase::AwaitingAnswer { until: now + ANSWER_TIMEOUT };
        } else {
            self.win(now, view);
        }
    }

    fn follow(&mut self, now: Instant, view: &GroupView, leader: &Peer) {
        let ask_at = (leader != view.highest()).then(|| now + RECHECK_AFTER);
        (self.leader, self.phase) = (Some(leader.clone()), BullyPhase::Idle { ask_at });
    }

    fn win(&mut self, now: Instant, view: &GroupView) {
        self.follow(now, view, &view.own);
        // Higher members get the announcement, too: if alive after all, they object.
        self.outbox.extend(view.others().map(|peer| (peer.clone(), BullyMessage::Coordinator)));
    }
}

impl ElectionProtocol for Bully {
    fn on_view(&mut self, now: Instant, view: &GroupView, joined: &[Peer]) {
        if self.leader.as_ref() != Some(view.highest()) {
            self.start_election(now, view);
        } else if self.leader.as_ref() == Some(&view.own) {
            self.outbox.extend(joined.iter().map(|peer| (peer.clone(), BullyMessage::Coordinator)));
        }
    }

    fn on_message(
        &mut self,
        now: Instant,
        view: &GroupView,
        from: &Peer,
        body: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        let kind = usize::from(body.u8("word")?);
        let message = *BullyMessage::ALL.get(kind).ok_or(Malformed("word"))?;
        body.end("word")?;
        match message {
            BullyMessage::Election => {
                self.outbox.push_back((from.clone(), BullyMessage::Answer));
                if matches!(self.phase, BullyPhase::Idle { .. }) {
                    self.start_election(now, view);
                }
            }
            BullyMessage::Answer => {
                if matches!(self.phase, BullyPhase::AwaitingAnswer { .. }) {
                    self.phase =
                        BullyPhase::AwaitingCoordinator { until: now + COORDINATOR_TIMEOUT };
                }
            }
            BullyMessage::Coordinator if *from < view.own => self.start_election(now, view),
            BullyMessage::Coordinator => self.follow(now, view, from),
        }
        Ok(())
    }

    fn on_tick(&mut self, now: Instant, view: &GroupView) {
        match self.phase {
            BullyPhase::AwaitingAnswer { until } if now >= until => self.win(now, view),
            BullyPhase::AwaitingCoordinator { until: at }
            | BullyPhase::Idle { ask_at: Some(at) }
                if now >= at =>
            {
                self.start_election(now, view);
            }
            _ => {}
        }
    }

    fn wake_at(&self, _: Instant) -> Option<Instant> {
        match self.phase {
            BullyPhase::Idle { ask_at } => ask_at,
            BullyPhase::AwaitingAnswer { until } | BullyPhase::AwaitingCoordinator { until } => {
                Some(until)
            }
        }
    }

    fn leader(&self, _: Instant, view: &GroupView) -> Option<(Peer, Option<u64>)> {
        let leader = self.leader.clone().filter(|leader| view.live.contains(leader))?;
        Some((leader, None))
    }

    fn next_message(&mut self, _: &GroupView) -> Option<(Peer, Vec<u8>)> {
        let (to, message) = self.outbox.pop_front()?;
        Some((to, Vec::from([message as u8])))
    }
}
