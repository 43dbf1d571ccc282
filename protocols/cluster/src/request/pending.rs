//! This member's requests that wait for an answer.
//!
//! A request fails when its recipient restarts. A member whose metadata cannot carry its boot epoch shows only a new
//! incarnation then, as it does after a refutation or a change of its metadata. So the caller sends an *inquiry*, which
//! the member refuses if it does not have the request. Messages stay in order, so an answer precedes that refusal.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use rumormill::{BootEpoch, Incarnation, Instant, MessageFailure, MessageId, Node, NodeName};

use super::held::HeldRequests;
use super::message::Message;
use crate::channels::REQUESTS;
use crate::error::RequestError;
use crate::id::RequestId;

type Outcome = Result<Bytes, RequestError>;

/// The way in which a request notices a restart of its recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RestartCheck {
    /// The node has not queued the request, so an inquiry would overtake the request.
    NotQueued,
    /// The recipient shows a boot epoch, so the node reports a restart.
    Epoch,
    /// We last sent the request or an inquiry at this incarnation of the recipient.
    Incarnation(Incarnation),
    /// The last inquiry has failed, and must be repeated.
    InquiryFailed,
}

#[derive(Debug)]
struct PendingRequest {
    to: NodeName,
    /// The end of the timeout, unless the runtime keeps the timer.
    deadline: Option<Instant>,
    /// The request in the node's queue. A request to this member itself has none.
    message: Option<MessageId>,
    check: RestartCheck,
}

/// The recipients that show a boot epoch. This cache spares each request the parsing of its recipient's tags.
/// It holds only names from one version of the member list, so the limit of that list bounds its size.
#[derive(Debug, Default)]
struct EpochCache {
    members_version: u64,
    names: BTreeSet<NodeName>,
}

impl EpochCache {
    fn shows_epoch(&mut self, node: &Node, name: &NodeName) -> bool {
        if self.members_version != node.members_version() {
            self.members_version = node.members_version();
            self.names.clear();
        }
        if self.names.contains(name) {
            return true;
        }
        let shows_epoch = node.member(name.as_bytes()).is_some_and(|it| it.advert.is_some());
        if shows_epoch {
            self.names.insert(name.clone());
        }
        shows_epoch
    }
}

/// The waiting callers by request id. A caller that gives up removes its entry.
#[derive(Debug)]
pub(crate) struct PendingRequests {
    callers: BTreeMap<RequestId, PendingRequest>,
    deadlines: BTreeSet<(Instant, RequestId)>,
    pub(super) held: HeldRequests,
    /// The requests that have ended, until their outcomes are passed on.
    pub(crate) finished: VecDeque<(RequestId, Outcome)>,
    next_id: u64,
    /// Version of the member list for which all inquiries have been sent.
    members_version: Option<u64>,
    epochs: EpochCache,
}

impl PendingRequests {
    /// The ids start at a number that depends on the boot epoch. Otherwise a late answer to a request from before a
    /// restart would be taken for the answer to a new request.
    pub(super) fn new(epoch: BootEpoch) -> Self {
        Self {
            callers: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            held: HeldRequests::default(),
            finished: VecDeque::new(),
            next_id: u64::from(epoch.0) << 32,
            members_version: None,
            epochs: EpochCache::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.callers.len()
    }

    pub(super) fn add(&mut self, to: NodeName, deadline: Option<Instant>) -> RequestId {
        let id = RequestId(self.next_id);
        self.next_id = self.next_id.wrapping_add(1);
        let check = RestartCheck::NotQueued;
        self.callers.insert(id, PendingRequest { to, deadline, message: None, check });
        self.deadlines.extend(deadline.map(|at| (at, id)));
        id
    }

    pub(crate) fn remove(&mut self, id: RequestId) {
        self.take(id);
    }

    fn take(&mut self, id: RequestId) -> Option<PendingRequest> {
        let request = self.callers.remove(&id)?;
        if let Some(at) = request.deadline {
            self.deadlines.remove(&(at, id));
            self.held.remove(&request.to, id);
        }
        Some(request)
    }

    pub(crate) fn holds_request(&self, to: &NodeName) -> bool {
        self.held.contains(to)
    }

    pub(crate) fn wake_at(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(at, _)| at)
    }

    /// Fails the requests whose timeouts have passed, and returns whether there were any.
    pub(super) fn expire(&mut self, node: &mut Node, now: Instant) -> bool {
        let count = self.deadlines.len();
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            let error = self.cancel(node, id);
            self.finished.extend(error.map(|error| (id, Err(error))));
        }
        self.deadlines.len() < count
    }

    /// Ends a request as at its timeout, and returns the error.
    pub(crate) fn cancel(&mut self, node: &mut Node, id: RequestId) -> Option<RequestError> {
        self.abort(node, id, MessageFailure::Withdrawn, RequestError::TimedOut)
    }

    /// Records that the node has queued a request.
    pub(super) fn on_queued(
        &mut self,
        node: &mut Node,
        id: RequestId,
        to: &NodeName,
        queued: MessageId,
    ) {
        let Some(PendingRequest { check, message, .. }) = self.callers.get_mut(&id) else {
            // Another thread has just told the caller that the request was not delivered.
            node.withdraw_message(to, queued);
            return;
        };
        *message = Some(queued);
        if self.epochs.shows_epoch(node, to) {
            *check = RestartCheck::Epoch;
        } else if let Some(member) = node.member(to.as_bytes()) {
            *check = RestartCheck::Incarnation(member.incarnation);
        }
    }

    /// Makes a failed inquiry due again, if its caller still waits.
    pub(super) fn on_inquiry_failed(&mut self, id: RequestId) {
        if let Some(caller) = self.callers.get_mut(&id) {
            caller.check = RestartCheck::InquiryFailed;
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
        for (&id, PendingRequest { to, check, .. }) in &mut self.callers {
            // A recipient can stop showing its epoch while the request waits, and that change may itself be a restart.
            if *check == RestartCheck::NotQueued
                || (*check == RestartCheck::Epoch && self.epochs.shows_epoch(node, to))
            {
                continue;
            }
            let Some(member) = node.member(to.as_bytes()) else { continue };
            let current = RestartCheck::Incarnation(member.incarnation);
            if current != *check
                && node.send_reliable(now, to, REQUESTS, &Message::Inquiry { id }.encode()).is_ok()
            {
                *check = current;
                has_sent = true;
            }
        }
        has_sent
    }

    /// Ends a request, provided that the request went to `member`.
    pub(super) fn finish(&mut self, id: RequestId, member: &NodeName, outcome: Outcome) {
        if self.callers.get(&id).is_some_and(|caller| caller.to == *member) {
            self.remove(id);
            self.finished.push_back((id, outcome));
        }
    }

    /// Removes a request. It is not delivered, for `reason`, if it can still be kept from leaving. Otherwise it fails with `error`.
    fn abort(
        &mut self,
        node: &mut Node,
        id: RequestId,
        reason: MessageFailure,
        error: RequestError,
    ) -> Option<RequestError> {
        let PendingRequest { to, message, .. } = self.take(id)?;
        let is_unsent = match message {
            Some(message) => node.withdraw_message(&to, message),
            None => to != *node.local().name,
        };
        Some(if is_unsent { RequestError::NotDelivered(reason) } else { error })
    }

    /// Fails all requests to a member that has failed, left or restarted.
    pub(super) fn fail_member(
        &mut self,
        node: &mut Node,
        member: &NodeName,
        reason: MessageFailure,
    ) {
        let ids = self.callers.iter().filter(|(_, caller)| caller.to == *member).map(|(id, _)| *id);
        for id in ids.collect::<Vec<_>>() {
            let error = self.abort(node, id, reason, RequestError::MemberLost);
            self.finished.extend(error.map(|error| (id, Err(error))));
        }
    }

    /// Fails all requests, because this member has ended.
    pub(super) fn stop(&mut self) {
        while let Some(&id) = self.callers.keys().next() {
            self.remove(id);
            self.finished.push_back((id, Err(RequestError::Stopped)));
        }
    }
}
