//! State transfer: a member that has just joined, or is too far behind, gets the state of another one's application.

use core::time::Duration;

use alloc::vec::Vec;

use bytes::Bytes;
use rumormill::Instant;
use thiserror::Error;

use super::message::{Message, RANGES_OF_STATE_MAX, STATE_LEN_MAX, SelectiveAck, id};
use super::parcel::ParcelId;
use super::{ACK_DELAY, Event, Multicast, Order, set_earlier};
use crate::codec::{Malformed, Reader};
use crate::machine::Peer;

/// Initial time to wait for a state before another member is asked. Doubles up to a maximum, as a large state needs
/// time.
pub(super) const STATE_TIMEOUT: Duration = Duration::from_secs(2);
const STATE_TIMEOUT_MAX: Duration = Duration::from_secs(8);
/// Maximum number of members that wait for this one's state.
const REQUESTERS_MAX: usize = 64;

/// An outstanding request for a member's state.
#[derive(Debug)]
pub(super) struct StateRequest {
    peer: Peer,
    pub(super) again_at: Instant,
}

/// Request of another member for the application's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    to: Peer,
    /// Number of parcels delivered here when the ticket was written.
    delivered: u64,
}

impl Ticket {
    /// The member that waits.
    #[must_use]
    pub const fn to(&self) -> &Peer {
        &self.to
    }
}

/// Reason for which a state was not sent. The waiting member will ask again, perhaps another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum StateError {
    /// The application has received messages since the request: its state does not fit the parcels delivered by then.
    #[error("the state was wanted before the next message was polled")]
    Late,
    /// The state is too long.
    #[error("a state has {STATE_LEN_MAX} bytes at most, and this one {0}")]
    TooLong(usize),
}

impl Multicast {
    /// Sends another member the state of this application after all messages so far.
    ///
    /// # Errors
    ///
    /// [`StateError`]; nothing was sent.
    pub fn give_state(
        &mut self,
        now: Instant,
        ticket: &Ticket,
        application: Bytes,
    ) -> Result<(), StateError> {
        self.enter(now);
        if ticket.delivered != self.delivered || !self.events.is_empty() {
            return Err(StateError::Late);
        }
        if application.len() > STATE_LEN_MAX {
            return Err(StateError::TooLong(application.len()));
        }
        let ranges_max = if self.order == Order::None { RANGES_OF_STATE_MAX } else { 0 };
        let logs = self.logs.iter().map(|(from, log)| SelectiveAck {
            upto: id(from, log.delivered),
            ranges: log.ranges(ranges_max),
        });
        let logs = logs.collect();
        let mut order = Vec::new();
        if let Some(total) = &self.total {
            total.save(&mut order);
        }
        self.send(&ticket.to, Message::State { logs, order: order.into(), application });
        Ok(())
    }

    pub(super) fn next_ticket(&mut self) -> Option<Ticket> {
        let to = self.state_requesters.pop_first()?;
        Some(Ticket { to, delivered: self.delivered })
    }

    pub(super) fn on_state_request(&mut self, from: &Peer) {
        let is_behind = self.total.as_ref().is_some_and(super::total::Total::is_behind);
        if self.state_requesters.len() < REQUESTERS_MAX && !is_behind {
            self.state_requesters.insert(from.clone());
        }
    }

    /// Asks a member for its state, unless another request is recent.
    pub(super) fn request_state(&mut self, peer: &Peer) {
        if self.state_request.is_none() {
            let again_at = self.now + self.state_timeout;
            self.state_request = Some(StateRequest { peer: peer.clone(), again_at });
            self.state_timeout = (2 * self.state_timeout).min(STATE_TIMEOUT_MAX);
            self.send(peer, Message::StateRequest);
        }
    }

    /// Asks another member for a state, if still needed and without an answer.
    pub(super) fn retry_state_request(&mut self) {
        let now = self.now;
        let before = match &self.state_request {
            Some(asked) if asked.again_at > now => return,
            Some(asked) => Some(asked.peer.clone()),
            None => None,
        };
        self.state_request = None;
        if self.total.as_ref().is_some_and(super::total::Total::is_behind) {
            let after = before.as_ref().unwrap_or(&self.own);
            let others = || self.members.iter().filter(|member| **member != self.own);
            let next = others().find(|member| *member > after).or_else(|| others().next());
            if let Some(peer) = next.cloned() {
                self.request_state(&peer);
            }
        } else if before.is_some() {
            // If parcels are still missing, the keeper's answer to the next acknowledgement will show that.
            set_earlier(&mut self.ack_at, now + ACK_DELAY);
            self.logs.values_mut().for_each(|log| log.last_report = None);
        }
    }

    pub(super) fn on_state(
        &mut self,
        from: &Peer,
        logs: Vec<SelectiveAck>,
        order: &Bytes,
        application: Bytes,
    ) -> Result<(), Malformed> {
        let now = self.now;
        let Some(asked) = &mut self.state_request else { return Ok(()) };
        self.state_timeout = STATE_TIMEOUT;
        if let Some(total) = &mut self.total {
            // A state older than this member's own leads to another request.
            asked.again_at = now + ACK_DELAY;
            total.restore(now, &mut Reader::new(order))?;
        }
        self.state_request = None;
        let kind = self.order;
        for SelectiveAck { upto: ParcelId { from, number }, ranges } in logs {
            let is_own = from == self.own;
            let Some(log) = self.log(&from) else { continue };
            let upto = if is_own { number.min(log.received) } else { number };
            let is_newer = upto > log.delivered;
            if is_newer {
                log.cover(upto);
            }
            if kind == Order::None && !is_own {
                log.cover_beyond(number, &ranges);
                log.deliver_all();
            }
            if is_newer && !is_own && kind == Order::Causal {
                self.seen.insert(from.clone(), upto);
            }
            self.waiting.insert(from);
        }
        set_earlier(&mut self.ack_at, now);
        set_earlier(&mut self.resend_at, now);
        // Without an order, the state may cover simultaneous messages: they are delivered first.
        while kind == Order::None && self.advance() {}
        self.events.push_back(Event::State { from: from.clone(), state: application });
        Ok(())
    }
}
