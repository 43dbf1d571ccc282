//! This member's requests that wait for room in the node's queues, or until the member's new address is accepted.

use std::collections::BTreeMap;

use rumormill::NodeName;

use super::prepared::PreparedRequest;
use crate::id::RequestId;

/// Size in bytes of the held requests from which further ones are refused.
pub(super) const HELD_BYTES_MAX: usize = 64 << 20;
/// Bytes charged for each request in addition to its length, so that many tiny requests also reach the limit.
const OVERHEAD: usize = 128;

/// The held requests of each recipient. Ids grow, so they keep the requests in their order.
#[derive(Debug, Default)]
pub(super) struct HeldRequests {
    by_recipient: BTreeMap<NodeName, BTreeMap<RequestId, PreparedRequest>>,
    bytes: usize,
}

impl HeldRequests {
    pub(super) const fn is_full(&self) -> bool {
        self.bytes >= HELD_BYTES_MAX
    }

    pub(super) fn contains(&self, to: &NodeName) -> bool {
        self.by_recipient.contains_key(to)
    }

    /// Returns the recipients, beginning with the one whose request has waited longest.
    pub(super) fn list_recipients(&self) -> Vec<NodeName> {
        let mut all: Vec<_> = self.by_recipient.iter().collect();
        all.sort_by_key(|(_, requests)| requests.keys().next());
        all.into_iter().map(|(to, _)| to.clone()).collect()
    }

    pub(super) fn insert(&mut self, request: PreparedRequest) {
        self.bytes += request.message.len() + OVERHEAD;
        self.by_recipient.entry(request.to.clone()).or_default().insert(request.id, request);
    }

    pub(super) fn take_oldest(&mut self, to: &NodeName) -> Option<PreparedRequest> {
        let id = *self.by_recipient.get(to)?.keys().next()?;
        self.remove(to, id)
    }

    pub(super) fn remove(&mut self, to: &NodeName, id: RequestId) -> Option<PreparedRequest> {
        let requests = self.by_recipient.get_mut(to)?;
        let request = requests.remove(&id)?;
        if requests.is_empty() {
            self.by_recipient.remove(to);
        }
        self.bytes -= request.message.len() + OVERHEAD;
        Some(request)
    }
}
