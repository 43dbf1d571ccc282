//! Storage that survives crashes: redb databases, the files around them, and a thread that writes them.
//!
//! | module | content |
//! |---|---|
//! | this one | opening and shrinking of databases |
//! | `file` | syncs, copies and atomic replacement of files; why a failed sync is never trusted |
//! | `backend` | the file below a database |
//! | `path_watch` | files that are deleted, replaced, moved or hidden while they are in use |
//! | `watched_file` | files that are overwritten while they are in use |
//! | `worker` | the thread |

mod backend;
mod file;
mod path_watch;
mod watched_file;
mod worker;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

pub use kv_basics::owner::{OWN_THE_FOLDER, name_owner};
use redb::{CompactionMode, Database};

use self::backend::open_database;
pub use self::file::{
    copy_file, create_directory, free_space, is_failed_sync, is_full, open_file, read_file,
    replace_private_file, require_space, sync_file, sync_parent,
};
pub use self::path_watch::PathWatch;
pub use self::watched_file::WatchedFile;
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

/// Opens the database at this path. Creates missing files and folders. Also returns the file below the database, which
/// tells whether a restart would still find the commits.
///
/// redb's cache gets `cache_len` bytes. Callers keep the data in memory themselves, and the default of 1 GiB would duplicate it.
///
/// # Errors
///
/// [`StorageError`]. The file is unchanged. A file without bytes counts as damaged.
pub fn open(path: &Path, cache_len: usize) -> Result<(Database, WatchedFile), StorageError> {
    if let Some(folder) = path.parent() {
        create_directory(folder).map_err(StorageError::Folder)?;
    }
    if is_missing(path) {
        create(&follow_links(path), cache_len)?;
    }
    let file = WatchedFile::open(path).map_err(StorageError::Folder)?;
    Ok((open_existing(&file, cache_len)?, file))
}

fn is_missing(path: &Path) -> bool {
    fs::metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Returns the path at which a missing file belongs. That is another path if the file's name is a symbolic link.
fn follow_links(path: &Path) -> PathBuf {
    let mut path = path.to_owned();
    // The links form no cycle, because a cycle causes another error than a missing file.
    while let Ok(target) = fs::read_link(&path) {
        path.set_file_name(target);
    }
    path
}

/// Creates an empty database under another name first, because a half-created file could not be told from a damaged one.
fn create(path: &Path, cache_len: usize) -> Result<(), StorageError> {
    let mut unfinished = path.as_os_str().to_owned();
    unfinished.push(".creating");
    let unfinished = Path::new(&unfinished);
    let open_unfinished = || {
        let file = WatchedFile::open(unfinished).map_err(StorageError::Folder)?;
        open_database(&file, cache_len)
    };
    let _locked = match open_unfinished() {
        // A killed process or a full disk has left this file, which never holds any data.
        Err(StorageError::Damaged(_)) => {
            fs::remove_file(unfinished).map_err(StorageError::Folder)?;
            open_unfinished()?
        }
        opened => opened?,
    };
    // Another process may have created the database before we had the lock.
    if is_missing(path) {
        fs::rename(unfinished, path).and_then(|()| sync_parent(path))
    } else {
        fs::remove_file(unfinished)
    }
    .map_err(StorageError::Folder)
}

/// Opens the database in a file that must already contain one.
fn open_existing(file: &WatchedFile, cache_len: usize) -> Result<Database, StorageError> {
    let about = file.clone_handle().and_then(|handle| handle.metadata());
    if about.map_err(StorageError::Folder)?.len() == 0 {
        // redb would treat the file as a new database, and the member would start without the data that belongs here.
        let why = "it is empty, as after a failed backup or copy";
        return Err(StorageError::Damaged(why.to_owned()));
    }
    open_database(file, cache_len)
}

/// Opens a database again after a failed write or sync, as redb refuses everything after that. The database then has
/// what is on the disk, which may or may not include the failed commit.
///
/// # Errors
///
/// [`StorageError`], also if the file is missing or overwritten. The file is unchanged.
pub fn reopen(file: &WatchedFile, cache_len: usize) -> Result<Database, StorageError> {
    file.reopen().map_err(StorageError::Folder)?;
    open_existing(file, cache_len)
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

#[cfg(test)]
mod tests {
    use super::*;

    const CACHE_LEN: usize = 1 << 20;

    #[test]
    fn an_empty_file_is_refused_and_stays_as_it_is() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store");
        fs::write(&path, "").unwrap();
        assert!(matches!(open(&path, CACHE_LEN), Err(StorageError::Damaged(_))));
        assert_eq!(fs::read(&path).unwrap(), b"");
    }

    #[test]
    #[cfg(unix)]
    fn the_target_of_a_link_is_created_under_another_name_too() {
        let folder = tempfile::tempdir().unwrap();
        let [link, target, unfinished] =
            ["link", "target", "target.creating"].map(|name| folder.path().join(name));
        std::os::unix::fs::symlink("target", &link).unwrap();
        // This is what a crash at the first write leaves.
        fs::write(&unfinished, "").unwrap();
        open(&link, CACHE_LEN).unwrap();
        assert!(link.is_symlink() && file_len(&target) > 0 && !unfinished.exists());
    }
}
