//! The state that this node keeps for each recent rumour (broadcast) that it has received along a tree or has started.
//!
//! A [`BroadcastState`] records the links on which the rumour arrived and left, and the neighbours that are known to
//! have it. Its [`Stage`] says which timer is running. Rumours of which only the id has arrived are tracked in
//! [missing](super::missing) instead.
//!
//! The [`RumorPhase`] controls *repair*, in which members exchange *digests* (lists of ids) to find losses:
//!
//! - `Calm`: The tree delivered the rumour promptly and without a request, and this node has ring links to detect a
//!   loss. Gossip ticks send no digests for the rumour.
//! - `Hot`: Other members may lack the rumour, so each gossip tick sends its id in a digest. A rumour starts hot if it
//!   cannot be calm. A calm rumour becomes hot if an expected announcement is overdue, or if neighbours have to request
//!   its payload.
//! - `Cold`: The repair has ended, because enough contacted members had the rumour, or because the payload has expired.
//!
//! Phases only advance, so a rumour is repaired at most once. The full digests on probes list rumours of every phase.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::time::Duration;

use crate::broadcast::links::{LinkId, LinkSet};
use crate::broadcast::rumor::ShortId;
use crate::time::Instant;

/// Maximum number of tracked rumours. Beyond it the oldest state is dropped, and that rumour is no longer repaired.
pub(super) const BROADCASTS_MAX: usize = 4_096;

/// Progress of a broadcast at this node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BroadcastState {
    pub(crate) since: Instant,
    pub(crate) tree: u8,
    pub(crate) phase: RumorPhase,
    /// Link by which the rumour arrived; `None` if this node started the rumour, or the sender is no neighbour.
    pub(crate) parent: Option<LinkId>,
    /// The earliest time at which a distant member reported the rumour while it was still missing here.
    pub(crate) far_since: Option<Instant>,
    /// The links that the payload was sent along.
    pub(crate) sent: LinkSet,
    /// Links on which a confirmation is awaited.
    awaited: LinkSet,
    /// Links on which the announcement was skipped because the rumour was calm. They get it if a loss is suspected.
    pub(crate) unannounced: LinkSet,
    /// Links whose other end is known to have the rumour.
    pub(crate) known_by: LinkSet,
    /// Links on which this node requested the payload.
    pub(crate) requested_on: LinkSet,
    /// Links on which the neighbour requested the payload. Its confirmation then does not measure the round-trip time.
    pub(crate) requested_by: LinkSet,
    /// Number of contacts that count towards ending the repair, normally those that already had the rumour.
    pub(crate) contacts: u8,
    /// The rumour's number in the order of arrival at this node.
    sequence: u64,
    stage: Stage,
}

/// The repair status of a rumour that this node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RumorPhase {
    /// The tree delivered the rumour, and there is no sign of a loss.
    Calm,
    /// Other members may lack the rumour, so it is under repair.
    Hot(Carrier),
    /// The repair has ended.
    Cold(Carrier),
}

/// The mechanism that delivered a rumour to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Carrier {
    /// The rumour arrived along its tree, or this node started it.
    Tree,
    /// The rumour was pulled outside its tree, here or at an earlier hop. Such a copy must not cause links to be
    /// pruned.
    Repair,
}

impl Default for RumorPhase {
    fn default() -> Self {
        Self::Hot(Carrier::Tree)
    }
}

impl RumorPhase {
    /// Returns whether the rumour has so far arrived only through repair, and not along its tree.
    pub(crate) const fn is_off_tree(self) -> bool {
        matches!(self, Self::Hot(Carrier::Repair) | Self::Cold(Carrier::Repair))
    }

    /// Records that the tree has also delivered a rumour that first arrived through repair.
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

    /// Returns whether the rumour has been passed on, and all neighbours that owe a confirmation have given it.
    pub(crate) fn is_confirmed(&self) -> bool {
        let owing = self.awaited.union(self.requested_by).difference(self.known_by);
        owing.is_empty() && !self.sent.union(self.known_by).is_empty()
    }

    /// Returns whether a confirmation on `link` is a valid sample of the round-trip time.
    ///
    /// It is not valid if the confirmation was requested a second time, because it may answer either attempt. Nor is it
    /// valid if the neighbour had to request the payload.
    pub(super) const fn can_measure_rtt(&self, link: LinkId) -> bool {
        let awaits = self.sent.contains(link) && !self.known_by.contains(link);
        awaits && !self.requested_by.contains(link) && matches!(self.stage, Stage::Sent { .. })
    }

    /// Returns the link on which the rumour arrived, if that link was so slow that this node had already requested the
    /// payload on `link`. In that case `link` is the better path.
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
    /// The rumours under repair, in the order of arrival.
    hot: BTreeMap<u64, ShortId>,
    /// Number of rumours inserted so far.
    total: u64,
}

impl BroadcastStates {
    pub(crate) fn get(&self, id: ShortId) -> Option<&BroadcastState> {
        self.broadcasts.get(&id)
    }

    /// Returns a rumour's state for modification. The caller must not change its deadline, which is also stored in
    /// `due`.
    pub(crate) fn get_mut(&mut self, id: ShortId) -> Option<&mut BroadcastState> {
        self.broadcasts.get_mut(&id)
    }

    /// Adds the state of a rumour. Evicts the states that are older than `keep`, and the oldest beyond the limit.
    ///
    /// An existing state with the same id is replaced. An id can recur because the cache of seen ids is bounded, or
    /// because an origin has crafted two rumours with the same short id.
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

    /// Returns the next rumour with an overdue confirmation or announcement, and stops its timer.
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

    /// Returns one page of the rumours that arrived since `then`, newest first. A page has up to `len` ids. `turn`
    /// selects the page, modulo the number of pages.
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

    /// Number of entries in the long collections that [`Self::check`] walks.
    pub(crate) fn check_cost(&self) -> usize {
        self.broadcasts.len()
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
        // No link has to confirm this rumour.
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
