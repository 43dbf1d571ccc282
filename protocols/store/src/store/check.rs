//! The store's part in the [self-check](crate::exchange): digests of the live entries, and repairs.
//!
//! The digest is computed from the table itself, and includes the bytes of every value. It shares no bookkeeping with
//! the writes, so it also shows the faults of that bookkeeping. Clients keep writing during a scan. Before a row
//! changes, the scan hashes the row's old state, so the result describes the moment at which the scan began.

use super::Store;
use crate::item::Item;
use crate::log::RowId;
use crate::origin::Origins;
use crate::state::scan::{Scan, ScanPurpose, bucket_of};
use crate::table::{KEY_OVERHEAD, Table};
use crate::vector::VersionVector;
use crate::wire::RecordEncoder;

/// Bytes of the table that one step of a scan reads, which takes about a millisecond.
const STEP_BYTES: usize = 256 << 10;
/// Maximum number of rows in which one page of a repair searches for keys, which takes about a millisecond.
const SEARCHED_MAX: usize = 20_000;

impl Store {
    /// Number of keys that the self-check has repaired since this store was opened.
    ///
    /// Each repair means that this copy had differed from another one, although both had received the same writes.
    #[must_use]
    pub const fn repairs(&self) -> u64 {
        self.repairs
    }

    /// Fixes the moment that a scan describes. Entries that expire up to `clock_ms` count as absent.
    pub(crate) fn begin_scan(&mut self, purpose: ScanPurpose, clock_ms: u64) {
        self.scans[purpose as usize] = Some(Scan::new(clock_ms, self.table.capacity()));
    }

    pub(crate) fn cancel_scan(&mut self, purpose: ScanPurpose) {
        self.scans[purpose as usize] = None;
    }

    /// Does one step of a scan. At the end of the scan, returns the digest of each bucket.
    pub(crate) fn continue_scan(&mut self, purpose: ScanPurpose) -> Option<Vec<u64>> {
        let slot = &mut self.scans[purpose as usize];
        let scan = slot.as_mut()?;
        let mut read = 0;
        while read < STEP_BYTES {
            let Some(row) = scan.next_row() else { return slot.take().map(|scan| scan.sums) };
            hash_row(scan, row, &self.table, &self.origins);
            read += self.table.cost(row).max(KEY_OVERHEAD);
        }
        None
    }

    /// Lets the scans hash a row that is about to change.
    pub(super) fn scan_before_change(&mut self, row: RowId) {
        for scan in self.scans.iter_mut().flatten() {
            if scan.claim(row) {
                hash_row(scan, row, &self.table, &self.origins);
            }
        }
    }

    /// Hides a row from the scans, because its key is newer than they are.
    pub(super) fn hide_from_scans(&mut self, row: RowId) {
        for scan in self.scans.iter_mut().flatten() {
            scan.claim(row);
        }
    }

    /// Encodes about `room` bytes of the items in the wanted buckets, including tombstones, from the row `first` on.
    ///
    /// Also returns the row at which the next page begins, unless this page is the last one.
    pub(crate) fn repair_page(
        &mut self,
        is_wanted: impl Fn(usize) -> bool,
        first: u32,
        room: usize,
    ) -> (RecordEncoder, Option<u32>) {
        self.mark_published();
        let mut records = RecordEncoder::default();
        for (searched, row) in (first..self.table.capacity()).map(RowId).enumerate() {
            if searched == SEARCHED_MAX || records.len() >= room {
                return (records, Some(row.0));
            }
            if let Some(key) = self.table.key(row).filter(|key| is_wanted(bucket_of(key)))
                && let Some(item) = self.table.item(row)
            {
                records.add(key, &item);
            }
        }
        (records, None)
    }

    /// Returns whether a member has received every delete whose tombstone this store has dropped.
    ///
    /// Only the items of such a member are safe to [repair](Self::repair) from. Any other member may still hold keys
    /// that are deleted here.
    pub(crate) fn has_floor_below(&self, vector: &VersionVector, ledger: u64) -> bool {
        let mut dropped = self.collector.floor.writes.iter();
        ledger == self.origins.ledger.checksum()
            && dropped.all(|(origin, number)| {
                // No vector includes a write beyond a gap that never closes, so such a write must not block repairs.
                let number = number.min(self.origins.frontier(origin));
                vector.get(origin).max(self.origins.ledger.get(origin)) >= number
            })
    }

    /// Merges another member's item, even if this store believes that it has all of the item's writes.
    pub(crate) fn repair(&mut self, key: &[u8], item: Item) {
        if !item.dots().all(|dot| self.origins.covers(dot)) {
            // The item has been written since the check, so this is ordinary replication.
            self.merge(key, item);
            return;
        }
        self.settle(key);
        let row = self.table.find(key);
        let held = row.and_then(|row| self.table.item(row)).unwrap_or_default();
        let mut joined = held.clone();
        joined.join(item, &self.origins);
        let hash = |item: &Item| item.visible_hash(key, self.now.wall_ms, &self.origins);
        // Members drop tombstones at different times, so a difference that readers cannot see needs no repair.
        if hash(&joined) != hash(&held) && self.admits(key, &joined, row) {
            let row = self.put(key, joined);
            self.live.note_revival(row);
            self.repairs += 1;
            if self.counted_version(row).is_none() && !self.is_hidden(row) {
                // A full budget would drop this old tombstone at once. The next repair would then bring the value back
                // from a member that still has it, and the key could come and go for as long as any tombstone is left.
                self.collector.move_to_back(self.tombstone(row), self.table.cost(row));
            }
        }
    }
}

fn hash_row(scan: &mut Scan, row: RowId, table: &Table, origins: &Origins) {
    // Ephemeral keys count even while they are hidden, because members notice an owner's absence at different times.
    if let Some((key, item)) = table.key(row).zip(table.item(row))
        && let Some(hash) = item.visible_hash(key, scan.clock_ms, origins)
    {
        scan.add(key, hash);
    }
}
