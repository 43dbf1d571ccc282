//! The error of a leave.

use std::fmt;

/// Error of a leave: the member has left, but has given up some of the work that it had accepted.
///
/// Nobody has confirmed that work, although a part of it may have arrived.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaveError {
    /// Names of the maps whose values no member that stays has confirmed. You can still take a
    /// snapshot of them.
    pub maps: Vec<String>,
    /// Names of the groups that could not finish draining.
    pub groups: Vec<String>,
    /// Number of requests whose callers were still waiting, and whose answers had not been sent.
    pub requests: u64,
    /// Number of the application's broadcasts that may not have reached every live member. The traffic of maps and groups
    /// counts neither here nor among the messages.
    pub broadcasts: u64,
    /// Number of reliable messages that were still queued at the end. Answers to requests are such messages too. A message
    /// that fails earlier is reported only to its sender.
    pub messages: u64,
}

impl LeaveError {
    /// Describes each kind of work that was given up.
    pub(crate) fn list_losses(&self) -> Vec<String> {
        let named = [("maps", &self.maps), ("groups", &self.groups)].into_iter();
        let named = named.filter(|(_, names)| !names.is_empty());
        let counted = [
            ("requests", self.requests),
            ("broadcasts", self.broadcasts),
            ("messages", self.messages),
        ];
        let counted = counted.into_iter().filter(|(_, count)| *count > 0);
        named
            .map(|(kind, names)| format!("the {kind} {names:?}"))
            .chain(counted.map(|(kind, count)| format!("{count} of its {kind}")))
            .collect()
    }
}

impl fmt::Display for LeaveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let losses = self.list_losses().join(", ");
        write!(
            f,
            "this member has left, and has given up {losses}: keep another member reachable, or allow more time"
        )
    }
}

impl std::error::Error for LeaveError {}

rumormill::debug_as_message!(LeaveError);
