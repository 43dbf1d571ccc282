//! The exclusion of a member from the steady view, as programs see it.

use core::fmt;

use crate::time::Instant;

/// Reason for which a live member is excluded from the [steady view](crate::Node::steady_members).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
#[non_exhaustive]
pub enum ExclusionReason {
    /// The member was declared dead again soon after it had returned. Its network comes and goes, or its process keeps
    /// crashing.
    Flapping,
    /// Several members have suspected the member within a short time, and it has refuted each suspicion. The member
    /// loses much of its traffic, or is too overloaded to answer.
    Lossy,
}

impl ExclusionReason {
    /// Returns a clause for operators that can follow "the member is excluded because".
    #[must_use]
    pub const fn explanation(self) -> &'static str {
        match self {
            Self::Flapping => "it was declared dead again soon after it had returned",
            Self::Lossy => "several members keep missing its answers",
        }
    }
}

impl fmt::Display for ExclusionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Flapping => "flapping",
            Self::Lossy => "lossy",
        })
    }
}

/// The exclusion of a live member from the [steady view](crate::Node::steady_members).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Exclusion {
    /// The reason for which the exclusion began.
    pub reason: ExclusionReason,
    /// The time at which the exclusion began.
    pub since: Instant,
}
