//! Tracks the deliveries for which this node is responsible on the relay route.
//!
//! A *duty* is the obligation to deliver one piece of a broadcast to a set of members, the *scope*. The duty comes from
//! the local application, or from the member that sent the piece (the *parent*). This node splits the scope into parts,
//! and creates a *task* for each part. When all tasks have ended, the duty is finished, and this node reports that to
//! the parent with a second, *deferred* ack.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use core::net::SocketAddr;
use core::time::Duration;

use super::fragment::Fragment;
use crate::time::Instant;
use crate::wire::relay::Scope;

/// Time for which a finished duty is remembered.
///
/// If the deferred ack is lost, the parent polls. This node must then repeat the ack, and not deliver the piece again.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// Maximum number of remembered finished duties.
const REMEMBERED_MAX: usize = 8_192;

/// Identifies a duty by its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DutyId {
    /// The piece belongs to a broadcast of the local application.
    Own { feed: u64, serial: u32, offset: u32 },
    /// The piece came from the member at `addr`. `ticket` is the number by which that member matches acks to its copy.
    Parent { ticket: u32, addr: SocketAddr },
}

/// The delivery of a piece to one part of a duty's scope. If the chosen relay fails, the task moves to another member.
#[derive(Clone, Debug)]
pub(super) struct Task {
    pub(super) fragment: Arc<Fragment>,
    pub(super) scope: Scope,
    /// The duty that waits for this task. `None` if the task answers a repair request.
    pub(super) duty: Option<DutyId>,
    /// Whether the task may go to a relay outside the scope, if no member inside the scope answers.
    pub(super) may_detour: bool,
    /// Number of relays that have failed to acknowledge the piece.
    pub(super) failures: u8,
}

/// The progress of one duty.
#[derive(Clone, Copy, Debug)]
pub(super) struct Duty {
    /// Number of tasks that have not ended.
    tasks: usize,
    /// Size of the piece on the wire, in bytes.
    pub(super) len: usize,
    pub(super) began_at: Instant,
    /// Whether any copy has reported congestion.
    pub(super) is_congested: bool,
}

impl Duty {
    pub(super) const fn is_done(&self) -> bool {
        self.tasks == 0
    }
}

/// The open duties, and the recently finished duties about which a parent may still poll.
#[derive(Debug, Default)]
pub(super) struct Duties {
    open: BTreeMap<DutyId, Duty>,
    finished: BTreeMap<DutyId, Duty>,
    /// The finished duties with their finishing times, oldest first.
    order: VecDeque<(Instant, DutyId)>,
    /// Bytes of the pieces of open duties.
    bytes: usize,
}

impl Duties {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&self, id: DutyId) -> Option<&Duty> {
        self.open.get(&id).or_else(|| self.finished.get(&id))
    }

    /// Returns the lowest serial number among this node's own broadcasts in `feed` that are still in flight.
    pub(super) fn first_own_serial(&self, feed: u64) -> Option<u32> {
        match self.open.range(DutyId::Own { feed, serial: 0, offset: 0 }..).next()? {
            (&DutyId::Own { feed: found, serial, .. }, _) if found == feed => Some(serial),
            _ => None,
        }
    }

    /// Opens a duty with one placeholder task.
    ///
    /// The caller must add the real tasks and then end the placeholder. The placeholder keeps the duty from finishing
    /// before all its tasks exist.
    pub(super) fn open(&mut self, now: Instant, id: DutyId, len: usize) {
        self.bytes += len;
        self.open.insert(id, Duty { tasks: 1, len, began_at: now, is_congested: false });
    }

    pub(super) fn add_task(&mut self, id: Option<DutyId>) {
        if let Some(duty) = id.and_then(|id| self.open.get_mut(&id)) {
            duty.tasks += 1;
        }
    }

    /// Ends one task. Returns the duty if the task was its last.
    pub(super) fn end_task(
        &mut self,
        now: Instant,
        id: DutyId,
        is_congested: bool,
    ) -> Option<Duty> {
        let duty = self.open.get_mut(&id)?;
        duty.tasks -= 1;
        duty.is_congested |= is_congested;
        let duty = Some(*duty).filter(Duty::is_done)?;
        self.bytes -= duty.len;
        self.open.remove(&id);
        if matches!(id, DutyId::Parent { .. }) {
            self.finished.insert(id, duty);
            self.order.push_back((now, id));
            self.expire(now);
        }
        Some(duty)
    }

    /// Forgets the finished duties that exceed the age limit or the count limit.
    pub(super) fn expire(&mut self, now: Instant) {
        while let Some(&(at, id)) = self.order.front()
            && (now >= at + REMEMBERED_FOR || self.order.len() > REMEMBERED_MAX)
        {
            self.order.pop_front();
            self.finished.remove(&id);
        }
    }

    pub(super) fn check(&self, copies: usize) {
        let open = self.open.values();
        assert_eq!(
            open.clone().map(|duty| duty.len).sum::<usize>(),
            self.bytes,
            "duties are counted"
        );
        assert!(open.map(|duty| duty.tasks).sum::<usize>() <= copies, "every task has a copy");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::ZERO;

    fn parent(ticket: usize) -> DutyId {
        DutyId::Parent { ticket: ticket as u32, addr: SocketAddr::from(([10, 0, 0, 1], 1)) }
    }

    #[test]
    fn a_duty_ends_with_its_last_task_and_keeps_any_sign_of_congestion() {
        let (mut duties, id) = (Duties::default(), parent(1));
        duties.open(NOW, id, 100);
        duties.add_task(Some(id));
        assert!(duties.end_task(NOW, id, true).is_none());
        assert_eq!(duties.bytes(), 100);
        assert!(duties.end_task(NOW, id, false).unwrap().is_congested);
        assert_eq!(duties.bytes(), 0);
    }

    #[test]
    fn finished_duties_are_bounded_by_number_and_age() {
        let mut duties = Duties::default();
        for ticket in 0..=REMEMBERED_MAX {
            duties.open(NOW, parent(ticket), 1);
            duties.end_task(NOW, parent(ticket), false);
        }
        assert!(duties.get(parent(0)).is_none() && duties.get(parent(1)).is_some());
        duties.expire(NOW + REMEMBERED_FOR);
        assert!(duties.get(parent(REMEMBERED_MAX)).is_none());
    }

    #[test]
    fn the_first_serial_in_flight_is_that_of_the_same_feed() {
        let mut duties = Duties::default();
        for (feed, serial) in [(2, 9), (2, 5), (4, 3)] {
            duties.open(NOW, DutyId::Own { feed, serial, offset: 0 }, 1);
        }
        let first = [1, 2, 4, 5].map(|feed| duties.first_own_serial(feed));
        assert_eq!(first, [None, Some(5), Some(3), None]);
    }
}
