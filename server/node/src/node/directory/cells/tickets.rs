//! The tickets that this node adds to its clients' writes, so that it can send a write to a second server.
//!
//! A ticket acknowledges replies only up to the oldest unanswered write of its client ID, and the cell limits the size
//! of the unacknowledged replies of each ID. Suppose that client A waits a minute for a lock. If B's transactions had
//! the same ID, their replies would pile up behind A's write until the cell refused them. Writes that may wait
//! therefore have client IDs of their own. They can share those IDs with each other, because their replies are small.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kv_common::tickets::{DatedTicket, LogPosition, RequestNumbers, WINDOW};
use rumormill_mio::entropy;

use super::STATUSES_MAX;

/// The source of this node's tickets. Clones share the source.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tickets(Arc<Mutex<TicketState>>);

#[derive(Debug, Default)]
struct TicketState {
    /// The allocator for writes that a server answers as soon as they are committed. `None` until the first such write.
    prompt: Option<RequestNumbers>,
    /// The allocator for writes that may wait at a server. `None` until the first such write.
    waiting: Option<RequestNumbers>,
    /// The last report of each server that accepts tickets.
    positions: BTreeMap<SocketAddr, LogPosition>,
}

impl TicketState {
    const fn numbers(&mut self, may_wait: bool) -> &mut Option<RequestNumbers> {
        if may_wait { &mut self.waiting } else { &mut self.prompt }
    }
}

/// The ticket of a write in progress. After the drop, later tickets tell the cell to discard the write's reply.
#[derive(Debug)]
pub(crate) struct IssuedTicket {
    source: Tickets,
    may_wait: bool,
    pub(crate) dated: DatedTicket,
}

impl Tickets {
    fn lock(&self) -> MutexGuard<'_, TicketState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a server's report. `None` means that the server accepts no tickets.
    pub(crate) fn note_position(&self, server: SocketAddr, position: Option<LogPosition>) {
        let positions = &mut self.lock().positions;
        positions.remove(&server);
        if positions.len() >= STATUSES_MAX {
            positions.pop_first();
        }
        positions.extend(position.map(|position| (server, position)));
    }

    /// Returns whether a server has reported that it accepts tickets.
    pub(crate) fn are_accepted_by(&self, server: SocketAddr) -> bool {
        self.lock().positions.contains_key(&server)
    }

    /// Issues a ticket for a write that goes to `server` first. `datacenter` is the one that the request names, if any.
    /// Returns `None` if the server would ignore the ticket.
    pub(crate) fn issue(
        &self,
        server: SocketAddr,
        datacenter: Option<&str>,
        may_wait: bool,
    ) -> Option<IssuedTicket> {
        let mut state = self.lock();
        let is_local = |it: &&LogPosition| datacenter.is_none_or(|name| name == it.datacenter);
        let after = state.positions.get(&server).filter(is_local)?.index;
        let numbers = state.numbers(may_wait);
        if numbers.is_none() {
            *numbers = Some(RequestNumbers::new(u128::from_be_bytes(entropy().ok()?), WINDOW));
        }
        let ticket = numbers.as_mut()?.allocate();
        Some(IssuedTicket { source: self.clone(), may_wait, dated: DatedTicket { ticket, after } })
    }
}

impl Drop for IssuedTicket {
    fn drop(&mut self) {
        if let Some(numbers) = self.source.lock().numbers(self.may_wait) {
            numbers.settle(self.dated.ticket.id());
        }
    }
}
