//! Per-recipient queues of the control messages that maintain the broadcast trees.
//!
//! An *announcement* (IHAVE) tells a neighbour the id of a rumour. PRUNE stops payloads on a link, and GRAFT starts
//! them. A *digest* lists recent ids, and a *pull* requests a payload without changing a tree.
//!
//! Most announcements are batched. All other messages are urgent, and get a datagram at once.

mod encoding;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use smallvec::SmallVec;

use super::shares::{Admission, admit};
use crate::broadcast::rumor::ShortId;
use crate::time::Instant;

/// Time for which announcements are batched. This delays only the recovery from a loss, and not the normal delivery.
pub(super) const BATCH_DELAY: Duration = Duration::from_millis(20);

/// Minimum interval between two batches of announcements, so that batches grow under load.
const BATCH_INTERVAL_MIN: Duration = Duration::from_millis(80);

/// Maximum total number of queued entries. Each recipient is limited to a share of this. If announcements are dropped,
/// the repair by digests compensates.
pub(super) const CONTROLS_MAX: usize = 65_536;

/// A queued announcement (IHAVE).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Announcement {
    pub(crate) id: ShortId,
    pub(crate) tree: u8,
    pub(crate) since: Instant,
    pub(crate) purpose: Purpose,
}

/// Purpose of an announcement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Lets the recipient request the rumour if its tree does not deliver it.
    Lazy,
    /// Reports the failure of a tree, and is therefore sent without delay.
    Alarm,
    /// Acknowledges a payload. It is sent even if the recipient is known to have the rumour.
    Confirm,
    /// Asks the recipient to confirm the id, to show that it is alive. It is sent without delay.
    Ask,
    /// Like `Ask`, but may wait for the next batch.
    AskBatched,
    /// Tells the recipient that it must request the payload, because nobody will push it.
    Fetch,
    /// Replaces a payload that the recipient has already pulled. It shows the recipient when the tree would have
    /// delivered it.
    Pass,
}

/// Ids of rumours that this node has, for comparison by another member.
#[derive(Debug)]
pub(crate) struct Digest {
    pub(crate) answer: bool,
    pub(crate) whole: bool,
    pub(crate) entries: Vec<(u8, ShortId)>,
}

/// Control messages that wait for a recipient.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    pub(crate) prunes: SmallVec<u8, 4>,
    /// Grafts that also request the payload.
    pub(crate) grafts: SmallVec<(u8, ShortId), 2>,
    /// Grafts that switch to a faster link for future rumours, and do not request the current payload.
    pub(crate) swaps: SmallVec<(u8, ShortId), 2>,
    pub(crate) unwanted: SmallVec<ShortId, 2>,
    pub(crate) pulls: Vec<ShortId>,
    /// The answer to a digest: the listed ids that this node lacks. An empty list is also an answer.
    pub(crate) lacking: Option<Vec<ShortId>>,
    pub(crate) digest: Option<Digest>,
    pub(crate) announced: Vec<Announcement>,
    /// Whether a datagram for this recipient is already scheduled in the outbox.
    is_planned: bool,
}

impl Pending {
    /// Sets the digest to send. A pending digest of all recent rumours is never replaced by a partial digest.
    pub(super) fn set_digest(&mut self, digest: Digest) {
        if digest.whole || !self.digest.as_ref().is_some_and(|waiting| waiting.whole) {
            self.digest = Some(digest);
        }
    }

    pub(crate) fn len(&self) -> usize {
        let digest = self.digest.as_ref().map_or(0, |digest| 1 + digest.entries.len());
        self.prunes.len()
            + self.grafts.len()
            + self.swaps.len()
            + self.unwanted.len()
            + self.pulls.len()
            + self.lacking.as_ref().map_or(0, |ids| 1 + ids.len())
            + digest
            + self.announced.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The control queues of all recipients.
#[derive(Debug, Default)]
pub(crate) struct Controls {
    pending: BTreeMap<SocketAddr, Pending>,
    len: usize,
    flush_at: Option<Instant>,
    /// Earliest time of the next batch.
    not_before: Instant,
}

/// Outcome of queueing a control message: whether a datagram must be composed now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// The caller must schedule a datagram for the recipient now.
    Now,
    /// A datagram is already planned, or the message is batched.
    Later,
    /// Dropped, because the queue is full.
    Dropped,
    /// Dropped, because the recipient's share of the queue is used up.
    OverShare,
}

impl Controls {
    /// Queues a message that must be sent at once.
    pub(super) fn push_urgent(&mut self, to: SocketAddr, add: impl FnOnce(&mut Pending)) -> Due {
        if let Some(refused) = self.refusal(to) {
            return refused;
        }
        let pending = self.pending.entry(to).or_default();
        let before = pending.len();
        add(pending);
        self.len = self.len - before + pending.len();
        if core::mem::replace(&mut pending.is_planned, true) { Due::Later } else { Due::Now }
    }

    /// Adds an announcement, which is delayed unless urgent.
    pub(crate) fn announce(&mut self, to: SocketAddr, waiting: Announcement) -> Due {
        if matches!(waiting.purpose, Purpose::Ask | Purpose::Fetch | Purpose::Pass | Purpose::Alarm)
        {
            return self.push_urgent(to, |pending| pending.announced.push(waiting));
        }
        if let Some(refused) = self.refusal(to) {
            return refused;
        }
        self.len += 1;
        self.pending.entry(to).or_default().announced.push(waiting);
        self.flush_at.get_or_insert((waiting.since + BATCH_DELAY).max(self.not_before));
        Due::Later
    }

    fn refusal(&self, to: SocketAddr) -> Option<Due> {
        // Below half of the limit shares do not apply, so skip the lookup.
        let own = || self.pending.get(&to).map_or(0, Pending::len);
        let own = if self.len < CONTROLS_MAX / 2 { 0 } else { own() };
        match admit(self.len, own, CONTROLS_MAX) {
            Admission::Admitted => None,
            Admission::OverShare => Some(Due::OverShare),
            Admission::Full => Some(Due::Dropped),
        }
    }

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.flush_at
    }

    /// Starts sending a batch. Returns the recipients for which the caller must schedule a datagram.
    pub(super) fn flush(&mut self) -> Vec<SocketAddr> {
        if let Some(at) = self.flush_at.take() {
            self.not_before = at + BATCH_INTERVAL_MIN;
        }
        let waiting = self.pending.iter_mut().filter(|(_, pending)| !pending.is_planned);
        let flushed = waiting.map(|(&to, pending)| {
            pending.is_planned = true;
            to
        });
        flushed.collect()
    }

    /// Schedules another attempt for a recipient whose datagram did not fit into the outbox.
    pub(crate) fn postpone(&mut self, to: SocketAddr, now: Instant) {
        let Some(pending) = self.pending.get_mut(&to) else { return };
        pending.is_planned = false;
        self.flush_at.get_or_insert(now + BATCH_DELAY);
    }

    /// Removes and returns all messages for a recipient.
    pub(crate) fn take(&mut self, to: SocketAddr) -> Option<Pending> {
        let pending = self.pending.remove(&to)?;
        self.len -= pending.len();
        Some(pending)
    }

    /// Puts back the entries that did not fit a control datagram. The caller must schedule another datagram for them.
    pub(crate) fn put_back(&mut self, to: SocketAddr, mut rest: Pending) {
        rest.is_planned = true;
        self.len += rest.len();
        let before = self.pending.insert(to, rest);
        debug_assert!(before.is_none(), "nothing was added while it was composed");
    }

    /// Puts back entries that could not be piggybacked. Their deadlines stay.
    pub(crate) fn restore(&mut self, to: SocketAddr, rest: Pending) {
        if !rest.is_empty() || rest.is_planned {
            self.len += rest.len();
            self.pending.insert(to, rest);
        }
    }

    pub(crate) fn check(&self) {
        let len: usize = self.pending.values().map(Pending::len).sum();
        assert_eq!(len, self.len, "pending control messages are counted");
        let late = self.pending.values().any(|p| !p.is_planned && !p.is_empty());
        assert!(!late || self.flush_at.is_some(), "pending control messages have a deadline");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    fn waiting(purpose: Purpose) -> Announcement {
        Announcement { id: ShortId(1), tree: 0, since: Instant::ZERO, purpose }
    }

    #[test]
    fn announcements_wait_for_each_other_and_wishes_take_them_along() {
        let mut controls = Controls::default();
        assert_eq!(controls.announce(addr(1), waiting(Purpose::Lazy)), Due::Later);
        assert_eq!(controls.announce(addr(2), waiting(Purpose::Lazy)), Due::Later);
        assert_eq!(controls.deadline(), Some(Instant::ZERO + BATCH_DELAY));
        assert_eq!(controls.push_urgent(addr(1), |pending| pending.prunes.push(3)), Due::Now);
        assert_eq!(controls.push_urgent(addr(1), |pending| pending.prunes.push(4)), Due::Later);
        controls.check();
        let taken = controls.take(addr(1)).unwrap();
        assert_eq!((taken.prunes.len(), taken.announced.len()), (2, 1));
        assert_eq!(controls.flush(), [addr(2)]);
        assert_eq!(controls.deadline(), None);
        controls.put_back(addr(1), taken);
        controls.check();
        assert!(controls.flush().is_empty(), "both stand in the outbox");
    }

    #[test]
    fn announcements_that_follow_each_other_wait_longer() {
        let mut controls = Controls::default();
        let mut announce = |millis: u64| {
            let since = Instant::from_micros(millis * 1_000);
            controls.announce(addr(1), Announcement { since, ..waiting(Purpose::Lazy) });
            let at = controls.deadline().unwrap();
            controls.flush();
            controls.take(addr(1));
            at.saturating_since(since).as_millis()
        };
        assert_eq!([0, 25, 125, 300].map(&mut announce), [20, 75, 55, 20]);
    }

    #[test]
    fn what_finds_no_room_beside_something_else_waits_as_it_did() {
        let mut controls = Controls::default();
        controls.announce(addr(1), waiting(Purpose::Lazy));
        for expected in [Vec::from([addr(1)]), Vec::new()] {
            let taken = controls.take(addr(1)).unwrap();
            controls.restore(addr(1), taken);
            controls.check();
            assert_eq!(controls.flush(), expected, "once");
        }
        let mut taken = controls.take(addr(1)).unwrap();
        taken.announced.clear();
        controls.restore(addr(1), taken);
        controls.check();
        assert_eq!(controls.push_urgent(addr(1), |pending| pending.prunes.push(3)), Due::Later);
    }

    #[test]
    fn what_found_no_room_in_the_outbox_is_tried_again_soon() {
        let mut controls = Controls::default();
        let now = Instant::from_micros(5_000);
        assert_eq!(controls.push_urgent(addr(1), |pending| pending.prunes.push(3)), Due::Now);
        controls.postpone(addr(1), now);
        controls.check();
        assert_eq!(controls.deadline(), Some(now + BATCH_DELAY));
        assert_eq!(controls.flush(), [addr(1)]);
        assert!(controls.flush().is_empty());
    }

    #[test]
    fn a_digest_of_all_is_not_replaced_by_one_of_less() {
        let mut pending = Pending::default();
        let digest =
            |whole, id| Digest { answer: true, whole, entries: alloc::vec![(0, ShortId(id))] };
        for (whole, id) in [(false, 1), (true, 2), (false, 3)] {
            pending.set_digest(digest(whole, id));
        }
        assert!(pending.digest.is_some_and(|digest| digest.entries == [(0, ShortId(2))]));
    }

    #[test]
    fn what_waits_is_bounded() {
        let mut controls = Controls::default();
        let fill = |controls: &mut Controls, port| {
            let mut taken = 0;
            loop {
                match controls.announce(addr(port), waiting(Purpose::Lazy)) {
                    Due::OverShare | Due::Dropped => break taken,
                    Due::Now | Due::Later => taken += 1,
                }
            }
        };
        assert_eq!(fill(&mut controls, 1), CONTROLS_MAX / 2);
        assert_eq!(controls.push_urgent(addr(1), |pending| pending.prunes.push(3)), Due::OverShare);
        for port in 2..6 {
            assert_eq!(
                controls.push_urgent(addr(port), |pending| pending.prunes.push(3)),
                Due::Now
            );
            assert_eq!(fill(&mut controls, port), CONTROLS_MAX / 8 - 1);
        }
        assert_eq!(controls.push_urgent(addr(6), |pending| pending.prunes.push(3)), Due::Dropped);
        controls.check();
    }
}
