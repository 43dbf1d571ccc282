//! Errors of a comparison.

use core::time::Duration;
use std::path::PathBuf;

use thiserror::Error;

use super::row::Row;
use crate::experiment::ClusterError;
use crate::trace::TraceError;

/// Reason why a comparison cannot begin, always an error of the caller. The message names the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the variants and their fields")]
pub(crate) enum PlanError {
    #[error("--topology auto has no physical links to match: choose another topology")]
    NoLinks,
    #[error("a comparison takes at most {max} nodes, not {nodes}: choose a smaller network")]
    TooManyNodes { nodes: usize, max: usize },
    #[error("a comparison starts at most {max} processes, not {nodes}: add --runtime sim")]
    TooManyProcesses { nodes: usize, max: usize },
    #[error("--link-capacity is for virtual time only: add --runtime sim, or leave it out")]
    CapacityNeedsSim,
    #[error("a broadcast must fit one datagram: give a --payload of at most {max} bytes")]
    PayloadTooLarge { max: u32 },
    #[error("an interval needs several runs: give at least --repeat 2 and --broadcasts 1")]
    TooFewRuns,
    #[error("the network has no such node to fail: give a name, or a number from 1 to {nodes}")]
    NoSuchNode { nodes: usize },
    #[error("--fail-node leaves nobody to receive a broadcast: use at least 3 nodes")]
    NoReceiver,
    #[error("{from} and {to} have no link that could fail: name a link, such as {from},{other}")]
    NoSuchLink { from: String, to: String, other: String },
    #[error(
        "the file gives no delay for the link from {from} to {to}: write one behind the link, such as 12ms, \
         or give all links the same --link-delay"
    )]
    MissingDelay { from: String, to: String },
    #[error("a link takes longer than {max:?}: give a shorter --link-delay")]
    DelayTooLong { max: Duration },
    #[error(
        "with processes, no path and no --interval may take longer than {max:?}: add --runtime sim, or \
         shorten --link-delay and --interval"
    )]
    TooSlowForProcesses { max: Duration },
}

/// Reason why a comparison ended early. No process remains.
#[derive(Debug, Error)]
pub(crate) enum CompareError {
    /// The user pressed Ctrl-C.
    #[error("interrupted")]
    Interrupted,
    /// A run failed.
    #[error("{row}: {error}")]
    Run {
        /// The row of the run.
        row: Row,
        /// The cause.
        error: RunFailure,
    },
}

/// Reason why one run failed.
#[derive(Debug, Error)]
pub(crate) enum RunFailure {
    /// The processes failed, or the user interrupted them.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The trace of a process is missing or invalid.
    #[error(transparent)]
    Trace(#[from] TraceError),
    /// The folder for the traces could not be created.
    #[error("{}: {source}: set TMPDIR to a folder that can be written", path.display())]
    TempDir {
        /// Path of the folder.
        path: PathBuf,
        /// Error of the operating system.
        source: std::io::Error,
    },
    /// The trace of a process ends before the process did, as on a full disk.
    #[error("the trace of {0} is incomplete: make room in the temporary folder")]
    IncompleteTrace(String),
    /// The nodes refused their settings.
    #[error(transparent)]
    Config(#[from] rumormill::ConfigError),
    /// A node refused a broadcast.
    #[error("a node refused the broadcast: {0}")]
    Broadcast(String),
    /// The relays sent more than the links could carry.
    #[error("the links were overloaded, with a queue of over a minute: raise --link-capacity")]
    Overloaded,
}

/// Reason why a stored comparison cannot be read.
#[derive(Debug, Error)]
#[error("{}: {reason}", path.display())]
pub struct ReadError {
    pub(super) path: PathBuf,
    pub(super) reason: String,
}
