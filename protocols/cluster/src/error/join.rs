//! Errors of joining.

use core::net::SocketAddr;

use rumormill::{NodeName, StreamError, StreamFailure};
use thiserror::Error;

/// Reason why a join reached no seed.
#[derive(Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum JoinError {
    /// No seed has accepted this member yet. The member retries the seeds with exponential backoff.
    #[error(
        "no seed has answered yet, the last of them {seed}: {reason}. {}; this member tries it again as long as it runs",
        remedy(.reason)
    )]
    Unanswered {
        /// The seed that failed last.
        seed: SocketAddr,
        /// Reason of its failure.
        reason: StreamFailure,
    },
    /// Another member already has this name, and the cluster keeps that member. Leave, and start again with another
    /// name.
    #[error("the member at {by} has the name {name} already: choose another name")]
    NameTaken {
        /// The name of both members.
        name: NodeName,
        /// Address of the other member.
        by: SocketAddr,
    },
    /// This member has left or stopped in the meantime.
    #[error("this member has left the cluster: start a new one to join again")]
    Left,
    /// A seed is not of the form HOST:PORT. No seed was tried. Only a runtime that resolves names reports this.
    #[error(
        "{address:?} is not an address: write HOST:PORT, such as 192.0.2.7:7946 or localhost:7946"
    )]
    BadAddress {
        /// The seed as it was given.
        address: String,
    },
    /// None of the host names could be resolved. The runtime retries them with exponential backoff.
    #[error("{reason}. Correct the name; this member looks it up again as long as it runs")]
    UnknownHost {
        /// Message of the last lookup, with the name.
        reason: String,
    },
}

rumormill::debug_as_message!(JoinError);

impl JoinError {
    /// Returns whether the member keeps retrying in the background.
    ///
    /// Such errors are normal when all members start at the same time. Log the error and continue.
    #[must_use]
    pub const fn is_retried(&self) -> bool {
        matches!(self, Self::Unanswered { .. } | Self::UnknownHost { .. })
    }
}

/// Returns advice on fixing the failure of a seed, for use in an error message.
const fn remedy(reason: &StreamFailure) -> &'static str {
    use StreamError::{Encrypted, IncompatibleVersions, LabelMismatch, Plaintext, Sealed};
    match reason {
        StreamFailure::Connection | StreamFailure::TimedOut => "Start it, or correct the address",
        StreamFailure::Answer(Encrypted | Plaintext | Sealed(_)) => {
            "Give both members the same key in `Config::keyring`"
        }
        StreamFailure::HungUp | StreamFailure::Answer(LabelMismatch) => {
            "Give both members the same `Config::label`"
        }
        StreamFailure::Answer(IncompatibleVersions) => {
            "Give both members the same `Config::delegate_version`"
        }
        StreamFailure::Answer(_) => "Check that the address is the gossip port of a member",
        StreamFailure::Refused(_) => "Compare the settings of both members",
        StreamFailure::TooManyStreams => "Raise `Config::streams_max` if this goes on",
        StreamFailure::Vetoed => "Answer `AskMerge` in time if the clusters are to merge",
    }
}
