//! Recovers a cell (a Raft cluster) that has permanently lost its quorum.
//!
//! Recovery works on the data directory of one stopped server, the *survivor*. It first makes a backup copy of the
//! survivor's database. It then rewrites the database as a new cell, which has the survivor's data and has the survivor
//! as its only member. The old cell is called the *lost* cell.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use kv_common::storage;
use rumormill::codec::{Malformed, Reader, Write as _};
use rumormill_net::entropy;
use thiserror::Error;

use super::wall_us;
use crate::ServerId;
use crate::cell::Remains;
use crate::disk::{self, Disk, DiskError, Fsync};
use crate::saved::{DiskWrite, MetadataKey};

/// Prefix of the file name of the backup copy. The lost cell's ID follows in hexadecimal.
const LOST_PREFIX: &str = "lost-";
const LOST_SUFFIX: &str = ".redb";
/// Interval at which recovery checks whether its write is blocked by a full disk.
const FULL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the ID of the lost cell from the newest backup copy in this directory, or `None` if there is no copy.
pub(super) fn lost_cell(folder: &Path) -> Option<u128> {
    let files = fs::read_dir(folder).ok()?.flatten();
    let lost = files.filter_map(|file| {
        let name = file.file_name().into_string().ok()?;
        let cell = name.strip_prefix(LOST_PREFIX)?.strip_suffix(LOST_SUFFIX)?;
        let written = file.metadata().ok()?.modified().ok()?;
        Some((written, u128::from_str_radix(cell, 16).ok()?))
    });
    lost.max().map(|(_, cell)| cell)
}

/// An error during recovery. Its message is one line that tells the operator what to do.
#[derive(Debug, Error)]
pub enum SurvivorError {
    /// The directory has no database, or the database has no cell.
    #[error("{}: there is no cell in this folder: name the --data-dir of a stopped server", .0.display())]
    NoCell(PathBuf),
    /// The database cannot be opened.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The database is inconsistent.
    #[error("{}: the file is damaged ({why}): take another server's folder, or the last backup", folder.display())]
    Content {
        /// The data directory.
        folder: PathBuf,
        /// The inconsistency.
        why: Malformed,
    },
    /// The old database cannot be copied. Nothing was changed.
    #[error("{}: the old file cannot be copied there ({source}), and nothing was changed: make room, or move the folder to another disk", copy.display())]
    Copy {
        /// Path of the copy.
        copy: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The new cell cannot be written. The database still contains the old cell.
    #[error("{}: the new cell cannot be written, and nothing was changed: {why}", folder.display())]
    Write {
        /// The data directory.
        folder: PathBuf,
        /// The disk's error.
        why: String,
    },
}

/// The opened database of a stopped server. The server cannot be started while this value exists.
#[derive(Debug)]
pub struct Survivor {
    folder: PathBuf,
    disk: Disk,
    saved: Receiver<Result<u64, String>>,
    remains: Remains,
}

impl Survivor {
    /// Reads a server's data directory without changing it.
    ///
    /// # Errors
    ///
    /// [`SurvivorError`]
    pub fn open(folder: &Path) -> Result<Self, SurvivorError> {
        let no_cell = || SurvivorError::NoCell(folder.to_owned());
        let damaged = |why| SurvivorError::Content { folder: folder.to_owned(), why };
        if !folder.join(disk::FILE).is_file() {
            return Err(no_cell());
        }
        let (on_saved, saved) = mpsc::channel();
        let on_saved = move |number| on_saved.send(number).unwrap_or_default();
        let (disk, content) = Disk::open(folder, Fsync::Always, on_saved)?;
        let server = content.metadata.get(&MetadataKey::Server).ok_or_else(no_cell)?;
        let server = ServerId(Reader::new(server).u64("number").map_err(damaged)?);
        let remains = Remains::open(server, content).map_err(damaged)?.ok_or_else(no_cell)?;
        Ok(Self { folder: folder.to_owned(), disk, saved, remains })
    }

    /// Returns the server's data.
    #[must_use]
    pub const fn remains(&self) -> &Remains {
        &self.remains
    }

    /// Creates a new cell that has this server's data, and this server as its only member.
    ///
    /// Returns the path of the backup copy of the old database.
    ///
    /// # Errors
    ///
    /// Returns a [`SurvivorError`] if the copy or the new cell cannot be written. The database is then unchanged.
    pub fn found(self) -> Result<PathBuf, SurvivorError> {
        let Self { folder, disk, saved, remains } = self;
        let failed = |why| SurvivorError::Write { folder: folder.clone(), why };
        let lost = remains.lost_cell().unwrap_or_default();
        let copy = folder.join(format!("{LOST_PREFIX}{lost:x}{LOST_SUFFIX}"));
        let file = folder.join(disk::FILE);
        storage::require_space(&file, storage::file_len(&file))
            .and_then(|()| storage::copy_file(&file, &copy))
            .map_err(|source| SurvivorError::Copy { copy: copy.clone(), source })?;
        let no_entropy = |error: io::Error| failed(error.to_string());
        let server = ServerId(u64::from_be_bytes(entropy().map_err(no_entropy)?).max(1));
        let mut number = Vec::new();
        number.put_u64(server.0);
        let cell = u128::from_be_bytes(entropy().map_err(no_entropy)?);
        let mut save = remains.found(cell, server, wall_us());
        save.metadata.push((MetadataKey::Server, number));
        disk.write(DiskWrite { number: 1, ..save });
        let outcome = loop {
            match saved.recv_timeout(FULL_CHECK_INTERVAL) {
                Ok(outcome) => break Some(outcome),
                Err(RecvTimeoutError::Timeout) if !disk.is_full() && !disk.is_deleted() => {}
                // On a full disk, the writer thread would wait for free space for ever. Dropping `disk` makes the
                // thread try once more and then exit.
                Err(_) => {
                    drop(disk);
                    break saved.try_recv().ok();
                }
            }
        };
        let Some(outcome) = outcome else {
            // Remove the backup copy. It takes up space on the full disk, and `lost_cell` would take it as evidence
            // that the recovery succeeded.
            let _ = fs::remove_file(&copy);
            let why = "the disk is full: make room, or move the folder to another disk";
            return Err(failed(why.to_owned()));
        };
        outcome.map(|_| copy).map_err(failed)
    }
}
