//! This node's position in the tree below a hub: its parent and its children.
//!
//! A member asks its hub to be its parent. A parent with enough children redirects to each of them in turn, so the tree
//! fills level by level. A member that loses its parent dismisses its children, and all begin at the hub again: a
//! subtree that moved as a whole would make the tree deeper, and could attach below itself.

use alloc::vec::Vec;
use core::time::Duration;

use super::{ANSWER_TIMEOUT, TRIES};
use crate::membership::member::MemberId;
use crate::time::Instant;

/// Maximum number of children: as many copies as each member of memberlist sends among a thousand.
pub(super) const CHILDREN_MAX: usize = 16;

/// Maximum number of hops below a hub, enough for the largest member table. A cycle, which lost messages can cause,
/// counts up to this depth and breaks.
const DEPTH_MAX: u8 = 4;

/// Interval at which a child repeats its request.
const REFRESH_INTERVAL: Duration = Duration::from_secs(20);

/// Time without a request after which a child is dropped.
const CHILD_TTL: Duration = Duration::from_secs(70);

/// The member that is this node's parent, or has been asked to be.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parent {
    pub(super) hub: MemberId,
    pub(super) member: MemberId,
    /// Hops from the hub to this node, counted by redirects until the parent states them.
    depth: u8,
    has_accepted: bool,
    asked_at: Instant,
    /// Number of requests since the last answer.
    unanswered: u8,
}

impl Parent {
    /// The hub itself, which is asked first.
    pub(super) const fn hub(hub: MemberId, now: Instant) -> Self {
        Self { hub, member: hub, depth: 1, has_accepted: false, asked_at: now, unanswered: 0 }
    }

    /// The child to which this member redirects; `None` if the tree would be too deep.
    pub(super) fn redirected_to(self, member: MemberId) -> Option<Self> {
        let next =
            Self { member, depth: self.depth + 1, has_accepted: false, unanswered: 0, ..self };
        (next.depth <= DEPTH_MAX).then_some(next)
    }

    /// Records an acceptance. Returns `false` if the depth is out of range.
    pub(super) fn on_accept(&mut self, depth: u8) -> bool {
        (self.depth, self.has_accepted, self.unanswered) = (depth, true, 0);
        (1..=DEPTH_MAX).contains(&depth)
    }

    /// Hops from the hub to this node, once it is accepted.
    pub(super) fn depth(&self) -> Option<u8> {
        self.has_accepted.then_some(self.depth)
    }

    /// Returns whether the member has missed all its tries.
    pub(super) fn is_lost(&self, now: Instant) -> bool {
        self.unanswered >= TRIES && now.saturating_since(self.asked_at) >= ANSWER_TIMEOUT
    }

    /// Returns whether a request is due, and counts it if so. A parent `in_doubt` is asked before the usual time.
    pub(super) fn poll_request(&mut self, now: Instant, in_doubt: bool) -> bool {
        let pause = match (self.has_accepted, self.unanswered) {
            (false, 0) => Duration::ZERO,
            (true, 0) if !in_doubt => REFRESH_INTERVAL,
            _ => ANSWER_TIMEOUT,
        };
        let is_due = self.unanswered < TRIES && now.saturating_since(self.asked_at) >= pause;
        if is_due {
            (self.asked_at, self.unanswered) = (now, self.unanswered + 1);
        }
        is_due
    }
}

/// Answer to a member that asks to be a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// The member is a child, at this depth.
    Child(u8),
    /// The member should ask this child.
    Below(MemberId),
}

/// The members to which this node forwards rumours, each with the time of its last request.
#[derive(Debug, Default)]
pub(super) struct Children {
    members: Vec<(MemberId, Instant)>,
    /// Position of the child that got the last redirect.
    turn: usize,
}

impl Children {
    pub(super) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.members.iter().map(|&(member, _)| member)
    }

    /// Places a member that is not a child below this node, which is `depth` hops below its hub. `None` if the tree would be too deep.
    pub(super) fn place(&mut self, now: Instant, member: MemberId, depth: u8) -> Option<Placement> {
        if depth >= DEPTH_MAX {
            return None;
        }
        if self.members.len() < CHILDREN_MAX {
            // A fixed order keeps the turns even.
            let index = self.members.partition_point(|&(other, _)| other < member);
            self.members.insert(index, (member, now));
            return Some(Placement::Child(depth + 1));
        }
        self.turn = (self.turn + 1) % CHILDREN_MAX;
        Some(Placement::Below(self.members[self.turn].0))
    }

    pub(super) fn remove(&mut self, member: MemberId) {
        self.members.retain(|&(other, _)| other != member);
    }

    /// Drops the children that are gone, or have not repeated their request.
    pub(super) fn expire(&mut self, now: Instant, is_live: impl Fn(MemberId) -> bool) {
        self.members
            .retain(|&(member, at)| is_live(member) && now.saturating_since(at) <= CHILD_TTL);
    }
}
