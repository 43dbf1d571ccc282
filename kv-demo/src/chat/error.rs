//! Errors of a chat member.

use std::io;
use std::time::Duration;

use rumormill::{ConfigError, MetaError, NameError};
use rumormill_group::multicast::Refused;
use rumormill_lock::ClientError;
use rumormill_mio::StartError;
use thiserror::Error;

/// Reason why a chat could not start or finish. The message names the fix.
#[derive(Debug, Error)]
pub(crate) enum ChatError {
    /// Contradictory gossip parameters.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Invalid member name.
    #[error(transparent)]
    Name(#[from] NameError),
    /// Group name that does not fit into the node's tags.
    #[error("--group: {0}")]
    Tags(#[from] MetaError),
    /// The node could not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// Standard input could not be read.
    #[error("standard input cannot be read: {0}")]
    Input(#[source] io::Error),
    /// Standard output could not be written.
    #[error("standard output cannot be written: {0}")]
    Output(#[source] io::Error),
    /// The cell returned an error.
    #[error("the cell: {0}")]
    Cell(#[from] ClientError),
    /// Too few members joined before the timeout.
    #[error(
        "{there} of {expect} members joined, so nothing was sent: start the others, or set their number with \
         --expect"
    )]
    TooFewMembers {
        /// Number of members present, including this one.
        there: usize,
        /// Minimum number of members.
        expect: usize,
    },
    /// Lines sent before this member joined are no longer kept by any member.
    #[error(
        "{missing} lines were sent before this member joined, and no member keeps them any more: start it sooner"
    )]
    Missed {
        /// Number of missing lines.
        missing: u64,
    },
    /// Other members did not acknowledge all lines before the timeout.
    #[error(
        "some members have not received all lines, without any progress for {} s: check them, or raise \
         --timeout", timeout.as_secs_f32()
    )]
    Undelivered {
        /// Expired timeout.
        timeout: Duration,
    },
    /// Too many voters of the total order have restarted.
    #[error("{}", Refused::MajorityLost)]
    MajorityLost,
    /// A thread or a signal handler could not be set up.
    #[error("the system refused to {what}: {source}")]
    System {
        /// Attempted action.
        what: &'static str,
        /// Error of the operating system.
        source: io::Error,
    },
}
