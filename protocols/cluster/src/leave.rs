//! Leaving a cluster: the member drains what it has accepted, and announces its departure last.
//!
//! The order matters, because the other members stop listening to a member that has left. They no longer fetch its
//! values, wait for its answers or ask it for lost broadcasts.
//!
//! The handlers of accepted requests come first, because they may still write to maps, broadcast or send to groups.
//! All layers above the node then drain at the same time and until the same deadline, so a layer that is stuck takes no time
//! from the others. The node comes last, because it carries their messages.

use core::time::Duration;

use rumormill::{Instant, Node, drain_limit};

use crate::error::LeaveError;
use crate::machines::Machines;
use crate::request::Exchange;

/// Maximum limit of a leave: a year. A longer one could overflow the clocks of a runtime.
const LIMIT_MAX: Duration = Duration::from_secs(365 * 86_400);
/// Maximum time for which a leaving member keeps its leadership and its votes, so that its handlers can finish.
const RESIGN_WITHIN: Duration = Duration::from_secs(3);
/// Interval at which a leaving member looks for successors while its handlers still work.
const ADMISSION_INTERVAL: Duration = Duration::from_secs(1);

/// The layers above the node that a leave drains.
pub(crate) struct Layers<'a> {
    pub(crate) requests: &'a Exchange,
    pub(crate) machines: &'a mut Machines,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// The handlers work, and the member still leads. Resigning after them keeps most from writing beside the next leader.
    Handlers,
    /// The handlers still work. A supervisor may kill the process before they end, so the others no longer depend on it.
    LateHandlers,
    /// The maps of a lone member drain first. Its groups would end at once, but its maps may have heard from a successor that
    /// is not listed yet, and that should inherit the groups too.
    LoneMaps,
    /// Maps, groups and answers drain.
    Draining,
    /// The node drains its own queues, and announces the leave.
    Announcing,
}

/// The work that each layer has given up. A field is `None` until its layer has finished draining.
#[derive(Clone, Debug, Default)]
pub(crate) struct Losses {
    maps: Option<Vec<String>>,
    groups: Option<Vec<String>>,
    requests: Option<u64>,
}

impl Losses {
    /// Returns the result of a leave. A layer that has not finished draining loses what it holds now.
    pub(crate) fn check(
        self,
        node: &Node,
        now: Instant,
        requests: &Exchange,
        machines: &Machines,
    ) -> Result<(), LeaveError> {
        let abandoned = node.abandoned();
        let error = LeaveError {
            maps: self.maps.unwrap_or_else(|| machines.maps.list_without_heir()),
            groups: self.groups.unwrap_or_else(|| machines.list_undrained_groups()),
            requests: self.requests.unwrap_or_else(|| requests.count_unsent(node, now)),
            broadcasts: abandoned.broadcasts,
            messages: abandoned.messages,
        };
        if error.list_losses().is_empty() { Ok(()) } else { Err(error) }
    }
}

/// A leave that is under way.
#[derive(Debug)]
pub(crate) struct Leave {
    stage: Stage,
    resign_by: Instant,
    writes_end_by: Instant,
    drain_by: Instant,
    ends_by: Instant,
    admit_at: Instant,
    losses: Losses,
}

impl Leave {
    pub(crate) fn new(now: Instant, limit: Duration) -> Self {
        let limit = limit.min(LIMIT_MAX);
        // A handler that hangs must leave time for the handoff, which can end only after the last write.
        let writes_end_by = now + drain_limit(limit) / 2;
        Self {
            stage: Stage::Handlers,
            resign_by: writes_end_by.min(now + RESIGN_WITHIN),
            writes_end_by,
            drain_by: now + drain_limit(limit),
            ends_by: now + limit,
            admit_at: now,
            losses: Losses::default(),
        }
    }

    /// Makes each stage end no later than it would in a new leave with this limit.
    pub(crate) fn shorten(&mut self, node: &mut Node, now: Instant, limit: Duration) {
        let other = Self::new(now, limit);
        self.resign_by = self.resign_by.min(other.resign_by);
        self.writes_end_by = self.writes_end_by.min(other.writes_end_by);
        self.drain_by = self.drain_by.min(other.drain_by);
        self.ends_by = self.ends_by.min(other.ends_by);
        if self.stage == Stage::Announcing {
            node.shorten_leave(now, self.ends_by.saturating_since(now));
        }
    }

    pub(crate) const fn losses(&self) -> &Losses {
        &self.losses
    }

    /// Returns whether the handlers have finished or run out of time.
    pub(crate) fn is_closed(&self) -> bool {
        self.stage > Stage::LateHandlers
    }

    pub(crate) fn wake_at(&self) -> Option<Instant> {
        match self.stage {
            Stage::Handlers => Some(self.resign_by.min(self.admit_at)),
            Stage::LateHandlers => Some(self.writes_end_by.min(self.admit_at)),
            Stage::LoneMaps | Stage::Draining => Some(self.drain_by),
            Stage::Announcing => None,
        }
    }

    /// Goes through all stages that have nothing to wait for. Returns whether the node or a layer has new work.
    pub(crate) fn advance(&mut self, node: &mut Node, now: Instant, layers: Layers<'_>) -> bool {
        let Layers { requests, machines } = layers;
        let before = (self.stage, self.admit_at, self.losses.groups.is_some());
        let is_idle = !self.is_closed() && !requests.has_busy_handler(node, now);
        if self.stage == Stage::Handlers && (is_idle || self.resign_by <= now) {
            machines.retire(node, now);
            self.stage = Stage::LateHandlers;
        }
        if self.stage == Stage::LateHandlers && (is_idle || self.writes_end_by <= now) {
            machines.maps.start_handoff(node, now);
            self.stage = Stage::LoneMaps;
            if node.live_members() > 1 {
                self.begin_drain(now, machines);
            }
        }
        if !self.is_closed() && self.admit_at <= now {
            machines.maps.admit_successors(node, now);
            self.admit_at = now + ADMISSION_INTERVAL;
        }
        if self.stage == Stage::LoneMaps
            && (self.drain_by <= now || machines.maps.is_drained(node, now))
        {
            self.begin_drain(now, machines);
        }
        if self.stage == Stage::Draining && self.drain(node, now, requests, machines) {
            let rest = self.ends_by.saturating_since(now);
            node.leave_within(now, rest);
            // The application may have begun the node's leave with a later deadline.
            node.shorten_leave(now, rest);
            self.stage = Stage::Announcing;
        }
        let has_advanced = before != (self.stage, self.admit_at, self.losses.groups.is_some());
        if has_advanced {
            machines.on_call(node, now);
        }
        has_advanced
    }

    fn begin_drain(&mut self, now: Instant, machines: &mut Machines) {
        machines.leave_groups(now);
        self.stage = Stage::Draining;
    }

    /// Records the losses of each layer that has finished, and returns whether all have.
    fn drain(
        &mut self,
        node: &mut Node,
        now: Instant,
        requests: &Exchange,
        machines: &Machines,
    ) -> bool {
        let (is_late, losses) = (self.drain_by <= now, &mut self.losses);
        if losses.maps.is_none() && (is_late || machines.maps.is_drained(node, now)) {
            losses.maps = Some(machines.maps.list_without_heir());
        }
        if losses.groups.is_none() && (is_late || !machines.has_draining_group()) {
            // The groups report their own losses, so the node must neither wait for their messages again nor count them.
            node.exempt_from_drain(crate::channels::MACHINES);
            losses.groups = Some(machines.list_undrained_groups());
        }
        // A caller stops waiting when the leave message arrives, so it must have acknowledged its answer before that.
        if losses.requests.is_none() && (is_late || requests.is_drained(node, now)) {
            losses.requests = Some(requests.count_unsent(node, now));
        }
        losses.maps.is_some() && losses.groups.is_some() && losses.requests.is_some()
    }
}
