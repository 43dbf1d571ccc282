//! Leader election.
//!
//! | algorithm | leader | sends messages | guarantee |
//! |---|---|---|---|
//! | [`Highest`](Algorithm::Highest) | the member with the highest name | never | hint |
//! | [`Rendezvous`](Algorithm::Rendezvous) | the member with the highest hash for a key | never | hint |
//! | [`Bully`](Algorithm::Bully) | the highest member that answers | when members change | hint |
//! | [`Ring`](Algorithm::Ring) | the highest member on the ring | when members change | hint |
//! | [`Votes`](Algorithm::Votes) | the first member to win a majority | always | quorum |
//! | [`ZooKeeper`](Algorithm::ZooKeeper) | the member with the latest change | always | quorum |
//!
//! A [`Hint`](Basis::Hint) is a best-effort result, based on the local member list. Member lists can differ, so two
//! members may lead at the same time.
//!
//! With a [`Quorum`](Basis::Quorum), a majority has elected the leader for an *epoch*, which is like a term in Raft.
//! Each epoch has at most one leader, so the epoch is a fencing token: the leader sends it with each write, and the
//! storage rejects lower epochs. The leader holds a lease that can expire at any time, so call
//! [`leads`](Election::leads) before each action. Call [`set_unix_time`](Election::set_unix_time) at each member, so
//! that the epochs keep growing even if a voter loses its disk.

// To add an election algorithm:
//
// 1. Implement the trait `ElectionProtocol` in `protocols/group/src/election/`.
// 2. Add the algorithm to `Algorithm`, `ALL` and `Election::new`. The compiler reports the other places that you must
//    change.
// 3. Describe the algorithm in `server/config/src/flag_values.rs` and in `docs/how-to/elections.md`.
// 4. Measure the algorithm, and add the results to the benchmarks (`docs/benchmarks.md#elections`).

mod bully;
mod contest;
mod highest;
mod majority;
mod recovery;
mod rendezvous;
mod ring;
mod zookeeper;

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use rumormill::codec::{Malformed, Reader};
use rumormill::{Instant, NodeName};

use self::bully::Bully;
use self::contest::{ElectionProtocol, GroupView};
use self::highest::Highest;
use self::majority::Majority;
use self::rendezvous::Rendezvous;
use self::ring::Ring;
use self::zookeeper::ZooKeeper;
use crate::machine::{Machine, Output, Peer};
use crate::votes::{Ballot, Position};

pub use rendezvous::{owner, weight};

/// Maximum number of outputs that may wait to be polled. Beyond that, incoming messages are dropped.
const OUTPUTS_MAX: usize = 1_024;

/// Election algorithm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// The member with the highest name leads.
    Highest,
    /// The owner of a key leads: see [`owner`].
    Rendezvous {
        /// The key.
        key: Bytes,
    },
    /// A member without a leader contacts all members with higher names, and leads if none answers (Garcia-Molina
    /// 1982).
    Bully,
    /// Members pass the highest name around a ring, and the member whose name returns leads (Chang and Roberts 1979).
    Ring,
    /// Each member has a single vote per epoch and keeps it across restarts, as in Raft and in Redis' cluster.
    Votes,
    /// Like `Votes`, but the member with the most progress is elected, as in ZooKeeper: see [`Election::set_position`].
    ZooKeeper,
}

impl Algorithm {
    /// All algorithms; [`Rendezvous`](Self::Rendezvous) with an empty key.
    pub const ALL: [Self; 6] = [
        Self::Highest,
        Self::Rendezvous { key: Bytes::new() },
        Self::Bully,
        Self::Ring,
        Self::Votes,
        Self::ZooKeeper,
    ];

    /// Usual name of the algorithm.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Highest => "highest",
            Self::Rendezvous { .. } => "rendezvous",
            Self::Bully => "bully",
            Self::Ring => "ring",
            Self::Votes => "votes",
            Self::ZooKeeper => "zookeeper",
        }
    }

    /// Returns the algorithm with this [`name`](Self::name), ignoring case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|algorithm| algorithm.name().eq_ignore_ascii_case(name))
    }

    /// Returns whether a majority agrees on the leader.
    #[must_use]
    pub const fn is_agreed(&self) -> bool {
        match self {
            Self::Votes | Self::ZooKeeper => true,
            Self::Highest | Self::Rendezvous { .. } | Self::Bully | Self::Ring => false,
        }
    }

    /// Returns the first byte of the algorithm's messages. These values are part of the wire format and must not
    /// change.
    const fn code(&self) -> u8 {
        match self {
            Self::Highest => 0,
            Self::Rendezvous { .. } => 1,
            Self::Bully => 2,
            Self::Ring => 3,
            Self::Votes => 4,
            Self::ZooKeeper => 5,
        }
    }
}

/// Settings of a member of an election.
#[derive(Clone, Debug)]
pub struct Terms {
    /// The election algorithm, which must be the same at all members.
    pub algorithm: Algorithm,
    /// Maximum number of members, or 0 if unknown.
    ///
    /// Gossip cannot supply this number, because each side of a partition sees only its own members. With 0, both sides
    /// may have a leader. Even [`Votes`](Algorithm::Votes) is then safe only if all members know of each other.
    pub expected: usize,
    /// Last [`Event::Save`] of this member, or the default at its first start.
    pub ballot: Ballot<NodeName>,
    /// Random bytes, different at each member and start.
    pub seed: [u8; 32],
}

/// Guarantee behind a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// The leader follows from the members seen here. Other members may see another leader.
    Hint {
        /// Number of times that the local member list had changed when this leader was determined.
        view: u64,
    },
    /// A majority agreed.
    Quorum {
        /// A fencing token. No other member ever leads in this epoch, and later leaders have higher epochs.
        epoch: u64,
    },
}

/// A leader, with the guarantee behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The leading member.
    pub leader: Peer,
    /// Time since which this member has known the leader.
    pub since: Instant,
    /// Guarantee behind the leader.
    pub basis: Basis,
}

/// Event of an election for its application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The leader has changed; `None` if there is none.
    Changed(Option<Leadership>),
    /// The member's ballot, which you must persist before you poll again.
    ///
    /// Pass it to [`Terms`] at the next start, or the member may vote twice in one epoch. Only the algorithms that vote
    /// emit this event.
    Save(Bytes),
}

/// A member of a group that elects a leader.
#[derive(Debug)]
pub struct Election {
    algorithm: Algorithm,
    view: GroupView,
    contest: Box<dyn ElectionProtocol>,
    leadership: Option<Leadership>,
    outputs: VecDeque<Output<Event>>,
    wake_at: Option<Instant>,
}

impl Election {
    /// Creates a member that knows no other members yet.
    ///
    /// With an algorithm that votes, call [`set_unix_time`](Self::set_unix_time) next.
    #[must_use]
    pub fn new(now: Instant, own: Peer, terms: Terms) -> Self {
        let Terms { algorithm, expected, ballot, seed } = terms;
        let majority = |own| Majority::new(now, own, ballot, seed);
        let contest: Box<dyn ElectionProtocol> = match &algorithm {
            Algorithm::Highest => Box::<Highest>::default(),
            Algorithm::Rendezvous { key } => Box::new(Rendezvous { key: key.clone() }),
            Algorithm::Bully => Box::new(Bully::new(now)),
            Algorithm::Ring => Box::new(Ring::new(now)),
            Algorithm::Votes => Box::new(majority(&own)),
            Algorithm::ZooKeeper => Box::new(ZooKeeper::new(majority(&own))),
        };
        let view =
            GroupView { own, live: BTreeSet::new(), dead: BTreeSet::new(), expected, number: 0 };
        Self { algorithm, view, contest, leadership: None, outputs: VecDeque::new(), wake_at: None }
    }

    /// Creates a member that may have voted after [`Terms::ballot`], for example because it was restored from a backup.
    ///
    /// The member neither votes nor follows a leader until all other members have told it their epochs. That includes
    /// dead members, and as many members as [`Terms::expected`] says, which must therefore not be 0. The first
    /// [`Event::Save`] marks the end of the wait. If the member restarts before that event, use this function again.
    #[must_use]
    pub fn with_outdated_ballot(now: Instant, own: Peer, terms: Terms) -> Self {
        let mut election = Self::new(now, own, terms);
        election.contest.begin_recovery(now);
        election
    }

    /// Returns whether this member still distrusts its [outdated ballot](Self::with_outdated_ballot), and has no answer from
    /// the given other member.
    #[must_use]
    pub fn lacks_answer(&self, voter: &NodeName) -> bool {
        self.contest.lacks_answer(voter)
    }

    /// Algorithm of the election.
    #[must_use]
    pub const fn algorithm(&self) -> &Algorithm {
        &self.algorithm
    }

    /// The leader, as far as this member can tell now.
    #[must_use]
    pub fn leadership(&self, now: Instant) -> Option<&Leadership> {
        let found = self.leader(now);
        self.leadership.as_ref().filter(|known| found.is_some_and(|found| is_same(known, &found)))
    }

    /// Returns whether this member leads at `now`. A lease can expire at any time, so check before each action.
    #[must_use]
    pub fn leads(&self, now: Instant) -> bool {
        self.leadership(now).is_some_and(|known| known.leader == self.view.own)
    }

    /// Sets this member's progress, as the epoch and the number of its latest change.
    ///
    /// A voter never votes for a candidate that has less progress than the voter itself.
    pub fn set_position(&mut self, position: Position) {
        self.contest.set_position(position);
    }

    /// Tells this member the wall clock at `now`, as the time since the Unix epoch.
    ///
    /// As a candidate, the member then chooses an epoch of at least the Unix time in seconds. Without this call, epochs
    /// count up from the stored ballots, so an epoch can be used again after a voter has lost its ballot.
    ///
    /// The member advances the time by the `now` of later calls. One call therefore suffices, but repeat the call before
    /// each poll if the wall clock may be corrected. The call produces no output, and never deposes a leader.
    ///
    /// A wrong clock does no harm while the voters keep their ballots. After a ballot is lost, the next epoch is higher
    /// if the candidate's clock has passed the last leader's epoch. Several elections within one second, as after a split
    /// vote, put that epoch a few seconds ahead of the clock. A time after the year 2096 is ignored.
    pub fn set_unix_time(&mut self, now: Instant, unix_time: Duration) {
        self.contest.set_unix_time(now, unix_time);
    }

    /// Makes way for another leader, because this member is about to leave. A sole candidate keeps leading.
    ///
    /// With an algorithm that votes, the member keeps voting, because the quorum may need its vote. It stands again only if
    /// nobody else can be elected. If the highest name wins, the call returns `true` to say that you must take this member
    /// out of the others' views. [`Rendezvous`](Algorithm::Rendezvous) ignores the call.
    pub fn retire(&mut self, now: Instant) -> bool {
        if self.view.others().next().is_none() {
            return false;
        }
        let withdraws =
            matches!(self.algorithm, Algorithm::Highest | Algorithm::Bully | Algorithm::Ring);
        if withdraws {
            // The others stop talking to a member that has withdrawn, but their result follows from the names.
            self.contest = Box::<Highest>::default();
        }
        self.contest.retire(now);
        self.collect_outputs(now);
        withdraws
    }

    /// Returns the leader, with the epoch if a majority has agreed.
    fn leader(&self, now: Instant) -> Option<(Peer, Option<u64>)> {
        let found = self.contest.leader(now, &self.view);
        found.filter(|(_, epoch)| epoch.is_some() || self.view.may_follow())
    }

    /// Queues the algorithm's outputs. A changed ballot comes first, so that it is persisted before any message is
    /// sent.
    fn collect_outputs(&mut self, now: Instant) {
        self.outputs
            .extend(self.contest.unsaved().map(|ballot| Output::Event(Event::Save(ballot))));
        while let Some((to, body)) = self.contest.next_message(&self.view) {
            let mut message = Vec::with_capacity(body.len() + 1);
            message.push(self.algorithm.code());
            message.extend_from_slice(&body);
            self.outputs.push_back(Output::Send(to, message.into()));
        }
        let found = self.leader(now);
        let is_known = match (&self.leadership, &found) {
            (Some(known), Some(found)) => is_same(known, found),
            (known, found) => known.is_none() && found.is_none(),
        };
        if !is_known {
            #[cfg(feature = "tracing")]
            self.log_change(found.as_ref());
            let view = self.view.number;
            self.leadership = found.map(|(leader, epoch)| {
                let basis = epoch.map_or(Basis::Hint { view }, |epoch| Basis::Quorum { epoch });
                Leadership { leader, since: now, basis }
            });
            self.outputs.push_back(Output::Event(Event::Changed(self.leadership.clone())));
        }
        self.wake_at = self.contest.wake_at(now);
    }
}

#[cfg(feature = "tracing")]
impl Election {
    /// Logs the leader that is about to replace the known one.
    fn log_change(&self, found: Option<&(Peer, Option<u64>)>) {
        let (algorithm, live) = (self.algorithm.name(), self.view.live.len());
        match (found, &self.leadership) {
            (Some((leader, Some(epoch))), _) => {
                tracing::debug!(algorithm, %leader, epoch, live, "leader changed: elected by a majority");
            }
            (Some((leader, None)), _) => {
                tracing::debug!(algorithm, %leader, live, "leader changed: follows from the live members");
            }
            (None, Some(Leadership { leader, basis, .. })) => {
                let (cause, quorum) = (self.cause_of_loss(leader, *basis), self.view.quorum());
                tracing::debug!(algorithm, %leader, live, quorum, "leader lost: {cause}");
            }
            (None, None) => {}
        }
    }

    fn cause_of_loss(&self, leader: &Peer, basis: Basis) -> &'static str {
        let is_own = *leader == self.view.own;
        match basis {
            _ if !is_own && !self.view.live.contains(leader) => "it has failed, left or restarted",
            Basis::Hint { .. } if !self.view.may_follow() => "the live members are no majority",
            Basis::Hint { .. } => "an election has begun",
            Basis::Quorum { epoch } if self.contest.epoch() > Some(epoch) => {
                "a later epoch has begun"
            }
            Basis::Quorum { .. } if is_own => "no majority has renewed the lease",
            Basis::Quorum { .. } => "its heartbeats have stopped",
        }
    }
}

/// Returns whether the algorithm's current leader and epoch match the leadership that we last reported.
fn is_same(known: &Leadership, (leader, epoch): &(Peer, Option<u64>)) -> bool {
    let known_epoch = match known.basis {
        Basis::Hint { .. } => None,
        Basis::Quorum { epoch } => Some(epoch),
    };
    known.leader == *leader && known_epoch == *epoch
}

impl Machine for Election {
    type Event = Event;

    fn handle_dead(&mut self, now: Instant, dead: &BTreeSet<NodeName>) {
        self.view.dead.clone_from(dead);
        self.contest.on_view(now, &self.view, &[]);
        self.collect_outputs(now);
    }

    fn handle_members(&mut self, now: Instant, live: &BTreeSet<Peer>) {
        let joined: Vec<Peer> = live.difference(&self.view.live).cloned().collect();
        self.view.live.clone_from(live);
        self.view.number += 1;
        self.contest.on_view(now, &self.view, &joined);
        self.collect_outputs(now);
    }

    fn handle_message(
        &mut self,
        now: Instant,
        from: &Peer,
        bytes: &Bytes,
    ) -> Result<(), Malformed> {
        // Ignore senders that gossip does not list as live. The algorithms retry, so a new member is heard once it has
        // joined.
        if self.outputs.len() > OUTPUTS_MAX || !self.view.live.contains(from) {
            return Ok(());
        }
        let mut body = Reader::new(bytes);
        if body.u8("algorithm")? != self.algorithm.code() {
            return Err(Malformed("algorithm: all members need the same"));
        }
        self.contest.on_message(now, &self.view, from, &mut body)?;
        self.collect_outputs(now);
        Ok(())
    }

    fn handle_tick(&mut self, now: Instant) {
        self.contest.on_tick(now, &self.view);
        self.collect_outputs(now);
    }

    fn poll_output(&mut self) -> Output<Event> {
        self.outputs.pop_front().unwrap_or(Output::Timer(self.wake_at))
    }
}
