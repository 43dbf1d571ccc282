//! A *scan* hashes the live entries of a store as they were at one moment, in small steps.

use crate::digest::hash_bytes;
use crate::log::RowId;
use crate::row_set::RowSet;

/// Number of *buckets* into which the keys are divided by their hash. A repair transfers whole buckets.
pub(crate) const BUCKETS: usize = 1_024;

/// Returns the bucket of a key, which is the same at all members.
pub(crate) fn bucket_of(key: &[u8]) -> usize {
    usize::try_from(hash_bytes(key) % BUCKETS as u64).expect("it is below the number of buckets")
}

/// The reason for a scan. A store runs at most one scan for each reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanPurpose {
    /// This member has asked another member for a check.
    Asking,
    /// Another member has asked this member for a check.
    Answering,
}

/// Progress of a scan.
#[derive(Clone, Debug)]
pub(crate) struct Scan {
    /// Time that decides which entries have expired, in milliseconds since the Unix epoch.
    pub(crate) clock_ms: u64,
    /// The rows that the scan has yet to pass.
    pub(crate) rows: core::ops::Range<u32>,
    /// The rows that were hashed out of turn, because they were about to change.
    hashed_early: RowSet,
    /// For each bucket, the wrapping sum of the hashes of its entries.
    pub(crate) sums: Vec<u64>,
}

impl Scan {
    pub(crate) fn new(clock_ms: u64, capacity: u32) -> Self {
        Self {
            clock_ms,
            rows: 0..capacity,
            hashed_early: RowSet::default(),
            sums: vec![0; BUCKETS],
        }
    }

    /// Takes a row out of the scan's order. Returns whether the scan has not dealt with the row yet.
    pub(crate) fn claim(&mut self, row: RowId) -> bool {
        let is_new = self.rows.contains(&row.0) && !self.hashed_early.contains(row);
        if is_new {
            self.hashed_early.insert(row);
        }
        is_new
    }

    /// Returns the next row that has not been hashed early.
    pub(crate) fn next_row(&mut self) -> Option<RowId> {
        self.rows.by_ref().map(RowId).find(|&row| !self.hashed_early.contains(row))
    }

    pub(crate) fn add(&mut self, key: &[u8], hash: u64) {
        let sum = &mut self.sums[bucket_of(key)];
        *sum = sum.wrapping_add(hash);
    }
}
