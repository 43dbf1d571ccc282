//! The *coverage* of a fetch: the writes that a store may count as received once the fetch has ended.
//!
//! A coverage has three parts, which a store must adopt together. With the cover but without the ledger, its vector could
//! include a delete but not the deleted write of a retired writer. The store would then accept that write from a member
//! that has missed the delete. Without the floor, the store would claim to have tombstones that it has never received.

use crate::floor::Floor;
use crate::origin::{OriginId, OriginIndex};
use crate::store::Store;
use crate::vector::VersionVector;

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
    /// The other store's ledger, if that was unknown here.
    pub(crate) ledger: Option<FetchedLedger>,
    /// The tombstones that the other store had dropped before we could receive them.
    pub(crate) floor: Floor,
}

impl Store {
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
    fn a_ledger_that_does_not_fit_keeps_out_the_cover_and_the_floor() {
        let origin = |generation| Origin { name: b"a"[..].into(), generation };
        let mut store = Store::new(origin(1), Limits::default(), [1; 16]);
        let writer = store.origins.intern(&origin(2)).unwrap();
        let vector = |generation, number| [(origin(generation).id(), number)].into_iter().collect();
        let coverage = |retired| Coverage {
            cover: vec![(writer, 9)],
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
