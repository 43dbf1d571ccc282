//! Backups of a store that is in use.
//!
//! Copying the bytes of the file would mix pages of several commits. So the writer thread commits its pending changes and
//! opens a read transaction, which keeps seeing that commit while later writes go on. Another thread copies the records
//! of the transaction into a new database, a few megabytes at a time. The new file is an ordinary `store.redb`.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use kv_common::storage::{self, StorageError, WatchedFile};
use redb::{Database, ReadTransaction, ReadableTable as _};
use tokio::sync::oneshot;

use super::writer::to_io_error;
use super::{
    ABOUT, CLOSED_ELSEWHERE, CLOSED_KEY, FORMAT, FORMAT_KEY, ITEMS, ORIGIN_STATE_KEY,
    write_metadata,
};

/// Bytes of records in each commit of the copy. A single large sync would keep the disk from the node's own commits.
const COMMIT_LEN: usize = 16 << 20;

/// Receiver of a snapshot. The writer thread drops the sender if the disk fails.
pub(crate) type SnapshotReply = oneshot::Sender<StoreSnapshot>;

/// The store as of one commit. The store's file cannot reuse pages while the snapshot exists, so drop it soon.
#[derive(Debug)]
pub(crate) struct StoreSnapshot {
    pub(super) reading: ReadTransaction,
    /// Path of the store's file.
    pub(super) path: PathBuf,
    pub(super) file: WatchedFile,
}

impl StoreSnapshot {
    /// Copies the snapshot into a temporary file beside the store, and returns that file. The file has no name, so the
    /// system frees its space even if the node is killed. The caller must not make two copies at the same time.
    ///
    /// Calls `on_progress` each time that the disk has taken a part of the copy.
    pub(crate) fn copy(self, on_progress: fn()) -> io::Result<File> {
        let beside = self.path.with_extension("redb.copying");
        if self.path.exists() {
            storage::require_space_for_copy(&self.path)?;
            return self.copy_through(&beside, on_progress);
        }
        // A container often has no temporary directory, so the place of a deleted store comes first.
        if self.path.parent().is_some_and(Path::is_dir)
            && let Ok(file) = self.copy_through(&beside, on_progress)
        {
            return Ok(file);
        }
        // The data directory has been deleted or renamed, and the node may lack the right to create it again. Other
        // users can write to the temporary directory, so they must not be able to guess the name.
        let (folder, random) =
            (std::env::temp_dir(), u128::from_be_bytes(rumormill_mio::entropy()?));
        let path = folder.join(format!("kv-demo-backup-{random:032x}"));
        self.copy_through(&path, on_progress).map_err(|error| {
            let advice =
                "make the data directory again for this user, so that the copy can go there";
            io::Error::new(error.kind(), format!("{}: {error}; {advice}", folder.display()))
        })
    }

    /// Makes the copy in a file that has this path only until it is open.
    fn copy_through(&self, path: &Path, on_progress: fn()) -> io::Result<File> {
        // A crash may have left this file.
        let _ = fs::remove_file(path);
        let opened = storage::open(path, super::CACHE_LEN).map_err(to_io_error);
        let file = File::open(path);
        let _ = fs::remove_file(path);
        self.copy_to(&opened?.0, on_progress).map_err(to_io_error)?;
        // If the store was overwritten meanwhile, the copy mixes the pages of two databases.
        self.file.check_content()?;
        file
    }

    /// Copies the records and the version vector. The copy lacks the addresses of members, so that a node which is
    /// started from it for a trial does not join the real cluster. It also lacks the vote, which belongs to this node.
    fn copy_to(&self, copy: &Database, on_progress: fn()) -> Result<(), StorageError> {
        let items = self.reading.open_table(ITEMS)?;
        let mut items = items.iter()?.peekable();
        while items.peek().is_some() {
            let (writing, mut len) = (copy.begin_write()?, 0);
            let mut copied = writing.open_table(ITEMS)?;
            while len < COMMIT_LEN
                && let Some(item) = items.next()
            {
                let (key, record) = item?;
                len += key.value().len() + record.value().len();
                copied.insert(key.value(), record.value())?;
            }
            drop(copied);
            writing.commit()?;
            on_progress();
        }
        if let Some(known) = self.reading.open_table(ABOUT)?.get(ORIGIN_STATE_KEY)? {
            write_metadata(copy, ORIGIN_STATE_KEY, known.value())?;
        }
        write_metadata(copy, FORMAT_KEY, FORMAT)?;
        // With this marker, a node treats the file as an older copy, and not as a store that has lost commits.
        write_metadata(copy, CLOSED_KEY, CLOSED_ELSEWHERE)
    }
}
