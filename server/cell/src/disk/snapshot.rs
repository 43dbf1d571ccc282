//! Stores snapshots in the database in parts, so that a large snapshot does not block other writes.
//!
//! The previous snapshot and the log after it remain valid until the last part of the new snapshot is committed.

use redb::{Database, ReadTransaction, ReadableTable as _, TableDefinition, WriteTransaction};

use super::observer::SyncObserver;
use super::{FACTS, LOG};
use crate::parcel::{Parcel, ParcelHead, ParcelParts};
use crate::saved::DiskWrite;

/// Table of snapshot parts, keyed by snapshot number and part index. Part 0 is written last, because it contains the
/// total length.
const PARTS: TableDefinition<'_, (u64, u64), &[u8]> = TableDefinition::new("snapshots");

/// Key in the metadata table that holds the number of the valid snapshot.
const NUMBER: u8 = 4;

/// Maximum number of obsolete parts removed in one step. Removal is slow, because the database reads each part.
const REMOVED_PARTS_MAX: u64 = 8;
/// Maximum number of log entries removed in one step.
const REMOVED_ENTRIES_MAX: usize = 10_000;
/// Approximate maximum size in bytes of log entries removed in one step.
const REMOVED_BYTES_MAX: usize = 8 << 20;

/// Reads the valid snapshot.
pub(super) fn read(reading: &ReadTransaction) -> Result<Vec<Vec<u8>>, redb::Error> {
    let metadata = reading.open_table(FACTS)?;
    let mut snapshot = Vec::new();
    if let Some(number) = metadata.get(NUMBER)? {
        let number = from_bytes(number.value());
        for part in reading.open_table(PARTS)?.range((number, 0)..(number + 1, 0))? {
            snapshot.push(part?.1.value().to_vec());
        }
    }
    Ok(snapshot)
}

fn from_bytes(number: &[u8]) -> u64 {
    number.iter().fold(0, |number, &byte| number << 8 | u64::from(byte))
}

/// A snapshot that is being written.
pub(super) struct SnapshotWriter {
    /// Header of the snapshot, written last.
    head: Option<ParcelHead>,
    parts: ParcelParts,
    /// Number of written parts.
    written: u64,
    /// Size in bytes of the written parts.
    len: usize,
}

impl SnapshotWriter {
    pub(super) fn new(parcel: Parcel) -> Self {
        let (head, parts) = parcel.split();
        Self { head: Some(head), parts, written: 0, len: 0 }
    }

    /// Writes a part. Returns `false` after the last part, which makes the snapshot valid.
    pub(super) fn write_part(&mut self, writing: &WriteTransaction) -> Result<bool, redb::Error> {
        let (mut metadata, mut parts) = (writing.open_table(FACTS)?, writing.open_table(PARTS)?);
        let number = metadata.get(NUMBER)?.map_or(0, |number| from_bytes(number.value())) + 1;
        if self.written == 0 {
            // Remove any parts that an unfinished snapshot left behind.
            parts.retain_in((number, 0).., |_, _| false)?;
        }
        if let Some(part) = self.parts.next() {
            self.written += 1;
            self.len += part.len();
            parts.insert((number, self.written), part.as_slice())?;
            return Ok(true);
        }
        let head = self.head.take().map(|head| head.before(self.len)).unwrap_or_default();
        parts.insert((number, 0), head.as_slice())?;
        metadata.insert(NUMBER, number.to_be_bytes().as_slice())?;
        Ok(false)
    }
}

/// A background task that writes a snapshot, and then removes the old snapshot and the covered log entries.
pub(super) struct BackgroundSnapshot {
    number: u64,
    cut_before: u64,
    /// `None` once the snapshot is written.
    snapshot: Option<SnapshotWriter>,
    /// Size in bytes of the written parts, and of the entries that were logged meanwhile.
    data_len: usize,
}

impl BackgroundSnapshot {
    pub(super) fn new(save: DiskWrite) -> Self {
        let cut_before = save.cut_before.unwrap_or_default();
        let snapshot = save.snapshot.map(SnapshotWriter::new);
        Self { number: save.number, cut_before, snapshot, data_len: 0 }
    }

    /// Returns the estimated size in bytes of the live data in the database: the snapshot, plus the entries logged
    /// during this task. Call this only after the task is complete.
    pub(super) const fn data_len(&self) -> usize {
        self.data_len
    }

    /// Performs one step. Returns the number of the `DiskWrite` once the task is complete.
    ///
    /// `logged` is the size in bytes of the entries written since the previous step. The step writes at least twice as
    /// many bytes of the snapshot, so that the snapshot outpaces the growth of the log.
    pub(super) fn advance(
        &mut self,
        database: &Database,
        logged: usize,
        observer: &SyncObserver,
    ) -> Result<Option<u64>, redb::Error> {
        self.data_len += logged;
        let writing = database.begin_write()?;
        let is_done = if let Some(snapshot) = &mut self.snapshot {
            let target = snapshot.len + 2 * logged;
            let mut has_more = true;
            while has_more && snapshot.len <= target {
                has_more = snapshot.write_part(&writing)?;
            }
            if !has_more {
                self.data_len += snapshot.len;
                self.snapshot = None;
            }
            false
        } else {
            !drop_old_parts(&writing)? && !remove_entries(&writing, self.cut_before)?
        };
        observer.commit(writing)?;
        Ok(is_done.then_some(self.number))
    }
}

/// Removes some parts of obsolete snapshots. Returns `false` if there were none.
pub(super) fn drop_old_parts(writing: &WriteTransaction) -> Result<bool, redb::Error> {
    let (metadata, mut parts) = (writing.open_table(FACTS)?, writing.open_table(PARTS)?);
    let number = metadata.get(NUMBER)?.map_or(0, |number| from_bytes(number.value()));
    let first = parts.first()?.map(|(key, _)| key.value()).filter(|first| first.0 < number);
    if let Some((old, part)) = first {
        parts.retain_in((old, part)..(old, part + REMOVED_PARTS_MAX), |_, _| false)?;
    }
    Ok(first.is_some())
}

/// Removes the parts of all snapshots except the valid one. A server leaves such parts behind if it stops during a
/// background snapshot.
pub(super) fn drop_unused_parts(database: &Database) -> Result<(), redb::Error> {
    let writing = database.begin_write()?;
    {
        let (metadata, mut parts) = (writing.open_table(FACTS)?, writing.open_table(PARTS)?);
        let number = metadata.get(NUMBER)?.map_or(0, |number| from_bytes(number.value()));
        parts.retain_in(..(number, 0), |_, _| false)?;
        parts.retain_in((number + 1, 0).., |_, _| false)?;
    }
    Ok(writing.commit()?)
}

/// Removes some log entries before this index. Returns `false` if there were none.
fn remove_entries(writing: &WriteTransaction, before: u64) -> Result<bool, redb::Error> {
    let mut log = writing.open_table(LOG)?;
    let (mut end, mut len) = (None, 0);
    for entry in log.range(..before)?.take(REMOVED_ENTRIES_MAX) {
        let (index, bytes) = entry?;
        end = Some(index.value() + 1);
        len += bytes.value().len();
        if len >= REMOVED_BYTES_MAX {
            break;
        }
    }
    if let Some(end) = end {
        log.retain_in(..end, |_, _| false)?;
    }
    Ok(end.is_some())
}
