//! Keeps a member from founding a total order while such an order may exist out of its reach.
//!
//! Suppose that A, B and C have an order, and that D, E and F start behind a partition. If those three founded an order of their own,
//! the two orders could not be merged when the partition heals, and no member would deliver another message. So D takes no part in a
//! founding while one of its seeds has never answered, or while it lists a member of the group as dead.
//!
//! A seed or a member that is gone for good looks the same, and no timeout can tell the two cases apart. The application therefore
//! learns what the member waits for, and decides whether to forget it.

use alloc::collections::BTreeSet;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use rumormill::NodeName;

use super::Multicast;

/// Time after which a wait is reported. Members that start together wait for each other for a moment, which is not worth a report.
const REPORT_AFTER: Duration = Duration::from_secs(5);

/// The seeds and members that keep this member from founding a total order, because an order may exist there.
///
/// The wait ends when they answer, or when the member joins an existing order. If they are gone for good, call
/// [`Node::forget_seeds`](rumormill::Node::forget_seeds) and [`Node::forget`](rumormill::Node::forget) at each member that waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundingWait {
    /// The seeds that have never answered.
    pub seeds: BTreeSet<SocketAddr>,
    /// The members of the group that are listed as dead.
    pub dead: BTreeSet<NodeName>,
}

impl fmt::Display for FoundingWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the total order does not begin, because it may exist elsewhere already")?;
        self.seeds.iter().try_for_each(|seed| write!(f, "; the seed {seed} has never answered"))?;
        self.dead.iter().try_for_each(|name| write!(f, "; the member {name} is dead"))
    }
}

impl Multicast {
    /// Returns the reason why this member founds no total order, although the expected members are present.
    ///
    /// Call this after each poll, and show the result to the operator. Each reason is returned once, after it has lasted for 5 s.
    pub fn take_founding_wait(&mut self) -> Option<FoundingWait> {
        let is_waiting = self.total.as_ref()?.is_kept_from_founding();
        self.report_wait_at.take_if(|at| is_waiting && *at <= self.now)?;
        Some(FoundingWait { seeds: self.silent_seeds.clone(), dead: self.dead.clone() })
    }

    /// Tells the total order whether it may exist elsewhere. Call this whenever the silent seeds or the dead members change.
    pub(super) fn update_founding_wait(&mut self) {
        let Some(total) = &mut self.total else { return };
        let may_exist = !self.silent_seeds.is_empty() || !self.dead.is_empty();
        self.report_wait_at = may_exist.then(|| self.now + REPORT_AFTER);
        total.set_may_exist_elsewhere(self.now, may_exist);
    }
}
