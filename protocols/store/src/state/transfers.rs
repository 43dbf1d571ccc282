//! The *transfers*: what a store still owes to each member that is fetching from it.
//!
//! A transfer covers the writes that the store had when the fetch began, so it ends however fast clients write. Suppose
//! that B fetches A's writes 1 to 100, and a client overwrites the key of write 90 before A has sent it. A then notes
//! the key's row as *displaced*, and sends the row's new state after write 100. So B receives every key that existed at
//! the start, each at most twice. B fetches the other new writes in its next fetch.

use std::collections::BTreeMap;

use crate::log::RowId;
use crate::origin_id::OriginId;
use crate::row_set::RowSet;
use crate::vector::VersionVector;

/// The writes of one origin with numbers above `after` and up to `last`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwedWrites {
    pub(crate) origin: OriginId,
    pub(crate) after: u64,
    pub(crate) last: u64,
}

/// Progress of a transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    /// Index of the next owed writes. The index after the last ones stands for the displaced rows.
    pub(crate) index: usize,
    /// Number of the next write, or index of the next displaced row.
    pub(crate) next: u64,
}

/// One member's fetch, as its source sees it.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    /// Random number that distinguishes this transfer from earlier ones, also from those before a restart.
    id: u64,
    pub(crate) owed: Vec<OwedWrites>,
    index_of: BTreeMap<OriginId, usize>,
    /// The position that the member has confirmed by its last request.
    pub(crate) position: Position,
    pub(crate) displaced: RowSet,
    /// The entries of our version vector at the start that the member lacked.
    pub(crate) cover: VersionVector,
    /// For each origin, the ranges of writes that had arrived beyond gaps at the start.
    pub(crate) beyond_gaps: Vec<(OriginId, Vec<(u64, u64)>)>,
    /// Checksum of our ledger at the start. A later ledger may stand for writes that this transfer does not send.
    pub(crate) ledger: u64,
    /// Time on the steady clock after which the member is no longer expected to ask for a batch.
    pub(crate) expires_at: u64,
}

impl Transfer {
    pub(crate) fn new(
        id: u64,
        mut owed: Vec<OwedWrites>,
        cover: VersionVector,
        beyond_gaps: Vec<(OriginId, Vec<(u64, u64)>)>,
        ledger: u64,
    ) -> Self {
        // Quiet writers come first, so that their few writes never wait behind the backlog of a busy writer.
        owed.sort_by_key(|writes| writes.last - writes.after);
        let index_of = owed.iter().enumerate().map(|(index, writes)| (writes.origin, index));
        Self {
            id,
            index_of: index_of.collect(),
            owed,
            position: Position::default(),
            displaced: RowSet::default(),
            cover,
            beyond_gaps,
            ledger,
            expires_at: 0,
        }
    }

    /// Encodes a position as the vector `sent` of a batch. Members of every release echo that vector in their next
    /// request without reading it.
    pub(crate) fn bookmark(&self, position: Position) -> VersionVector {
        let entries = [(self.id, position.index as u64 + 1), (!self.id, position.next)];
        entries.into_iter().map(|(id, number)| (OriginId(id), number)).collect()
    }

    /// Moves on to the position of a [bookmark](Self::bookmark). Returns `false` if it belongs to another transfer.
    pub(crate) fn resume(&mut self, bookmark: &VersionVector) -> bool {
        let index = bookmark.get(OriginId(self.id)).checked_sub(1);
        let Some(index) = index.and_then(|index| usize::try_from(index).ok()) else { return false };
        // A delayed request must not move the position back, because we no longer track the earlier writes.
        self.position =
            self.position.max(Position { index, next: bookmark.get(OriginId(!self.id)) });
        true
    }

    /// Notes that a write is no longer part of the item in `row`.
    pub(crate) fn on_superseded(&mut self, origin: OriginId, number: u64, row: RowId) {
        let Some(&index) = self.index_of.get(&origin) else { return };
        let OwedWrites { after, last, .. } = self.owed[index];
        if after < number && number <= last && self.position <= (Position { index, next: number }) {
            self.displaced.insert(row);
        }
    }
}
