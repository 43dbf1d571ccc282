//! Request numbers that let the servers deduplicate retries.
//!
//! A ticket consists of a client id and a request number. A new number also acknowledges all earlier requests of the
//! id, after which the servers reject late copies. As an id can have only one request in flight, concurrent requests
//! use several ids, which are reused.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Source of tickets for one client.
#[derive(Debug)]
pub(crate) struct Tickets(Mutex<ClientIds>);

#[derive(Debug)]
struct ClientIds {
    /// Next unused id.
    next: u128,
    /// Ids without a request in flight, with their last request numbers.
    idle: Vec<(u128, u64)>,
}

/// Identifies a request until it is answered or abandoned.
#[derive(Debug)]
pub(crate) struct Ticket {
    source: Arc<Tickets>,
    client_id: u128,
    number: u64,
}

impl Tickets {
    /// Starts with a random id, unique among all clients.
    #[allow(clippy::disallowed_methods, reason = "the crate's only source of randomness")]
    pub(crate) fn new() -> io::Result<Self> {
        let mut first = [0; 16];
        getrandom::fill(&mut first).map_err(io::Error::other)?;
        Ok(Self(Mutex::new(ClientIds { next: u128::from_be_bytes(first), idle: Vec::new() })))
    }

    fn lock(&self) -> MutexGuard<'_, ClientIds> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn next(self: &Arc<Self>) -> Ticket {
        let mut client_ids = self.lock();
        let (client_id, last) = client_ids.idle.pop().unwrap_or_else(|| {
            let new = client_ids.next;
            client_ids.next = new.wrapping_add(1);
            (new, 0)
        });
        Ticket { source: Arc::clone(self), client_id, number: last + 1 }
    }
}

impl Ticket {
    /// Moves on to the id's next number. The servers then reject late copies of the last request.
    pub(crate) const fn renew(&mut self) {
        self.number += 1;
    }

    /// Query parameter for a request.
    pub(crate) fn query(&self) -> String {
        let digits = format!("{:032x}", self.client_id);
        let groups =
            [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]];
        format!("ticket={},{}", groups.join("-"), self.number)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.source.lock().idle.push((self.client_id, self.number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_id_has_at_most_one_request_in_flight() {
        let tickets = Arc::new(Tickets(Mutex::new(ClientIds { next: 0xa, idle: Vec::new() })));
        let said = |ticket: &Ticket| ticket.query();
        let (long, short) = (tickets.next(), tickets.next());
        assert_eq!(said(&long), "ticket=00000000-0000-0000-0000-00000000000a,1");
        assert_eq!(said(&short), "ticket=00000000-0000-0000-0000-00000000000b,1");
        drop(short);
        let mut again = tickets.next();
        assert_eq!(said(&again), "ticket=00000000-0000-0000-0000-00000000000b,2");
        again.renew();
        drop((again, long));
        let numbers =
            [tickets.next(), tickets.next()].map(|ticket| (ticket.client_id, ticket.number));
        assert_eq!(numbers, [(0xa, 2), (0xb, 4)]);
    }
}
