//! Timeout of a suspicion (SWIM §4.2, Lifeguard §IV-B, `docs/reference/protocol.md#suspicion`).
//!
//! A suspect is declared dead unless it refutes the suspicion before the timeout. The timeout starts at its maximum,
//! and shrinks with each other member (*accuser*) that confirms the suspicion. A healthy member that one slow node
//! suspects thus has plenty of time to refute, while a member that nobody can reach is declared dead quickly.

use core::time::Duration;

use smallvec::SmallVec;

use crate::config::Params;
use crate::membership::member::MemberId;
use crate::scale::{confirmed_timeout, suspicion_timeout};
use crate::time::Instant;

/// A running suspicion of one member.
#[derive(Clone, Debug)]
pub(crate) struct Suspicion {
    started_at: Instant,
    min: Duration,
    max: Duration,
    /// Number of confirmations that shorten the timeout to the minimum.
    expected: u32,
    /// The first accuser, if a member, and the members that confirmed.
    accusers: SmallVec<MemberId, 4>,
    confirmations: u32,
}

/// The minimum and maximum timeout of a suspicion, and the number of confirmations that lead to the minimum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) min: Duration,
    pub(crate) max: Duration,
    pub(crate) expected: u32,
}

impl Bounds {
    /// Computes the bounds for a cluster of `members` members.
    ///
    /// If the cluster is too small to supply the expected confirmations, the minimum timeout applies from the start.
    pub(crate) fn new(params: &Params, members: usize) -> Self {
        let expected = params.suspicion_mult.saturating_sub(2);
        let others = u32::try_from(members.saturating_sub(2)).unwrap_or(u32::MAX);
        let interval = params.usual_probe_interval();
        let min = suspicion_timeout(params.suspicion_mult, members, interval);
        Self {
            min,
            max: min.saturating_mul(params.suspicion_max_mult),
            expected: if others < expected { 0 } else { expected },
        }
    }
}

impl Suspicion {
    pub(crate) fn start(now: Instant, bounds: Bounds, accuser: Option<MemberId>) -> Self {
        Self {
            started_at: now,
            min: bounds.min,
            max: bounds.max,
            expected: bounds.expected,
            accusers: accuser.into_iter().collect(),
            confirmations: 0,
        }
    }

    /// Adds an accuser. Returns `true` for a new accuser whose confirmation still shortens the timeout.
    pub(crate) fn confirm(&mut self, accuser: MemberId) -> bool {
        if self.confirmations >= self.expected || self.accusers.contains(&accuser) {
            return false;
        }
        self.accusers.push(accuser);
        self.confirmations += 1;
        true
    }

    /// Ends the suspicion after the shortest timeout, or at `latest` if that is sooner. Returns whether the deadline
    /// has moved.
    pub(super) fn shorten(&mut self, latest: Instant) -> bool {
        let before = self.deadline();
        self.min = self.min.min(latest.saturating_since(self.started_at));
        self.max = self.min;
        self.deadline() < before
    }

    /// Extends the timeout after a pause of the local process.
    pub(crate) fn postpone(&mut self, by: Duration) {
        self.started_at += by;
    }

    /// Start of the suspicion, shifted by pauses of the local process.
    pub(crate) const fn started_at(&self) -> Instant {
        self.started_at
    }

    /// Time at which the suspect is declared dead without further confirmations.
    pub(crate) fn deadline(&self) -> Instant {
        let timeout = if self.expected == 0 {
            self.min
        } else {
            confirmed_timeout(self.min, self.max, self.confirmations, self.expected)
        };
        self.started_at + timeout
    }

    pub(crate) fn accusers(&self) -> &[MemberId] {
        &self.accusers
    }

    /// Returns whether fewer members than expected have confirmed the suspicion, which suggests that this node is slow.
    pub(super) fn lacks_confirmations(&self) -> bool {
        self.confirmations < self.expected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::membership::table::Table;

    use alloc::vec::Vec;

    fn members() -> Vec<MemberId> {
        let (table, _) = Table::sample(6);
        table.iter().map(|(id, _)| id).collect()
    }

    fn millis(suspicion: &Suspicion) -> u64 {
        suspicion.deadline().as_micros() / 1_000
    }

    #[test]
    fn a_verdict_of_another_member_only_ever_shortens() {
        let bounds =
            Bounds { min: Duration::from_millis(500), max: Duration::from_secs(2), expected: 3 };
        let mut suspicion = Suspicion::start(Instant::ZERO, bounds, None);
        let shortened = [900, 300, 400].map(|latest| {
            let has_moved = suspicion.shorten(Instant::ZERO + Duration::from_millis(latest));
            (has_moved, millis(&suspicion))
        });
        assert_eq!(shortened, [(true, 500), (true, 300), (false, 300)]);
    }

    #[test]
    fn confirmations_bring_the_verdict_forward_and_repeats_do_not() {
        let members = members();
        let bounds =
            Bounds { min: Duration::from_millis(500), max: Duration::from_secs(2), expected: 3 };
        let mut suspicion = Suspicion::start(Instant::ZERO, bounds, Some(members[0]));
        assert_eq!(millis(&suspicion), 2_000);
        assert!(!suspicion.confirm(members[0]), "the first accuser never confirms itself");
        assert_eq!(millis(&suspicion), 2_000);
        assert!(suspicion.confirm(members[1]));
        assert!(!suspicion.confirm(members[1]));
        assert_eq!(millis(&suspicion), 1_250);
        assert!(suspicion.lacks_confirmations());
        assert!(suspicion.confirm(members[2]));
        assert_eq!(millis(&suspicion), 811);
        assert!(suspicion.confirm(members[3]));
        assert_eq!(millis(&suspicion), 500);
        assert!(!suspicion.confirm(members[4]), "a fourth one is not expected");
        assert!(!suspicion.lacks_confirmations());
        assert_eq!(suspicion.accusers(), &members[..4]);
    }

    #[test]
    fn without_expected_confirmations_the_minimum_holds_at_once() {
        let members = members();
        let bounds =
            Bounds { min: Duration::from_secs(1), max: Duration::from_secs(6), expected: 0 };
        let mut suspicion = Suspicion::start(Instant::ZERO, bounds, None);
        assert_eq!(millis(&suspicion), 1_000);
        assert!(!suspicion.confirm(members[1]));
    }
}
