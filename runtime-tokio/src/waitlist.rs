//! A first-come, first-served queue of futures, which a future that is no longer polled cannot block.
//!
//! Suppose that a task waits for the call A in one branch of `select!`, and awaits the call B in the handler of another
//! branch. A is ahead of B, but the task will not poll A until B has returned. With a fair mutex or semaphore, both
//! calls would wait for ever.
//!
//! So a turn expires. If the first future does not take its turn, the waitlist wakes all futures and forgets them. The
//! futures that are still being polled return with their old tickets, and the others stay out until their next poll.

use std::collections::BTreeMap;
use std::mem;
use std::task::Waker;
use std::time::Duration;

use rumormill::Instant;

/// Time within which the first future must take its turn.
const TURN_TIMEOUT: Duration = Duration::from_millis(10);

/// A position in the waitlist. Lower tickets are served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

#[derive(Debug, Default)]
pub(crate) struct Waitlist {
    waiting: BTreeMap<Ticket, Waker>,
    tickets_issued: u64,
    /// Deadline of the turn that was offered to the first future, until that future is polled or dropped.
    turn_expires_at: Option<Instant>,
}

impl Waitlist {
    /// Returns whether nobody waits ahead of a future. A future that has not waited yet has no ticket.
    pub(crate) fn is_first(&self, ticket: Option<Ticket>) -> bool {
        self.waiting.keys().next().is_none_or(|first| ticket.is_some_and(|own| own <= *first))
    }

    /// Adds a future at the position of its ticket, or else at the end. Returns the future's ticket.
    pub(crate) fn insert(&mut self, ticket: Option<Ticket>, waker: &Waker) -> Ticket {
        let ticket = ticket.unwrap_or_else(|| {
            self.tickets_issued += 1;
            Ticket(self.tickets_issued)
        });
        self.remove(ticket);
        self.waiting.insert(ticket, waker.clone());
        ticket
    }

    /// Removes a future. If the future was the first, its turn ends.
    pub(crate) fn remove(&mut self, ticket: Ticket) {
        if self.is_first(Some(ticket)) {
            self.turn_expires_at = None;
        }
        self.waiting.remove(&ticket);
    }

    /// Returns whether the first future has been offered a turn, and has not taken it yet.
    pub(crate) const fn has_open_turn(&self) -> bool {
        self.turn_expires_at.is_some()
    }

    /// Offers a turn to the first future. Returns the time at which the caller must call again, if any future waits.
    pub(crate) fn offer_turn(&mut self, now: Instant) -> Option<Instant> {
        match self.turn_expires_at {
            Some(deadline) if deadline <= now => self.wake_all(),
            Some(_) => {}
            None => {
                self.waiting.values().next()?.wake_by_ref();
                self.turn_expires_at = Some(now + TURN_TIMEOUT);
            }
        }
        self.turn_expires_at
    }

    /// Wakes all futures in the order of their tickets, and forgets them.
    pub(crate) fn wake_all(&mut self) {
        self.turn_expires_at = None;
        mem::take(&mut self.waiting).into_values().for_each(Waker::wake);
    }
}
