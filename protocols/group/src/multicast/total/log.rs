//! The entries of the Raft-like log that defines the total order.
//!
//! An entry either assigns positions in the order to *parcels* (batches of messages), or begins a new *view*. A view is
//! a period with fixed participants. It lists the members that hold a *seat*, which are the voters. If parcels are
//! ordered by timestamps, the view also lists the *proposers* of those timestamps. An *epoch* is Raft's term.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use super::seats::Quorum;
use crate::machine::Peer;
use crate::multicast::parcel::ParcelId;
use crate::votes::Position;

/// Maximum number of entries kept for members that lack them.
pub(super) const LOG_MAX: usize = 8_192;
/// Maximum number of parcels in an entry, which has to fit into a datagram.
pub(super) const PARCELS_MAX: usize = 128;
/// Maximum number of parcels that the entry which ends a view may put in order.
pub(super) const SETTLED_MAX: usize = 1 << 16;

/// An entry of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The epoch of the leader that wrote the entry.
    pub(super) epoch: u64,
    pub(super) kind: EntryKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EntryKind {
    /// The first entry of a new leader. Committing it also commits the entries of older epochs.
    Noop,
    /// The next parcels in the order.
    Parcels(Vec<ParcelId>),
    /// Begins a new view, with other voters or other proposers.
    View(View),
}

/// Id of a view: the id of the group, and the index of the entry that begins the view.
pub(super) type ViewId = (u64, u64);

/// The members that take part, up to the next view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct View {
    /// The members that vote.
    pub(super) seats: BTreeSet<Peer>,
    /// Seat holders that propose times for parcels, with [`Way::Stamps`](super::Way::Stamps).
    pub(super) proposers: BTreeSet<Peer>,
    /// The final order of the previous view: its first `before` parcels are followed by the parcels in `settled`.
    pub(super) before: u64,
    pub(super) settled: Vec<ParcelId>,
}

impl Entry {
    /// Parcels that get their position with this entry.
    pub(super) fn parcels(&self) -> &[ParcelId] {
        match &self.kind {
            EntryKind::Parcels(parcels) => parcels,
            EntryKind::View(view) => &view.settled,
            EntryKind::Noop => &[],
        }
    }
}

/// The replicated log, without the old entries that have been compacted.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// Random id that the group got when it was founded, or 0 if this member has no group yet.
    group: u64,
    /// Epoch and index of the last compacted entry.
    before: Position,
    entries: VecDeque<Entry>,
    /// Last committed entry: no entry up to this can change.
    committed: u64,
    /// The last entry that was applied.
    applied: u64,
    /// History of the voters: the index of each view's entry, and that view's seats. The history starts with the view
    /// that was in force at the oldest retained entry.
    seats: VecDeque<(u64, BTreeSet<Peer>)>,
}

impl Log {
    /// Creates an empty log.
    pub(super) fn new(group: u64) -> Self {
        Self { group, ..Self::default() }
    }

    /// Creates a log that continues after the entries that another member has applied.
    pub(super) fn from_snapshot(
        group: u64,
        before: Position,
        seats: (u64, BTreeSet<Peer>),
    ) -> Self {
        Self {
            group,
            before,
            entries: VecDeque::new(),
            committed: before.1,
            applied: before.1,
            seats: VecDeque::from([seats]),
        }
    }

    pub(super) const fn group(&self) -> u64 {
        self.group
    }

    /// Returns the index of the oldest retained entry, or of the next entry if the log is empty.
    pub(super) const fn first(&self) -> u64 {
        self.before.1 + 1
    }

    pub(super) fn last(&self) -> u64 {
        self.before.1 + self.entries.len() as u64
    }

    pub(super) const fn committed(&self) -> u64 {
        self.committed
    }

    pub(super) const fn applied(&self) -> u64 {
        self.applied
    }

    pub(super) fn get(&self, index: u64) -> Option<&Entry> {
        let offset = index.checked_sub(self.first())?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    pub(super) fn epoch_at(&self, index: u64) -> Option<u64> {
        if index == self.before.1 {
            return Some(self.before.0);
        }
        self.get(index).map(|entry| entry.epoch)
    }

    pub(super) fn position(&self) -> Position {
        (self.entries.back().map_or(self.before.0, |entry| entry.epoch), self.last())
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= LOG_MAX
    }

    // ── Seats ───────────────────────────────────────────────────────────────────────────────────

    /// Returns whether the group is founded, which means that all of its initial voters have accepted the first entry.
    ///
    /// The leader writes no second entry until then, so a second entry also proves that the group is founded.
    pub(super) fn is_founded(&self) -> bool {
        self.committed > 0 || self.last() > 1
    }

    /// Returns whether a change of voters is in progress. Only one runs at a time.
    pub(super) fn is_changing_voters(&self) -> bool {
        let last_final = self.committed.max(self.is_founded().into());
        self.seats.back().is_some_and(|(since, _)| *since > last_final)
    }

    /// Returns the voters according to the last committed view.
    pub(super) fn seats(&self) -> Option<&BTreeSet<Peer>> {
        // Only the last change can be uncommitted, because a leader starts a change only after the previous one is
        // committed.
        let committed_changes = self.seats.len() - usize::from(self.is_changing_voters());
        self.seats.get(committed_changes.checked_sub(1)?).map(|(_, seats)| seats)
    }

    /// Returns the voters according to the last view, which may not be committed yet.
    pub(super) fn last_seats(&self) -> Option<&BTreeSet<Peer>> {
        self.seats.back().map(|(_, seats)| seats)
    }

    /// Returns the initial voters while the group is being founded, and `None` afterwards.
    pub(super) fn seats_founding(&self) -> Option<&BTreeSet<Peer>> {
        self.seats.back().filter(|_| !self.is_founded()).map(|(_, seats)| seats)
    }

    /// Last applied view: the number of its entry, and the members with a seat.
    pub(super) fn view(&self) -> Option<&(u64, BTreeSet<Peer>)> {
        self.seats.iter().rev().find(|(since, _)| *since <= self.applied)
    }

    /// Last view of the log, perhaps not committed yet.
    pub(super) fn last_view(&self) -> Option<ViewId> {
        self.seats.back().map(|(since, _)| (self.group, *since))
    }

    /// Returns the voters that count, and the number of them that form a quorum.
    ///
    /// While a seat moves from one member to another, some members still use the old seats and others the new ones.
    /// Suppose that the seats change from A, B, C to A, B, D. We normally require both A and B, who are a majority of
    /// either set. If A or B is not `live`, we require three of A, B, C and D instead. Any two such quorums overlap,
    /// even across the next change.
    ///
    /// If a single seat is added or removed, every majority of the new seats overlaps every majority of the old ones.
    pub(super) fn quorum(&self, live: &BTreeSet<Peer>) -> Quorum {
        let Some((_, next)) = self.seats.back() else { return (BTreeSet::new(), usize::MAX) };
        let now = self.seats().unwrap_or(next);
        let needed = next.len() / 2 + 1;
        let others: BTreeSet<Peer> = now.intersection(next).cloned().collect();
        if now == next || others.intersection(live).count() >= needed {
            (others, needed)
        } else if now.len() != next.len() {
            (next.clone(), needed)
        } else {
            (now.union(next).cloned().collect(), needed + 1)
        }
    }

    // ── Changes ─────────────────────────────────────────────────────────────────────────────────

    pub(super) fn push(&mut self, entry: Entry) {
        let index = self.last() + 1;
        if let EntryKind::View(view) = &entry.kind {
            self.seats.push_back((index, view.seats.clone()));
        }
        self.entries.push_back(entry);
    }

    /// Stores an entry from the leader. A conflicting entry at that index was never committed, so it is dropped
    /// together with all later entries.
    pub(super) fn accept(&mut self, index: u64, entry: Entry) {
        if self.epoch_at(index) != Some(entry.epoch) {
            self.truncate(index - 1);
            self.push(entry);
        }
    }

    /// Drops all entries after `last`.
    pub(super) fn truncate(&mut self, last: u64) {
        debug_assert!(last >= self.committed, "committed entries stay");
        while self.last() > last {
            self.entries.pop_back();
        }
        while self.seats.back().is_some_and(|(since, _)| *since > last) {
            self.seats.pop_back();
        }
    }

    pub(super) fn commit(&mut self, index: u64) {
        self.committed = index.min(self.last()).max(self.committed);
    }

    /// The next entry to be applied.
    pub(super) fn next(&self) -> Option<&Entry> {
        self.get(self.applied + 1).filter(|_| self.applied < self.committed)
    }

    /// Records that the next entry was applied.
    pub(super) fn advance(&mut self) {
        self.applied += 1;
    }

    /// Drops entries up to `index`, as far as they were applied.
    pub(super) fn compact(&mut self, index: u64) {
        let index = index.min(self.applied);
        while self.before.1 < index {
            let Some(entry) = self.entries.pop_front() else { break };
            self.before = (entry.epoch, self.before.1 + 1);
        }
        while self.seats.get(1).is_some_and(|(since, _)| *since <= self.before.1) {
            self.seats.pop_front();
        }
    }

    /// Replaces the log by a snapshot. Matching entries after the snapshot are kept, since we may have acknowledged
    /// them.
    pub(super) fn install_snapshot(&mut self, mut to: Self) {
        let position = to.before;
        if self.group == to.group && self.epoch_at(position.1) == Some(position.0) {
            let rest = (position.1 + 1..=self.last()).filter_map(|index| self.get(index));
            rest.cloned().for_each(|entry| to.push(entry));
            to.commit(self.committed);
        }
        *self = to;
    }
}

#[cfg(test)]
mod tests {
    use rumormill::{BootEpoch, NodeName};

    use super::*;

    fn seats(parcel_index: impl IntoIterator<Item = u8>) -> BTreeSet<Peer> {
        let peer = |name| Peer { name: NodeName::new([name]).unwrap(), epoch: BootEpoch(1) };
        parcel_index.into_iter().map(peer).collect()
    }

    /// Whether every quorum of the first set intersects every quorum of the second.
    fn always_meet((a, a_needed): &Quorum, (b, b_needed): &Quorum) -> bool {
        let both = a.intersection(b).count();
        let within = |all: &BTreeSet<Peer>, needed: usize| needed.saturating_sub(all.len() - both);
        let can_decide = a.len() >= *a_needed && b.len() >= *b_needed;
        !can_decide || within(a, *a_needed) + within(b, *b_needed) > both
    }

    #[test]
    fn majorities_meet_across_any_two_changes() {
        // The seats are a range of names. Moving its ends removes, adds or replaces a voter.
        let changes = [(1, 0), (0, 1), (1, 1)];
        let pairs = changes.into_iter().flat_map(|first| changes.map(|second| [first, second]));
        for (count, pair) in pairs.flat_map(|pair| (1..8).map(move |count| (count, pair))) {
            let (mut log, mut names, mut earlier) = (Log::default(), 0..count, Vec::new());
            for (removed, added) in [(0, 0)].into_iter().chain(pair) {
                names = names.start + removed..names.end + added;
                if names.is_empty() {
                    break;
                }
                let view = View { seats: seats(names.clone()), ..View::default() };
                log.push(Entry { epoch: 1, kind: EntryKind::View(view) });
                let during = [0, 20].map(|live| log.quorum(&seats(live..20)));
                log.commit(log.last());
                let current = [&during[..], &[log.quorum(&seats(0..20))]].concat();
                for other in earlier.iter().chain(&current) {
                    assert!(during.iter().all(|one| always_meet(one, other)), "{count}, {pair:?}");
                }
                earlier = current;
            }
        }
    }

    /// The quorum of a member that missed the outcome of a change overlaps the quorums after that change and during the
    /// next one.
    #[test]
    fn majorities_meet_while_seats_change_hands() {
        for count in 1..9 {
            let mut log = Log::default();
            let mut steps: Vec<Vec<Quorum>> = Vec::new();
            for change in 0..3 {
                let view = View { seats: seats(change..change + count), ..View::default() };
                log.push(Entry { epoch: 1, kind: EntryKind::View(view) });
                // During the change, test both with all other members live and with none live.
                steps.push([0, 20].map(|live| log.quorum(&seats(live..20))).to_vec());
                log.commit(log.last());
                steps.push([log.quorum(&seats(0..20))].to_vec());
            }
            // The first step founds the group, which needs all voters.
            for pair in steps[1..].windows(2) {
                for (a, b) in pair[0].iter().flat_map(|a| pair[1].iter().map(move |b| (a, b))) {
                    assert!(always_meet(a, b), "{count} seats: {a:?} and {b:?}");
                }
            }
            for (a, b) in [(1, 1), (1, 3), (3, 3)].map(|(a, b)| (&steps[a + 1], &steps[b + 1])) {
                assert!(a.iter().all(|a| b.iter().all(|b| always_meet(a, b))), "{count} seats");
            }
        }
    }
}
