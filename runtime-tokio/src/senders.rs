//! The order of the calls that wait to send a reliable message.

use std::collections::BTreeMap;
use std::task::Waker;

use rumormill::{Instant, NodeName, TrafficClass};

use crate::waitlist::{Ticket, Waitlist};

/// A recipient, and a class of messages. Calls wait only behind others with the same destination.
type Destination = (NodeName, TrafficClass);

/// The calls that wait for room in the node's queues of reliable messages.
#[derive(Debug, Default)]
pub(crate) struct Senders {
    waiting: BTreeMap<Destination, WaitingCalls>,
    /// The highest `rank` so far.
    last_rank: u64,
}

#[derive(Debug, Default)]
struct WaitingCalls {
    waitlist: Waitlist,
    /// The destination's place in the competition for the shared memory. It moves to the back when it has been served.
    rank: u64,
    /// Number of calls with a ticket. The waitlist may have forgotten some of them, and must not issue their tickets again.
    count: usize,
    /// Number of those calls that are requests.
    requests: usize,
}

impl Senders {
    /// Returns whether no other call for a destination is ahead. A new call has no ticket.
    pub(crate) fn is_first(&self, destination: &Destination, ticket: Option<Ticket>) -> bool {
        self.waiting.get(destination).is_none_or(|calls| calls.waitlist.is_first(ticket))
    }

    pub(crate) fn has_requests(&self, destination: &Destination) -> bool {
        self.waiting.get(destination).is_some_and(|calls| calls.requests > 0)
    }

    /// Lets a call wait, and returns its ticket. The call must [`remove`](Self::remove) that ticket when it ends.
    pub(crate) fn insert(
        &mut self,
        destination: Destination,
        ticket: Option<Ticket>,
        is_request: bool,
        waker: &Waker,
    ) -> Ticket {
        let calls = self.waiting.entry(destination).or_insert_with(|| {
            self.last_rank += 1;
            WaitingCalls { rank: self.last_rank, ..WaitingCalls::default() }
        });
        calls.count += usize::from(ticket.is_none());
        calls.requests += usize::from(ticket.is_none() && is_request);
        calls.waitlist.insert(ticket, waker)
    }

    /// Removes a call, and lets the next call for its destination try.
    pub(crate) fn remove(
        &mut self,
        now: Instant,
        destination: &Destination,
        ticket: Ticket,
        is_request: bool,
    ) {
        let Some(calls) = self.waiting.get_mut(destination) else { return };
        if calls.waitlist.is_first(Some(ticket)) {
            self.last_rank += 1;
            calls.rank = self.last_rank;
        }
        calls.waitlist.remove(ticket);
        calls.waitlist.offer_turn(now);
        calls.count -= 1;
        calls.requests -= usize::from(is_request);
        if calls.count == 0 {
            self.waiting.remove(destination);
        }
    }

    /// Lets the first call for each destination try again if messages have left the node, and ends the turns that nobody has
    /// taken. Returns the time at which the driver must call again.
    pub(crate) fn admit(&mut self, now: Instant, has_new_room: bool) -> Option<Instant> {
        let due =
            self.waiting.values_mut().filter(|it| has_new_room || it.waitlist.has_open_turn());
        let mut due: Vec<_> = due.collect();
        due.sort_unstable_by_key(|calls| calls.rank);
        due.into_iter().filter_map(|calls| calls.waitlist.offer_turn(now)).min()
    }

    pub(crate) fn wake_all(&mut self) {
        self.waiting.values_mut().for_each(|calls| calls.waitlist.wake_all());
    }
}
