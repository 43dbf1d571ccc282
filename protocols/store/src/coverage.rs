//! The *coverage* of a fetch: the writes that a store may count as received once the fetch has ended.
//!
//! A store must adopt all parts of a coverage together. With the cover but without the ledger, its vector could
//! include a delete but not the deleted write of a retired writer. The store would then accept that write from a member
//! that has missed the delete. Without the floor, the store would claim to have tombstones that it has never received.
//!
//! No version vector shows the writes beyond a gap, so a coverage lists their numbers too. Suppose that A has received
//! write 5 of C but not write 4, and has deleted the key of write 5. B fetches from A, and later replaces A. When C
//! returns after the tombstone has gone, only the number 5 tells B that this write was deleted.

use crate::floor::Floor;
use crate::origin::{OriginId, OriginIndex};
use crate::store::Store;
use crate::vector::VersionVector;
use crate::wire::{GAP_RANGES_MAX, WritesBeyondGaps};

/// The entries of another member's [ledger](crate::ledger) that our ledger may lack.
#[derive(Clone, Debug)]
pub(crate) struct FetchedLedger {
    pub(crate) checksum: u64,
    pub(crate) entries: VersionVector,
}

/// Another store's version vector, as far as a fetch has brought its writes.
#[derive(Debug)]
pub(crate) struct Coverage {
    /// For each origin, the number up to which all writes have arrived.
    pub(crate) cover: Vec<(OriginIndex, u64)>,
    /// The further writes that have arrived, or have been superseded by a write that has arrived.
    pub(crate) beyond_gaps: Vec<WritesBeyondGaps>,
    /// The other store's ledger, if that was unknown here.
    pub(crate) ledger: Option<FetchedLedger>,
    /// The tombstones that the other store had dropped before we could receive them.
    pub(crate) floor: Floor,
}

impl Store {
    /// Lists the writes that have arrived beyond gaps, in at most [`GAP_RANGES_MAX`] ranges.
    pub(crate) fn list_beyond_gaps(&self) -> Vec<WritesBeyondGaps> {
        let mut gapped: Vec<_> = self.origins.iter_gapped().collect();
        // A busy writer can have many gaps that will close soon. They must not crowd out the lasting gaps of others.
        gapped.sort_by_key(|(_, known)| known.received.ranges_beyond_gaps().len());
        let mut room = GAP_RANGES_MAX;
        let listed = gapped.into_iter().map_while(|(writer, known)| {
            let ranges: Vec<_> =
                known.received.ranges_beyond_gaps().iter().copied().take(room).collect();
            room -= ranges.len();
            let floor = self.collector.floor.writes.get(known.id);
            (!ranges.is_empty()).then_some(WritesBeyondGaps { writer, ranges, floor })
        });
        listed.collect()
    }

    /// Adds another store's writes beyond gaps to a coverage, as far as they are new here. `floor` is that store's floor.
    ///
    /// Returns `true` if that store may have dropped the tombstone of such a write. The caller then needs the list of
    /// that store's [current writes](crate::current_writes), because this store will never ask for the write again.
    pub(crate) fn cover_beyond_gaps(
        &self,
        coverage: &mut Coverage,
        beyond_gaps: Vec<WritesBeyondGaps>,
        floor: &Floor,
    ) -> bool {
        let mut missed = Floor { writes: VersionVector::default(), ..*floor };
        for writes in beyond_gaps {
            let known = self.origins.get(writes.writer);
            let first_new = writes.ranges.iter().find_map(|&(first, last)| {
                Some(known.received.first_missing_from(first)).filter(|&number| number <= last)
            });
            let Some(first_new) = first_new else { continue };
            if first_new <= writes.floor {
                missed.writes.raise(known.id, writes.floor);
            }
            coverage.beyond_gaps.push(writes);
        }
        let has_missed = !missed.writes.is_empty();
        if has_missed {
            coverage.floor.join(&missed);
        }
        has_missed
    }

    /// Adopts all parts of a coverage. Returns `false` and changes nothing if the ledger has no room.
    #[must_use]
    pub(crate) fn adopt(&mut self, coverage: &Coverage) -> bool {
        // This is the only step that can fail, so it comes first.
        if let Some(ledger) = &coverage.ledger {
            if !self.retire(&ledger.entries) {
                return false;
            }
            self.origins.ledger.note_included(ledger.checksum);
        }
        for &(writer, number) in &coverage.cover {
            self.learn(writer, |received| received.raise(number));
        }
        for WritesBeyondGaps { writer, ranges, .. } in &coverage.beyond_gaps {
            self.learn(*writer, |received| {
                ranges.iter().for_each(|&(first, last)| received.add(first, last));
            });
        }
        // Ignore origins that we do not know, since a peer could send any number of ids. An honest peer's floor only
        // refers to origins that its batches have introduced.
        let is_known = |(id, _): &(OriginId, u64)| self.origins.find(*id).is_some();
        let writes = coverage.floor.writes.iter().filter(is_known).collect();
        self.collector.floor.join(&Floor { writes, ..coverage.floor });
        self.drop_retired_from_floor();
        self.is_cover_raised = true;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::origin::Origin;
    use crate::store::Limits;

    #[test]
    fn the_gaps_of_retired_writers_are_saved_and_a_writer_with_many_gaps_comes_last() {
        let origin = |generation| Origin { name: b"a"[..].into(), generation };
        let mut store = Store::new(origin(1), Limits::default(), [1; 16]);
        let [busy, retired, closed] =
            [2, 3, 4].map(|it| store.origins.intern(&origin(it)).unwrap());
        for number in (2..).step_by(2).take(GAP_RANGES_MAX) {
            store.learn(busy, |received| received.add(number, number));
        }
        store.learn(retired, |received| received.add(5, 6));
        store.learn(closed, |received| received.add(2, 2));
        store.learn(closed, |received| received.add(1, 1));
        assert!(store.retire(&[(origin(3).id(), 3)].into_iter().collect()));
        store.sweep_origins();
        assert!(!store.origins.get(retired).is_active);

        let (known, ledger) = (store.known(), store.ledger_record());
        assert!(known.len() < 19 * GAP_RANGES_MAX, "{} bytes", known.len());
        let store =
            Store::restore(&known, [ledger], origin(5), Limits::default(), [1; 16]).unwrap();
        let listed = store.list_beyond_gaps();
        assert_eq!((listed.len(), &listed[0].ranges[..]), (2, &[(5, 6)][..]));
        assert_eq!(listed[1].ranges.len(), GAP_RANGES_MAX - 1);
    }

    #[test]
    fn a_ledger_that_does_not_fit_keeps_out_the_cover_and_the_floor() {
        let origin = |generation| Origin { name: b"a"[..].into(), generation };
        let mut store = Store::new(origin(1), Limits::default(), [1; 16]);
        let writer = store.origins.intern(&origin(2)).unwrap();
        let vector = |generation, number| [(origin(generation).id(), number)].into_iter().collect();
        let coverage = |retired| Coverage {
            cover: vec![(writer, 9)],
            beyond_gaps: Vec::new(),
            ledger: Some(FetchedLedger { checksum: 7, entries: vector(3, retired) }),
            floor: Floor { writes: vector(2, 5), ..Floor::default() },
        };
        let parts = |store: &Store| {
            (
                store.vector().len(),
                store.origins.ledger.includes(7),
                store.collector.floor.writes.len(),
            )
        };
        assert!(!store.adopt(&coverage(1 << 32)));
        assert_eq!(parts(&store), (0, false, 0));
        assert!(store.adopt(&coverage(4)));
        assert_eq!(parts(&store), (2, true, 1));
    }
}
