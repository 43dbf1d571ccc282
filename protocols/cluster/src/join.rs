//! Joining a cluster through seeds, which are the addresses of known members.
//!
//! A join first waits until one seed has answered or each has failed. It then waits until the open maps have the values of the
//! members that it has found.

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};

use rumormill::{Event, EventKind, Instant, Node, SEEDS_MAX, StreamFailure};

use crate::error::JoinError;
use crate::event::{Outcomes, ProtocolEvent};
use crate::id::JoinId;
use crate::map::Registry;
use crate::seeds::{SeedLease, Seeds};

#[derive(Debug)]
enum Stage {
    Contacting {
        /// The seeds that have not failed yet.
        untried: BTreeSet<SocketAddr>,
        _leases: Vec<SeedLease>,
    },
    /// A seed has answered, or the join needs none.
    Reached,
    /// The maps that are still to load, last name first.
    Loading(Vec<String>),
    Failed(JoinError),
}

#[derive(Debug)]
struct Join {
    seeds: Vec<SocketAddr>,
    /// Number of live members when the join began.
    live_before: usize,
    stage: Stage,
}

impl Join {
    fn on_event(&mut self, node: &Node, event: &Event) {
        let Stage::Contacting { untried, .. } = &mut self.stage else { return };
        self.stage = match &event.fact {
            EventKind::NameTaken { by } => {
                Stage::Failed(JoinError::NameTaken { name: node.local().name.clone(), by: *by })
            }
            EventKind::SeedReached { seed } if self.seeds.contains(seed) => Stage::Reached,
            EventKind::SeedFailed { seed, reason, .. }
                if untried.remove(seed) && untried.is_empty() =>
            {
                Stage::Failed(JoinError::Unanswered { seed: *seed, reason: reason.clone() })
            }
            // Dropped events may have included `SeedReached`. Knowing another member shows that we have joined.
            EventKind::Resync { .. } if node.live_members() > 1 => Stage::Reached,
            _ => return,
        };
    }

    /// Returns the result, once the join has ended.
    fn advance(
        &mut self,
        node: &Node,
        now: Instant,
        maps: &Registry,
    ) -> Option<Result<(), JoinError>> {
        if matches!(self.stage, Stage::Reached) {
            let (member, live, seeds) = (node.local().name, node.live_members(), &self.seeds);
            if live == 1 && seeds.is_empty() {
                tracing::info!(%member, "nobody else was there: no seed was given, so this member starts a cluster");
            } else if live == 1 {
                tracing::warn!(%member, ?seeds, "nobody else was there: the seeds lead only to this member itself");
            }
            if live > self.live_before {
                maps.reload();
            }
            self.stage = Stage::Loading(maps.names().rev().cloned().collect());
        }
        match &mut self.stage {
            Stage::Loading(names) => {
                while names.pop_if(|name| maps.finish_loading(node, now, name)).is_some() {}
                names.is_empty().then_some(Ok(()))
            }
            Stage::Failed(error) => Some(Err(error.clone())),
            Stage::Contacting { .. } | Stage::Reached => None,
        }
    }
}

/// The joins whose results the application awaits, and the seeds that the node retries.
#[derive(Debug, Default)]
pub(crate) struct Joins {
    pub(crate) seeds: Seeds,
    running: BTreeMap<JoinId, Join>,
    count: u64,
}

impl Joins {
    pub(crate) const fn next_id(&mut self) -> JoinId {
        self.count += 1;
        JoinId(self.count)
    }

    pub(crate) fn begin(
        &mut self,
        node: &mut Node,
        now: Instant,
        id: JoinId,
        seeds: &[SocketAddr],
        maps: &mut Registry,
    ) {
        let seeds = &seeds[..seeds.len().min(SEEDS_MAX)];
        let (own, live_before) = (node.local().addr, node.live_members());
        let mut others = seeds.iter().copied().filter(|seed| *seed != own);
        let leases: Vec<_> =
            others.clone().filter_map(|seed| self.seeds.add(node, now, seed)).collect();
        maps.seeds.is_name_expected = false;
        maps.follow_seeds(node, now);
        let stage = match others.next_back() {
            None => Stage::Reached,
            // The node had no room for the seeds, because other joins are still waiting for theirs.
            Some(seed) if leases.is_empty() => {
                Stage::Failed(JoinError::Unanswered { seed, reason: StreamFailure::TooManyStreams })
            }
            Some(_) => {
                let untried = leases.iter().map(|lease| **lease).collect();
                Stage::Contacting { untried, _leases: leases }
            }
        };
        self.running.insert(id, Join { seeds: seeds.to_vec(), live_before, stage });
    }

    pub(crate) fn forget(&mut self, id: JoinId) {
        self.running.remove(&id);
    }

    pub(crate) fn on_event(&mut self, node: &Node, event: &Event) {
        self.running.values_mut().for_each(|join| join.on_event(node, event));
    }

    /// Reports the joins that have ended, and returns whether there were any.
    pub(crate) fn advance(
        &mut self,
        node: &Node,
        now: Instant,
        maps: &Registry,
        outcomes: &mut Outcomes,
    ) -> bool {
        let count = self.running.len();
        self.running.retain(|&id, join| {
            let Some(result) = join.advance(node, now, maps) else { return true };
            outcomes.push_back(ProtocolEvent::JoinEnded { id, result });
            false
        });
        self.running.len() < count
    }

    pub(crate) fn stop(&mut self, outcomes: &mut Outcomes) {
        for (id, join) in std::mem::take(&mut self.running) {
            let result = match join.stage {
                Stage::Contacting { .. } => Err(JoinError::Left),
                Stage::Reached | Stage::Loading(_) => Ok(()),
                Stage::Failed(error) => Err(error),
            };
            outcomes.push_back(ProtocolEvent::JoinEnded { id, result });
        }
    }
}
