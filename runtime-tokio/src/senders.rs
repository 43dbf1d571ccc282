//! The order of the calls that wait to send a reliable message.

use std::collections::BTreeMap;
use std::task::Waker;

use rumormill::{Instant, NodeName, TrafficClass};

use crate::waitlist::{Ticket, Waitlist};

/// A recipient, and a class of messages. Calls wait only behind others with the same destination.
type Destination = (NodeName, TrafficClass);

/// The calls that wait for room in the node's queues of reliable messages.
#[derive(Debug, Default)]
pub(crate) struct Senders(BTreeMap<Destination, WaitingCalls>);

#[derive(Debug, Default)]
struct WaitingCalls {
    waitlist: Waitlist,
    /// Number of calls with a ticket. The waitlist may have forgotten some of them, and must not issue their tickets again.
    count: usize,
}

impl Senders {
    /// Returns whether no other call for a destination is ahead. A new call has no ticket.
    pub(crate) fn is_first(&self, destination: &Destination, ticket: Option<Ticket>) -> bool {
        self.0.get(destination).is_none_or(|calls| calls.waitlist.is_first(ticket))
    }

    /// Lets a call wait, and returns its ticket. The call must [`remove`](Self::remove) that ticket when it ends.
    pub(crate) fn insert(
        &mut self,
        destination: Destination,
        ticket: Option<Ticket>,
        waker: &Waker,
    ) -> Ticket {
        let calls = self.0.entry(destination).or_default();
        calls.count += usize::from(ticket.is_none());
        calls.waitlist.insert(ticket, waker)
    }

    /// Removes a call, and lets the next call for its destination try.
    pub(crate) fn remove(&mut self, now: Instant, destination: &Destination, ticket: Ticket) {
        let Some(calls) = self.0.get_mut(destination) else { return };
        calls.waitlist.remove(ticket);
        calls.waitlist.offer_turn(now);
        calls.count -= 1;
        if calls.count == 0 {
            self.0.remove(destination);
        }
    }

    /// Lets the first call for each destination try again if messages have left the node, and ends the turns that nobody has
    /// taken. Returns the time at which the driver must call again.
    pub(crate) fn admit(&mut self, now: Instant, has_new_room: bool) -> Option<Instant> {
        let due = self.0.values_mut().filter(|it| has_new_room || it.waitlist.has_open_turn());
        due.filter_map(|calls| calls.waitlist.offer_turn(now)).min()
    }

    pub(crate) fn wake_all(&mut self) {
        self.0.values_mut().for_each(|calls| calls.waitlist.wake_all());
    }
}
