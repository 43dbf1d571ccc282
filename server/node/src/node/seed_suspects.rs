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
/// Time for which an answer counts. A seed that has fallen silent cannot end the wait, and so holds no node back in this way.
const ANSWER_COUNTS_FOR: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct SeedSuspects {
    /// The time and the suspects of the last answer of each seed that has any.
    by_seed: BTreeMap<SocketAddr, (Instant, Vec<NodeName>)>,
    /// Time at which those seeds are asked again.
    ask_at: Instant,
}

impl SeedSuspects {
    pub(super) fn is_empty(&self) -> bool {
        self.by_seed.is_empty()
    }

    pub(super) fn names(&self) -> Vec<NodeName> {
        let names = self.by_seed.values().flat_map(|(_, names)| names);
        names.cloned().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Records the suspects in the answer that a seed has just given.
    pub(super) fn on_answer(&mut self, now: Instant, seed: SocketAddr, node: &Node) {
        let suspects = node.unknown_suspects().iter().filter(|it| may_be_node(&it.meta));
        let names: Vec<_> = suspects.map(|it| it.name.clone()).collect();
        if names.is_empty() {
            self.by_seed.remove(&seed);
        } else {
            self.by_seed.insert(seed, (now, names));
        }
    }

    /// Returns the seeds that the caller must join again now, and drops the answers that are too old.
    pub(super) fn take_due_seeds(&mut self, now: Instant) -> Vec<SocketAddr> {
        self.by_seed.retain(|_, (answered_at, _)| now < *answered_at + ANSWER_COUNTS_FOR);
        if now < self.ask_at {
            return Vec::new();
        }
        self.ask_at = now + ASK_INTERVAL;
        self.by_seed.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_that_has_fallen_silent_is_asked_until_its_answer_is_too_old() {
        let mut suspects = SeedSuspects::default();
        let answer = (Instant::ZERO, vec![NodeName::new("a").unwrap()]);
        suspects.by_seed.insert("10.0.0.2:1".parse().unwrap(), answer);
        let count_due =
            |ms| suspects.take_due_seeds(Instant::ZERO + Duration::from_millis(ms)).len();
        assert_eq!([0, 500, 1_000, 4_000, 5_000].map(count_due), [1, 0, 1, 1, 0]);
        assert!(suspects.is_empty());
    }
}
