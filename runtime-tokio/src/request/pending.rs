//! This member's requests that wait for an answer.
//!
//! A request fails when its recipient restarts. A member whose metadata cannot carry its boot epoch shows only a new
//! incarnation then, as it does after a refutation or a change of its metadata. So the caller sends an *inquiry*, which
//! the member refuses if it does not have the request. Messages stay in order, so an answer precedes that refusal.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rumormill::{BootEpoch, Incarnation, Instant, Node, NodeName};
use tokio::sync::oneshot;

use super::RequestError;
use super::message::{CHANNEL, Message, RequestId};

type Outcome = Result<Bytes, RequestError>;

/// The waiting callers by request id, each with the recipient of its request. A caller that gives up removes its entry.
#[derive(Debug)]
pub(super) struct PendingRequests {
    callers: BTreeMap<RequestId, (NodeName, oneshot::Sender<Outcome>)>,
    next_id: u64,
    /// For each request to a member without a boot epoch, the incarnation at which we last sent the request or an inquiry.
    /// `None` means that the inquiry has failed.
    incarnations: BTreeMap<RequestId, Option<Incarnation>>,
    /// Version of the member list for which all inquiries have been sent.
    members_version: Option<u64>,
    /// A version of the member list, and the recipients that show a boot epoch in that version. This cache spares each
    /// request the parsing of its recipient's tags.
    recipients_with_epoch: (u64, BTreeSet<NodeName>),
}

impl PendingRequests {
    /// The ids start at a number that depends on the boot epoch. Otherwise a late answer to a request from before a
    /// restart would be taken for the answer to a new request.
    pub(super) fn new(epoch: BootEpoch) -> Self {
        Self {
            callers: BTreeMap::new(),
            next_id: u64::from(epoch.0) << 32,
            incarnations: BTreeMap::new(),
            members_version: None,
            recipients_with_epoch: (0, BTreeSet::new()),
        }
    }

    pub(super) fn add(&mut self, to: NodeName, caller: oneshot::Sender<Outcome>) -> RequestId {
        let id = RequestId(self.next_id);
        self.next_id = self.next_id.wrapping_add(1);
        self.callers.insert(id, (to, caller));
        id
    }

    pub(super) fn remove(&mut self, id: RequestId) {
        self.callers.remove(&id);
        self.incarnations.remove(&id);
    }

    /// Records that the node has queued a request. An earlier inquiry would overtake the request.
    pub(super) fn on_queued(&mut self, node: &Node, to: &NodeName, id: RequestId) {
        let (version, recipients) = &mut self.recipients_with_epoch;
        if *version != node.members_version() {
            *version = node.members_version();
            recipients.clear();
        }
        if recipients.contains(to) {
            return;
        }
        let Some(member) = node.member(to.as_bytes()) else { return };
        if member.advert.is_some() {
            recipients.insert(to.clone());
        } else {
            self.incarnations.insert(id, Some(member.incarnation));
        }
    }

    /// Makes a failed inquiry due again, if its caller still waits.
    pub(super) fn on_inquiry_failed(&mut self, id: RequestId) {
        if let Some(incarnation) = self.incarnations.get_mut(&id) {
            *incarnation = None;
            self.members_version = None;
        }
    }

    /// Inquires about the requests whose recipients may have restarted. Returns whether the node may have new output.
    pub(super) fn send_inquiries(&mut self, node: &mut Node, now: Instant) -> bool {
        let version = node.members_version();
        if self.members_version.replace(version) == Some(version) || node.is_leaving() {
            return false;
        }
        let mut has_sent = false;
        for (&id, incarnation) in &mut self.incarnations {
            let Some((to, _)) = self.callers.get(&id) else { continue };
            let current = node.member(to.as_bytes()).map(|member| member.incarnation);
            if current != *incarnation
                && node.send_reliable(now, to, CHANNEL, &Message::Inquiry { id }.encode()).is_ok()
            {
                *incarnation = current;
                has_sent = true;
            }
        }
        has_sent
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
