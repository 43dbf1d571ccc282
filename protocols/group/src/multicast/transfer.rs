//! State transfer for a member that has just joined or has fallen too far behind.
//!
//! Members drop *parcels* (batches of messages) once everyone has them, so such a member cannot catch up by
//! retransmission. It requests a *state* instead: a snapshot of another member's application, together with the list of
//! parcels that the snapshot includes.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use rumormill::Instant;
use rumormill::codec::{Malformed, Reader};
use thiserror::Error;

use super::message::{Message, RANGES_OF_STATE_MAX, STATE_LEN_MAX, SelectiveAck, id};
use super::parcel::ParcelId;
use super::{ACK_DELAY, Event, Multicast, Order, set_earlier};
use crate::machine::Peer;

/// Initial timeout of a state request. It doubles with each request up to `STATE_TIMEOUT_MAX`, since a large state
/// takes long to transfer.
pub(super) const STATE_TIMEOUT: Duration = Duration::from_secs(2);
const STATE_TIMEOUT_MAX: Duration = Duration::from_secs(8);
/// Maximum number of queued state requests from other members.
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
    /// Number of parcels that this member had delivered when it issued the ticket.
    delivered: u64,
}

impl Ticket {
    /// Returns the member that requested the state.
    #[must_use]
    pub const fn to(&self) -> &Peer {
        &self.to
    }
}

/// Reason why a state was not sent. The requesting member will retry, possibly with a different member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum StateError {
    /// More messages were delivered after the ticket was issued, so the state may not match the ticket.
    #[error("the state was wanted before the next message was polled")]
    Late,
    /// The state is too long.
    #[error("a state has {STATE_LEN_MAX} bytes at most, and this one {0}")]
    TooLong(usize),
}

impl Multicast {
    /// Answers a state request. `application` must be a snapshot that includes exactly the messages delivered so far.
    ///
    /// # Errors
    ///
    /// Returns [`StateError`] if the ticket is stale or the state is too long. Nothing is sent then.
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
        let logs = self.logs.iter().filter(|(_, log)| !log.is_on_hold);
        let logs = logs.map(|(from, log)| SelectiveAck {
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
        // An order ends when its last voter has left. A member that loaded it afterwards could never found a new one.
        let has_ended = self.total.as_ref().is_some_and(super::total::Total::has_ended);
        if self.state_requesters.len() < REQUESTERS_MAX && !is_behind && !has_ended {
            self.state_requesters.insert(from.clone());
        }
    }

    /// Requests a member's state, unless a request is already outstanding.
    pub(super) fn request_state(&mut self, peer: &Peer) {
        if self.state_request.is_none() {
            let again_at = self.now + self.state_timeout;
            self.state_request = Some(StateRequest { peer: peer.clone(), again_at });
            self.state_timeout = (2 * self.state_timeout).min(STATE_TIMEOUT_MAX);
            self.send(peer, Message::StateRequest);
        }
    }

    /// Requests the state from the next member, if the last request has timed out and we are still behind.
    pub(super) fn retry_state_request(&mut self) {
        let now = self.now;
        let before = match &self.state_request {
            Some(asked) if asked.again_at > now => return,
            Some(asked) => Some(asked.peer.clone()),
            None => None,
        };
        self.state_request = None;
        if let Some(total) = self.total.as_ref().filter(|total| total.is_behind()) {
            let after = before.as_ref().unwrap_or(&self.own);
            let others = || self.members.iter().filter(|member| **member != self.own);
            let next = others().find(|member| *member > after).or_else(|| others().next());
            // Ask the leader first, because the other members may have just joined too.
            let leader = total.leader().filter(|_| before.is_none());
            if let Some(peer) = leader.or(next).cloned() {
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
            // If the state is older than ours, `restore` fails, and this timer triggers another request.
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
        // Without an order, parcels may be queued that the state already includes. Deliver them before the state.
        while kind == Order::None && self.advance() {}
        self.events.push_back(Event::State { from: from.clone(), state: application });
        Ok(())
    }
}
