//! Conversion of a store to records for a disk, and back.
//!
//! The store hands out its changed keys together with its version vector, which says which writes it has received. The
//! caller must save both in one transaction. Otherwise the vector could include a write that a crash has lost, and the
//! store would never fetch that write again.

use bytes::Bytes;

use crate::coverage::Coverage;
use crate::hlc::Hlc;
use crate::origin::{Origin, OriginId, OriginIndex};
use crate::store::{Limits, Store};
use crate::vector::VersionVector;
use crate::wire::{self, BatchEnd, Message, RecordEncoder, WireError};

/// Number of changed items that are prefetched into the CPU's cache together before they are encoded.
const PREFETCHED_ROWS: usize = 64;

/// Changes to a store that have not been saved yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Changed keys, each with its encoded state. `None` means that the key's record must be removed from the disk.
    ///
    /// The record under the empty key, which no client can use, lists the retired writers.
    pub keys: Vec<(Bytes, Option<Bytes>)>,
    /// Encoded version vector, which replaces the saved one.
    pub known: Bytes,
}

impl Changes {
    /// Total length in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let keys = self.keys.iter();
        let len = keys.map(|(key, record)| key.len() + record.as_ref().map_or(0, Bytes::len));
        len.sum::<usize>() + self.known.len()
    }
}

/// Origin of the store that encoded a version vector.
///
/// # Errors
///
/// Returns [`WireError`] if the bytes are not an encoded version vector.
pub fn writer(known: &Bytes) -> Result<Origin, WireError> {
    wire::first_origin(known)
}

impl Store {
    /// Returns whether [`take_changes`](Self::take_changes) has anything to return.
    #[must_use]
    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty()
            || !self.removed.is_empty()
            || self.is_cover_raised
            || self.is_ledger_unsaved
    }

    /// Number of items that [`take_changes`](Self::take_changes) would examine. A key counts once for each change.
    #[must_use]
    pub const fn count_changes(&self) -> usize {
        self.changed.len() + self.removed.len()
    }

    /// Changes since the last call. `None` if there are none.
    pub fn take_changes(&mut self) -> Option<Changes> {
        if !self.has_changes() {
            return None;
        }
        let mut changed = core::mem::take(&mut self.changed);
        let removed = core::mem::take(&mut self.removed);
        self.is_cover_raised = false;
        changed.sort_unstable();
        changed.dedup();
        // All records share one allocation: an allocation for each would take longer than its encoding.
        let (mut all, mut ends, mut record) = (Vec::new(), Vec::new(), RecordEncoder::default());
        let batches = changed.chunks(PREFETCHED_ROWS).inspect(|ids| self.table.prefetch_rows(ids));
        for &id in batches.flatten() {
            let (Some(key), Some(item)) = (self.table.key(id), self.table.item(id)) else {
                continue;
            };
            all.extend_from_slice(key);
            let key_end = all.len();
            record.clear();
            record.add(key, &item);
            wire::append_news(&mut all, &record, &self.origins);
            ends.push((key_end, all.len()));
        }
        // The next call will need as much memory.
        changed.clear();
        self.changed = changed;
        let (all, mut start) = (Bytes::from(all), 0);
        let written = ends.into_iter().map(|(key_end, end)| {
            let key = all.slice(core::mem::replace(&mut start, end)..key_end);
            (key, Some(all.slice(key_end..end)))
        });
        let ledger = core::mem::take(&mut self.is_ledger_unsaved)
            .then(|| (Bytes::new(), Some(self.ledger_record())));
        let keys =
            removed.into_iter().map(|key| (key, None)).chain(written).chain(ledger).collect();
        Some(Changes { keys, known: self.known() })
    }

    /// Encodes the ledger. It has a record of its own, because it is long and changes rarely.
    pub(crate) fn ledger_record(&self) -> Bytes {
        self.ledger_page(0, OriginId(0), usize::MAX)
    }

    pub(crate) fn known(&self) -> Bytes {
        let known = self.origins.iter().map(|(writer, known)| (writer, known.received.frontier()));
        let known: Vec<(OriginIndex, u64)> = known.collect();
        let end = BatchEnd {
            ledger: self.origins.ledger.checksum(),
            sent: &VersionVector::default(),
            floor: &self.collector.floor,
            cover: Some(&known),
        };
        wire::encode_batch(self.clock.last().bits(), RecordEncoder::default(), &self.origins, &end)
    }

    /// Restores a store from the last record of each key and the last version vector.
    ///
    /// Pass the origin from [`writer`] as `own` only if all of its writes were saved. Otherwise pass a new origin, or
    /// the store would reuse sequence numbers. Call [`catch_up`](Self::catch_up) before you use the store.
    ///
    /// # Errors
    ///
    /// Returns [`WireError`] if the vector or a record cannot be decoded.
    pub fn restore(
        known: &Bytes,
        records: impl IntoIterator<Item = Bytes>,
        own: Origin,
        limits: Limits,
        hash_key: [u8; 16],
    ) -> Result<Self, WireError> {
        let mut store = Self::new(own, limits, hash_key);
        for record in records {
            match wire::decode(&record, &mut store.origins)? {
                Message::News(records) => {
                    for (key, item) in records {
                        store.put(&key, item);
                    }
                }
                Message::Direct(_, wire::DirectMessage::LedgerPage(page)) => {
                    if !store.retire(&page.entries) {
                        return Err(WireError::Impossible("ledger"));
                    }
                }
                Message::Direct(..) => return Err(WireError::Unknown),
            }
        }
        let Message::Direct(_, wire::DirectMessage::Batch(batch)) =
            wire::decode(known, &mut store.origins)?
        else {
            return Err(WireError::Unknown);
        };
        let coverage =
            Coverage { cover: batch.cover.unwrap_or_default(), ledger: None, floor: batch.floor };
        if !store.adopt(&coverage) {
            return Err(WireError::Impossible("ledger"));
        }
        // The clock continues from the last timestamp, however far that is ahead.
        store.clock.follow(Hlc::from_bits(batch.exchange), u64::MAX);
        store.changed.clear();
        store.is_ledger_unsaved = false;
        store.mark_published();
        Ok(store)
    }
}
