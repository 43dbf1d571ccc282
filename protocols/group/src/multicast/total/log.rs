//! The log: entries agreed on by the voters.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use super::roster::Quorum;
use crate::machine::Peer;
use crate::multicast::parcel::ParcelId;
use crate::votes::Position;

/// Maximum number of entries kept for members that lack them.
pub(super) const LOG_MAX: usize = 8_192;
/// Maximum number of parcels in an entry, which has to fit into a datagram.
pub(super) const PARCELS_MAX: usize = 128;
/// Maximum number of parcels settled at the end of a view.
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
    /// Start of a new leader. With this entry, entries of older epochs are committed, too.
    Noop,
    /// The next parcels in the order.
    Parcels(Vec<ParcelId>),
    /// Other members vote from here on, or propose times.
    View(View),
}

/// Name of a view: the group, and the entry that begins the view.
pub(super) type ViewId = (u64, u64);

/// The members that take part, up to the next view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct View {
    /// The members that vote.
    pub(super) seats: BTreeSet<Peer>,
    /// Seat holders that propose times for parcels, with [`Way::Stamps`](super::Way::Stamps).
    pub(super) proposers: BTreeSet<Peer>,
    /// End of the last view: behind its first `before` parcels come those in `settled`.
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

/// The entries, from the oldest that a member may lack.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// Id of the group, different for each that is founded; 0 if there is none.
    group: u64,
    /// The last entry that is no longer kept.
    before: Position,
    entries: VecDeque<Entry>,
    /// Last committed entry: no entry up to this can change.
    committed: u64,
    /// The last entry that was applied.
    applied: u64,
    /// Members with a seat, each time after the entry that changed them: as far back as entries are kept, with the last
    /// earlier change.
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

    /// Oldest kept entry, or the next entry if none is kept.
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

    /// Returns whether the group is founded: all founders have accepted the first entry. No other entry is written
    /// before.
    pub(super) fn is_founded(&self) -> bool {
        self.committed > 0 || self.last() > 1
    }

    /// Returns whether a change of voters is in progress. Only one runs at a time.
    pub(super) fn is_changing_voters(&self) -> bool {
        let last_final = self.committed.max(self.is_founded().into());
        self.seats.back().is_some_and(|(since, _)| *since > last_final)
    }

    /// The members with a seat by the committed entries.
    pub(super) fn seats(&self) -> Option<&BTreeSet<Peer>> {
        // All changes but the last are committed, even if this member does not know that yet: the next change waited
        // for it.
        let committed_changes = self.seats.len() - usize::from(self.is_changing_voters());
        self.seats.get(committed_changes.checked_sub(1)?).map(|(_, seats)| seats)
    }

    /// Founders of the group, until it has begun.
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

    /// Returns the voters that count, and the quorum. Other members may count by the old seats or by the new ones.
    ///
    /// A majority without the two members between which a seat changes hands counts by either set of seats. If too few
    /// of the rest are `live`, both members are included, and the majority grows by 1. Any two such majorities have a
    /// member in common, also across the next change.
    pub(super) fn quorum(&self, live: &BTreeSet<Peer>) -> Quorum {
        let Some((_, next)) = self.seats.back() else { return (BTreeSet::new(), usize::MAX) };
        let now = self.seats().unwrap_or(next);
        let needed = next.len() / 2 + 1;
        let others: BTreeSet<Peer> = now.intersection(next).cloned().collect();
        if now == next || others.intersection(live).count() >= needed {
            (others, needed)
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

    /// Takes over an entry of the leader. It replaces another entry at its position and all later ones, because those
    /// were never committed.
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

    /// Continues from another member's log. Accepted later entries are kept: the leader may count on them.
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

    /// A member that does not know how a change went meets those who do, and those who are at the next one.
    #[test]
    fn majorities_meet_while_seats_change_hands() {
        for count in 1..9 {
            let mut log = Log::default();
            let mut steps: Vec<Vec<Quorum>> = Vec::new();
            for change in 0..3 {
                let view = View { seats: seats(change..change + count), ..View::default() };
                log.push(Entry { epoch: 1, kind: EntryKind::View(view) });
                // While it goes on: as it is with all others, and with none.
                steps.push([0, 20].map(|live| log.quorum(&seats(live..20))).to_vec());
                log.commit(log.last());
                steps.push([log.quorum(&seats(0..20))].to_vec());
            }
            // The group begins with the first step, when all are needed.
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
