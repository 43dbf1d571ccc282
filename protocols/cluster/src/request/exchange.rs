//! Dispatches the commands and events of the request protocol: incoming requests go to an inbox, and incoming answers end
//! their pending requests.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use bytes::Bytes;
use rumormill::{
    Channel, Event, EventKind, Instant, Member, MemberState, MessageFailure, Node, NodeName,
    SendError, Sender,
};

use super::held::HELD_BYTES_MAX;
use super::inbox::Inbox;
use super::message::{Message, Refusal};
use super::outbox::Outbox;
use super::pending::PendingRequests;
use super::prepared::PreparedRequest;
use crate::channels::REQUESTS;
use crate::error::{AlreadyServed, RequestError};
use crate::event::{Outcomes, ProtocolEvent};
use crate::id::{Caller, RequestId, ReturnAddress};

/// Maximum time for which the reply to an inquiry waits until this member lists the caller.
const INQUIRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Time after a member's leave message in which its own last requests may still arrive.
const LAST_REQUESTS_WITHIN: Duration = Duration::from_secs(1);

/// Number of unanswered requests from which those of callers that have given up are forgotten.
const SWEEP_FROM: usize = 1_024;

/// Requests and answers of one member.
#[derive(Debug)]
pub(crate) struct Exchange {
    own_name: NodeName,
    pub(crate) pending: PendingRequests,
    /// The channels that the application serves.
    inboxes: BTreeMap<Channel, Inbox>,
    outbox: Outbox,
    /// The requests that the application has read, and has neither answered nor dropped.
    in_progress: BTreeSet<ReturnAddress>,
    /// Whether this member is leaving, and refuses new requests.
    is_draining: bool,
    /// Size of `in_progress` at which it is swept next.
    sweep_at: usize,
    /// Whether a request was refused for lack of room.
    owes_writable: bool,
    has_stopped: bool,
}

impl Exchange {
    pub(crate) fn new(node: &Node) -> Self {
        let own = rumormill_group::driver::peer(&node.local());
        Self {
            own_name: own.name,
            pending: PendingRequests::new(own.epoch),
            inboxes: BTreeMap::new(),
            outbox: Outbox::default(),
            in_progress: BTreeSet::new(),
            is_draining: false,
            sweep_at: SWEEP_FROM,
            owes_writable: false,
            has_stopped: false,
        }
    }

    /// Handles an event of the node. Returns `true` for an event about a request or an answer, which is hidden from the
    /// application.
    pub(crate) fn on_event(&mut self, node: &mut Node, now: Instant, event: &Event) -> bool {
        match &event.fact {
            EventKind::Message {
                from: Sender::Member(from), channel: REQUESTS, payload, ..
            } => self.on_message(node, now, from, payload),
            EventKind::MessageFailed {
                to,
                channel: REQUESTS,
                payload,
                reason,
                may_have_arrived,
                ..
            } => self.on_failure(now, to, payload, *reason, *may_have_arrived),
            EventKind::Failed { name, .. } | EventKind::Left { name, .. } => {
                let reason = match event.fact {
                    EventKind::Left { .. } => MessageFailure::RecipientLeft,
                    _ => MessageFailure::RecipientFailed,
                };
                self.pending.fail_member(node, name, reason);
                self.outbox.forget(name);
                false
            }
            EventKind::Restarted { name, .. } => {
                self.pending.fail_member(node, name, MessageFailure::RecipientRestarted);
                false
            }
            _ => false,
        }
    }

    /// Handles a message from another member or from this one. Returns `false` if it is not part of the request
    /// protocol.
    fn on_message(
        &mut self,
        node: &mut Node,
        now: Instant,
        from: &NodeName,
        bytes: &Bytes,
    ) -> bool {
        match Message::decode(bytes) {
            Some(Message::Request { id, .. }) if self.is_draining && *from != self.own_name => {
                // This refusal bypasses the outbox, or busy callers could keep the member from leaving. If it is lost,
                // the leave message ends the caller's wait.
                let refusal = Message::Refusal { id, reason: Refusal::NotServed }.encode();
                let _ = node.send_reliable(now, from, REQUESTS, &refusal);
            }
            Some(Message::Request { id, channel, timeout, payload }) => {
                let address = ReturnAddress {
                    member: from.clone(),
                    id,
                    deadline: now + timeout,
                    received_at: Some(now),
                };
                let Some(inbox) = self.inboxes.get_mut(&channel).filter(|_| !self.is_draining)
                else {
                    self.refuse(node, now, address, Refusal::NotServed);
                    return true;
                };
                if let Err(address) = inbox.push(now, address, bytes.slice_ref(payload)) {
                    self.refuse(node, now, address, Refusal::Overloaded);
                }
            }
            Some(Message::Answer { id, payload }) => {
                self.pending.finish(id, from, Ok(bytes.slice_ref(payload)));
            }
            Some(Message::Refusal { id, reason }) => {
                self.pending.finish(id, from, Err(reason.into()));
            }
            Some(Message::Inquiry { id }) => {
                let unread = self.inboxes.values().flat_map(Inbox::list_unread);
                if !self
                    .in_progress
                    .iter()
                    .chain(unread)
                    .any(|to| to.id == id && to.member == *from)
                {
                    let to = ReturnAddress {
                        member: from.clone(),
                        id,
                        deadline: now + INQUIRY_TIMEOUT,
                        received_at: None,
                    };
                    self.refuse(node, now, to, Refusal::Unknown);
                }
            }
            None => return false,
        }
        true
    }

    /// Fails the request whose message has failed. A failed answer is sent again if its caller may still wait.
    fn on_failure(
        &mut self,
        now: Instant,
        to: &NodeName,
        bytes: &[u8],
        reason: MessageFailure,
        may_have_arrived: bool,
    ) -> bool {
        let message = Message::decode(bytes);
        if let Some(Message::Request { id, .. }) = message {
            let error = match (may_have_arrived, reason) {
                (false, _) => RequestError::NotDelivered(reason),
                (true, MessageFailure::Left) => RequestError::Stopped,
                (true, _) => RequestError::MemberLost,
            };
            self.pending.finish(id, to, Err(error));
        } else if let Some(Message::Inquiry { id }) = message {
            self.pending.on_inquiry_failed(id);
        } else if let Some(Message::Answer { id, .. } | Message::Refusal { id, .. }) = message
            && matches!(
                reason,
                MessageFailure::RecipientFailed
                    | MessageFailure::TimedOut
                    | MessageFailure::RecipientRestarted
            )
        {
            self.outbox.resend(now, to, id, bytes);
        }
        message.is_some()
    }

    fn refuse(&mut self, node: &mut Node, now: Instant, to: ReturnAddress, reason: Refusal) {
        let message = Message::Refusal { id: to.id, reason }.encode();
        self.send_back(node, now, to, message);
    }

    /// Sends an encoded answer or refusal to the caller, which may be this member.
    fn send_back(&mut self, node: &mut Node, now: Instant, to: ReturnAddress, message: Vec<u8>) {
        if to.member == self.own_name {
            self.on_message(node, now, &to.member, &message.into());
        } else {
            self.outbox.send(node, now, to, message);
        }
    }

    /// Offers the waiting answers and requests to the node again, sends due inquiries, and applies the timeouts. Returns whether
    /// the node may have new output.
    pub(crate) fn turn(&mut self, node: &mut Node, now: Instant, outcomes: &mut Outcomes) -> bool {
        let has_worked = self.outbox.retry(node, now)
            || self.pending.send_inquiries(node, now)
            || self.pending.expire(node, now)
            || self.send_held(node, now);
        if !self.pending.held.is_full() && mem::take(&mut self.owes_writable) {
            outcomes.push_back(ProtocolEvent::Writable);
        }
        has_worked
    }

    /// Refuses the unread requests and all later ones. An application that shuts down may never read them.
    pub(crate) fn start_draining(&mut self, node: &mut Node, now: Instant) {
        self.is_draining = true;
        while let Some((address, _)) = self.inboxes.values_mut().find_map(|inbox| inbox.pop(now)) {
            self.refuse(node, now, address, Refusal::NotServed);
        }
    }

    /// Number of answers that have not reached the node yet. Callers that are dead or have given up do not count.
    pub(crate) fn count_unsent(&self, node: &Node, now: Instant) -> u64 {
        let unsent = self.in_progress.iter().chain(self.outbox.list_waiting());
        unsent.filter(|to| may_wait(node, now, to)).count() as u64
    }

    /// Returns whether the application works on a request whose caller may still wait.
    pub(crate) fn has_busy_handler(&self, node: &Node, now: Instant) -> bool {
        self.in_progress.iter().any(|to| may_wait(node, now, to))
    }

    /// Returns whether the application has replied to the requests that it has read, and the callers have acknowledged that.
    pub(crate) fn is_drained(&self, node: &Node, now: Instant) -> bool {
        self.count_unsent(node, now) == 0 && !self.outbox.awaits_ack(node, now)
    }

    /// Fails the pending requests, and drops the unread ones, because the member has ended.
    pub(crate) fn stop(&mut self) {
        self.has_stopped = true;
        self.pending.stop();
        self.inboxes.values_mut().for_each(|inbox| *inbox = Inbox::default());
    }
}

/// The commands of a member that asks.
impl Exchange {
    /// Refuses a further request of the application while too many are held back.
    pub(crate) const fn check_room(&mut self) -> Result<(), RequestError> {
        if self.pending.held.is_full() {
            self.owes_writable = true;
            return Err(RequestError::NotSent(SendError::BuffersFull { max: HELD_BYTES_MAX }));
        }
        Ok(())
    }

    /// Sends a request or holds it back, and starts its timer.
    pub(crate) fn request(
        &mut self,
        node: &mut Node,
        now: Instant,
        (to, channel): (&NodeName, Channel),
        payload: &[u8],
        timeout: Duration,
    ) -> Result<RequestId, RequestError> {
        let request = self.prepare((to, channel), payload, timeout, Some(now + timeout))?;
        let id = request.id;
        // Before the move is accepted, the recipient would run the request, and send the answer to this member's old address.
        let must_wait =
            *to != self.own_name && (!node.is_accepted() || self.pending.holds_request(to));
        let sent = if must_wait {
            node.check_message(to, REQUESTS, &request.message)
        } else {
            self.send(node, now, &request)
        };
        match sent {
            Ok(()) if !must_wait => {}
            Ok(()) | Err(SendError::BuffersFull { .. }) => self.pending.held.insert(request),
            Err(error) => {
                self.pending.remove(id);
                return Err(PreparedRequest::convert_error(error));
            }
        }
        Ok(id)
    }

    pub(crate) fn prepare(
        &mut self,
        (to, channel): (&NodeName, Channel),
        payload: &[u8],
        timeout: Duration,
        deadline: Option<Instant>,
    ) -> Result<PreparedRequest, RequestError> {
        if self.has_stopped {
            return Err(RequestError::NotSent(SendError::Left));
        }
        let id = self.pending.add(to.clone(), deadline);
        let message = Message::Request { id, channel, timeout, payload }.encode().into();
        Ok(PreparedRequest { id, to: to.clone(), message })
    }

    pub(crate) fn send(
        &mut self,
        node: &mut Node,
        now: Instant,
        PreparedRequest { id, to, message }: &PreparedRequest,
    ) -> Result<(), SendError> {
        if *to == self.own_name {
            self.on_message(node, now, to, message);
        } else {
            let queued = node.send_reliable(now, to, REQUESTS, message)?;
            self.pending.on_queued(node, *id, to, queued);
        }
        Ok(())
    }

    /// Offers the held requests to the node, and returns whether any has left its queue.
    fn send_held(&mut self, node: &mut Node, now: Instant) -> bool {
        let mut has_sent = false;
        for to in self.pending.held.list_recipients() {
            while node.is_accepted()
                && let Some(request) = self.pending.held.take_oldest(&to)
            {
                match self.send(node, now, &request) {
                    Ok(()) => {}
                    Err(SendError::BuffersFull { .. }) => {
                        self.pending.held.insert(request);
                        break;
                    }
                    Err(error) => {
                        let error = PreparedRequest::convert_error(error);
                        self.pending.finish(request.id, &to, Err(error));
                    }
                }
                has_sent = true;
            }
        }
        has_sent
    }
}

/// The commands of a member that answers.
impl Exchange {
    pub(crate) fn serve(&mut self, channel: Channel) -> Result<(), AlreadyServed> {
        if self.inboxes.contains_key(&channel) {
            return Err(AlreadyServed { channel });
        }
        self.inboxes.insert(channel, Inbox::default());
        Ok(())
    }

    pub(crate) fn stop_serving(&mut self, node: &mut Node, now: Instant, channel: Channel) {
        let mut inbox = self.inboxes.remove(&channel).unwrap_or_default();
        while let Some((address, _)) = inbox.pop(now) {
            self.refuse(node, now, address, Refusal::NotServed);
        }
    }

    pub(crate) fn has_request(&self, channel: Channel) -> bool {
        self.inboxes.get(&channel).is_some_and(|inbox| !inbox.is_empty())
    }

    pub(crate) fn take(&mut self, now: Instant, channel: Channel) -> Option<(Caller, Bytes)> {
        let (address, payload) = self.inboxes.get_mut(&channel)?.pop(now)?;
        Some((self.begin_handling(now, address), payload))
    }

    pub(crate) fn poll_event(&mut self, now: Instant) -> Option<ProtocolEvent> {
        let mut inboxes = self.inboxes.iter_mut();
        let (channel, (address, payload)) =
            inboxes.find_map(|(channel, inbox)| Some((*channel, inbox.pop(now)?)))?;
        Some(ProtocolEvent::Request { channel, caller: self.begin_handling(now, address), payload })
    }

    fn begin_handling(&mut self, now: Instant, address: ReturnAddress) -> Caller {
        // We do not learn of a `Caller` that the application drops, so its entry must go once the caller has given up.
        if self.in_progress.len() >= self.sweep_at {
            self.in_progress.retain(|to| to.deadline >= now);
            self.sweep_at = SWEEP_FROM.max(2 * self.in_progress.len());
        }
        self.in_progress.insert(address.clone());
        Caller(address)
    }

    /// Sends an answer. With `None`, the caller learns that its request was dropped.
    pub(crate) fn reply(
        &mut self,
        node: &mut Node,
        now: Instant,
        Caller(to): Caller,
        answer: Option<&[u8]>,
    ) {
        self.in_progress.remove(&to);
        let message = match answer {
            Some(payload) => Message::Answer { id: to.id, payload },
            None => Message::Refusal { id: to.id, reason: Refusal::Dropped },
        };
        self.send_back(node, now, to, message.encode());
    }
}

/// Returns whether the caller of a request has neither given up nor gone away.
fn may_wait(node: &Node, now: Instant, to: &ReturnAddress) -> bool {
    // A successor at a new address can call us before we have accepted its move, so that we still list its predecessor.
    let has_successor = |listed: &Member<'_>| {
        listed.state == MemberState::Left
            && to.received_at > Some(listed.since + LAST_REQUESTS_WITHIN)
    };
    to.deadline >= now
        && node
            .member(to.member.as_bytes())
            .is_none_or(|caller| caller.state.is_live() || has_successor(&caller))
}
