//! Tracks the *missing* rumours, whose id this node has received without the payload.
//!
//! A member that has reported such an id is a *holder* of the rumour. This node first gives the broadcast tree some
//! time to deliver the payload. After that deadline it requests the payload from one holder at a time, nearest first.
//! It gives up when it has asked every holder twice.

use alloc::collections::{BTreeMap, BTreeSet};
use core::net::SocketAddr;
use core::time::Duration;

use smallvec::SmallVec;

use super::shares::{Admission, admit};
use crate::broadcast::rumor::ShortId;
use crate::time::Instant;
use crate::wire::control::TREES;

/// Maximum number of missing rumours. Each member can add only a share of them. A rumour that is rejected at the limit
/// is not lost, because later digests report it again.
pub(super) const MISSING_MAX: usize = 4_096;

/// Maximum number of remembered holders of a missing rumour.
const HOLDERS_MAX: usize = 8;

/// Maximum number of requests to each holder.
const ROUNDS: usize = 2;

/// Distance of a holder. Nearer holders are asked first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Distance {
    /// A neighbour on a configured or discovered link.
    Near,
    /// A neighbour on a fallback link of the ring, which is called the *floor*.
    Floor,
    /// Any other member.
    Far,
}

/// A member that has a missing rumour.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holder {
    pub(crate) addr: SocketAddr,
    pub(crate) distance: Distance,
    /// Time at which the payload would have arrived if this holder had sent it instead of the id.
    pub(crate) since: Instant,
    asked: usize,
}

impl Holder {
    /// Returns whether this holder was asked for the payload.
    pub(super) const fn was_asked(&self) -> bool {
        self.asked > 0
    }
}

/// A missing rumour.
#[derive(Debug)]
pub(crate) struct Missing {
    pub(crate) tree: u8,
    /// The member that reported the rumour first. The entry counts against that member's share.
    named_by: SocketAddr,
    holders: SmallVec<Holder, 2>,
    due: Instant,
    /// The member that was asked last.
    asked: Option<SocketAddr>,
    /// Whether the payload must be requested, because no tree will push it.
    fetch: bool,
}

/// An announcement of a missing rumour by another member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HolderReport {
    pub(crate) id: ShortId,
    pub(crate) tree: u8,
    /// The member that has the rumour.
    pub(crate) holder: SocketAddr,
    pub(crate) distance: Distance,
    /// Time since which the member has the rumour.
    pub(crate) since: Instant,
    /// Whether the payload must be requested, because no tree will push it.
    pub(crate) fetch: bool,
}

impl Missing {
    /// Members that announced the rumour.
    pub(super) fn holders(&self) -> impl Iterator<Item = &Holder> {
        self.holders.iter()
    }

    /// Returns the holder at distance `Near` that had the rumour first.
    pub(super) fn first_near(&self) -> Option<&Holder> {
        let near = self.holders.iter().filter(|holder| holder.distance == Distance::Near);
        near.min_by_key(|holder| holder.since)
    }

    /// Returns the earliest time at which a holder beyond distance `Near` had the rumour.
    pub(super) fn far_since(&self) -> Option<Instant> {
        let far = self.holders.iter().filter(|holder| holder.distance != Distance::Near);
        far.map(|holder| holder.since).min()
    }
}

/// All rumours that this node knows to be missing.
#[derive(Debug, Default)]
pub(crate) struct MissingRumors {
    missing: BTreeMap<ShortId, Missing>,
    due: BTreeSet<(Instant, ShortId)>,
    /// Number of entries that count against each member's share.
    named: BTreeMap<SocketAddr, usize>,
}

impl MissingRumors {
    /// Records a holder of a missing rumour, unless a limit is reached. The payload will be requested at `due`, or at
    /// the rumour's existing deadline if that is earlier.
    pub(crate) fn add_holder(&mut self, report: HolderReport, due: Instant) -> Admission {
        let HolderReport { id, tree, holder, distance, since, fetch } = report;
        if !self.missing.contains_key(&id) {
            let own = self.named.get(&holder).copied().unwrap_or_default();
            let admission = admit(self.missing.len(), own, MISSING_MAX);
            if admission != Admission::Admitted {
                return admission;
            }
            let (holders, asked) = (SmallVec::new(), None);
            let missing = Missing { tree, named_by: holder, holders, due, asked, fetch };
            self.missing.insert(id, missing);
            self.due.insert((due, id));
            *self.named.entry(holder).or_default() += 1;
        }
        let Some(missing) = self.missing.get_mut(&id) else { return Admission::Full };
        // If holders disagree about the rumour's tree, trust a neighbour over a distant member.
        if distance != Distance::Far {
            missing.tree = tree;
        }
        missing.fetch |= fetch;
        // Once a request is outstanding, a new holder must not shorten its timeout.
        if due < missing.due && missing.asked.is_none() {
            self.due.remove(&(missing.due, id));
            self.due.insert((due, id));
            missing.due = due;
        }
        let holders = &mut missing.holders;
        let holders_full = holders.len() >= HOLDERS_MAX;
        if let Some(known) = holders.iter_mut().find(|known| known.addr == holder) {
            // The holder was known from a digest, and has now announced the rumour on its link.
            if distance < known.distance {
                (known.distance, known.since) = (distance, since);
            }
        } else {
            let new = Holder { addr: holder, distance, since, asked: 0 };
            let farthest = holders.iter_mut().max_by_key(|known| (known.distance, known.since));
            match farthest.filter(|_| holders_full) {
                // A nearer member replaces the farthest.
                Some(farthest) if distance < farthest.distance => *farthest = new,
                Some(_) => {}
                None => holders.push(new),
            }
        }
        Admission::Admitted
    }

    /// The member that was asked last for a rumour.
    pub(crate) fn last_asked(&self, id: ShortId) -> Option<SocketAddr> {
        self.missing.get(&id)?.asked
    }

    /// Returns whether a payload from `from` answers a request that bypassed the tree.
    pub(super) fn answers_off_tree(&self, id: ShortId, from: SocketAddr) -> bool {
        let Some(missing) = self.missing.get(&id) else { return false };
        let is_far = |holder: &Holder| missing.fetch || holder.distance == Distance::Far;
        let mut asked = missing.holders().filter(|holder| holder.was_asked());
        asked.any(|holder| holder.addr == from && is_far(holder))
    }

    /// Returns whether a holder has said that the payload must be requested, because no tree will push it.
    pub(super) fn is_pull_only(&self, id: ShortId) -> bool {
        self.missing.get(&id).is_some_and(|missing| missing.fetch)
    }

    /// Removes a rumour that has arrived or been given up.
    pub(crate) fn remove(&mut self, id: ShortId) -> Option<Missing> {
        let missing = self.missing.remove(&id)?;
        self.due.remove(&(missing.due, id));
        if let Some(named) = self.named.get_mut(&missing.named_by) {
            *named -= 1;
            if *named == 0 {
                self.named.remove(&missing.named_by);
            }
        }
        Some(missing)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.missing.is_empty()
    }

    /// Extends all deadlines after a pause of the local process, during which answers may have arrived.
    pub(crate) fn postpone(&mut self, by: Duration) {
        self.due.clear();
        for (&id, missing) in &mut self.missing {
            missing.due += by;
            self.due.insert((missing.due, id));
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.due.first().map(|&(due, _)| due)
    }

    /// Returns the next rumour whose deadline has passed, with its tree and the holder to ask.
    ///
    /// The holder is the nearest of those that were asked least often. The caller must then call `set_timeout`. If all
    /// holders have been asked `ROUNDS` times, the holder is `None` and the rumour is removed.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<(ShortId, u8, Option<Holder>)> {
        let &(_, id) = self.due.first().filter(|&&(due, _)| due <= now)?;
        let missing = self.missing.get_mut(&id)?;
        let tree = missing.tree;
        let rank = |holder: &Holder| (holder.asked, holder.distance, holder.since);
        let next = missing.holders.iter_mut().min_by_key(|holder| rank(holder));
        let Some(holder) = next.filter(|holder| holder.asked < ROUNDS) else {
            self.remove(id);
            return Some((id, tree, None));
        };
        holder.asked += 1;
        let holder = *holder;
        missing.asked = Some(holder.addr);
        Some((id, tree, Some(holder)))
    }

    /// Sets the timeout of a request.
    pub(crate) fn set_timeout(&mut self, id: ShortId, until: Instant) {
        let Some(missing) = self.missing.get_mut(&id) else { return };
        self.due.remove(&(missing.due, id));
        missing.due = until;
        self.due.insert((until, id));
    }

    pub(crate) fn check(&self) {
        assert!(self.missing.len() <= MISSING_MAX, "missing rumours are bounded");
        assert_eq!(self.missing.len(), self.due.len(), "each has its deadline");
        let named: usize = self.named.values().sum();
        assert_eq!(self.missing.len(), named, "each was named by somebody");
        assert!(self.named.values().all(|&named| named > 0));
        assert!(self.missing.values().all(|missing| missing.holders.len() <= HOLDERS_MAX));
    }

    /// Number of entries in the long collections that [`Self::check`] walks.
    pub(crate) fn check_cost(&self) -> usize {
        self.missing.len()
    }
}

/// Estimates each tree's *lag*: how long after the first news of a rumour the tree delivers its payload.
///
/// A node waits at least this long before it requests a payload. An earlier request would only cause a duplicate.
#[derive(Debug, Default)]
pub(crate) struct TreeLagEstimator {
    /// The lag of each tree in microseconds. The vector is empty until the first sample.
    lags: alloc::vec::Vec<u64>,
}

impl TreeLagEstimator {
    /// Records the lag of one rumour.
    pub(crate) fn add_sample(&mut self, tree: u8, lag: Duration) {
        let lag = u64::try_from(lag.as_micros()).unwrap_or(u64::MAX);
        if self.lags.is_empty() {
            self.lags.resize(usize::from(TREES), 0);
        }
        let known = &mut self.lags[usize::from(tree % TREES)];
        // The estimate rises at once to a higher sample, and otherwise decays by an eighth.
        *known = lag.max(*known - *known / 8);
    }

    /// Returns the time to wait for a tree: 1.25 times its lag plus `least`, at most `most`.
    pub(crate) fn timeout(&self, tree: u8, least: Duration, most: Duration) -> Duration {
        let lag = self.lags.get(usize::from(tree)).copied().unwrap_or(0);
        let lag = lag.saturating_add(lag / 4);
        (Duration::from_micros(lag) + least).min(most.max(least))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_micros(millis * 1_000)
    }

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    fn report(id: u64, port: u16, distance: Distance) -> HolderReport {
        let (holder, since) = (addr(port), at(u64::from(port)));
        HolderReport { id: ShortId(id), tree: 0, holder, distance, since, fetch: false }
    }

    #[test]
    fn the_nearest_is_asked_first_and_nobody_more_than_twice() {
        let mut all = MissingRumors::default();
        let id = ShortId(1);
        assert_eq!(all.add_holder(report(1, 1, Distance::Far), at(500)), Admission::Admitted);
        let near = HolderReport { tree: 3, ..report(1, 2, Distance::Near) };
        assert_eq!(all.add_holder(near, at(30)), Admission::Admitted);
        all.check();
        assert_eq!((all.deadline(), all.pop_due(at(29)).is_none()), (Some(at(30)), true));
        for port in [2, 1, 2, 1] {
            let (_, tree, asked) = all.pop_due(at(1_000)).unwrap();
            assert_eq!((tree, asked.unwrap().addr), (3, addr(port)));
            all.set_timeout(id, at(900));
            all.check();
        }
        assert!(all.pop_due(at(1_000)).unwrap().2.is_none());
        assert!(all.remove(id).is_none() && all.deadline().is_none());
        all.check();
    }

    #[test]
    fn what_is_missed_is_bounded() {
        let mut all = MissingRumors::default();
        for id in 0..MISSING_MAX as u64 {
            assert_eq!(
                all.add_holder(report(id, id as u16, Distance::Far), at(1)),
                Admission::Admitted
            );
        }
        assert_eq!(all.add_holder(report(u64::MAX, 1, Distance::Far), at(1)), Admission::Full);
        for port in 2..50 {
            all.add_holder(report(0, port, Distance::Far), at(1));
        }
        all.check();
    }

    #[test]
    fn whoever_names_too_many_leaves_room_for_others_and_has_it_again_later() {
        let mut all = MissingRumors::default();
        let mut named = 0;
        while all.add_holder(report(named, 1, Distance::Near), at(1)) == Admission::Admitted {
            named += 1;
        }
        assert_eq!(named, MISSING_MAX as u64 / 2);
        assert_eq!(all.add_holder(report(named, 1, Distance::Near), at(1)), Admission::OverShare);
        assert_eq!(all.add_holder(report(named, 2, Distance::Far), at(1)), Admission::Admitted);
        assert_eq!(
            all.add_holder(report(named, 1, Distance::Near), at(1)),
            Admission::Admitted,
            "it has it too"
        );
        all.check();
        all.remove(ShortId(0));
        all.remove(ShortId(1));
        assert_eq!(all.add_holder(report(u64::MAX, 1, Distance::Near), at(1)), Admission::Admitted);
        all.check();
    }

    #[test]
    fn a_neighbour_is_asked_however_many_others_said_before_that_they_have_it() {
        let mut all = MissingRumors::default();
        for port in 10..10 + 2 * HOLDERS_MAX as u16 {
            all.add_holder(report(1, port, Distance::Far), at(1));
        }
        all.add_holder(report(1, 1, Distance::Near), at(1));
        all.check();
        let (_, _, asked) = all.pop_due(at(1)).unwrap();
        assert_eq!(asked.unwrap().addr, addr(1));
    }

    #[test]
    fn the_lag_estimate_rises_at_once_and_falls_slowly() {
        let mut tree_lag = TreeLagEstimator::default();
        let (least, most) = (Duration::from_millis(200), Duration::from_secs(22));
        assert_eq!(tree_lag.timeout(7, least, most), least);
        tree_lag.add_sample(7, Duration::from_millis(800));
        assert_eq!(tree_lag.timeout(7, least, most), Duration::from_millis(1_200));
        tree_lag.add_sample(7, Duration::ZERO);
        assert_eq!(tree_lag.timeout(7, least, most), Duration::from_millis(1_075));
        assert_eq!(tree_lag.timeout(8, least, most), least, "each tree has its own");
        tree_lag.add_sample(7, Duration::from_secs(3_600));
        assert_eq!(tree_lag.timeout(7, least, most), most);
    }
}
