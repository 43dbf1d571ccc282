//! The nodes that a seed suspects, and that a starting node therefore does not list.
//!
//! A join drops the suspects that the joiner does not know. But a suspect counts as live, and may be the only node with the
//! keys. So the starting node asks that seed again until the suspicion has ended, by a refutation or by a death.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use kv_status::member_role::may_be_node;
use rumormill::{Instant, Node, NodeName};

/// Interval at which a seed that has suspects is asked again.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct SeedSuspects {
    /// The suspects in the last answer of each seed that has any.
    by_seed: BTreeMap<SocketAddr, Vec<NodeName>>,
    /// Time at which those seeds are asked again, or `None` while they are being asked.
    ask_at: Option<Instant>,
}

impl SeedSuspects {
    pub(super) fn is_empty(&self) -> bool {
        self.by_seed.is_empty()
    }

    pub(super) fn names(&self) -> Vec<NodeName> {
        self.by_seed.values().flatten().cloned().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Drops the suspects of a seed's previous answer. A seed that has failed holds no node back in this way.
    pub(super) fn on_attempt_finished(&mut self, seed: SocketAddr) {
        self.by_seed.remove(&seed);
    }

    /// Records the suspects in the answer that a seed has just given.
    pub(super) fn on_answer(&mut self, now: Instant, seed: SocketAddr, node: &Node) {
        let suspects = node.unknown_suspects().iter().filter(|it| may_be_node(&it.meta));
        let names: Vec<_> = suspects.map(|it| it.name.clone()).collect();
        if !names.is_empty() {
            self.by_seed.insert(seed, names);
            self.ask_at.get_or_insert(now + ASK_INTERVAL);
        }
    }

    /// Returns the seeds that the caller must join again now.
    pub(super) fn take_due_seeds(&mut self, now: Instant) -> Vec<SocketAddr> {
        let is_due = self.ask_at.take_if(|at| *at <= now).is_some();
        self.by_seed.keys().copied().filter(|_| is_due).collect()
    }
}
