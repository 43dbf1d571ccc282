//! The node's participation in a leader election.

use std::time::Duration;

use kv_config::names;
use kv_config::tag::Tag;
use kv_status::member_role::RECOVERING;
use rumormill::{Event as NodeEvent, Instant, Member, MemberState, Node};
use rumormill_group::MachineDriver;
use rumormill_group::election::{Algorithm, Election, Event, Leadership, Terms};
use rumormill_group::votes::Ballot;

use super::host::Time;
use super::store_service::StoreService;
use super::unready::VoteDoubt;
use crate::channels::ELECTION;

/// Tag by which participants recognize each other; its value is the name of the algorithm.
const TAG: &str = "election";

/// Settings of the election in which a node takes part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidacy {
    /// Election algorithm.
    pub algorithm: Algorithm,
    /// Maximum number of participants, of which a leader needs a majority; 0 if unknown.
    pub expected: usize,
}

impl Candidacy {
    /// Returns the tag that marks the node as a participant.
    pub(super) fn tag(&self) -> Tag {
        Tag { key: TAG.to_owned(), value: self.algorithm.name().to_owned() }
    }
}

/// Drives the election's state machine, and pauses it while a vote is being written to disk.
#[derive(Debug)]
pub(crate) struct Elector {
    seat: MachineDriver<Election>,
    /// Number of the change that holds the vote. The election is paused until that change is durable.
    awaited_change: Option<u64>,
    /// The id of the store's copy, while the node waits for the other voters' epochs because its vote may be outdated.
    copy_id: Option<String>,
    /// Whether the store has no vote, and has run without voting since the doubt arose.
    pub(super) is_new_voter: bool,
    expected: usize,
    /// Number of leader changes.
    pub(super) changes: u64,
}

impl Elector {
    pub(crate) fn new(
        node: &mut Node,
        now: Instant,
        candidacy: Candidacy,
        ballot: Ballot<rumormill::NodeName>,
        copy_id: Option<String>,
        seed: [u8; 32],
    ) -> Self {
        let Candidacy { algorithm, expected } = candidacy;
        let name = algorithm.name();
        let takes_part = move |member: &Member<'_>| member.tag(TAG) == Some(name);
        let is_recovering = copy_id.is_some() && algorithm.is_agreed();
        if is_recovering {
            set_tag(node, now, RECOVERING, Some("1"));
            tracing::warn!(
                "the store is a copy or has lost data, so its vote may be outdated: the node takes no part in \
                 elections until all other voters of --expect {expected} have answered, so start any that are down"
            );
        }
        let terms = Terms { algorithm, expected, ballot, seed };
        let seat = MachineDriver::new(node, ELECTION, name, Box::new(takes_part), |own| {
            if is_recovering {
                Election::with_outdated_ballot(now, own, terms)
            } else {
                Election::new(now, own, terms)
            }
        });
        let copy_id = if is_recovering { copy_id } else { None };
        Self { seat, awaited_change: None, copy_id, is_new_voter: false, expected, changes: 0 }
    }

    /// Handles an event of the node. Returns `true` if the event concerns only the election.
    pub(super) fn on_event(&mut self, now: Instant, event: &NodeEvent) -> bool {
        self.seat.on_event(now, event)
    }

    /// Polls the election until it is idle or must wait for the disk.
    pub(super) fn on_turn(
        &mut self,
        node: &mut Node,
        Time { now, wall_ms }: Time,
        store_service: &mut StoreService,
    ) {
        self.seat.machine.set_unix_time(now, Duration::from_millis(wall_ms));
        while self.awaited_change.is_none() {
            match self.seat.poll(node, now) {
                Some(Event::Save(ballot)) => {
                    if self.copy_id.take().is_some() {
                        set_tag(node, now, RECOVERING, None);
                        tracing::info!("all other voters have answered: the node votes again");
                    }
                    self.awaited_change = store_service.save_ballot(ballot);
                }
                Some(Event::Changed(leadership)) => {
                    self.changes += 1;
                    let leader = leadership.map(|known| names::text(&known.leader.name));
                    match leader.as_deref().map(kv_terminal::terminal::escape) {
                        Some(leader) => tracing::info!(%leader, "new leader"),
                        None => tracing::info!("no leader"),
                    }
                }
                None => return,
            }
        }
    }

    /// Resumes the election if its vote is among the changes up to `number`, which are now durable.
    pub(super) fn on_saved(&mut self, number: u64) {
        self.awaited_change = self.awaited_change.filter(|&awaited_change| awaited_change > number);
    }

    /// Makes way for another leader, because a node that drains refuses all writes.
    pub(super) fn retire(&mut self, node: &mut Node, now: Instant) {
        if self.seat.machine.retire(now) {
            set_tag(node, now, TAG, None);
        }
    }

    /// Returns the other participants that the node knows, in any state.
    fn others<'a>(&self, node: &'a Node) -> impl Iterator<Item = Member<'a>> {
        let algorithm = self.algorithm().name();
        node.members()
            .filter(move |it| it.tag(TAG) == Some(algorithm) && it.name != node.local().name)
    }

    /// Returns for whom the node waits, while it distrusts its stored vote.
    pub(super) fn doubt(&self, node: &Node) -> Option<VoteDoubt> {
        let copy_id = self.copy_id.clone()?;
        let has_left = |voter: &Member<'_>| voter.state == MemberState::Left;
        // A voter that has left is awaited only if nobody has taken its place.
        let is_short = self.others(node).filter(|it| !has_left(it)).count() + 1 < self.expected;
        let awaited = self.others(node).filter(|it| is_short || !has_left(it));
        let silent = awaited.filter(|it| self.seat.machine.lacks_answer(it.name));
        let unknown = self.expected.saturating_sub(self.others(node).count() + 1);
        Some(VoteDoubt { silent: silent.map(|it| it.name.clone()).collect(), unknown, copy_id })
    }

    /// Returns whether another live voter trusts its vote.
    pub(super) fn sees_active_voter(&self, node: &Node) -> bool {
        self.others(node).any(|voter| voter.state.is_live() && voter.tag(RECOVERING).is_none())
    }

    pub(super) fn wake_at(&self) -> Option<Instant> {
        self.seat.wake_at().filter(|_| self.awaited_change.is_none())
    }

    pub(super) const fn algorithm(&self) -> &Algorithm {
        self.seat.machine.algorithm()
    }

    pub(super) fn leadership(&self, now: Instant) -> Option<&Leadership> {
        self.seat.machine.leadership(now)
    }
}

/// Sets one of the node's tags, or removes the tag if `value` is `None`.
fn set_tag(node: &mut Node, now: Instant, tag: &str, value: Option<&str>) {
    let kept = node.local().tags().iter().filter(|&(key, _)| key != tag);
    let tags = kept.chain(value.map(|value| (tag, value)));
    let tags: Vec<_> = tags.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    if let Err(error) = node.set_tags(now, tags) {
        tracing::debug!(%error, tag, "the other voters are not told of this change");
    }
}
