//! The bully election algorithm (Garcia-Molina 1982).
//!
//! A member that has no leader sends an election message to all members with higher names. If one of them answers, that
//! member takes over the election. If none answers, the sender announces itself as the leader.
//!
//! The algorithm assumes that messages arrive within a timeout. If they do not, two members may lead for a while.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use rumormill::Instant;
use rumormill::codec::{Malformed, Reader};

use super::contest::{ElectionProtocol, GroupView};
use crate::machine::Peer;

/// Timeout for an answer from a higher member.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(400);
/// Time for which a member that got an answer waits for the leader's announcement.
const COORDINATOR_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Time after which a member starts a new election if its leader is not the highest member. Lost messages may have
/// caused that result.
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
    /// A leader is known. If the leader is not the highest member, `ask_at` is the time of the next election.
    Idle { ask_at: Option<Instant> },
    /// This member has asked the higher members, and becomes the leader if none answers in time.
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
    /// Creates a member that starts an election on its first tick.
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
        // Higher members get the announcement too. If one of them is alive after all, it starts a new election.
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
