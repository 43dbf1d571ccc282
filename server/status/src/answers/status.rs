//! Response body about the state of a whole node.

use serde::{Deserialize, Serialize};

use super::{MembersView, NameView};

/// Response body of `/status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusView {
    /// Current time of the node, in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// Reason why the node is not ready yet. `None` if ready.
    pub unready: Option<String>,
    /// Members as in `/members`, at most 250.
    pub cluster: MembersView,
    /// Number of members left out of `cluster`.
    pub members_left_out: usize,
    /// Members linked to the node. Empty if the node gossips to random members.
    pub links: Vec<String>,
    /// Members that have not yet confirmed all of this node's writes.
    pub behind: Vec<String>,
    /// State of the store. `None` at a cell's server.
    pub store: Option<StoreView>,
    /// Services, at most 32, unhealthy ones first. A service whose nodes have all died has no instances.
    #[serde(default)]
    pub services: Vec<NameView>,
    /// Number of services left out of `services`.
    #[serde(default)]
    pub services_left_out: usize,
    /// Errors in files that define services. The last good state of such a file still counts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub file_errors: Vec<String>,
}

/// State of a node's store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreView {
    /// Number of keys that have a value or elements.
    pub keys: usize,
    /// Memory that counts against the limit, in bytes. Tombstones do not count.
    pub bytes: usize,
    /// Maximum memory, in bytes.
    pub bytes_max: usize,
    /// Keys written most recently, at any node.
    pub latest: Vec<KeyView>,
    /// Recent writes of this node.
    pub writes: Vec<WriteView>,
}

/// A recently written key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyView {
    /// Name of the key. Bytes that are not UTF-8 are escaped.
    pub key: String,
    /// Beginning of the value, for the first keys of the list only. Bytes that are not UTF-8 are escaped.
    #[serde(default)]
    pub value: Option<String>,
    /// Time of the write, in milliseconds since the Unix epoch.
    pub at_ms: u64,
}

/// A write of this node and its propagation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteView {
    /// Name of the key. Bytes that are not UTF-8 are escaped.
    pub key: String,
    /// Time of the write or deletion, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// Number of other members that have the write.
    pub heard_by: usize,
    /// Number of other members that confirm writes.
    pub members: usize,
    /// Time until all those members had the write, in microseconds. `None` while some lack it.
    pub took_us: Option<u64>,
}
