//! Queue of bulk writes. A bulk write deletes, expires or copies the elements of a large collection in small steps.
//!
//! Each queued write holds the set of elements that it has yet to process, as rows of the store's table.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::hlc::Hlc;
use crate::item::DeleteCause;
use crate::log::RowId;
use crate::row_set::RowSet;

/// Maximum number of elements that a call writes: about a millisecond's work.
pub(crate) const PACE: usize = 1_000;

/// Effect on each element.
#[derive(Clone, Debug)]
pub(crate) enum Action {
    Delete(DeleteCause),
    /// Expiry in milliseconds since the Unix epoch. 0: never.
    Expire(u64),
    /// Copy to another key.
    Copy(ElementCopy),
}

/// Copy of a collection's elements to another key.
#[derive(Clone, Debug)]
pub(crate) struct ElementCopy {
    /// Prefix of the source's item keys.
    pub(crate) from: Bytes,
    /// Prefix of the copies' item keys.
    pub(crate) to: Bytes,
    /// Id of the collection that receives the copies.
    pub(crate) target: u64,
    /// Expiry of the copies, in milliseconds since the Unix epoch. 0: never.
    pub(crate) expires: u64,
}

/// A write to many elements.
#[derive(Clone, Debug)]
pub(crate) struct BulkWrite {
    /// Rows of the elements that still wait for the write.
    pub(crate) rows: RowSet,
    pub(crate) action: Action,
    /// Hybrid timestamp of the command. `clock_ms` is the wall clock at that moment, which decides what had expired.
    pub(crate) at: Hlc,
    pub(crate) clock_ms: u64,
    /// Estimated memory of each element, in bytes.
    pub(crate) cost: usize,
}

/// Bulk writes in progress.
#[derive(Clone, Debug)]
pub(crate) struct BulkWrites {
    /// The pending writes for each collection id, oldest first.
    pub(crate) writes: BTreeMap<u64, Vec<BulkWrite>>,
    /// Collections that receive copies, each with the prefixes of its sources' item keys.
    pub(crate) sources: BTreeMap<u64, Vec<Bytes>>,
    /// The last row that was written. Work resumes here, so that every element gets its turn even if a client keeps
    /// repeating the command.
    pub(crate) next: RowId,
    pub(crate) pace: usize,
    pub(crate) is_paused: bool,
    /// Number of elements that queued writes have written so far.
    pub(crate) progress: u64,
    /// Estimated memory of elements that are about to be deleted, in bytes.
    pub(crate) pending_delete_bytes: usize,
}

impl Default for BulkWrites {
    fn default() -> Self {
        Self {
            writes: BTreeMap::new(),
            sources: BTreeMap::new(),
            next: RowId(0),
            pace: PACE,
            is_paused: false,
            progress: 0,
            pending_delete_bytes: 0,
        }
    }
}

impl BulkWrites {
    /// Returns the next row with a pending write, and its collection's id. `owner` restricts the search to one
    /// collection.
    pub(crate) fn next(&mut self, owner: Option<u64>) -> Option<(u64, RowId)> {
        let writes = match owner {
            Some(owner) => self.writes.range(owner..=owner),
            None => self.writes.range(..),
        };
        let waiting = writes.flat_map(|(&owner, writes)| writes.iter().map(move |it| (owner, it)));
        let (owner, write) = waiting.into_iter().find(|(_, write)| !write.rows.is_empty())?;
        let rows = &write.rows;
        let row = rows.next(self.next).or_else(|| rows.next(RowId(0)))?;
        self.next = row;
        Some((owner, row))
    }

    /// Drops completed writes.
    pub(crate) fn tidy(&mut self) {
        let is_done = |writes: &Vec<BulkWrite>| writes.iter().any(|write| write.rows.is_empty());
        if !self.writes.values().any(is_done) {
            return;
        }
        self.writes.retain(|_, writes| {
            writes.retain(|write| !write.rows.is_empty());
            !writes.is_empty()
        });
        self.note_sources();
        if self.writes.is_empty() {
            // The count is an estimate, so it may not have returned to exactly zero.
            self.pending_delete_bytes = 0;
        }
    }

    pub(crate) fn note_sources(&mut self) {
        self.sources.clear();
        for write in self.writes.values().flatten().filter(|write| !write.rows.is_empty()) {
            if let Action::Copy(copy) = &write.action {
                self.sources.entry(copy.target).or_default().push(copy.from.clone());
            }
        }
    }

    /// Copies to a collection that are in progress.
    pub(crate) fn copies_to(
        &mut self,
        target: u64,
    ) -> impl Iterator<Item = (&mut ElementCopy, &mut RowSet)> {
        let writes = self.writes.values_mut().flatten();
        let writes = writes.filter(|write| !write.rows.is_empty());
        writes.filter_map(move |write| match &mut write.action {
            Action::Copy(copy) if copy.target == target => Some((copy, &mut write.rows)),
            _ => None,
        })
    }

    /// Cancels copies that have expired before they were made. Returns the rows that were to be copied.
    pub(crate) fn take_expired(&mut self, target: u64, clock_ms: u64) -> Vec<RowSet> {
        let copies = self.copies_to(target);
        let ended = copies.filter(|(copy, _)| copy.expires != 0 && copy.expires <= clock_ms);
        ended.map(|(_, rows)| core::mem::take(rows)).collect()
    }

    /// Returns whether elements of a collection wait for a write, or copies are on the way there.
    pub(crate) fn has_pending_for(&self, owner: u64) -> bool {
        self.writes.contains_key(&owner) || self.sources.contains_key(&owner)
    }

    /// For each pending copy to `target`, queues a second copy from the same source to the destination of `onward`.
    pub(crate) fn forward(&mut self, target: u64, onward: &ElementCopy, at: Hlc) {
        for writes in self.writes.values_mut() {
            for index in (0..writes.len()).rev() {
                if let Action::Copy(copy) = &writes[index].action
                    && copy.target == target
                {
                    let copy = ElementCopy { from: copy.from.clone(), ..onward.clone() };
                    let write =
                        BulkWrite { action: Action::Copy(copy), at, ..writes[index].clone() };
                    writes.insert(index + 1, write);
                }
            }
        }
    }
}
