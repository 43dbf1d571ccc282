//! This member's requests that wait for an answer.

use std::collections::BTreeMap;

use bytes::Bytes;
use rumormill::{BootEpoch, NodeName};
use tokio::sync::oneshot;

use super::RequestError;
use super::message::RequestId;

type Outcome = Result<Bytes, RequestError>;

/// The waiting callers by request id, each with the recipient of its request. A caller that gives up removes its entry.
#[derive(Debug)]
pub(super) struct PendingRequests {
    callers: BTreeMap<RequestId, (NodeName, oneshot::Sender<Outcome>)>,
    next_id: u64,
}

impl PendingRequests {
    /// The ids start at a number that depends on the boot epoch. Otherwise a late answer to a request from before a
    /// restart would be taken for the answer to a new request.
    pub(super) fn new(epoch: BootEpoch) -> Self {
        Self { callers: BTreeMap::new(), next_id: u64::from(epoch.0) << 32 }
    }

    pub(super) fn add(&mut self, to: NodeName, caller: oneshot::Sender<Outcome>) -> RequestId {
        let id = RequestId(self.next_id);
        self.next_id = self.next_id.wrapping_add(1);
        self.callers.insert(id, (to, caller));
        id
    }

    pub(super) fn remove(&mut self, id: RequestId) {
        self.callers.remove(&id);
    }

    /// Wakes the caller of a request, provided that the request went to `member`.
    pub(super) fn finish(&mut self, id: RequestId, member: &NodeName, outcome: Outcome) {
        if self.callers.get(&id).is_some_and(|(to, _)| to == member)
            && let Some((_, caller)) = self.callers.remove(&id)
        {
            // Sending fails if the caller has just given up.
            let _ = caller.send(outcome);
        }
    }

    /// Fails all requests to a member that has failed, left or restarted.
    pub(super) fn fail_member(&mut self, member: &NodeName) {
        let ids = self.callers.iter().filter(|(_, (to, _))| to == member).map(|(id, _)| *id);
        for id in ids.collect::<Vec<_>>() {
            self.finish(id, member, Err(RequestError::MemberLost));
        }
    }

    /// Wakes all callers without an outcome, because this member has ended.
    pub(super) fn end(&mut self) {
        self.callers.clear();
    }
}
