//! Errors of a cluster of processes.

use std::path::PathBuf;

use thiserror::Error;

use super::agent_link::HostError;
use super::hosts::HostsError;
use crate::topology::RoundTripsError;

/// A file or folder that could not be written or read.
#[derive(Debug, Error)]
#[error("{}: {reason}", path.display())]
pub struct FileError {
    path: PathBuf,
    reason: String,
}

impl FileError {
    /// Adds the path to an error.
    pub(super) fn at<E: ToString>(path: impl Into<PathBuf>) -> impl FnOnce(E) -> Self {
        let path = path.into();
        move |error| Self { path, reason: error.to_string() }
    }
}

impl From<RoundTripsError> for FileError {
    fn from(error: RoundTripsError) -> Self {
        let (path, reason) = error.into_place_and_reason();
        Self { path, reason }
    }
}

/// Reason why a cluster of processes failed, in one line.
#[derive(Debug, Error)]
pub enum ClusterError {
    /// The user pressed Ctrl-C.
    #[error("interrupted")]
    Interrupted,
    /// A process could not be started.
    #[error("{program}: cannot be started ({reason})")]
    Spawn {
        /// Path of the program.
        program: String,
        /// Error of the operating system.
        reason: String,
    },
    /// A process exited unexpectedly.
    #[error("{node} has ended: {last_words}")]
    Ended {
        /// Name of the node.
        node: String,
        /// Last line of its standard error.
        last_words: String,
    },
    /// The output of a process could not be decoded.
    #[error("{node} sent an invalid report (another version of kv-demo?): `{line}`")]
    Gibberish {
        /// Name of the node.
        node: String,
        /// Beginning of the output.
        line: String,
    },
    /// The processes did not reach a state before the timeout.
    #[error("timed out after {seconds} s, waiting until {what} ({progress})")]
    TimedOut {
        /// Timeout in seconds.
        seconds: u64,
        /// Expected state.
        what: &'static str,
        /// Progress at the timeout.
        progress: String,
    },
    /// The key for the nodes on other hosts could not be generated.
    #[error("the system gives no random bytes for a gossip key: {0}")]
    NoKey(std::io::Error),
    /// A file could not be written.
    #[error(transparent)]
    File(#[from] FileError),
    /// Invalid hosts or launcher.
    #[error(transparent)]
    Hosts(#[from] HostsError),
    /// The connection to a host failed.
    #[error(transparent)]
    Host(#[from] HostError),
}
