//! Storage that survives crashes: redb databases, the files around them, and a thread that writes them.
//!
//! | module | content |
//! |---|---|
//! | this one | opening and shrinking of databases |
//! | `file` | syncs, copies and atomic replacement of files; why a failed sync is never trusted |
//! | `backend` | the file below a database |
//! | `deletion` | files that are deleted while they are in use |
//! | `worker` | the thread |

mod backend;
mod deletion;
mod file;
mod worker;

use std::fs;
use std::io;
use std::path::Path;

pub use kv_basics::owner::{OWN_THE_FOLDER, name_owner};
use redb::{CompactionMode, Database};

use self::backend::open_database;
pub use self::deletion::DeletionWatch;
pub use self::file::{
    copy_file, create_directory, free_space, is_failed_sync, is_full, open_file, read_file,
    replace_private_file, require_space, sync_file, sync_parent,
};
pub use self::worker::WorkerThread;

/// Reason why a database cannot be opened, or not be used any more.
#[derive(Debug)]
pub enum StorageError {
    /// The folder or disk cannot be used. The database itself may be intact.
    Folder(io::Error),
    /// Another process has it open.
    InUse,
    /// The content is invalid.
    Damaged(String),
}

impl<E: Into<redb::Error>> From<E> for StorageError {
    fn from(error: E) -> Self {
        match error.into() {
            redb::Error::DatabaseAlreadyOpen => Self::InUse,
            // The file is truncated or was not written by redb.
            redb::Error::Io(source)
                if matches!(
                    source.kind(),
                    io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData
                ) =>
            {
                Self::Damaged(source.to_string())
            }
            redb::Error::Io(source) => Self::Folder(source),
            error @ redb::Error::PreviousIo => Self::Folder(io::Error::other(error)),
            error => Self::Damaged(error.to_string()),
        }
    }
}

/// Suggests how to fix an I/O error of the data folder.
#[must_use]
pub fn suggest_fix(source: &io::Error) -> &'static str {
    match source.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "make room on its disk",
        io::ErrorKind::ReadOnlyFilesystem => "make its disk writable",
        io::ErrorKind::PermissionDenied => OWN_THE_FOLDER,
        _ if is_failed_sync(source) => "repair its disk, or make room in the storage below it",
        _ if file::is_device_error(source) => "repair its disk",
        _ => "name another with --data-dir",
    }
}

/// Length in bytes up to which a database file is never compacted. A busy cell with little data reaches this length
/// between two snapshots, so the file would only grow again.
const COMPACT_ABOVE: u64 = 80 << 20;
/// A file is compacted if it is more than this many times as long as its data. Ordinary use explains a smaller factor:
/// redb rounds large values up to a power of two, and doubles the file when it is full.
const COMPACT_FACTOR: u64 = 4;

/// Opens the database at this path. Creates missing files and folders.
///
/// redb's cache gets `cache_len` bytes. Callers keep the data in memory themselves, and the default of 1 GiB would duplicate it.
///
/// # Errors
///
/// [`StorageError`]. The file is unchanged.
pub fn open(path: &Path, cache_len: usize) -> Result<Database, StorageError> {
    if let Some(folder) = path.parent() {
        create_directory(folder).map_err(StorageError::Folder)?;
    }
    if is_missing(path) {
        create(path, cache_len)?;
    }
    open_in_place(path, cache_len)
}

fn is_missing(path: &Path) -> bool {
    fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Creates an empty database under another name first, because a half-created file could not be told from a damaged one.
fn create(path: &Path, cache_len: usize) -> Result<(), StorageError> {
    let mut unfinished = path.as_os_str().to_owned();
    unfinished.push(".creating");
    let unfinished = Path::new(&unfinished);
    let _locked = match open_in_place(unfinished, cache_len) {
        // A killed process has left this file, which never holds any data.
        Err(StorageError::Damaged(_)) => {
            fs::remove_file(unfinished).map_err(StorageError::Folder)?;
            open_in_place(unfinished, cache_len)?
        }
        opened => opened?,
    };
    // Another process may have created the database before we had the lock.
    if is_missing(path) { fs::rename(unfinished, path) } else { fs::remove_file(unfinished) }
        .map_err(StorageError::Folder)
}

fn open_in_place(path: &Path, cache_len: usize) -> Result<Database, StorageError> {
    let file = open_file(path).map_err(StorageError::Folder)?;
    let is_new = file.metadata().map_err(StorageError::Folder)?.len() == 0;
    let opened = open_database(file, cache_len);
    if is_new && matches!(opened, Err(StorageError::Folder(_))) {
        // The next start would take a database that was only half created, as on a full disk, for a damaged one.
        let _ = fs::remove_file(path);
    }
    opened
}

/// Opens a database again after a failed write or sync, as redb refuses everything after that. The database then has
/// what is on the disk, which may or may not include the failed commit.
///
/// # Errors
///
/// [`StorageError`]. The file is unchanged.
pub fn reopen(path: &Path, cache_len: usize) -> Result<Database, StorageError> {
    let file = file::reopen_file(path).map_err(StorageError::Folder)?;
    if file.metadata().map_err(StorageError::Folder)?.len() == 0 {
        // redb would treat the file as a new database.
        return Err(StorageError::Damaged("it is empty".to_owned()));
    }
    open_database(file, cache_len)
}

/// Returns whether a database file is so much longer than its `data_len` bytes of keys and values that it should be
/// [compacted](compact).
#[must_use]
pub fn is_oversized(path: &Path, data_len: usize) -> bool {
    file_len(path) > COMPACT_ABOVE.max((data_len as u64).saturating_mul(COMPACT_FACTOR))
}

/// Moves the data to the beginning of the file, and returns the rest of the file to the file system. That takes time in
/// proportion to the data, needs no second file, and is safe against crashes.
///
/// # Errors
///
/// Errors of the database, which must then be [opened again](reopen). Its content is unchanged.
pub fn compact(database: &mut Database, path: &Path) -> Result<(), redb::Error> {
    let before = file_len(path);
    database.compact(CompactionMode::Balanced)?;
    let (before, after) = (before >> 20, file_len(path) >> 20);
    tracing::info!("{}: compacted from {before} MiB to {after} MiB", path.display());
    Ok(())
}

/// Checks that a damaged database can be copied aside. The copy is only a precaution, so it must leave as much space
/// again: other members may have to send all of the data anew.
///
/// # Errors
///
/// See [`require_space`].
pub fn require_space_for_copy(path: &Path) -> io::Result<()> {
    /// Bytes for the small files beside the database, and for the free space below which a disk counts as full.
    const SPARE: u64 = 16 << 20;
    require_space(path, file_len(path).saturating_mul(2).saturating_add(SPARE))
}

/// Returns the length of a file in bytes, or 0 if it is unknown.
#[must_use]
pub fn file_len(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |attributes| attributes.len())
}
