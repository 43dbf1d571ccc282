//! The write-ahead journal, `cell.journal`.
//!
//! Syncing the journal takes a quarter of the time of a database commit. So writes are appended here first, and move to
//! the database in bulk when the journal is full. The journal then starts again at the beginning of the file.
//!
//! With `--fsync everysec`, the journal is used only for writes that must be synced at once, such as votes. When free
//! space is low, all writes are synced at once and use the journal.
//!
//! Old records are not erased. Instead, each move stores a new random *mark* in the database, and only records
//! with that mark are valid. Each record also has a sequence number, which reveals a record that the disk wrote
//! to the wrong place.

use std::io;
use std::path::Path;

use kv_common::storage::{self, WatchedFile};
use rumormill::codec::Reader;

use crate::form::{Form, List, UpTo, form};
use crate::saved::{DiskWrite, MetadataKey};

pub(super) const FILE: &str = "cell.journal";
/// Maximum size in bytes of all records. Beyond this limit, everything moves to the database.
const LEN_MAX: usize = 1 << 20;
/// Maximum size in bytes of the log entries in one record. Larger writes go straight to the database, because the
/// journal would save little time.
const SAVES_MAX: usize = 128 << 10;
/// Extra space in bytes that is used only when the disk is full and the database cannot grow. With this space, the
/// servers can still elect a leader and replicate entries that only one server has stored.
const RESERVE: usize = 1 << 20;
/// The part of `RESERVE` that only votes and terms may use, so that log entries cannot prevent an election.
const VOTE_RESERVE: usize = 256 << 10;
/// Length of the file in bytes.
const FILE_LEN: usize = LEN_MAX + RESERVE;
/// Records start at multiples of this size, so that writing a record never overwrites a part of another.
const BLOCK: usize = 4 << 10;
/// Length of checksum and length field, at the beginning of a record.
const HEAD: usize = 4 + 4;

/// Offset with which a record encodes its sequence number.
///
/// Each record begins with a dummy write that truncates the log at `SEQUENCE_BASE` plus the sequence number. No log
/// reaches that index, so the write is harmless in older versions, which know no sequence numbers.
const SEQUENCE_BASE: u64 = 1 << 62;

/// Random ID of the current records. A new mark is chosen each time the records move to the database.
pub(super) type Mark = [u8; 8];

type Blob = UpTo<{ usize::MAX }>;

form!(
    impl struct DiskWrite {
        metadata: List<(MetadataKey, Blob), { usize::MAX }>,
        cut_from: Option<u64>,
        cut_before: Option<u64>,
        entries: List<(u64, Blob), { usize::MAX }>,
        ..Self::default()
    }
);

#[derive(Debug)]
pub(super) struct Journal {
    file: WatchedFile,
    /// `None` until the database has a mark.
    mark: Option<Mark>,
    len: usize,
    records: u64,
    /// Current length of the file.
    reserved: usize,
}

/// Part of the file that a record may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Room {
    Normal,
    /// Includes the reserve, as the database cannot grow.
    DiskIsFull,
}

/// A journal with the writes in its file.
pub(super) struct JournalContent {
    pub(super) journal: Journal,
    pub(super) saves: Vec<DiskWrite>,
    /// Description of the damage if synced records are missing.
    pub(super) damage: Option<&'static str>,
}

impl Journal {
    /// Opens or creates the file in a folder, and reads the current records.
    ///
    /// # Errors
    ///
    /// Returns errors of the operating system.
    pub(super) fn open(folder: &Path, mark: Option<Mark>) -> io::Result<JournalContent> {
        let path = folder.join(FILE);
        let mut damage = (mark.is_some() && !path.try_exists()?).then_some("it is missing");
        let file = WatchedFile::open(&path)?;
        let bytes = file.read_all()?;
        let record = |at| mark.and_then(|mark| record(bytes.get(at..)?, mark));
        let (mut saves, mut len, mut records) = (Vec::new(), 0, 0);
        while let Some(content) = record(len) {
            let Some(more) = read_saves(content, records) else { break };
            saves.extend(more);
            len += (HEAD + size_of::<Mark>() + content.len()).next_multiple_of(BLOCK);
            records += 1;
        }
        // A crash may tear the last record, which was never acknowledged. But each record is synced before the next is
        // written, so a valid record after an invalid one means damage.
        if (len..bytes.len()).step_by(BLOCK).any(|at| record(at).is_some()) {
            damage = Some("it has a gap");
        }
        Ok(JournalContent {
            journal: Self { file, mark, len, records, reserved: bytes.len() },
            saves,
            damage,
        })
    }

    pub(super) const fn file(&self) -> &WatchedFile {
        &self.file
    }

    /// Number of current records.
    pub(super) const fn records(&self) -> u64 {
        self.records
    }

    pub(super) const fn has_mark(&self) -> bool {
        self.mark.is_some()
    }

    /// Adds a record with `saves`, and syncs the file. Returns `false` if there is no space, or the writes must go to
    /// the database. After a failed sync, the journal must not be used any more.
    pub(super) fn add(&mut self, saves: &[DiskWrite], room: Room) -> io::Result<bool> {
        let Some(mark) = self.mark else { return Ok(false) };
        let entries = saves.iter().flat_map(|save| &save.entries);
        let (len_max, end) = match room {
            Room::Normal => (SAVES_MAX, LEN_MAX),
            Room::DiskIsFull if entries.clone().next().is_none() => (0, FILE_LEN),
            Room::DiskIsFull => (FILE_LEN, FILE_LEN - VOTE_RESERVE),
        };
        // Older versions do not look for these keys in the journal, so they must go to the database.
        let is_for_database = |(key, _): &(MetadataKey, Vec<u8>)| {
            matches!(key, MetadataKey::Format | MetadataKey::Loss)
        };
        if entries.map(|(_, bytes)| bytes.len()).sum::<usize>() > len_max
            || saves
                .iter()
                .any(|save| save.snapshot.is_some() || save.metadata.iter().any(is_for_database))
        {
            return Ok(false);
        }
        let mut record = vec![0; HEAD];
        record.extend(mark);
        let number =
            DiskWrite { cut_from: Some(SEQUENCE_BASE + self.records), ..DiskWrite::default() };
        DiskWrite::write(&number, &mut record);
        saves.iter().for_each(|save| DiskWrite::write(save, &mut record));
        let len = u32::try_from(record.len() - HEAD).map_err(io::Error::other)?;
        record[4..HEAD].copy_from_slice(&len.to_be_bytes());
        let checksum = crc32fast::hash(&record[4..]);
        record[..4].copy_from_slice(&checksum.to_be_bytes());
        record.resize(record.len().next_multiple_of(BLOCK), 0);
        if self.len + record.len() > end {
            return Ok(false);
        }
        self.file.write_at(self.len as u64, &record)?;
        self.file.sync()?;
        self.len += record.len();
        self.records += 1;
        Ok(true)
    }

    /// Restarts the journal with a new mark. The database must already have committed all records and that mark.
    pub(super) fn begin(&mut self, mark: Option<Mark>) -> io::Result<()> {
        (self.mark, self.len, self.records) = (mark, 0, 0);
        if mark.is_some() && self.reserved < FILE_LEN {
            self.reserve()?;
        }
        Ok(())
    }

    /// Preallocates the file, so that votes can be stored on a full disk. Syncs are also faster if the length is fixed.
    /// If there is no space to preallocate, the file grows on demand.
    fn reserve(&mut self) -> io::Result<()> {
        match self.file.write_at(self.reserved as u64, &vec![0; FILE_LEN - self.reserved]) {
            Err(error) if storage::is_full(&error) => return Ok(()),
            written => written?,
        }
        self.reserved = FILE_LEN;
        self.file.sync()
    }
}

/// Returns the content of the record at the beginning of `bytes`, if it is intact and has this mark.
fn record(bytes: &[u8], mark: Mark) -> Option<&[u8]> {
    let (checksum, rest) = bytes.split_first_chunk()?;
    let len = u32::from_be_bytes(*rest.first_chunk()?) as usize;
    let checked = rest.get(..4 + len)?;
    let content = checked[4..].strip_prefix(&mark)?;
    (crc32fast::hash(checked) == u32::from_be_bytes(*checksum)).then_some(content)
}

/// Decodes the writes of a record. Returns `None` if the record is malformed or its sequence number is not `number`.
/// Records from older versions have no sequence number, and are accepted.
fn read_saves(content: &[u8], number: u64) -> Option<Vec<DiskWrite>> {
    let (mut reader, mut saves) = (Reader::new(content), Vec::new());
    while !reader.is_empty() {
        saves.push(DiskWrite::read(&mut reader, "save").ok()?);
    }
    let first = saves.first().and_then(|save| save.cut_from?.checked_sub(SEQUENCE_BASE));
    if let Some(first) = first {
        saves.remove(0);
        return (first == number).then_some(saves);
    }
    Some(saves)
}
