//! A graceful leave, in which the node drains first and announces last.
//!
//! Members ask nothing of a member that has left, so a node that announced first could no longer repair its own
//! broadcasts. Suppose that A accepts a large broadcast, and is then told to leave:
//!
//! 1. A *drains*. It refuses new broadcasts, but stays an ordinary member until the others have what it had accepted.
//!    If that stops making progress, or takes too long, A gives up and records what it has [abandoned](Abandoned).
//! 2. Among Serf agents, A broadcasts Serf's leave intent.
//! 3. A gossips memberlist's leave message, and then emits `LeaveDone`.

use core::time::Duration;

use super::Node;
use crate::broadcast::DrainStatus;
use crate::delivery::MessageId;
use crate::identity::Channel;
use crate::log::debug;
use crate::time::Instant;

/// The default limit for a whole graceful leave. Supervisors such as Kubernetes kill a process after 30 s.
pub const LEAVE_LIMIT: Duration = Duration::from_secs(25);

/// Maximum time for sending the leave message, and for sending Serf's leave intent.
const ANNOUNCEMENT_MAX: Duration = Duration::from_secs(5);

/// Time without progress after which a drain gives up, unless two gossip intervals are longer.
const STALL_MAX: Duration = Duration::from_secs(5);

/// Time without progress after which a drain stops waiting for exempt broadcasts. A slow member reports at least this often.
const EXEMPT_STALL_MAX: Duration = Duration::from_secs(2);

/// Interval at which a drain looks at its progress. Each look scans the queues, which is too slow for every poll.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the part of a leave's time limit that may be spent on draining.
///
/// The rest is reserved for the announcement: 5 s, or half of a short limit. A layer that has work of its own to drain
/// should stop after this time, and pass what remains of the limit to [`Node::leave_within`].
#[must_use]
pub fn drain_limit(limit: Duration) -> Duration {
    limit - ANNOUNCEMENT_MAX.min(limit / 2)
}

/// The work that a node had accepted, and gave up when it left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Abandoned {
    /// Number of this node's broadcasts that a member may still lack. Such a broadcast can arrive nevertheless, because
    /// members also fetch broadcasts from each other. Classic gossip has no acknowledgements, so there the number covers
    /// only the broadcasts with unsent copies.
    pub broadcasts: u64,
    /// Number of reliable messages that have failed with [`MessageFailure::Left`](crate::MessageFailure::Left).
    pub messages: u64,
}

impl Abandoned {
    /// Returns whether nothing was given up.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.broadcasts == 0 && self.messages == 0
    }
}

/// A leave that has begun.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leave {
    /// The time by which the whole leave ends.
    ends_by: Instant,
    /// The first step, for as long as it lasts.
    drain: Option<Drain>,
    abandoned: Abandoned,
}

#[derive(Clone, Copy, Debug)]
struct Drain {
    ends_by: Instant,
    check_at: Instant,
    progress_at: Instant,
    /// The status of the broadcasts at the last check.
    broadcasts: DrainStatus,
    /// The drain waits only for the reliable messages below this id. An application that keeps answering its peers would
    /// otherwise always use up the whole limit.
    messages_end: MessageId,
}

impl Leave {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.drain.map(|drain| drain.check_at)
    }

    /// Keeps a pause of the process from counting as a stall. The limit stays, because a supervisor's clock runs on.
    pub(super) fn postpone(&mut self, lost: Duration) {
        if let Some(drain) = &mut self.drain {
            drain.progress_at += lost;
        }
    }
}

/// # Leaving
impl Node {
    /// Starts to leave the cluster, within [`LEAVE_LIMIT`]. See [`leave_within`](Self::leave_within).
    #[doc(alias("shutdown"))]
    pub fn leave(&mut self, now: Instant) {
        self.leave_within(now, LEAVE_LIMIT);
    }

    /// Starts to leave the cluster, within `limit`. This cannot be undone, and a second call has no effect. To end
    /// sooner, call [`shorten_leave`](Self::shorten_leave).
    ///
    /// Keep driving the node until it emits [`EventKind::LeaveDone`](crate::EventKind::LeaveDone), and then read what it
    /// has [`abandoned`](Self::abandoned). The node refuses new broadcasts from now on, and takes two steps:
    ///
    /// 1. It *drains*: it stays a member until it has delivered the broadcasts and reliable messages that it had
    ///    accepted. It gives up after 5 s without progress, and at the latest after the [`drain_limit`]. A node that has
    ///    nothing to deliver skips this step.
    /// 2. It gossips its leave message often enough for the size of the cluster, for at most 5 s.
    ///
    /// The node still accepts reliable messages, so that the application can answer its peers. Each of them is
    /// acknowledged or reported as failed before `LeaveDone`.
    ///
    /// With [`serf_intents`](crate::Config::serf_intents), Serf's leave intent precedes the leave message. A node whose
    /// name [is taken](crate::EventKind::NameTaken) sends neither, because the cluster would apply them to the name's
    /// owner.
    pub fn leave_within(&mut self, now: Instant, limit: Duration) {
        self.enter(now);
        if self.is_leaving() {
            return;
        }
        let now = self.cx.now;
        let drain = Drain {
            ends_by: now + drain_limit(limit),
            check_at: now,
            progress_at: now,
            broadcasts: DrainStatus::default(),
            messages_end: self.direct.next_id(),
        };
        self.leave = Some(Leave {
            ends_by: now + limit,
            drain: Some(drain),
            abandoned: Abandoned::default(),
        });
        self.broadcast.begin_drain(&self.cx, &self.membership);
        self.continue_drain();
    }

    /// Makes a leave that has begun end within `limit` from now, unless that leave would end sooner anyway.
    ///
    /// With a limit of zero, [`abandoned`](Self::abandoned) is final when this call returns, and the other members may
    /// take the leave for a failure.
    pub fn shorten_leave(&mut self, now: Instant, limit: Duration) {
        self.enter(now);
        let now = self.cx.now;
        let Some(leave) = self.leave.as_mut().filter(|leave| now + limit < leave.ends_by) else {
            return;
        };
        leave.ends_by = now + limit;
        if let Some(drain) = &mut leave.drain {
            drain.ends_by = drain.ends_by.min(now + drain_limit(limit));
            drain.check_at = now;
        }
        self.serf.shorten_leave_intent(now + limit / 2);
        self.membership.shorten_leaving(&mut self.cx, leave.ends_by);
        self.continue_leaving();
    }

    /// Exempts the broadcasts and reliable messages of a channel from the drain. Call this before the leave.
    ///
    /// They are still sent for as long as the node runs, but they neither delay the leave nor count as
    /// [`abandoned`](Self::abandoned). This suits a layer that judges its own losses, such as a store whose heir has
    /// confirmed all keys. Channels can share a queue, so the leave still waits for exempt data that is queued
    /// ahead of other data.
    pub fn exempt_from_drain(&mut self, channel: Channel) {
        if self.cx.drains(channel) {
            self.cx.exempt_from_drain.push(channel);
        }
    }

    /// Makes the drain wait for the relayed broadcasts of an [exempt](Self::exempt_from_drain) channel while they advance, but
    /// not beyond `until`. The members would otherwise report them as missed, since a gap does not show its channel.
    pub fn await_in_drain(&mut self, channel: Channel, until: Instant) {
        if !self.is_leaving() && !self.cx.awaited_in_drain.contains(&channel) {
            self.cx.awaited_in_drain.push(channel);
            self.cx.awaited_until = until;
        }
    }

    /// Returns whether this node has begun to leave. Other members still list a node that drains as alive.
    #[must_use]
    pub const fn is_leaving(&self) -> bool {
        self.leave.is_some()
    }

    /// Returns the work that this node's leave has given up. The result is final once the node has emitted
    /// [`EventKind::LeaveDone`](crate::EventKind::LeaveDone).
    #[must_use]
    pub fn abandoned(&self) -> Abandoned {
        self.leave.map(|leave| leave.abandoned).unwrap_or_default()
    }

    /// Takes the next steps of leaving, if any are due.
    #[inline]
    pub(super) fn continue_leaving(&mut self) {
        if self.is_leaving() {
            self.continue_drain();
            self.continue_announcement();
        }
    }

    fn continue_drain(&mut self) {
        let Self { cx, membership, streams, broadcast, direct, leave: Some(leave), .. } = self
        else {
            return;
        };
        let Some(drain) = leave.drain.as_mut().filter(|drain| drain.check_at <= cx.now) else {
            return;
        };
        let broadcasts = broadcast.drain_status(cx, membership);
        if broadcasts.is_ahead_of(core::mem::replace(&mut drain.broadcasts, broadcasts)) {
            drain.progress_at = cx.now;
        }
        let messages_progress_at = direct.progress_below(cx, drain.messages_end);
        drain.progress_at = drain.progress_at.max(messages_progress_at.unwrap_or_default());
        if cx.now > cx.awaited_until.min(drain.progress_at + EXEMPT_STALL_MAX)
            && !cx.awaited_in_drain.is_empty()
        {
            cx.awaited_in_drain.clear();
            // The broadcasts that thereby stop being pending are no progress.
            drain.broadcasts = broadcast.drain_status(cx, membership);
        }
        let stall_max = STALL_MAX.max(cx.params.gossip_interval.unwrap_or_default() * 2);
        let gives_up_at = drain.ends_by.min(drain.progress_at + stall_max);
        let has_work = broadcasts.pending > 0 || messages_progress_at.is_some();
        if has_work && cx.now < gives_up_at {
            drain.check_at = gives_up_at.min(cx.now + CHECK_INTERVAL);
            return;
        }
        leave.drain = None;
        // Exempt broadcasts do not count as abandoned, even if the drain has waited for them.
        cx.awaited_in_drain.clear();
        let broadcasts = broadcast.drain_status(cx, membership);
        leave.abandoned.broadcasts = broadcasts.pending + broadcasts.undeliverable;
        if messages_progress_at.is_some() {
            // These messages have had their time, and must not hold up the announcement as well.
            leave.abandoned.messages += direct.give_up(cx, streams);
        }
        debug!(abandoned = ?leave.abandoned, "the drain has ended, so the leave is announced");
        broadcast.end_drain(cx);
        let ends_by = leave.ends_by;
        self.begin_announcement(ends_by);
    }

    fn begin_announcement(&mut self, ends_by: Instant) {
        let now = self.cx.now;
        let intent = self.serf.leave_intent(&self.cx, &self.membership);
        match intent.and_then(|intent| self.broadcast_intent(&intent)) {
            Some(id) => {
                // The intent gets at most half of the remaining time, because the leave message must follow it.
                let share = ANNOUNCEMENT_MAX.min(ends_by.saturating_since(now) / 2);
                self.serf.on_leave_intent_started(id.key(), now + share);
            }
            None => {
                self.membership.begin_leaving(&mut self.cx, ends_by.min(now + ANNOUNCEMENT_MAX));
            }
        }
    }

    fn continue_announcement(&mut self) {
        let Self {
            cx,
            membership,
            streams,
            broadcast,
            serf,
            direct,
            tunnels,
            leave: Some(leave),
            ..
        } = self
        else {
            return;
        };
        let is_waiting = |key| broadcast.is_waiting(key) && membership.table().live() > 1;
        if serf.end_leave_intent(cx.now, is_waiting) {
            membership.begin_leaving(cx, leave.ends_by.min(cx.now + ANNOUNCEMENT_MAX));
        }
        let Some(deadline) = membership.leaving().deadline() else { return };
        let is_busy = direct.is_busy(cx, streams) || tunnels.is_busy(streams);
        if cx.now < deadline && (!membership.is_leave_announced() || is_busy) {
            return;
        }
        // Before the deadline, only exempt messages can be left.
        if deadline <= cx.now || direct.has_messages() {
            leave.abandoned.messages += direct.give_up(cx, streams);
        }
        // `LeaveDone` is the last event that a runtime polls, so the outcome of each message must come before it.
        if direct.has_unreported_failures() {
            return;
        }
        membership.finish_leaving(cx);
        broadcast.on_left();
    }
}
