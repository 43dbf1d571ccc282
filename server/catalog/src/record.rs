//! Entries of a node's service list: its services, its own checks, and external nodes that were registered there.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::service::{
    Check, NAME_LEN_MAX, Service, ServiceError, check_checks, check_meta, check_name,
};

/// Id of the entry with a node's own checks. No service has an empty id.
pub const NODE_CHECKS_ID: &str = "";
/// Prefix of the ids of external nodes. No id of a service has a line break.
pub const EXTERNAL_PREFIX: char = '\n';

/// Content of an entry. Its id tells the variant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Record {
    /// A service of the list's owner.
    Service(Service),
    /// Checks of the owner that belong to no service.
    NodeChecks(Vec<Check>),
    /// A machine without a node of its own.
    ExternalNode(ExternalNode),
}

/// A machine that is no member of the cluster, as registered by `/v1/catalog/register`. No node checks it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExternalNode {
    /// Node name.
    pub name: String,
    /// IP address or host name.
    pub address: String,
    /// Further addresses by their purpose, such as `wan`.
    pub tagged_addresses: BTreeMap<String, String>,
    /// Metadata, which takes the place of a member's tags.
    pub meta: BTreeMap<String, String>,
    /// Checks that belong to no service.
    pub checks: Vec<Check>,
    /// Services of the machine.
    pub services: Vec<Service>,
}

impl ExternalNode {
    /// Id of the entry for an external node.
    #[must_use]
    pub fn id_of(name: &str) -> String {
        format!("{EXTERNAL_PREFIX}{name}")
    }
}

impl Record {
    /// Id of the entry.
    #[must_use]
    pub fn id(&self) -> String {
        match self {
            Self::Service(service) => service.id.clone(),
            Self::NodeChecks(_) => NODE_CHECKS_ID.to_owned(),
            Self::ExternalNode(node) => ExternalNode::id_of(&node.name),
        }
    }

    /// Checks the limits. Records received from other nodes have to pass the same check.
    pub fn check(&self) -> Result<(), ServiceError> {
        match self {
            Self::Service(service) => service.check(),
            Self::NodeChecks(checks) => check_checks(checks),
            Self::ExternalNode(node) => {
                let len_max = NAME_LEN_MAX - EXTERNAL_PREFIX.len_utf8();
                check_name("the node's name", &node.name, len_max)?;
                check_name("the node's address", &node.address, NAME_LEN_MAX)?;
                check_meta(&node.tagged_addresses)?;
                check_meta(&node.meta)?;
                check_checks(&node.checks)?;
                node.services.iter().try_for_each(Service::check)
            }
        }
    }
}
