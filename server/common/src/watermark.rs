//! Watermark: the position up to which a database and its journal were synced at the last acknowledgement, in a
//! separate file. Cells and nodes use it to detect lost writes.
//!
//! A log does not show that its end is missing, and the database falls back to an earlier commit if the last is
//! damaged. Both look like a write that was interrupted by a crash and never acknowledged. So the watermark is written
//! before each acknowledgement. If the database is behind the watermark, the disk has lost data.
//!
//! The watermark itself is synced a little later, to avoid a delay. After a power failure it may therefore be too low,
//! but never too high.
//!
//! Unlike the database, the file is not watched while it is in use. It holds no data, so a restart finds every write without it.

use std::fs::File;
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use crate::storage;

/// Version of the file format. Positions of other versions are ignored.
const VERSION: u8 = 1;
/// Number of positions in the file. Writes alternate between them, since a crash can interrupt a write.
const SLOTS: usize = 2;
/// Distance of the positions in bytes. It keeps a disk from writing both at once.
const SLOT_LEN: usize = 4 << 10;

/// Progress of a database and its journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// Random id of the database. Positions of other databases are ignored.
    pub database: u64,
    /// Number of synced commits.
    pub commits: u64,
    /// Number of journal records since the last commit.
    pub records: u64,
}

impl Position {
    /// Encoded size in bytes.
    pub const LEN: usize = 3 * size_of::<u64>();

    /// Encodes the position.
    #[must_use]
    pub fn to_bytes(self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        for (slot, number) in [self.database, self.commits, self.records].into_iter().enumerate() {
            bytes[slot * size_of::<u64>()..][..size_of::<u64>()]
                .copy_from_slice(&number.to_be_bytes());
        }
        bytes
    }

    /// Decodes a position; `None` if the bytes are too few.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut numbers = bytes.as_chunks().0.iter().map(|number| u64::from_be_bytes(*number));
        let [database, commits, records] = [numbers.next()?, numbers.next()?, numbers.next()?];
        Some(Self { database, commits, records })
    }
}

/// The open watermark file.
#[derive(Debug)]
pub struct Watermark {
    file: File,
    /// Index of the slot for the next position.
    slot: usize,
}

impl Watermark {
    /// Opens or creates the file. Also returns the stored positions.
    ///
    /// # Errors
    ///
    /// I/O errors of the system.
    pub fn open(path: &Path) -> io::Result<(Self, Vec<Position>)> {
        let file = storage::open_file(path)?;
        let bytes = storage::read_file(&file)?;
        let positions = (0..SLOTS).filter_map(|slot| read(bytes.get(slot * SLOT_LEN..)?));
        let positions: Vec<_> = positions.collect();
        let mut watermark = Self { file, slot: 0 };
        if bytes.len() < SLOTS * SLOT_LEN || positions.is_empty() {
            // Allocates the whole file now, so that later writes need no free space. A file without positions may be one
            // whose first sync has failed.
            watermark.clear()?;
        }
        Ok((watermark, positions))
    }

    /// Removes all positions, and syncs the file.
    ///
    /// # Errors
    ///
    /// I/O errors of the system.
    pub fn clear(&mut self) -> io::Result<()> {
        self.file.rewind()?;
        self.file.write_all(&[0; SLOTS * SLOT_LEN])?;
        self.sync()
    }

    /// Writes a position, without syncing it.
    ///
    /// # Errors
    ///
    /// I/O errors of the system.
    pub fn write(&mut self, position: Position) -> io::Result<()> {
        let payload = [&[VERSION][..], &position.to_bytes()].concat();
        let all = [&checksum(&payload).to_be_bytes()[..], &payload].concat();
        self.file.seek(SeekFrom::Start((self.slot * SLOT_LEN) as u64))?;
        self.file.write_all(&all)?;
        self.slot = (self.slot + 1) % SLOTS;
        Ok(())
    }

    /// Syncs the last position to the disk.
    ///
    /// # Errors
    ///
    /// See [`storage::sync_file`]. The position must be written again before the next sync.
    pub fn sync(&self) -> io::Result<()> {
        storage::sync_file(&self.file)
    }
}

/// Describes the loss if a database is behind its watermark. `found` is the position stored in the database itself.
#[must_use]
pub fn find_loss(found: Option<Position>, positions: &[Position]) -> Option<String> {
    let is_same = |it: &&Position| found.is_some_and(|found| found.database == it.database);
    let (Some(found), Some(last)) = (found, positions.iter().filter(is_same).max()) else {
        // The watermark of the first commit may have been written before that commit. A journal record proves that
        // the commit has happened.
        let is_older = positions.iter().any(|it| it.commits > 1 || it.records > 0);
        return is_older.then(|| "it is an older one".to_owned());
    };
    let Position { commits, records, .. } = *last;
    if found.commits < commits {
        return Some(format!("{} of {commits} commits are missing", commits - found.commits));
    }
    let is_missing = found.commits == commits && found.records < records;
    is_missing
        .then(|| format!("{} of {records} journal records are missing", records - found.records))
}

/// Logs an error if a new database takes the place of one that had acknowledged writes. That is no refusal, since
/// operators are told to rename a damaged database and start again.
pub fn report_replaced(database: &Path, positions: &[Position]) {
    if find_loss(None, positions).is_some() {
        tracing::error!(
            "{}: the file with all that was stored here is gone, and an empty one takes its place. If no other member has \
             the data, stop this process and put the file back, or restore a backup",
            database.display()
        );
    }
}

fn read(bytes: &[u8]) -> Option<Position> {
    let (expected, rest) = bytes.split_first_chunk()?;
    let payload = rest.get(..1 + Position::LEN)?;
    let is_whole = checksum(payload) == u64::from_be_bytes(*expected) && payload[0] == VERSION;
    Position::from_bytes(&payload[1..]).filter(|_| is_whole)
}

/// FNV-1a.
fn checksum(bytes: &[u8]) -> u64 {
    let add = |sum: u64, &byte: &u8| (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_database_is_a_loss_as_soon_as_a_write_has_followed_its_first_commit() {
        let is_loss = |(commits, records)| {
            find_loss(None, &[Position { database: 7, commits, records }]).is_some()
        };
        assert_eq!([(1, 0), (1, 1), (2, 0)].map(is_loss), [false, true, true]);
    }
}
