//! Response bodies about membership changes.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use kv_config::tag::Tags;

/// Kind of a membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeKind {
    /// A member joined or came back.
    Joined,
    /// A member's metadata changed.
    Updated,
    /// A member's process restarted.
    Restarted,
    /// A member is suspected to have failed.
    Suspected,
    /// A suspected member refuted the suspicion in time.
    Recovered,
    /// The transports (datagrams, streams) that reach a member changed.
    Reach,
    /// A member was declared dead.
    Failed,
    /// A member sent a leave message.
    Left,
    /// A dead or departed member was removed from the list.
    Reaped,
    /// Two nodes use the same name.
    Conflict,
    /// This node was suspected and refuted the suspicion.
    Refuted,
    /// A seed answered.
    SeedReached,
    /// A seed did not answer.
    SeedFailed,
    /// The configured neighbours alone cannot deliver all messages to this node.
    Degraded,
    /// Changes were dropped: read the list of members again.
    Resync,
}

impl ChangeKind {
    /// Name of the kind in tables and logs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Joined => "joined",
            Self::Updated => "updated",
            Self::Restarted => "restarted",
            Self::Suspected => "suspected",
            Self::Recovered => "recovered",
            Self::Reach => "reach",
            Self::Failed => "failed",
            Self::Left => "left",
            Self::Reaped => "reaped",
            Self::Conflict => "conflict",
            Self::Refuted => "refuted",
            Self::SeedReached => "seed-reached",
            Self::SeedFailed => "seed-failed",
            Self::Degraded => "degraded",
            Self::Resync => "resync",
        }
    }
}

/// A membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Sequence number, from 1 and without gaps.
    pub number: u64,
    /// Time of the change, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// Kind of the change.
    pub what: ChangeKind,
    /// Name of the member, or address of the seed.
    pub member: String,
    /// Reason for the change, for people.
    pub cause: String,
    /// Address of the member. `None` if the change is not about a member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addr: Option<SocketAddr>,
    /// Tags of the member.
    #[serde(default, skip_serializing_if = "Tags::is_empty")]
    pub tags: Tags,
}
