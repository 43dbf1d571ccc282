//! Response body about the members.

use std::collections::BTreeMap;

use kv_config::tag::Tags;
use serde::{Deserialize, Serialize};

use super::LeaderView;

/// Response body of `/members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersView {
    /// Name of the node that answered.
    pub node: String,
    /// Number of members that are alive or suspect, the node itself included.
    pub live: usize,
    /// Local health score of the node; 0 is healthy.
    pub health: u32,
    /// Number of seeds that have not answered yet.
    pub seeds_waiting: usize,
    /// Number of the last change. `/events` continues from there.
    pub last_change: u64,
    /// Names claimed by two nodes a moment ago, each with a text that says when and what to do. Only one of
    /// the two nodes is a member.
    #[serde(default)]
    pub conflicts: BTreeMap<String, String>,
    /// Leader of the cluster, as in `/leader`.
    #[serde(default)]
    pub leader: Option<LeaderView>,
    /// All members, sorted by name. Members that died or left stay for ten minutes.
    pub members: Vec<MemberView>,
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    /// Name of the member. Bytes that are not UTF-8 are escaped.
    pub name: String,
    /// Address for gossip.
    pub addr: String,
    /// `alive`, `suspect`, `dead` or `left`.
    pub state: String,
    /// Time since the last change of state, in milliseconds.
    pub since_ms: u64,
    /// Incarnation number of the member.
    pub incarnation: u32,
    /// Protocol versions: lowest, highest and current, then the same for the application's protocol.
    pub versions: [u8; 6],
    /// Transports that reach the member from this node: `datagrams and streams`, `datagrams only`, `streams only` or
    /// `streams only (tunnel)`.
    pub reach: String,
    /// Round-trip time of this node's probes to the member, in microseconds, if known.
    #[serde(default)]
    pub rtt_us: Option<u64>,
    /// Whether the member supports Rumormill's message envelope.
    pub rumormill: bool,
    /// Tags of the member.
    #[serde(default)]
    pub tags: Tags,
    /// Metadata of the member. Bytes that are not UTF-8 are escaped.
    pub meta: String,
}

/// The live members that are missing from a node's steady view, by name.
pub type Exclusions = BTreeMap<String, ExclusionView>;

/// Why a live member is missing from the steady view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExclusionView {
    /// `flapping` or `lossy`.
    pub reason: String,
    /// The reason as a sentence, for people.
    pub cause: String,
    /// Time since the exclusion, in milliseconds.
    pub since_ms: u64,
}

/// The whole response body of `/members`. [`MembersView`] is public and exhaustive, so new fields stand beside it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MembersBody {
    /// The member table.
    #[serde(flatten)]
    pub view: MembersView,
    /// The excluded members.
    #[serde(default)]
    pub excluded: Exclusions,
}

impl MembersBody {
    /// Combines the member table with the exclusions.
    #[must_use]
    pub const fn new(view: MembersView, excluded: Exclusions) -> Self {
        Self { view, excluded }
    }
}
