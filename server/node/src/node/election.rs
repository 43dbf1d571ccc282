//! The node's participation in a leader election.

use kv_config::names;
use kv_config::tag::Tag;
use rumormill::{Event as NodeEvent, Instant, Member, Node};
use rumormill_group::MachineDriver;
use rumormill_group::election::{Algorithm, Election, Event, Leadership, Terms};
use rumormill_group::votes::Ballot;

use super::store_service::StoreService;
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
    /// Whether the node waits for the other voters' epochs, because its stored vote may be outdated.
    is_recovering: bool,
    /// Number of leader changes.
    pub(super) changes: u64,
}

impl Elector {
    pub(crate) fn new(
        node: &Node,
        now: Instant,
        candidacy: Candidacy,
        ballot: Ballot<rumormill::NodeName>,
        may_be_outdated: bool,
        seed: [u8; 32],
    ) -> Self {
        let Candidacy { algorithm, expected } = candidacy;
        let name = algorithm.name();
        let takes_part = move |member: &Member<'_>| member.tag(TAG) == Some(name);
        let is_recovering = may_be_outdated && algorithm.is_agreed();
        if is_recovering {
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
        Self { seat, awaited_change: None, is_recovering, changes: 0 }
    }

    /// Handles an event of the node. Returns `true` if the event concerns only the election.
    pub(super) fn on_event(&mut self, now: Instant, event: &NodeEvent) -> bool {
        self.seat.on_event(now, event)
    }

    /// Polls the election until it is idle or must wait for the disk.
    pub(super) fn on_turn(
        &mut self,
        node: &mut Node,
        now: Instant,
        store_service: &mut StoreService,
    ) {
        while self.awaited_change.is_none() {
            match self.seat.poll(node, now) {
                Some(Event::Save(ballot)) => {
                    if core::mem::take(&mut self.is_recovering) {
                        tracing::info!("all other voters have answered: the node votes again");
                    }
                    self.awaited_change = store_service.save_ballot(ballot);
                }
                Some(Event::Changed(leadership)) => {
                    self.changes += 1;
                    let leader = leadership.map(|known| names::text(&known.leader.name));
                    match leader.as_deref().map(kv_config::terminal::escape) {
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
