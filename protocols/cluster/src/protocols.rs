//! [`Protocols`], and the calls through which a runtime drives it. The application's commands are in `commands`.

use std::fmt;

use rumormill::{Event, EventKind, Instant, Node, Output};

use crate::event::{Outcomes, ProtocolEvent};
use crate::join::Joins;
use crate::leave::{Layers, Leave};
use crate::machines::Machines;
use crate::query::Queries;
use crate::request::Exchange;
use crate::time::Time;

/// The maps, requests, elections, groups and key rotation of one member. It accompanies that member's [`Node`].
///
/// [The crate's documentation](crate) shows how to drive it. Always pass the same node.
pub struct Protocols {
    pub(crate) requests: Exchange,
    pub(crate) queries: Queries,
    pub(crate) machines: Machines,
    pub(crate) joins: Joins,
    pub(crate) leave: Option<Leave>,
    pub(crate) outcomes: Outcomes,
    /// Time of the latest input for which no turn has found all work done.
    input_at: Option<Instant>,
    pub(crate) has_stopped: bool,
}

impl Protocols {
    /// Creates the protocols for a node.
    ///
    /// Do this at the node's start, even before you open a map, so that the member answers the others' questions about maps.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        Self {
            requests: Exchange::new(node),
            queries: Queries::default(),
            machines: Machines::default(),
            joins: Joins::default(),
            leave: None,
            outcomes: Outcomes::new(),
            input_at: None,
            has_stopped: false,
        }
    }

    /// Replaces [`Node::poll_output`] in a loop of your own, and calls [`on_event`](Self::on_event), [`turn`](Self::turn) and
    /// [`wake_at`](Self::wake_at) by itself.
    ///
    /// Call it until it returns [`Output::Timer`], and again after each command. The node's events that are meant for the
    /// application pass through.
    pub fn poll_output(&mut self, node: &mut Node, time: Time, buf: &mut [u8]) -> Output {
        loop {
            match node.poll_output(buf) {
                Output::Event(event) if self.on_event(node, time, &event) => {}
                Output::Timer(_) if self.turn(node, time) => {}
                Output::Timer(at) => {
                    return Output::Timer(at.into_iter().chain(self.wake_at()).min());
                }
                output => return output,
            }
        }
    }

    /// Handles an event of the node. Returns `true` for the protocols' own traffic, which the application should ignore.
    ///
    /// Pass every event, in order.
    pub fn on_event(&mut self, node: &mut Node, time: Time, event: &Event) -> bool {
        if self.has_stopped {
            return false;
        }
        self.note_input(time);
        if self.requests.on_event(node, time.now, event) {
            return true;
        }
        self.joins.on_event(node, event);
        let is_internal = self.machines.on_event(node, time, event);
        if matches!(event.fact, EventKind::LeaveDone) {
            self.stop(node, time);
            self.outcomes.push_back(ProtocolEvent::Left(self.check_leave(node, time)));
        }
        is_internal
    }

    /// Runs the timers that are due, and passes outgoing messages to the node. Returns `true` if the node must be polled again.
    ///
    /// Call it whenever the node has no more output, and at the time from [`wake_at`](Self::wake_at).
    pub fn turn(&mut self, node: &mut Node, time: Time) -> bool {
        // Each step sees the events that the earlier steps have caused, because it waits until those have nothing left to do.
        let has_worked = !self.has_stopped
            && (self.machines.turn(node, time, &mut self.outcomes)
                || self.requests.turn(node, time.now, &mut self.outcomes)
                || self.advance_queries(node, time)
                || self.joins.advance(node, time.now, &self.machines.maps, &mut self.outcomes)
                || self.advance_leave(node, time));
        self.input_at = has_worked.then_some(time.now);
        has_worked
    }

    /// Returns the deadline for the next [`turn`](Self::turn). After a command, that deadline has passed already.
    #[must_use]
    pub fn wake_at(&self) -> Option<Instant> {
        if self.has_stopped {
            return None;
        }
        let deadlines = [
            self.input_at,
            self.machines.wake_at(),
            self.requests.pending.wake_at(),
            self.queries.wake_at(),
            self.leave.as_ref().and_then(Leave::wake_at),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Returns the next event for the application. Call it after each turn, until it returns `None`.
    ///
    /// Events wait in bounded queues until you take them: 4096 requests or 64 MiB for each channel, 64 MiB for each group, and
    /// each changed key once.
    pub fn poll_event(&mut self, now: Instant) -> Option<ProtocolEvent> {
        self.poll_outcome()
            .or_else(|| self.machines.poll_event())
            .or_else(|| self.requests.poll_event(now))
    }

    /// Like [`poll_event`](Self::poll_event), but leaves requests, events of groups and changes of maps in their queues.
    ///
    /// This is for a runtime in which each of those queues has its own reader. The readers call
    /// [`take_request`](Self::take_request), [`take_group_event`](Self::take_group_event) and
    /// [`MapReader::watch_prefix`](crate::MapReader::watch_prefix).
    pub fn poll_outcome(&mut self) -> Option<ProtocolEvent> {
        self.route_answers();
        self.outcomes.pop_front()
    }

    /// Restores the protocols' tags. Call this after you have changed the node's metadata directly, before you poll the node.
    ///
    /// The other members would otherwise think for a moment that this member has left its elections and groups.
    /// [`set_tags`](Self::set_tags) needs no such call.
    pub fn on_call(&mut self, node: &mut Node, time: Time) {
        self.note_input(time);
        self.machines.on_call(node, time.now);
    }

    /// Ends all protocols without a leave, because the runtime will no longer drive the node.
    ///
    /// Pending requests, queries, joins and a rotation get their failures as events, and the maps become incomplete.
    pub fn stop(&mut self, node: &mut Node, time: Time) {
        if std::mem::replace(&mut self.has_stopped, true) {
            return;
        }
        self.requests.stop();
        self.advance_queries(node, time);
        self.joins.stop(&mut self.outcomes);
        self.machines.stop(node, &mut self.outcomes);
    }

    /// Returns whether the member should get traffic from clients, as a readiness probe asks.
    ///
    /// A member is ready unless one of these holds:
    ///
    /// - It has begun to [wait for a seed](Self::awaits_seed) in its first 30 s, and no [timeout](Self::set_seed_timeout) has passed.
    /// - The other members have not [accepted](Node::is_accepted) its new address yet.
    /// - One of its maps is [incomplete](crate::MapReader::is_incomplete) or [overfull](crate::MapReader::is_overfull).
    /// - It is leaving or has stopped.
    ///
    /// Open your maps and begin to join before you ask, because a member that has done neither is ready.
    #[must_use]
    pub fn is_ready(&self, node: &Node) -> bool {
        !self.has_stopped
            && self.leave.is_none()
            && !node.is_leaving()
            && node.is_accepted()
            && self.machines.maps.is_ready(node)
    }

    /// Returns the metrics of the maps and elections in Prometheus' text format. Append them to [`Node::figures`].
    #[must_use]
    pub fn figures(&self, now: Instant) -> String {
        self.machines.figures(now).to_string()
    }

    /// Makes a turn due.
    pub(crate) const fn note_input(&mut self, time: Time) {
        self.input_at = Some(time.now);
    }

    /// Passes the result of each finished request to its query, or else to the application.
    pub(crate) fn route_answers(&mut self) {
        while let Some((id, result)) = self.requests.pending.finished.pop_front() {
            self.queries.on_result(id, result, &mut self.outcomes);
        }
    }

    pub(crate) fn advance_queries(&mut self, node: &mut Node, time: Time) -> bool {
        self.route_answers();
        self.queries.advance(node, time.now, &mut self.requests, &mut self.outcomes)
    }

    pub(crate) fn advance_leave(&mut self, node: &mut Node, time: Time) -> bool {
        let layers = Layers { requests: &self.requests, machines: &mut self.machines };
        self.leave.as_mut().is_some_and(|leave| leave.advance(node, time.now, layers))
    }

    /// Returns the result of the leave, as [`ProtocolEvent::Left`] does. After a [stop](Self::stop), it lists what was lost then.
    ///
    /// # Errors
    ///
    /// [`LeaveError`](crate::LeaveError), which lists the work that the member has given up.
    pub fn check_leave(&self, node: &Node, time: Time) -> Result<(), crate::LeaveError> {
        let losses = self.leave.as_ref().map(Leave::losses).cloned().unwrap_or_default();
        losses.check(node, time.now, &self.requests, &self.machines)
    }
}

impl fmt::Debug for Protocols {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Protocols").field("leave", &self.leave).finish_non_exhaustive()
    }
}
