//! Buffers the answers to requests until the node can send them.
//!
//! The node rejects an answer while its queue for the caller is full. It also rejects an answer to an unknown member,
//! which happens if a new member sends a request before gossip has announced that member. Such an answer waits here and
//! is retried until the request's timeout.
//!
//! An answer also returns here if its delivery fails. In a short partition, B may declare the caller A dead while A
//! still believes in B and keeps waiting. B then sends the answer again when A is back. A ignores duplicates.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use rumormill::{Instant, MessageId, Node, NodeName, SendError};

use super::message::{Message, Refusal};
use crate::channels::REQUESTS;
use crate::id::{RequestId, ReturnAddress};

/// Maximum time for which failed answers are sent again. A caller that is cut off for longer declares this member dead.
const RESEND_WITHIN: Duration = Duration::from_secs(120);

/// Maximum size in bytes of all waiting answers.
const BYTES_MAX: usize = 64 << 20;
/// Bytes charged for each waiting answer in addition to its length, so that many tiny answers also reach the limit.
const OVERHEAD: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    waiting: BTreeMap<NodeName, VecDeque<(ReturnAddress, Vec<u8>)>>,
    bytes: usize,
    last_sent: LastAnswers,
    /// For each recent caller, the time until which failed answers are sent again.
    resend_until: BTreeMap<NodeName, Instant>,
}

impl Outbox {
    /// Sends an encoded answer or refusal, or keeps it for [`retry`](Self::retry).
    pub(super) fn send(
        &mut self,
        node: &mut Node,
        now: Instant,
        to: ReturnAddress,
        message: Vec<u8>,
    ) {
        if !self.resend_until.contains_key(&to.member) {
            self.resend_until.retain(|_, until| *until >= now);
        }
        let until = self.resend_until.entry(to.member.clone()).or_insert(now);
        *until = to.deadline.min(now + RESEND_WITHIN).max(*until);
        if !self.waiting.contains_key(&to.member)
            && self.last_sent.try_send(node, now, &to, &message)
        {
            return;
        }
        self.enqueue(to, message);
    }

    /// Keeps an answer whose delivery has failed for [`retry`](Self::retry), unless the caller has given up.
    pub(super) fn resend(
        &mut self,
        now: Instant,
        member: &NodeName,
        id: RequestId,
        message: &[u8],
    ) {
        if let Some(&deadline) = self.resend_until.get(member).filter(|until| **until >= now) {
            self.enqueue(
                ReturnAddress { member: member.clone(), id, deadline, received_at: None },
                message.to_vec(),
            );
        }
    }

    fn enqueue(&mut self, to: ReturnAddress, message: Vec<u8>) {
        if self.bytes + message.len() + OVERHEAD > BYTES_MAX {
            tracing::warn!(member = %to.member, "dropped an answer, because too many wait to be sent; the request will time out");
            return;
        }
        self.bytes += message.len() + OVERHEAD;
        self.waiting.entry(to.member.clone()).or_default().push_back((to, message));
    }

    /// Offers the waiting answers to the node again, and returns whether any has left the outbox.
    pub(super) fn retry(&mut self, node: &mut Node, now: Instant) -> bool {
        let before = self.bytes;
        self.waiting.retain(|_, answers| {
            while let Some((to, message)) = answers.front()
                && (to.deadline < now || self.last_sent.try_send(node, now, to, message))
            {
                self.bytes -= message.len() + OVERHEAD;
                answers.pop_front();
            }
            !answers.is_empty()
        });
        self.bytes != before
    }

    /// Destinations of the answers that wait here.
    pub(super) fn list_waiting(&self) -> impl Iterator<Item = &ReturnAddress> {
        self.waiting.values().flatten().map(|(to, _)| to)
    }

    /// Returns whether a caller that may still be waiting has not acknowledged an answer yet.
    pub(super) fn awaits_ack(&self, node: &Node, now: Instant) -> bool {
        let may_wait = |to| self.resend_until.get(to).is_some_and(|until| *until >= now);
        self.last_sent.0.iter().any(|(to, id)| may_wait(to) && node.is_message_pending(to, *id))
    }

    /// Forgets the last answer to a member that is gone.
    pub(super) fn forget(&mut self, member: &NodeName) {
        self.last_sent.0.remove(member);
    }
}

/// Id of the last answer that was sent to each live member. Acknowledgements arrive in order, so once this answer is
/// acknowledged, all earlier ones are too.
#[derive(Debug, Default)]
struct LastAnswers(BTreeMap<NodeName, MessageId>);

impl LastAnswers {
    /// Returns `false` if the message must wait.
    fn try_send(
        &mut self,
        node: &mut Node,
        now: Instant,
        to: &ReturnAddress,
        message: &[u8],
    ) -> bool {
        let mut sent = node.send_reliable(now, &to.member, REQUESTS, message);
        if let Err(error @ SendError::TooLarge { .. }) = sent {
            tracing::warn!(member = %to.member, %error, "an answer is too large");
            let refusal = Message::Refusal { id: to.id, reason: Refusal::AnswerTooLarge }.encode();
            sent = node.send_reliable(now, &to.member, REQUESTS, &refusal);
        }
        match sent {
            Ok(id) => _ = self.0.insert(to.member.clone(), id),
            Err(SendError::UnknownMember | SendError::BuffersFull { .. }) => return false,
            // The other errors are final, and the caller's timeout reports the loss.
            Err(_) => {}
        }
        true
    }
}
