//! Name conflicts: two nodes with the same name, such as a machine and its clone. Members accept only the first node,
//! and the duplicate falls silent after learning of the conflict. So a member that has seen the duplicate checks
//! periodically whether the duplicate still runs, and broadcasts a report. Both nodes can then log warnings for as long
//! as the conflict lasts.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rumormill::{Instant, NodeName};

/// Delay of the first check. A node that has only changed its address has usually reclaimed its name by then.
const FIRST_CHECK_AFTER: Duration = Duration::from_secs(4);
/// Interval at which the owner of the name checks the duplicate.
const CHECK_INTERVAL: Duration = Duration::from_secs(20);
/// Time without a report after which other members check the duplicate themselves.
const FALLBACK_CHECK_AFTER: Duration = Duration::from_secs(35);
/// Maximum number of duplicates tracked.
const DUPLICATES_MAX: usize = 16;

/// Interval at which a duplicate checks whether its name is still taken. The answer takes up to three seconds.
const RECHECK_INTERVAL: Duration = Duration::from_secs(20);
const CONFLICT_TTL: Duration = Duration::from_secs(25);

/// The name conflicts that this node knows of.
#[derive(Debug, Default)]
pub(super) struct NameConflicts {
    /// Nodes that claim the name of a member, by address.
    duplicates: BTreeMap<SocketAddr, Duplicate>,
    /// Set if this node is a duplicate.
    own: Option<NameOwner>,
}

#[derive(Debug)]
struct Duplicate {
    name: NodeName,
    check_at: Instant,
    is_check_pending: bool,
}

#[derive(Clone, Copy, Debug)]
struct NameOwner {
    by: SocketAddr,
    confirmed_at: Instant,
    recheck_at: Instant,
}

impl NameConflicts {
    /// Records that the node at `by` claims the name of a member.
    pub(super) fn on_claim(&mut self, now: Instant, name: &NodeName, by: SocketAddr) {
        if self.duplicates.len() < DUPLICATES_MAX {
            let new = || Duplicate {
                name: name.clone(),
                check_at: now + FIRST_CHECK_AFTER,
                is_check_pending: false,
            };
            self.duplicates.entry(by).or_insert_with(new);
        }
    }

    /// Handles a report that a duplicate is still running, and postpones this node's own check.
    pub(super) fn on_report(
        &mut self,
        now: Instant,
        own: &NodeName,
        name: &NodeName,
        by: SocketAddr,
    ) {
        self.on_claim(now, name, by);
        if let Some(duplicate) = self.duplicates.get_mut(&by) {
            let pause = if name == own { CHECK_INTERVAL } else { FALLBACK_CHECK_AFTER };
            (duplicate.check_at, duplicate.is_check_pending) = (now + pause, false);
        }
    }

    /// Records that the node at `by` owns this node's name.
    pub(super) fn on_taken(&mut self, now: Instant, by: SocketAddr) {
        self.own = Some(NameOwner { by, confirmed_at: now, recheck_at: now + RECHECK_INTERVAL });
    }

    /// Returns the addresses to check now, and schedules their next checks.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<SocketAddr> {
        // A duplicate that has not answered the last check is gone.
        self.duplicates
            .retain(|_, duplicate| now < duplicate.check_at || !duplicate.is_check_pending);
        let mut due = Vec::new();
        for (&addr, duplicate) in &mut self.duplicates {
            if now >= duplicate.check_at {
                (duplicate.check_at, duplicate.is_check_pending) = (now + CHECK_INTERVAL, true);
                due.push(addr);
            }
        }
        self.own.take_if(|taken| now >= taken.confirmed_at + CONFLICT_TTL);
        if let Some(taken) = self.own.as_mut().filter(|taken| now >= taken.recheck_at) {
            taken.recheck_at = now + RECHECK_INTERVAL;
            due.push(taken.by);
        }
        due
    }

    /// Handles an answer from `addr`. If that completes a check, returns the name that the duplicate claims, unless the
    /// duplicate has become a member.
    pub(super) fn on_answer(&mut self, addr: SocketAddr, is_member: bool) -> Option<NodeName> {
        let duplicate =
            self.duplicates.get_mut(&addr).filter(|duplicate| duplicate.is_check_pending)?;
        duplicate.is_check_pending = false;
        if is_member {
            self.duplicates.remove(&addr);
            return None;
        }
        Some(duplicate.name.clone())
    }

    /// Forgets a claimant that has become a member. Its address must not be dialled after that member has gone.
    pub(super) fn on_accepted(&mut self, addr: SocketAddr) {
        self.duplicates.remove(&addr);
    }

    /// Returns the nodes that have recently claimed the name of a member.
    pub(super) fn claimants(&self) -> Vec<(NodeName, Option<SocketAddr>)> {
        self.duplicates
            .iter()
            .map(|(&addr, duplicate)| (duplicate.name.clone(), Some(addr)))
            .collect()
    }

    /// Returns whether another node owns this node's name.
    pub(super) const fn is_name_taken(&self) -> bool {
        self.own.is_some()
    }
}

/// Encodes a report: the duplicate's address, a space, and the name.
pub(super) fn encode_report(name: &NodeName, by: SocketAddr) -> Vec<u8> {
    [format!("{by} ").as_bytes(), name.as_bytes()].concat()
}

/// Decodes a report; `None` if malformed.
pub(super) fn decode_report(report: &[u8]) -> Option<(NodeName, SocketAddr)> {
    let end = report.iter().position(|&byte| byte == b' ')?;
    let by = core::str::from_utf8(&report[..end]).ok()?.parse().ok()?;
    Some((NodeName::new(&report[end + 1..]).ok()?, by))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    fn names() -> (NodeName, NodeName, SocketAddr) {
        let name = |name: &str| NodeName::new(name).unwrap();
        (name("a"), name("twin"), "10.0.0.2:1".parse().unwrap())
    }

    #[test]
    fn a_duplicate_is_checked_until_it_is_gone_or_a_member() {
        let (_, twin, by) = names();
        let mut name_conflicts = NameConflicts::default();
        name_conflicts.on_claim(at(0), &twin, by);
        assert_eq!(
            (name_conflicts.take_due(at(3)), name_conflicts.on_answer(by, false)),
            (vec![], None)
        );
        for round in 0..10 {
            let now = at(4 + 20 * round);
            assert_eq!(name_conflicts.take_due(now), [by]);
            assert_eq!(name_conflicts.on_answer(by, false).as_ref(), Some(&twin));
            name_conflicts.on_report(now, &twin, &twin, by);
        }
        assert_eq!(name_conflicts.take_due(at(204)), [by]);
        assert_eq!(
            (name_conflicts.on_answer(by, true), name_conflicts.take_due(at(300))),
            (None, vec![])
        );
        name_conflicts.on_claim(at(300), &twin, by);
        assert_eq!(
            (name_conflicts.take_due(at(304)), name_conflicts.take_due(at(324))),
            (vec![by], vec![])
        );
    }

    #[test]
    fn other_members_check_only_without_reports_from_the_owner() {
        let (own, twin, by) = names();
        let mut name_conflicts = NameConflicts::default();
        for round in 0..10 {
            name_conflicts.on_report(at(20 * round), &own, &twin, by);
            assert_eq!(name_conflicts.take_due(at(20 * round + 19)), []);
        }
        assert_eq!(name_conflicts.take_due(at(180 + 35)), [by]);
    }

    #[test]
    fn a_duplicate_is_not_ready_until_the_conflict_expires() {
        let (_, _, by) = names();
        let mut name_conflicts = NameConflicts::default();
        for round in 0..10 {
            name_conflicts.on_taken(at(20 * round), by);
            assert!(name_conflicts.is_name_taken());
            assert_eq!(name_conflicts.take_due(at(20 * round + 20)), [by]);
        }
        assert_eq!(
            (name_conflicts.take_due(at(205)), name_conflicts.is_name_taken()),
            (vec![], false)
        );
    }

    #[test]
    fn reports_round_trip_and_malformed_ones_are_rejected() {
        let (_, twin, by) = names();
        assert_eq!(decode_report(&encode_report(&twin, by)), Some((twin, by)));
        for nonsense in [&b""[..], b"10.0.0.2:1", b"10.0.0.2:1 ", b"x y", b"\xff y"] {
            assert_eq!(decode_report(nonsense), None);
        }
    }
}
