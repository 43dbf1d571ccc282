//! State of each recent broadcast at this node: the links by which it came and went, and the neighbours known to have
//! it.
//!
//! A rumour whose id has arrived without the payload is [missing](super::missing). With the payload, the rumour gets a
//! [`BroadcastState`]: its [`RumorPhase`] says whether a loss is suspected, and its [`Stage`] which timer runs.
//!
//! | phase | begins when | in the digests of repair |
//! |---|---|---|
//! | `Calm` | the tree brings the rumour in time and unasked, at a node with ring links | only in answers, and in whole comparisons |
//! | `Hot` | the rumour arrives in any other way; or it was calm, and a confirmation or the predecessor's id is overdue, or it is sent on request only | yes |
//! | `Cold` | the stopping rule ends the repair, or the rumour is older than the payload cache keeps it | only in whole comparisons |
//!
//! Phases only advance, so the repair of a rumour runs at most once.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::time::Duration;

use crate::broadcast::links::{LinkId, LinkSet};
use crate::broadcast::rumor::ShortId;
use crate::time::Instant;

/// Maximum number of broadcasts with a state. Older rumours are neither confirmed nor repaired any more.
pub(super) const BROADCASTS_MAX: usize = 4_096;

/// Progress of a broadcast at this node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BroadcastState {
    pub(crate) since: Instant,
    pub(crate) tree: u8,
    pub(crate) phase: RumorPhase,
    /// Link by which the rumour arrived; `None` if this node started the rumour, or the sender is no neighbour.
    pub(crate) parent: Option<LinkId>,
    /// Time since which a member beyond the neighbours is known to have the rumour, if the rumour was missing here
    /// then.
    pub(crate) far_since: Option<Instant>,
    /// The links that the payload was sent along.
    pub(crate) sent: LinkSet,
    /// Links on which a confirmation is awaited.
    awaited: LinkSet,
    /// Links on which the rumour was not announced, because the broadcast was calm.
    pub(crate) unannounced: LinkSet,
    /// Links whose other end is known to have the rumour.
    pub(crate) known_by: LinkSet,
    /// Links on which this node requested the payload.
    pub(crate) requested_on: LinkSet,
    /// Links whose other end asked for the payload. Their confirmations measure no round trip.
    pub(crate) requested_by: LinkSet,
    /// Number of unnecessary contacts, for the stopping rule of repair.
    pub(crate) contacts: u8,
    /// Sequence number of the rumour by arrival.
    sequence: u64,
    stage: Stage,
}

/// State of a rumour whose payload is here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RumorPhase {
    /// The tree has brought the rumour, and no loss has been observed.
    Calm,
    /// Other members may lack the rumour, so it is under repair.
    Hot(Carrier),
    /// The repair has ended.
    Cold(Carrier),
}

/// The mechanism that has brought a rumour here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Carrier {
    /// The rumour's tree, or this node is the origin.
    Tree,
    /// A pull, here or at an earlier hop. Such copies say nothing about the tree, and must not prune its links.
    Repair,
}

impl Default for RumorPhase {
    fn default() -> Self {
        Self::Hot(Carrier::Tree)
    }
}

impl RumorPhase {
    /// Returns whether no tree has brought the rumour yet.
    pub(crate) const fn is_off_tree(self) -> bool {
        matches!(self, Self::Hot(Carrier::Repair) | Self::Cold(Carrier::Repair))
    }

    /// Records that the tree has brought the rumour too, after a pull had.
    pub(super) const fn attribute_to_tree(&mut self) {
        if let Self::Hot(carrier) | Self::Cold(carrier) = self {
            *carrier = Carrier::Tree;
        }
    }
}

/// Confirmation or announcement that a broadcast awaits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Done,
    /// Awaiting confirmations.
    Sent { until: Instant },
    /// Awaiting confirmations that were requested a second time.
    Asked { until: Instant },
    /// Awaiting the announcement of the predecessor in the ring.
    AwaitingPredecessor { until: Instant },
}

impl Stage {
    const fn until(self) -> Option<Instant> {
        match self {
            Self::Done => None,
            Self::Sent { until } | Self::Asked { until } | Self::AwaitingPredecessor { until } => {
                Some(until)
            }
        }
    }
}

/// An expected confirmation or announcement that did not arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overdue {
    /// Links that missed the first deadline; their members are asked again.
    First(LinkSet),
    /// Links that also missed the second deadline.
    Again(LinkSet),
    /// The predecessor in the ring should have announced the rumour by now.
    Predecessor,
}

impl BroadcastState {
    pub(crate) fn new(since: Instant, tree: u8) -> Self {
        Self { since, tree, ..Self::default() }
    }

    /// Returns whether a confirmation along a link would measure the round trip. A confirmation does not if an earlier
    /// try may have caused it, or if the other end had to ask.
    pub(super) const fn can_measure_rtt(&self, link: LinkId) -> bool {
        let awaits = self.sent.contains(link) && !self.known_by.contains(link);
        awaits && !self.requested_by.contains(link) && matches!(self.stage, Stage::Sent { .. })
    }

    /// Returns the link on which the rumour arrived, if this node had already requested it on `link`, which would have
    /// been the faster path.
    pub(super) fn late_parent(&self, link: LinkId) -> Option<LinkId> {
        let is_late = |parent: &LinkId| !self.requested_on.contains(*parent);
        self.parent.filter(is_late).filter(|_| self.requested_on.contains(link))
    }
}

/// The states of recent broadcasts.
#[derive(Debug, Default)]
pub(crate) struct BroadcastStates {
    broadcasts: BTreeMap<ShortId, BroadcastState>,
    order: VecDeque<ShortId>,
    due: BTreeSet<(Instant, ShortId)>,
    /// Rumours under repair, by their numbers.
    hot: BTreeMap<u64, ShortId>,
    /// Number of broadcasts so far.
    total: u64,
}

impl BroadcastStates {
    pub(crate) fn get(&self, id: ShortId) -> Option<&BroadcastState> {
        self.broadcasts.get(&id)
    }

    /// A broadcast's state, to change anything but its deadline.
    pub(crate) fn get_mut(&mut self, id: ShortId) -> Option<&mut BroadcastState> {
        self.broadcasts.get_mut(&id)
    }

    /// Adds the state of a broadcast; drops states older than `keep`, and the oldest beyond the limit. A short id may
    /// recur, because the seen-cache is bounded and an origin can find two rumours with the same short id. The new
    /// state then replaces the old.
    pub(crate) fn insert(&mut self, id: ShortId, mut broadcast: BroadcastState, keep: Duration) {
        let now = broadcast.since;
        let is_old = |broadcast: &BroadcastState| now.saturating_since(broadcast.since) > keep;
        while self.order.front().and_then(|id| self.broadcasts.get(id)).is_some_and(is_old)
            || self.order.len() >= BROADCASTS_MAX
        {
            self.forget_first();
        }
        if self.broadcasts.contains_key(&id) {
            self.order.retain(|&other| other != id);
            self.forget(id);
        }
        self.total += 1;
        broadcast.sequence = self.total;
        if matches!(broadcast.phase, RumorPhase::Hot(_)) {
            self.hot.insert(broadcast.sequence, id);
        }
        self.broadcasts.insert(id, broadcast);
        self.order.push_back(id);
    }

    /// Starts the repair of a calm rumour. Returns `false` if the repair is running already, or has ended.
    pub(crate) fn start_repair(&mut self, id: ShortId) -> bool {
        let Some(broadcast) = self.broadcasts.get_mut(&id) else { return false };
        if broadcast.phase != RumorPhase::Calm {
            return false;
        }
        broadcast.phase = RumorPhase::Hot(Carrier::Tree);
        self.hot.insert(broadcast.sequence, id);
        true
    }

    fn forget_first(&mut self) {
        if let Some(id) = self.order.pop_front() {
            self.forget(id);
        }
    }

    fn forget(&mut self, id: ShortId) {
        self.stop_repair(id);
        if let Some(until) =
            self.broadcasts.remove(&id).and_then(|broadcast| broadcast.stage.until())
        {
            self.due.remove(&(until, id));
        }
    }

    /// Records that a rumour is sent on `links`. The links in `awaited` must confirm it by `until`.
    pub(crate) fn on_sent(
        &mut self,
        id: ShortId,
        links: LinkSet,
        awaited: LinkSet,
        until: Instant,
    ) {
        let Some(broadcast) = self.broadcasts.get_mut(&id) else { return };
        broadcast.sent = broadcast.sent.union(links);
        broadcast.awaited = broadcast.awaited.union(awaited);
        self.set_stage(id, Stage::Sent { until });
    }

    /// Sets the deadline for the ring predecessor's announcement of a rumour.
    pub(crate) fn await_predecessor(&mut self, id: ShortId, until: Instant) {
        self.set_stage(id, Stage::AwaitingPredecessor { until });
    }

    fn set_stage(&mut self, id: ShortId, stage: Stage) {
        let Some(broadcast) = self.broadcasts.get_mut(&id) else { return };
        if let Some(before) = core::mem::replace(&mut broadcast.stage, stage).until() {
            self.due.remove(&(before, id));
        }
        if let Some(until) = stage.until() {
            self.due.insert((until, id));
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.due.first().map(|&(until, _)| until)
    }

    /// Next rumour with an overdue confirmation or announcement.
    pub(super) fn pop_overdue(&mut self, now: Instant) -> Option<(ShortId, Overdue)> {
        let &(until, id) = self.due.first().filter(|&&(until, _)| until <= now)?;
        // Remove the entry even if the state disagrees, or the caller's loop would never end.
        self.due.remove(&(until, id));
        let broadcast = self.broadcasts.get(&id)?;
        let missing = broadcast.awaited.difference(broadcast.known_by);
        let overdue = match broadcast.stage {
            Stage::Sent { .. } => Overdue::First(missing),
            Stage::Asked { .. } | Stage::Done => Overdue::Again(missing),
            Stage::AwaitingPredecessor { .. } => Overdue::Predecessor,
        };
        self.set_stage(id, Stage::Done);
        Some((id, overdue))
    }

    /// Sets the deadline for confirmations that were requested a second time.
    pub(crate) fn on_asked_again(&mut self, id: ShortId, until: Instant) {
        self.set_stage(id, Stage::Asked { until });
    }

    /// Extends all deadlines after a pause of the local process.
    pub(crate) fn postpone(&mut self, by: Duration) {
        let due = core::mem::take(&mut self.due);
        for (until, id) in due {
            let Some(broadcast) = self.broadcasts.get_mut(&id) else { continue };
            let until = until + by;
            broadcast.stage = match broadcast.stage {
                Stage::Asked { .. } => Stage::Asked { until },
                Stage::AwaitingPredecessor { .. } => Stage::AwaitingPredecessor { until },
                Stage::Sent { .. } | Stage::Done => Stage::Sent { until },
            };
            self.due.insert((until, id));
        }
    }

    /// Returns the rumours under repair, oldest first.
    pub(super) fn hot(&self) -> impl Iterator<Item = ShortId> {
        self.hot.values().copied()
    }

    /// Ends the repair of a rumour.
    pub(super) fn stop_repair(&mut self, cold: ShortId) {
        if let Some(broadcast) = self.broadcasts.get_mut(&cold)
            && let RumorPhase::Hot(carrier) = broadcast.phase
        {
            broadcast.phase = RumorPhase::Cold(carrier);
            self.hot.remove(&broadcast.sequence);
        }
    }

    /// Ends the repair of rumours that arrived more than `keep` ago.
    pub(super) fn stop_old_repairs(&mut self, now: Instant, keep: Duration) {
        let is_old = |broadcast: &BroadcastState| now.saturating_since(broadcast.since) > keep;
        while let Some((_, &id)) = self.hot.first_key_value()
            && self.broadcasts.get(&id).is_some_and(is_old)
        {
            self.stop_repair(id);
        }
    }

    /// Returns whether a rumour arrived after `then`.
    pub(super) fn any_since(&self, then: Instant) -> bool {
        let last = self.order.back().and_then(|id| self.broadcasts.get(id));
        last.is_some_and(|broadcast| broadcast.since >= then)
    }

    /// Returns page `turn` of the rumours that arrived after `then`, newest first, with `len` ids per page. Page
    /// numbers wrap around.
    pub(super) fn page_since(
        &self,
        then: Instant,
        turn: usize,
        len: usize,
    ) -> impl Iterator<Item = ShortId> {
        // Entries are in the order of arrival.
        let is_old = |id: &ShortId| self.broadcasts.get(id).is_some_and(|c| c.since < then);
        let young = self.order.partition_point(is_old);
        let parts = (self.order.len() - young).div_ceil(len).max(1);
        self.order.range(young..).rev().skip(turn % parts * len).take(len).copied()
    }

    /// Clears the state of link slots that have been reassigned.
    pub(super) fn forget_links(&mut self, links: LinkSet) {
        for broadcast in self.broadcasts.values_mut() {
            broadcast.sent = broadcast.sent.difference(links);
            broadcast.awaited = broadcast.awaited.difference(links);
            broadcast.unannounced = broadcast.unannounced.difference(links);
            broadcast.known_by = broadcast.known_by.difference(links);
            broadcast.requested_on = broadcast.requested_on.difference(links);
            broadcast.requested_by = broadcast.requested_by.difference(links);
            broadcast.parent = broadcast.parent.filter(|&parent| !links.contains(parent));
        }
    }

    pub(crate) fn check(&self) {
        assert!(self.broadcasts.len() <= BROADCASTS_MAX, "the broadcasts stay within their number");
        assert_eq!(self.broadcasts.len(), self.order.len(), "every broadcast has its age");
        let awaited = self.broadcasts.values().filter(|c| c.stage.until().is_some()).count();
        assert_eq!(awaited, self.due.len(), "every deadline belongs to a broadcast");
        let is_hot = |state: &&BroadcastState| matches!(state.phase, RumorPhase::Hot(_));
        let is_listed = |(&sequence, id)| {
            self.broadcasts.get(id).filter(is_hot).is_some_and(|state| state.sequence == sequence)
        };
        assert!(self.hot.iter().all(is_listed), "only hot rumours are under repair");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;
    use core::net::SocketAddr;

    const KEEP: Duration = Duration::from_secs(30);

    fn at(millis: u64) -> Instant {
        Instant::from_micros(millis * 1_000)
    }

    fn two_links() -> [LinkId; 2] {
        let addrs = [1, 2].map(|port| SocketAddr::from(([10, 0, 0, 1], port)));
        let links = crate::broadcast::links::Links::new(&addrs);
        addrs.map(|addr| links.find(addr).unwrap())
    }

    #[test]
    fn who_does_not_confirm_is_asked_once_and_then_named() {
        let [one, two] = two_links();
        let mut both = LinkSet::EMPTY;
        both.insert(one);
        both.insert(two);
        let mut broadcasts = BroadcastStates::default();
        broadcasts.insert(ShortId(1), BroadcastState::new(at(0), 0), KEEP);
        broadcasts.on_sent(ShortId(1), both, both, at(200));
        assert_eq!((broadcasts.deadline(), broadcasts.pop_overdue(at(199))), (Some(at(200)), None));
        broadcasts.get_mut(ShortId(1)).unwrap().known_by.insert(one);
        let rest = both.without(Some(one));
        assert_eq!(broadcasts.pop_overdue(at(200)), Some((ShortId(1), Overdue::First(rest))));
        broadcasts.on_asked_again(ShortId(1), at(400));
        broadcasts.check();
        assert_eq!(broadcasts.pop_overdue(at(400)), Some((ShortId(1), Overdue::Again(rest))));
        assert_eq!(broadcasts.deadline(), None);
        broadcasts.check();
    }

    #[test]
    fn what_is_calm_is_talked_about_from_the_first_alarm_on() {
        let [one, _] = two_links();
        let mut only = LinkSet::EMPTY;
        only.insert(one);
        let mut broadcasts = BroadcastStates::default();
        broadcasts.insert(
            ShortId(1),
            BroadcastState { phase: RumorPhase::Calm, ..BroadcastState::new(at(0), 0) },
            KEEP,
        );
        broadcasts.insert(ShortId(2), BroadcastState::new(at(1), 0), KEEP);
        assert!(
            broadcasts.hot().eq([ShortId(2)])
                && broadcasts.any_since(at(1))
                && !broadcasts.any_since(at(2))
        );
        // Nobody has to confirm it.
        broadcasts.on_sent(ShortId(1), only, LinkSet::EMPTY, at(200));
        let nobody = Overdue::First(LinkSet::EMPTY);
        assert_eq!(broadcasts.pop_overdue(at(200)), Some((ShortId(1), nobody)));
        broadcasts.await_predecessor(ShortId(1), at(300));
        broadcasts.postpone(Duration::from_millis(50));
        assert_eq!(broadcasts.pop_overdue(at(349)), None);
        assert_eq!(broadcasts.pop_overdue(at(350)), Some((ShortId(1), Overdue::Predecessor)));
        assert!(broadcasts.start_repair(ShortId(1)) && !broadcasts.start_repair(ShortId(1)));
        assert!(broadcasts.hot().eq([ShortId(1), ShortId(2)]), "in the order in which they came");
        broadcasts.stop_repair(ShortId(1));
        assert!(!broadcasts.start_repair(ShortId(1)), "interest ends once");
        broadcasts.check();
    }

    #[test]
    fn an_id_that_comes_again_begins_anew_and_nothing_of_before_is_awaited() {
        let [one, two] = two_links().map(|link| {
            let mut only = LinkSet::EMPTY;
            only.insert(link);
            only
        });
        let mut broadcasts = BroadcastStates::default();
        broadcasts.insert(ShortId(7), BroadcastState::new(at(0), 0), KEEP);
        broadcasts.insert(ShortId(8), BroadcastState::new(at(1), 0), KEEP);
        broadcasts.on_sent(ShortId(7), one, one, at(200));
        broadcasts.insert(ShortId(7), BroadcastState::new(at(2), 3), KEEP);
        broadcasts.check();
        assert_eq!((broadcasts.deadline(), broadcasts.get(ShortId(7)).unwrap().tree), (None, 3));
        assert!(broadcasts.hot().eq([ShortId(8), ShortId(7)]));
        assert!(broadcasts.page_since(at(2), 0, 9).eq([ShortId(7)]));
        broadcasts.on_sent(ShortId(7), two, two, at(210));
        assert_eq!(broadcasts.pop_overdue(at(999)), Some((ShortId(7), Overdue::First(two))));
        assert_eq!(broadcasts.pop_overdue(at(999)), None);
        broadcasts.check();
    }

    #[test]
    fn courses_are_bounded_by_number_and_age() {
        let mut broadcasts = BroadcastStates::default();
        for id in 0..BROADCASTS_MAX as u64 + 10 {
            broadcasts.insert(ShortId(id), BroadcastState::new(at(0), 0), KEEP);
            broadcasts.on_sent(ShortId(id), LinkSet::EMPTY, LinkSet::EMPTY, at(200));
        }
        broadcasts.check();
        assert!(broadcasts.get(ShortId(9)).is_none() && broadcasts.get(ShortId(10)).is_some());
        broadcasts.insert(ShortId(u64::MAX), BroadcastState::new(at(30_001), 0), KEEP);
        broadcasts.check();
        assert_eq!(broadcasts.hot().count(), 1);
    }

    #[test]
    fn the_lost_time_is_given_to_whom_it_was_lost_for() {
        let mut broadcasts = BroadcastStates::default();
        broadcasts.insert(ShortId(1), BroadcastState::new(at(0), 0), KEEP);
        broadcasts.on_sent(ShortId(1), LinkSet::EMPTY, LinkSet::EMPTY, at(200));
        broadcasts.postpone(Duration::from_secs(5));
        broadcasts.check();
        assert_eq!(broadcasts.deadline(), Some(at(5_200)));
    }

    #[test]
    fn what_cooled_is_talked_about_no_more_and_the_young_are_found() {
        let mut broadcasts = BroadcastStates::default();
        for id in 1..=3 {
            broadcasts.insert(ShortId(id), BroadcastState::new(at(id * 100), 0), KEEP);
        }
        broadcasts.stop_repair(ShortId(2));
        assert!(broadcasts.hot().eq([ShortId(1), ShortId(3)]));
        assert!(broadcasts.page_since(at(200), 0, 9).eq([ShortId(3), ShortId(2)]));
        let part = |turn| broadcasts.page_since(at(100), turn, 2).collect::<Vec<_>>();
        assert_eq!(part(0), [ShortId(3), ShortId(2)]);
        assert_eq!((part(1), part(2)), (Vec::from([ShortId(1)]), part(0)));
        assert_eq!(broadcasts.page_since(at(301), 7, 2).count(), 0);
        broadcasts.stop_old_repairs(at(30_100), KEEP);
        assert_eq!(broadcasts.hot().count(), 2, "30 s old, not more");
        broadcasts.stop_old_repairs(at(30_101), KEEP);
        assert!(broadcasts.hot().eq([ShortId(3)]));
        broadcasts.check();
    }
}
