//! Response bodies of operators' requests, and the header that such requests need.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// Header required by requests that change the node, against cross-site request forgery. A page in a browser
/// cannot send the header to another site unless that site permits it, and a node never does.
pub const OPERATOR: &str = "kv-demo-operator";

/// Header of the response to `POST /leave`. It is `true` if the node has given up keys or messages, and `false` otherwise.
pub const LEAVE_LOSSES: &str = "kv-demo-losses";
/// Maximum time that `/join` waits for the seeds, in milliseconds.
pub const JOIN_WAIT_MAX_MS: u64 = 60_000;

/// Result of an attempt to join through an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", content = "reason", rename_all = "kebab-case")]
pub enum JoinOutcome {
    /// A member answered, and the two clusters are merged.
    Joined,
    /// The address is the node's own.
    Itself,
    /// The attempt failed, with the reason.
    Failed(String),
    /// No answer before the timeout.
    Silent,
}

/// Response body of `/join`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinView {
    /// Number of addresses that answered.
    pub joined: usize,
    /// Results of the given seeds, in the given order.
    pub seeds: Vec<SeedView>,
}

/// Result of joining through a seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedView {
    /// Seed as given in the request.
    pub seed: String,
    /// Reason why the seed could not be resolved.
    pub unresolved: Option<String>,
    /// Addresses of the seed, with the result of each.
    pub addresses: Vec<AddressView>,
}

/// Result of joining through an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressView {
    /// Address of the seed.
    pub addr: SocketAddr,
    /// Result of the attempt.
    #[serde(flatten)]
    pub reached: JoinOutcome,
}

/// Response body of `/keys` and of each change to the keyring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysView {
    /// Fingerprint of the key that the request changed, if any.
    pub changed: Option<String>,
    /// Fingerprints of all keys, the primary key's first.
    pub keys: Vec<String>,
    /// Paths of the files on the member's machine that may have its keys. A client that can read one of them can prove
    /// that it has a current key. Only `GET /keys` lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
}

/// Response body of `/rtt`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RttView {
    /// Name of the first member.
    pub from: String,
    /// Name of the second member.
    pub to: String,
    /// Round-trip time estimated from network coordinates, in microseconds.
    pub estimated_us: u64,
    /// Round-trip time of recent probes, in microseconds. `None` unless the node that answered is one of the
    /// two members.
    pub measured_us: Option<u64>,
}
