//! Decides whether a member waits for a seed.
//!
//! A member waits while its node has a seed that has not answered, unless it has ever met another member. The rule reads the
//! node's own state, so it does not matter whether the program or its runtime has given the seeds to the node.
//!
//! For example, the first pod of a deployment finds a stale address under its seeds' name, and waits. When the name lists only the
//! pod itself, the runtime makes the node forget that address, which ends the wait.

use core::time::Duration;

use rumormill::{Event, EventKind, Instant, Node};

/// Time after which a lone member or copy counts as established. A member that has met others waits no longer than this.
pub(super) const SETTLING_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum WaitStage {
    /// The member needs no seed.
    #[default]
    Idle,
    /// The wait has begun at this time. The copies that have met no holder are incomplete, even if other members appear.
    Since(Instant),
    /// The member is still alone after [`SETTLING_TIME`]. Its copies wait until any member appears, or until the program's
    /// timeout ends at this time.
    Alone(Option<Instant>),
    /// No seed has answered, but the program's timeout has passed, so the copies no longer wait.
    Overdue,
}

/// The wait of a lone member for the first answer of a seed.
#[derive(Debug, Default)]
pub(crate) struct SeedWait {
    stage: WaitStage,
    /// Time after which a lone member stops waiting. By default it never does.
    pub(crate) timeout: Option<Duration>,
    /// Whether the program has announced a seed whose address it does not know yet.
    pub(crate) is_name_expected: bool,
    /// Whether a seed has ever answered, or another member has ever been live.
    has_had_contact: bool,
    /// The time from which a new wait no longer makes the member unready.
    established_at: Option<Instant>,
    /// Whether the member was established when the wait began.
    was_established: bool,
}

impl SeedWait {
    /// Returns whether the member has never met another member, and lacks the answer of a seed.
    pub(crate) fn is_waiting(&self, node: &Node) -> bool {
        // The node also remembers its own address as a seed, so a name that lists only this member counts as resolved.
        let lacks_address = || self.is_name_expected && node.remembered_addrs().next().is_none();
        !self.has_had_contact
            && node.live_members() <= 1
            && (node.gauges().seeds_waiting() > 0 || lacks_address())
    }

    /// Returns whether the wait keeps the member unready. Like an established copy, an established member is probably in
    /// service, and a peer that has yet to start is no reason to interrupt that service.
    pub(super) fn holds_member_back(&self, node: &Node) -> bool {
        self.is_waiting(node) && self.stage != WaitStage::Overdue && !self.was_established
    }

    pub(super) const fn holds_copies_back(&self) -> bool {
        matches!(self.stage, WaitStage::Since(_) | WaitStage::Alone(_))
    }

    /// Begins or ends the wait as the node's seeds come and go. Returns the new stage, if it has changed.
    pub(super) fn follow(&mut self, node: &Node, now: Instant) -> Option<WaitStage> {
        self.has_had_contact |= node.live_members() > 1;
        let established_at = *self.established_at.get_or_insert(now + SETTLING_TIME);
        // After a contact, an event or the deadline ends the wait. A node that leaves gives up its seeds without an answer.
        if self.has_had_contact || node.is_leaving() {
            return None;
        }
        self.stage = match (self.stage, self.is_waiting(node)) {
            (WaitStage::Idle, true) => {
                self.was_established = now >= established_at;
                WaitStage::Since(now)
            }
            // A program that repeats its `join` must not prolong the wait.
            (WaitStage::Idle, false) | (_, true) => return None,
            (_, false) => WaitStage::Idle,
        };
        Some(self.stage)
    }

    /// Returns whether the event is the answer of a seed, or ends a long wait because another member has appeared.
    pub(super) fn on_event(&mut self, node: &Node, event: &Event) -> bool {
        let is_answer = matches!(event.fact, EventKind::SeedReached { .. });
        self.has_had_contact |= is_answer || node.live_members() > 1;
        // A seed that finds us first is never dialled, because it is a member by then.
        let is_found =
            self.has_had_contact && matches!(self.stage, WaitStage::Alone(_) | WaitStage::Overdue);
        if is_answer || is_found {
            self.stage = WaitStage::Idle;
        }
        is_answer || is_found
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.stage {
            WaitStage::Since(start) => {
                Some(start + self.timeout.unwrap_or(SETTLING_TIME).min(SETTLING_TIME))
            }
            WaitStage::Alone(until) => until,
            WaitStage::Idle | WaitStage::Overdue => None,
        }
    }

    /// Returns the next stage, if the [`deadline`](Self::deadline) has passed.
    pub(super) fn check_deadline(&mut self, now: Instant) -> Option<WaitStage> {
        self.deadline().filter(|at| *at <= now)?;
        self.stage = match self.stage {
            _ if self.has_had_contact => WaitStage::Idle,
            WaitStage::Since(start)
                if self.timeout.is_none_or(|timeout| timeout > SETTLING_TIME) =>
            {
                WaitStage::Alone(self.timeout.map(|timeout| start + timeout))
            }
            _ => WaitStage::Overdue,
        };
        Some(self.stage)
    }
}
