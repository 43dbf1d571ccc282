//! The error of a key rotation.

use std::collections::BTreeMap;

use rumormill::NodeName;
use thiserror::Error;

/// Error of a key rotation, which lists the members that did not confirm a step.
///
/// All members can still communicate: the new key may be in use, but every member can decrypt what the others send.
/// Call `rotate` again, on any member, with the same key or another one.
#[derive(Clone, PartialEq, Eq, Error)]
#[error("not all members have changed the key: {}. No member is cut off: solve this and try again", listed(.members))]
#[non_exhaustive]
pub struct RotateError {
    /// Names of the members, each with the reason.
    pub members: BTreeMap<NodeName, String>,
}

rumormill::debug_as_message!(RotateError);

fn listed(members: &BTreeMap<NodeName, String>) -> String {
    let members: Vec<_> = members.iter().map(|(name, reason)| format!("{name} {reason}")).collect();
    members.join(", ")
}

impl RotateError {
    pub(crate) fn of(member: &NodeName, reason: &str) -> Self {
        Self { members: BTreeMap::from([(member.clone(), reason.to_owned())]) }
    }
}
