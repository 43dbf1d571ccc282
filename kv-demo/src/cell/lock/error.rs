use std::ffi::OsString;
use std::io;

use rumormill_lock::ClientError;
use thiserror::Error;

/// Reason why the command failed to start, or was ended.
#[derive(Debug, Error)]
pub(crate) enum LockError {
    /// A request to the cell failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Other clients hold the lock.
    #[error(
        "the lock on {0:?} is taken: --wait longer, or find the holder with `curl .../v1/kv/KEY`"
    )]
    Busy(String),
    /// The command could not be started.
    #[error("{}: {source}", command.display())]
    Command {
        /// Name of the command.
        command: OsString,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The lock expired or its key was deleted, so another client may hold it.
    #[error("the lock was lost: {0}")]
    Lost(&'static str),
    /// Signals cannot be handled, or a process or thread cannot be started.
    #[error("signals cannot be handled, or a thread cannot be started: {0}")]
    System(io::Error),
}
