//! ZooKeeper's fast leader election, which elects the member with the latest change.
//!
//! Each member announces its *choice* of leader, starting with itself. When a member receives a choice with more
//! progress, it adopts that choice. Once a majority has made the same choice, the chosen member requests votes for a
//! new epoch, as a Zab leader does before it leads.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader, Write as _};
use rumormill::{Instant, NAME_LEN_MAX, NodeName};

use super::contest::{ElectionProtocol, GroupView};
use super::majority::Majority;
use crate::machine::Peer;
use crate::votes::{AHEAD_MAX, EPOCH_MAX, NEVER, Position};

/// Interval at which a choice is retransmitted, as messages may be lost.
const NOTIFY_INTERVAL: Duration = Duration::from_millis(200);
/// Time to wait for a better choice after a majority has agreed.
const FINALIZE_WAIT: Duration = Duration::from_millis(100);
/// Time without a leader after which a new round starts: the chosen member may have died.
const ROUND_TIMEOUT: Duration = Duration::from_millis(1_000);

/// A proposed leader. Choices are ordered by the position of the member's latest change, and then by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Choice {
    position: Position,
    name: NodeName,
}

/// State of a round, in which the members without a leader exchange their choices.
#[derive(Debug)]
struct Round {
    choice: Choice,
    /// The last choice of each other member in this round.
    others: BTreeMap<NodeName, Choice>,
    notify_at: Instant,
    /// Time at which the chosen member stands for election. Set once a majority has made the same choice.
    settled_at: Option<Instant>,
    until: Instant,
}

#[derive(Debug)]
pub(super) struct ZooKeeper {
    majority: Majority,
    /// Number of the current round. Choices from earlier rounds are not counted.
    round: u64,
    looking: Option<Round>,
    /// Earliest start of the next round. After a new epoch has begun, its candidate gets some time to win.
    next_round_at: Instant,
    outbox: VecDeque<(Peer, u64, Choice)>,
    is_retired: bool,
}

impl ZooKeeper {
    pub(super) fn new(mut majority: Majority) -> Self {
        majority.votes.wait_to_be_told();
        Self {
            majority,
            round: 0,
            looking: None,
            next_round_at: Instant::ZERO,
            outbox: VecDeque::new(),
            is_retired: false,
        }
    }

    fn start_round(&mut self, now: Instant, view: &GroupView, round: u64) {
        let choice = match view.others().next().filter(|_| self.is_retired) {
            // A retired member begins with the weakest choice of another member, so that it adopts any other choice.
            Some(lowest) => Choice { position: (0, 0), name: lowest.name.clone() },
            None => {
                Choice { position: self.majority.votes.position(), name: view.own.name.clone() }
            }
        };
        self.round = round;
        self.looking = Some(Round {
            choice,
            others: BTreeMap::new(),
            notify_at: now,
            settled_at: None,
            until: now + ROUND_TIMEOUT,
        });
    }

    fn on_choice(
        &mut self,
        now: Instant,
        view: &GroupView,
        from: &Peer,
        round: u64,
        choice: Choice,
    ) {
        // Ignore choices while this member follows a leader, leads, or is a candidate.
        let is_free = self.majority.votes.is_free(now);
        let is_credible = round.saturating_sub(self.round) <= AHEAD_MAX;
        if !is_free || !is_credible || view.live_peer(&choice.name).is_none() {
            return;
        }
        if self.looking.is_none() || round > self.round {
            self.start_round(now, view, round.max(self.round));
        }
        let Some(looking) = &mut self.looking else { return };
        if round < self.round {
            self.outbox.push_back((from.clone(), self.round, looking.choice.clone()));
            return;
        }
        if choice > looking.choice {
            (looking.choice, looking.notify_at, looking.settled_at) = (choice.clone(), now, None);
        }
        looking.others.insert(from.name.clone(), choice);
        self.advance_round(now, view);
    }

    /// Runs the due steps of this round.
    fn advance_round(&mut self, now: Instant, view: &GroupView) {
        let Some(looking) = &mut self.looking else { return };
        if now >= looking.notify_at {
            looking.notify_at = now + NOTIFY_INTERVAL;
            let choice = &looking.choice;
            self.outbox.extend(view.others().map(|to| (to.clone(), self.round, choice.clone())));
        }
        let same = looking.others.values().filter(|&choice| *choice == looking.choice).count();
        if looking.settled_at.is_none() && same + 1 >= view.quorum() {
            looking.settled_at = Some(now + FINALIZE_WAIT);
        }
        if looking.settled_at.is_some_and(|at| now >= at) {
            looking.settled_at = Some(NEVER);
            if looking.choice.name == view.own.name {
                self.majority.votes.stand(now);
            }
        }
    }
}

impl ElectionProtocol for ZooKeeper {
    fn begin_recovery(&mut self, now: Instant) {
        self.majority.begin_recovery(now);
    }

    fn lacks_answer(&self, voter: &NodeName) -> bool {
        self.majority.lacks_answer(voter)
    }

    fn retire(&mut self, now: Instant) {
        (self.is_retired, self.looking) = (true, None);
        self.majority.retire(now);
    }

    fn on_view(&mut self, now: Instant, view: &GroupView, joined: &[Peer]) {
        self.majority.on_view(now, view, joined);
    }

    fn on_message(
        &mut self,
        now: Instant,
        view: &GroupView,
        from: &Peer,
        body: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        if !body.bool("kind")? {
            let epoch = self.majority.votes.ballot().epoch;
            self.majority.on_message(now, view, from, body)?;
            if self.majority.votes.ballot().epoch > epoch {
                (self.looking, self.next_round_at) = (None, now + NOTIFY_INTERVAL);
            }
            return Ok(());
        }
        let round = body.u64("round")?;
        let position = (body.u64("position")?, body.u64("position")?);
        let name = NodeName::new(body.bytes(NAME_LEN_MAX, "choice")?);
        let name = name.map_err(|_| Malformed("choice"))?;
        body.end("choice")?;
        if round > EPOCH_MAX {
            return Err(Malformed("round"));
        }
        self.on_choice(now, view, from, round, Choice { position, name });
        Ok(())
    }

    fn on_tick(&mut self, now: Instant, view: &GroupView) {
        self.majority.on_tick(now, view);
        if !self.majority.votes.is_free(now) {
            self.looking = None;
            return;
        }
        let begins_at = self.looking.as_ref().map_or(self.next_round_at, |looking| looking.until);
        if now >= begins_at {
            self.start_round(now, view, self.round + 1);
        }
        self.advance_round(now, view);
    }

    fn wake_at(&self, now: Instant) -> Option<Instant> {
        let looking = self.looking.iter().flat_map(|looking| {
            [Some(looking.notify_at), looking.settled_at, Some(looking.until)].into_iter().flatten()
        });
        let next = (self.looking.is_none() && self.majority.votes.is_free(now))
            .then_some(self.next_round_at);
        looking.chain(next).chain(self.majority.wake_at(now)).min()
    }

    fn leader(&self, now: Instant, view: &GroupView) -> Option<(Peer, Option<u64>)> {
        self.majority.leader(now, view)
    }

    #[cfg(feature = "tracing")]
    fn epoch(&self) -> Option<u64> {
        self.majority.epoch()
    }

    fn next_message(&mut self, view: &GroupView) -> Option<(Peer, Vec<u8>)> {
        let mut out = Vec::new();
        let Some((to, round, choice)) = self.outbox.pop_front() else {
            let (to, message) = self.majority.next_message(view)?;
            out.put_bool(false);
            out.extend_from_slice(&message);
            return Some((to, out));
        };
        out.put_bool(true);
        out.put_u64(round);
        out.put_u64(choice.position.0);
        out.put_u64(choice.position.1);
        out.put_bytes(choice.name.as_bytes());
        Some((to, out))
    }

    fn unsaved(&mut self) -> Option<Bytes> {
        self.majority.unsaved()
    }

    fn set_position(&mut self, position: Position) {
        self.majority.set_position(position);
    }

    fn set_unix_time(&mut self, now: Instant, unix_time: Duration) {
        self.majority.set_unix_time(now, unix_time);
    }
}
