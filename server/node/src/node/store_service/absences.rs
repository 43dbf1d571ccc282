//! Finds the failed nodes that have been absent for longer than the store's tombstones cover.
//!
//! If such a node has accepted writes in its absence, it may bring back keys that were deleted later. This record only
//! serves the warning. The store itself does not depend on it.

use std::collections::BTreeMap;
use std::time::Duration;

use kv_config::names;
use rumormill::{Instant, NodeName};

/// Maximum number of absent nodes that are tracked.
const TRACKED_MAX: usize = 1_024;
/// Time for which a long absence is reported. Most nodes that stay away for so long are gone for good, and a warning
/// that never ends would hide new ones.
const REPORTED_FOR: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
struct Absence {
    since: Instant,
    /// Time at which the absence exceeded the covered time.
    exceeded_at: Option<Instant>,
}

/// The nodes that have failed and not returned, by name.
#[derive(Debug, Default)]
pub(super) struct Absences {
    nodes: BTreeMap<NodeName, Absence>,
    next_check_at: Option<Instant>,
}

impl Absences {
    pub(super) fn on_failed(&mut self, now: Instant, name: &NodeName) {
        if self.nodes.len() < TRACKED_MAX {
            self.nodes.insert(name.clone(), Absence { since: now, exceeded_at: None });
        }
    }

    /// Ends the absence of a node that has returned, or is known to have left for good.
    pub(super) fn end(&mut self, name: &NodeName) {
        self.nodes.remove(name);
    }

    /// Compares the absences with the time that the tombstones cover, at most once a second.
    pub(super) fn check(&mut self, now: Instant, covered: Duration) {
        if self.next_check_at.is_some_and(|at| now < at) {
            return;
        }
        self.next_check_at = Some(now + Duration::from_secs(1));
        self.nodes.retain(|name, absence| {
            if absence.exceeded_at.is_none() && now.saturating_since(absence.since) > covered {
                absence.exceeded_at = Some(now);
                tracing::warn!(
                    member = names::text(name),
                    covered_seconds = covered.as_secs(),
                    "a node has been absent for longer than the tombstones cover, so its return may undo deletes"
                );
            }
            absence.exceeded_at.is_none_or(|at| now < at + REPORTED_FOR)
        });
    }

    /// Returns the names of the nodes whose absence has exceeded the covered time.
    pub(super) fn exceeded(&self) -> impl Iterator<Item = String> {
        let exceeded = self.nodes.iter().filter(|(_, absence)| absence.exceeded_at.is_some());
        exceeded.map(|(name, _)| names::text(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absence_is_reported_from_the_end_of_the_covered_time_until_a_return_or_for_an_hour() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let [a, b] = [b"a", b"b"].map(|name| NodeName::new(name).unwrap());
        let mut absences = Absences::default();
        absences.on_failed(at(0), &a);
        absences.on_failed(at(50), &b);
        let mut check = |seconds, returned: Option<&NodeName>| {
            returned.into_iter().for_each(|name| absences.end(name));
            absences.check(at(seconds), Duration::from_secs(100));
            absences.exceeded().collect::<String>()
        };
        assert_eq!(check(100, None), "");
        assert_eq!(check(101, None), "a");
        assert_eq!(check(151, None), "ab");
        assert_eq!(check(152, Some(&a)), "b");
        assert_eq!(check(3_751, None), "");
    }
}
