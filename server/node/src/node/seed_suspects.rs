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
/// Number of unanswered requests after which a seed's suspects are dropped, because a silent seed cannot end the wait. A time
/// would not do, since it also passes while this node is paused.
const REQUESTS_MAX: u8 = 10;

#[derive(Debug, Default)]
pub(super) struct SeedSuspects {
    /// For each seed that has suspects, the number of requests since its last answer, and the suspects in that answer.
    by_seed: BTreeMap<SocketAddr, (u8, Vec<NodeName>)>,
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
    pub(super) fn on_answer(&mut self, seed: SocketAddr, node: &Node) {
        let suspects = node.unknown_suspects().iter().filter(|it| may_be_node(&it.meta));
        let names: Vec<_> = suspects.map(|it| it.name.clone()).collect();
        if names.is_empty() {
            self.by_seed.remove(&seed);
        } else {
            self.by_seed.insert(seed, (0, names));
        }
    }

    /// Returns the seeds that the caller must join again now, and drops those that have fallen silent.
    pub(super) fn take_due_seeds(&mut self, now: Instant) -> Vec<SocketAddr> {
        if now < self.ask_at {
            return Vec::new();
        }
        self.ask_at = now + ASK_INTERVAL;
        self.by_seed.retain(|_, (requests, _)| {
            *requests += 1;
            *requests <= REQUESTS_MAX
        });
        self.by_seed.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_that_has_fallen_silent_is_asked_ten_times_however_long_that_takes() {
        let mut suspects = SeedSuspects::default();
        let answer = (0, vec![NodeName::new("a").unwrap()]);
        suspects.by_seed.insert("10.0.0.2:1".parse().unwrap(), answer);
        let times = (0..20).map(|minute| Instant::ZERO + Duration::from_mins(minute));
        assert_eq!(times.flat_map(|now| suspects.take_due_seeds(now)).count(), 10);
        assert!(suspects.is_empty());
    }
}
