//! Response bodies about services.

use kv_catalog::Health;
use serde::{Deserialize, Serialize};

/// Instance of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceView {
    /// Name of the service.
    pub name: String,
    /// Id of the instance, unique on its node.
    pub id: String,
    /// Name of the node where the instance runs.
    pub node: String,
    /// IP address or host name of the instance.
    pub address: String,
    /// Port of the instance; 0 if there is none.
    pub port: u16,
    /// Tags of the instance, by which clients can filter.
    pub tags: Vec<String>,
    /// Health of the instance: `passing`, `warning` or `critical`.
    pub health: Health,
    /// Output of the worst check; empty if all checks pass.
    pub output: String,
}

/// Summary of all instances of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameView {
    /// Name of the service.
    pub name: String,
    /// Number of instances.
    pub count: usize,
    /// Number of instances without a critical check.
    pub healthy: usize,
    /// Tags of the instances, by which clients can filter.
    pub tags: Vec<String>,
}
