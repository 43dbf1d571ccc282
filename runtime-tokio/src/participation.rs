//! Errors of elections, groups, maps and key rotation. The public methods wrap them in an [`io::Error`].

use std::io;
use std::path::PathBuf;

use thiserror::Error;

/// Reason why a member cannot take part in an election, a group, a map or key rotation.
///
/// The methods return an [`io::Error`], from which you can downcast this error. They wrap a
/// [`MetaError`](rumormill::MetaError) instead if the member has left, or if its tags have no room for another internal
/// tag.
///
/// ```
/// use rumormill_tokio::{Cluster, ElectionMethod, NodeOptions, ParticipationError};
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let cluster = Cluster::start(NodeOptions::quick("ada", "127.0.0.1:0")?).await?;
/// let first = cluster.elect("cleaner", ElectionMethod::highest_name())?;
/// let second = cluster.elect("cleaner", ElectionMethod::highest_name());
/// let reason = second.unwrap_err().downcast::<ParticipationError>()?;
/// assert!(matches!(reason, ParticipationError::AlreadyTakesPart));
/// # Ok(()) }
/// ```
#[derive(Error)]
#[non_exhaustive]
pub enum ParticipationError {
    /// The name is too long.
    #[error(
        "the name of an election, a group or a map has at most {max} bytes, this one has {len}"
    )]
    NameTooLong {
        /// Length of the name in bytes.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// The handle of an earlier call with this name still exists.
    #[error("this member already takes part under this name: use the handle of the first call")]
    AlreadyTakesPart,
    /// This member was in the group before, and left it by dropping the handle.
    #[error("this member has left the group: start a new member, or choose another name")]
    LeftGroup,
    /// The member has left the cluster or stopped.
    #[error("this member has left the cluster")]
    Left,
    /// [`ElectionMethod::majority_of`](crate::ElectionMethod::majority_of) was given 0 members.
    #[error(
        "a majority of 0 members elects nobody: give `majority_of` the number of all participants"
    )]
    NoVoters,
    /// The file with this member's vote cannot be read or written, or is damaged.
    #[error("the vote in {}: {source}", path.display())]
    Ballot {
        /// Path of the file.
        path: PathBuf,
        /// Error of the system, or of the file's content.
        source: io::Error,
    },
}

rumormill::debug_as_message!(ParticipationError);

/// Converts the error of the protocols to the one that this crate's methods document.
pub(crate) fn convert_error(error: rumormill_cluster::ParticipationError) -> io::Error {
    use rumormill_cluster::ParticipationError as Reason;
    match error {
        Reason::NameTooLong { len, max } => ParticipationError::NameTooLong { len, max }.into(),
        Reason::AlreadyTakesPart => ParticipationError::AlreadyTakesPart.into(),
        Reason::LeftGroup => ParticipationError::LeftGroup.into(),
        Reason::Meta(error) => io::Error::other(error),
        Reason::MapIsOpen => io::Error::new(
            io::ErrorKind::AlreadyExists,
            "the map is already open: restore it before the first call of `map`",
        ),
        Reason::Snapshot(error) => io::Error::new(io::ErrorKind::InvalidData, error.to_string()),
        other => io::Error::other(other),
    }
}

impl From<ParticipationError> for io::Error {
    fn from(error: ParticipationError) -> Self {
        let kind = match &error {
            ParticipationError::Ballot { source, .. } => source.kind(),
            ParticipationError::Left => io::ErrorKind::NotConnected,
            _ => io::ErrorKind::InvalidInput,
        };
        Self::new(kind, error)
    }
}
