//! Journal of the newest writes in the file `cell.journal`. A sync of this file takes a quarter of the time of a sync
//! of the database, which later receives many writes at once.
//!
//! Then the journal starts again at the beginning of the file. Its records contain a mark that the database knows as
//! well; records with another mark are obsolete. Each record also contains its sequence number, to detect records that
//! the disk has written to the wrong place.

use std::fs::File;
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use rumormill_host::storage;

use crate::codec::Reader;
use crate::form::{Form, List, UpTo, form};
use crate::saved::{DiskWrite, MetadataKey};

pub(super) const FILE: &str = "cell.journal";
/// Maximum size in bytes of all records. Beyond this limit, everything moves to the database.
const LEN_MAX: usize = 1 << 20;
/// Maximum size in bytes of the entries in a record. Larger writes go to the database at once, where they cost little
/// more.
const SAVES_MAX: usize = 128 << 10;
/// Additional space in bytes for writes that must be safe while the disk is full and the database cannot grow. So the
/// servers can still elect a leader, and send each other entries that only one of them has on disk.
const RESERVE: usize = 1 << 20;
/// Part of the reserve for votes and terms, closed to entries.
const VOTE_RESERVE: usize = 256 << 10;
/// Length of the file in bytes.
const FILE_LEN: usize = LEN_MAX + RESERVE;
/// Records start at multiples of this size, so that writing a record never overwrites a part of another.
const BLOCK: usize = 4 << 10;
/// Length of checksum and length field, at the beginning of a record.
const HEAD: usize = 4 + 4;

/// The first write of a record removes all log entries from this index plus the sequence number on. No log ever reaches
/// this index, so programs without sequence numbers ignore the write.
const SEQUENCE_BASE: u64 = 1 << 62;

/// Random identifier of the current records. Changes whenever they have moved to the database.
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
    file: File,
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
        let mut file = storage::open_file(&path)?;
        let bytes = storage::read_file(&file)?;
        let record = |at| mark.and_then(|mark| record(bytes.get(at..)?, mark));
        let (mut saves, mut len, mut records) = (Vec::new(), 0, 0);
        while let Some(content) = record(len) {
            let Some(more) = read_saves(content, records) else { break };
            saves.extend(more);
            len += (HEAD + size_of::<Mark>() + content.len()).next_multiple_of(BLOCK);
            records += 1;
        }
        // The last record may be incomplete after a crash, as it was not acknowledged. But each record was synced
        // before the next write.
        if (len..bytes.len()).step_by(BLOCK).any(|at| record(at).is_some()) {
            damage = Some("it has a gap");
        }
        file.seek(SeekFrom::Start(len as u64))?;
        Ok(JournalContent {
            journal: Self { file, mark, len, records, reserved: bytes.len() },
            saves,
            damage,
        })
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
        // Older programs read such values only from the database, or not at all.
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
        if let Err(error) = self.file.write_all(&record) {
            // The next record starts at the same offset.
            self.file.seek(SeekFrom::Start(self.len as u64))?;
            return Err(error);
        }
        storage::sync_file(&self.file)?;
        self.len += record.len();
        self.records += 1;
        Ok(true)
    }

    /// Starts again at the beginning, after all records have moved to the database together with this mark.
    pub(super) fn begin(&mut self, mark: Option<Mark>) -> io::Result<()> {
        (self.mark, self.len, self.records) = (mark, 0, 0);
        if mark.is_some() && self.reserved < FILE_LEN {
            self.reserve()?;
        }
        self.file.rewind()
    }

    /// Extends the file to its final length: votes need space when the disk is full, and a sync is faster if the length
    /// does not change. If the disk has no space for that, the file grows as needed.
    fn reserve(&mut self) -> io::Result<()> {
        self.file.seek(SeekFrom::Start(self.reserved as u64))?;
        match self.file.write_all(&vec![0; FILE_LEN - self.reserved]) {
            Err(error) if storage::is_full(&error) => return Ok(()),
            written => written?,
        }
        self.reserved = FILE_LEN;
        storage::sync_file(&self.file)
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

/// Decodes the writes of a record. Returns `None` if the record has another sequence number. Records of the first
/// programs have none.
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
