//! The files in a server's data directory, which a dedicated thread writes.
//!
//! - `cell.redb` is the database. It holds the metadata, snapshot and log entries of [`Saved`].
//! - `cell.journal` holds the newest writes until they move to the database, because it is cheaper to sync.
//! - `cell.watermark` records how far the other two files were synced. At startup, it reveals lost writes.
//!
//! The thread handles all queued writes with one sync, so a slow disk gets larger batches. Background snapshots are
//! written in small steps between those batches.

mod journal;
mod observer;
mod snapshot;
mod writer;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kv_common::storage::{self, StorageError, WatchedFile};
use kv_common::watermark::{Position, Watermark, find_loss, report_replaced};
use redb::{Database, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use rumormill_net::entropy;
use thiserror::Error;

use self::journal::{Journal, Mark};
use self::observer::SyncObserver;
use self::writer::Writer;
use crate::command::LEVEL;
use crate::form::{UpTo, form, from_bytes, to_bytes};
use crate::saved::{COPY, DiskWrite, MetadataKey, Saved};

pub(crate) const FILE: &str = "cell.redb";
const WATERMARK_FILE: &str = "cell.watermark";
const FACTS: TableDefinition<'_, u8, &[u8]> = TableDefinition::new("facts");
const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");

/// Size of redb's cache in bytes.
const CACHE_LEN: usize = 16 << 20;
/// Database key of the format version.
const FORMAT_KEY: u8 = 0;
/// Database key of the *mark*, a random ID that the journal's current records also carry. A database in the first
/// format has no mark, because that format has no journal.
const MARK_KEY: u8 = 5;
/// Database key of the [`Stamp`].
const STAMP_KEY: u8 = 7;
/// Format number of a new database. It grows by one with each level (format version) of the cell's log.
const FORMAT: usize = 1;

/// Maximum delay of a sync with [`Fsync::Everysec`].
const SYNC_AFTER: Duration = Duration::from_secs(1);

/// Instructions for recovering the data after a start without the damaged files.
pub(crate) const RESTORE: &str = "if the cell has other servers, they send this one what they have; otherwise restore a \
                                  backup with `kv-demo cell restore FILE`";

/// The policy for when writes are synced to disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fsync {
    /// Sync each write before acknowledging it.
    #[default]
    Always,
    /// Sync at most a second after acknowledging a write.
    ///
    /// A server that crashes loses its last second of writes. If other servers fail at the same time, acknowledged
    /// changes can be lost, and a fencing token can be issued twice.
    Everysec,
}

/// An error from opening a data directory. The message is a single line that tells the operator what to do.
#[derive(Debug, Error)]
pub enum DiskError {
    /// The folder cannot be created or accessed.
    #[error("{}: the folder cannot be used ({source}): {}", path.display(), storage::suggest_fix(source))]
    Folder {
        /// Path of the folder.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// Another process uses the folder.
    #[error("{}: another server uses this folder: end it, or name another with --data-dir", path.display())]
    InUse {
        /// Path of the database.
        path: PathBuf,
    },
    /// The file was written by a newer version.
    #[error("{}: the file has format {found}, which this version does not know: use a newer one", path.display())]
    Newer {
        /// Path of the database.
        path: PathBuf,
        /// Format of the file.
        found: String,
    },
    /// The file is damaged.
    #[error("{}: the file is damaged ({reason}): rename it and start again: {RESTORE}", path.display())]
    Damaged {
        /// Path of the database.
        path: PathBuf,
        /// Description of the damage.
        reason: String,
    },
}

impl DiskError {
    fn folder(folder: &Path) -> impl Fn(io::Error) -> Self + Copy {
        |source| Self::Folder { path: folder.to_owned(), source }
    }

    fn unopened(folder: &Path) -> impl Fn(StorageError) -> Self + Copy {
        |error| match error {
            StorageError::Folder(source) => Self::Folder { path: folder.to_owned(), source },
            StorageError::InUse => Self::InUse { path: folder.join(FILE) },
            StorageError::Damaged(reason) => Self::Damaged { path: folder.join(FILE), reason },
        }
    }
}

/// The open files of a server.
///
/// Dropping this value waits until all queued writes are on disk. An unfinished background snapshot is abandoned, which
/// loses nothing, because the log still has the entries that the snapshot would replace.
#[derive(Debug)]
pub struct Disk {
    writer: storage::WorkerThread<DiskWrite>,
    is_full: Arc<AtomicBool>,
    is_deleted: Arc<AtomicBool>,
    /// The files of the database and of the journal.
    watched: [WatchedFile; 2],
    observer: SyncObserver,
}

impl Disk {
    /// Opens or creates the files in `folder`, and returns their content.
    ///
    /// The disk's thread calls `on_saved` with the number of the last write that may be acknowledged. If it passes an
    /// error instead, nothing more will be written.
    ///
    /// If acknowledged writes are missing, [`MetadataKey::Loss`] contains the reason, and the files are copied to a
    /// subdirectory if there is enough space. A database file that is much larger than its data is compacted.
    ///
    /// # Errors
    ///
    /// Returns a [`DiskError`] and leaves the files unchanged.
    pub fn open(
        folder: &Path,
        fsync: Fsync,
        on_saved: impl Fn(Result<u64, String>) + Send + 'static,
    ) -> Result<(Self, Saved), DiskError> {
        let folder_error = DiskError::folder(folder);
        let FolderContent { files, mut saved, mut pending, loss } = open_files(folder)?;
        let watched = [files.file.clone(), files.journal.file().clone()];
        let is_stamped = files.position.commits > 0;
        if let Some(loss) = &loss {
            if saved.snapshot.is_empty() {
                let path = folder.join(FILE);
                return Err(DiskError::Damaged { path, reason: loss.clone() });
            }
            // The copy is only a precaution, so a failure to make it must not prevent the start.
            let copy = match copy_files(folder) {
                Ok(copy) => format!("A copy of its files is in {}", copy.display()),
                Err(error) => format!("It keeps no copy of its files: {error}"),
            };
            tracing::error!(
                "this server has lost changes that it had acknowledged ({loss}): it votes again when other servers have \
                 restored them. {copy}"
            );
            let metadata = vec![(MetadataKey::Loss, loss.clone().into_bytes())];
            let loss_write = DiskWrite { metadata, ..DiskWrite::default() };
            saved.take(&loss_write);
            pending.push(loss_write);
        }
        let has_pending = !pending.is_empty() || !is_stamped && files.journal.has_mark();
        let mut writer = Writer::new(files, pending, fsync, on_saved);
        if has_pending {
            let caught_up = writer.catch_up();
            // A full disk is tolerable if the journal has all pending writes. It never has the record of a loss.
            let caught_up =
                if loss.is_none() { writer.tolerate_full_disk(caught_up) } else { caught_up };
            caught_up.map_err(|error| DiskError::unopened(folder)(error.into()))?;
        }
        let data_len = saved.snapshot.iter().chain(saved.entries.values()).map(Vec::len).sum();
        let shrunk = writer.shrink(data_len).map(drop);
        writer
            .tolerate_full_disk(shrunk)
            .map_err(|error| DiskError::unopened(folder)(error.into()))?;
        let (is_full, is_deleted) = (writer.is_full(), writer.is_deleted());
        let observer = writer.observer();
        let run = move |work: &_| writer.run(work);
        let writer = storage::WorkerThread::start(run).map_err(folder_error)?;
        Ok((Self { writer, is_full, is_deleted, watched, observer }, saved))
    }

    /// Calls `observer` with the duration of each later sync of the journal and of each commit of the database. The
    /// disk's thread makes the calls, so `observer` must not block. Only the first observer of a disk is kept.
    pub fn observe_syncs(&self, observer: impl Fn(Duration) + Send + Sync + 'static) {
        self.observer.set(Box::new(observer));
    }

    /// Queues a write.
    pub fn write(&self, save: DiskWrite) {
        self.writer.send(save);
    }

    /// Returns whether the disk is full. Writes then wait for free space.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Returns whether the files have been deleted, replaced, moved or hidden. No write is confirmed until they are back.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::Relaxed)
    }

    /// Returns the files of the database and of the journal.
    pub(crate) fn files(&self) -> [WatchedFile; 2] {
        self.watched.clone()
    }

    /// Returns whether the disk's thread has found that another process has written to the files. That ends the thread.
    #[must_use]
    pub fn is_overwritten(&self) -> bool {
        self.watched.iter().any(WatchedFile::is_overwritten)
    }
}

/// Files and data of a folder.
struct FolderContent {
    files: Files,
    saved: Saved,
    /// Writes of the journal that are not in the database yet.
    pending: Vec<DiskWrite>,
    /// Description of acknowledged changes that are missing.
    loss: Option<String>,
}

/// Open files with their state.
struct Files {
    database: Database,
    path: PathBuf,
    journal: Journal,
    watermark: Watermark,
    position: Position,
    /// Creation time of the database file when it was last known to be complete. A copied file has a different time.
    created_at: u64,
    /// Format version in the database.
    format: Vec<u8>,
    /// The file below the database.
    file: WatchedFile,
}

fn open_files(folder: &Path) -> Result<FolderContent, DiskError> {
    let (folder_error, unopened) = (DiskError::folder(folder), DiskError::unopened(folder));
    let path = folder.join(FILE);
    let (database, file) = storage::open(&path, CACHE_LEN).map_err(unopened)?;
    let DatabaseContent { mut saved, mark, stamp, format } =
        read(&database).map_err(|error| match error {
            ReadError::Newer(found) => DiskError::Newer { path: path.clone(), found },
            ReadError::Storage(error) => unopened(error),
        })?;
    let journal = Journal::open(folder, mark).map_err(folder_error)?;
    let journal::JournalContent { journal, saves: pending, damage } = journal;
    pending.iter().for_each(|save| saved.take(save));
    let (watermark, positions) =
        Watermark::open(&folder.join(WATERMARK_FILE)).map_err(folder_error)?;
    // Older versions change the mark without updating the stamp, so the stamp is current only if the marks match.
    let is_own = |stamp: &Stamp| stamp.mark == mark.unwrap_or_default();
    let position = stamp.as_ref().map(|stamp| {
        let records = if is_own(stamp) { journal.records() } else { u64::MAX };
        Position { database: stamp.database, commits: stamp.commits, records }
    });
    let is_new = saved.metadata.is_empty() && saved.snapshot.is_empty();
    if is_new {
        report_replaced(&path, &positions);
    }
    let loss = find_loss(position, &positions).filter(|_| !is_new);
    let stamp = stamp.filter(is_own);
    let loss = loss.or(damage.map(|damage| format!("cell.journal: {damage}")));
    let mut created_at = created_at(&path);
    let position = match stamp.filter(|_| loss.is_none()) {
        Some(Stamp { database, commits, created_at: first, .. }) => {
            if first != created_at && first != 0 && created_at != 0 {
                let loss = saved.metadata.entry(MetadataKey::Loss).or_default();
                if loss.is_empty() {
                    *loss = COPY.into();
                }
                created_at = first;
            }
            Position { database, commits, records: 0 }
        }
        // Choose a new database ID, so that the watermark's old position no longer applies.
        None => {
            let database = u64::from_be_bytes(entropy().map_err(folder_error)?);
            Position { database, ..Position::default() }
        }
    };
    let files = Files { database, path, journal, watermark, position, created_at, format, file };
    Ok(FolderContent { files, saved, pending, loss })
}

enum ReadError {
    Newer(String),
    Storage(StorageError),
}

impl<E: Into<redb::Error>> From<E> for ReadError {
    fn from(error: E) -> Self {
        Self::Storage(StorageError::from(error))
    }
}

// These numbers are also the database keys. The gaps in the sequence are keys that hold other values.
form!(impl enum MetadataKey { 0 => Format, 1 => Server, 2 => Cell, 3 => Vote, 6 => Loss });

/// The database's ID and commit count, which each commit stores in the database itself.
///
/// The watermark records the same values. Comparing the two at startup shows whether either file is out of date.
#[derive(Debug, PartialEq, Eq)]
struct Stamp {
    database: u64,
    commits: u64,
    /// The journal's mark at the time of the commit. All zeros if there is no journal.
    mark: Vec<u8>,
    /// Creation time of the database file in nanoseconds since 1970, which is used to detect a copied file. 0 if the
    /// file system does not provide this time.
    created_at: u64,
}

form!(
    impl struct Stamp {
        database: u64,
        commits: u64,
        mark: UpTo<{ size_of::<Mark>() }>,
        created_at: u64,
    }
);

fn created_at(path: &Path) -> u64 {
    let created = fs::metadata(path).and_then(|attributes| attributes.created()).ok();
    let created = created.and_then(|created| created.duration_since(std::time::UNIX_EPOCH).ok());
    created.and_then(|created| u64::try_from(created.as_nanos()).ok()).unwrap_or_default()
}

/// Copies all files to a new subdirectory `damaged-N`. Removes the subdirectory again if the copy fails.
fn copy_files(folder: &Path) -> io::Result<PathBuf> {
    storage::require_space_for_copy(&folder.join(FILE))?;
    for number in 1_u32.. {
        let copy = folder.join(format!("damaged-{number}"));
        match fs::create_dir(&copy) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
            Ok(()) => {
                let copied = [FILE, journal::FILE, WATERMARK_FILE]
                    .into_iter()
                    .try_for_each(|name| storage::copy_file(&folder.join(name), &copy.join(name)))
                    .and_then(|()| storage::sync_parent(&copy));
                if copied.is_err() {
                    let _ = fs::remove_dir_all(&copy);
                }
                return copied.map(|()| copy);
            }
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

fn database_key(key: MetadataKey) -> u8 {
    to_bytes(&key)[0]
}

/// Returns the format number, as decimal text, of a database whose log is at `level`.
pub(crate) fn format(level: usize) -> Vec<u8> {
    (FORMAT + level).to_string().into_bytes()
}

/// Content of a database.
#[derive(Default)]
struct DatabaseContent {
    saved: Saved,
    mark: Option<Mark>,
    stamp: Option<Stamp>,
    format: Vec<u8>,
}

fn read(database: &Database) -> Result<DatabaseContent, ReadError> {
    let mut saved = Saved::default();
    let reading = database.begin_read()?;
    let metadata = match reading.open_table(FACTS) {
        Ok(metadata) => metadata,
        Err(redb::TableError::TableDoesNotExist(_)) => {
            // The file is new.
            let writing = database.begin_write()?;
            writing.open_table(FACTS)?.insert(FORMAT_KEY, format(0).as_slice())?;
            writing.open_table(LOG)?;
            writing.commit()?;
            return Ok(DatabaseContent::default());
        }
        Err(error) => return Err(error.into()),
    };
    let format =
        metadata.get(FORMAT_KEY)?.map(|format| format.value().to_vec()).unwrap_or_default();
    if !(0..=LEVEL).any(|level| self::format(level) == format) {
        return Err(ReadError::Newer(String::from_utf8_lossy(&format).into_owned()));
    }
    for key in [MetadataKey::Server, MetadataKey::Cell, MetadataKey::Vote, MetadataKey::Loss] {
        if let Some(value) = metadata.get(database_key(key))? {
            saved.metadata.insert(key, value.value().to_vec());
        }
    }
    saved.snapshot = snapshot::read(&reading)?;
    for entry in reading.open_table(LOG)?.iter()? {
        let (index, bytes) = entry?;
        saved.entries.insert(index.value(), bytes.value().to_vec());
    }
    let mark = metadata.get(MARK_KEY)?.and_then(|mark| mark.value().try_into().ok());
    let stamp = metadata.get(STAMP_KEY)?.and_then(|stamp| from_bytes(stamp.value(), "stamp").ok());
    Ok(DatabaseContent { saved, mark, stamp, format })
}

#[cfg(test)]
mod damage;
#[cfg(test)]
mod formats;
#[cfg(test)]
mod tests;
