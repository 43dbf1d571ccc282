//! Tickets: the pairs of client ID and request number by which a cell deduplicates retries.
//!
//! Servers allocate tickets for the writes that they forward to the leader, and nodes for the writes that they forward
//! to a server. A node also *dates* its ticket with a log index that the server has reported. By that index, the cell
//! recognises a retry that is so old that the first reply may have been evicted.

use std::collections::BTreeSet;

use axum::http::{HeaderName, HeaderValue};

/// The identity of a request, which lets the state machine deduplicate retries.
///
/// The state machine stores each reply, including refusals, until the client acknowledges it. A client may have 64
/// unacknowledged replies, and further requests are refused. Replies to clients without a session are kept only for the
/// 4096 most recently active clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// ID of the client. This is a session ID, or an ID that a server or a node uses on behalf of clients without a session.
    pub asker: u128,
    /// Request number, incremented with each request of the client.
    pub number: u64,
    /// The client acknowledges the replies to all requests up to this number, which can then be deleted.
    pub done: u64,
}

/// Client ID and request number.
pub type RequestId = (u128, u64);

impl Ticket {
    /// Returns the part of the ticket that all copies of a request share.
    #[must_use]
    pub const fn id(&self) -> RequestId {
        (self.asker, self.number)
    }
}

/// A ticket that a node sends with a client's write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatedTicket {
    /// The ticket. A server ignores it if the request has a ticket of the client.
    pub ticket: Ticket,
    /// An index of the cell's log that was committed before the first copy of the write was sent.
    pub after: u64,
}

impl DatedTicket {
    /// Name of the request header that has the ticket.
    pub const HEADER: HeaderName = HeaderName::from_static("rumormill-ticket");

    /// Returns the value of the header.
    #[must_use]
    pub fn to_header(self) -> HeaderValue {
        let Self { ticket: Ticket { asker, number, done }, after } = self;
        HeaderValue::try_from(format!("{asker},{number},{done},{after}"))
            .expect("digits and commas are valid in a header")
    }

    /// Parses the value of the header.
    #[must_use]
    pub fn from_header(value: &HeaderValue) -> Option<Self> {
        let (asker, rest) = value.to_str().ok()?.split_once(',')?;
        let mut numbers = rest.splitn(3, ',').map(|number| number.parse().ok());
        let (number, done, after) = (numbers.next()??, numbers.next()??, numbers.next()??);
        let ticket = Ticket { asker: asker.parse().ok()?, number, done };
        (done < number).then_some(Self { ticket, after })
    }
}

/// A server's report of how far it has applied the log. Only a server that accepts a [`DatedTicket`] sends the report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPosition {
    /// Index of the last applied entry.
    pub index: u64,
    /// The server's datacentre. A server drops the ticket when it forwards a request to another datacentre.
    pub datacenter: String,
}

impl LogPosition {
    /// Name of the response header that has the report. A node asks for it with a request header of the same name.
    pub const HEADER: HeaderName = HeaderName::from_static("rumormill-log-position");

    /// Returns the value of the header, or `None` if a header cannot hold the name of the datacentre.
    #[must_use]
    pub fn to_header(&self) -> Option<HeaderValue> {
        HeaderValue::try_from(format!("{},{}", self.index, self.datacenter)).ok()
    }

    /// Parses the value of the header.
    #[must_use]
    pub fn from_header(value: &HeaderValue) -> Option<Self> {
        let (index, datacenter) = value.to_str().ok()?.split_once(',')?;
        Some(Self { index: index.parse().ok()?, datacenter: datacenter.to_owned() })
    }
}

/// Window size for requests that normally finish quickly. It stays below the 64 replies stored for each client ID.
pub const WINDOW: u64 = 48;

/// An allocator of tickets over a growing range of client IDs.
///
/// Each client ID has a sliding window that starts at its oldest unanswered request. When all windows are full, the
/// allocator adds a client ID. So a slow request, such as one that waits for a lock, never blocks other requests.
#[derive(Debug)]
pub struct RequestNumbers {
    first_asker: u128,
    /// Maximum distance between the oldest unanswered request number of a client ID and the newest.
    window: u64,
    clients: Vec<ClientWindow>,
}

#[derive(Debug, Default)]
struct ClientWindow {
    last: u64,
    /// Unanswered request numbers.
    open: BTreeSet<u64>,
}

impl ClientWindow {
    /// Highest number up to which all requests were answered.
    fn done(&self) -> u64 {
        self.open.first().map_or(self.last, |first| first - 1)
    }
}

impl RequestNumbers {
    /// Creates an allocator that uses client IDs from `first_asker` upwards. Nothing else may use those IDs.
    #[must_use]
    pub const fn new(first_asker: u128, window: u64) -> Self {
        Self { first_asker, window, clients: Vec::new() }
    }

    /// Allocates the next request number.
    pub fn allocate(&mut self) -> Ticket {
        let free = self.clients.iter().position(|client| client.last - client.done() < self.window);
        let index = free.unwrap_or_else(|| {
            self.clients.push(ClientWindow::default());
            self.clients.len() - 1
        });
        let client = &mut self.clients[index];
        client.last += 1;
        client.open.insert(client.last);
        let asker = self.first_asker.wrapping_add(index as u128);
        Ticket { asker, number: client.last, done: client.done() }
    }

    /// Marks a request as answered or abandoned. Ignores client IDs that this allocator did not issue.
    pub fn settle(&mut self, (asker, number): RequestId) {
        let index = usize::try_from(asker.wrapping_sub(self.first_asker)).unwrap_or(usize::MAX);
        if let Some(client) = self.clients.get_mut(index) {
            client.open.remove(&number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(numbers: &mut RequestNumbers) -> [u64; 3] {
        let Ticket { asker, number, done } = numbers.allocate();
        [u64::try_from(asker).unwrap(), number, done]
    }

    #[test]
    fn replies_are_acknowledged_up_to_the_first_missing_one() {
        let mut numbers = RequestNumbers::new(7, WINDOW);
        assert_eq!([next(&mut numbers), next(&mut numbers)], [[7, 1, 0], [7, 2, 0]]);
        numbers.settle((7, 1));
        assert_eq!(next(&mut numbers), [7, 3, 1]);
        numbers.settle((7, 2));
        assert_eq!(next(&mut numbers), [7, 4, 2]);
    }

    #[test]
    fn a_dated_ticket_keeps_its_form_in_the_header() {
        let dated = DatedTicket { ticket: Ticket { asker: 7, number: 3, done: 1 }, after: 90 };
        let parse = |text| DatedTicket::from_header(&HeaderValue::from_static(text));
        assert_eq!(dated.to_header(), "7,3,1,90");
        assert_eq!(parse("7,3,1,90"), Some(dated));
        assert_eq!(["", "7,3,1", "7,3,3,90", "7,3,1,90,5", "x,3,1,90"].map(parse), [None; 5]);
    }

    #[test]
    fn a_slow_request_delays_no_other() {
        let mut numbers = RequestNumbers::new(7, WINDOW);
        next(&mut numbers);
        for number in 2..=WINDOW {
            assert_eq!(next(&mut numbers), [7, number, 0]);
            numbers.settle((7, number));
        }
        assert_eq!(next(&mut numbers), [8, 1, 0], "another client ID");
        numbers.settle((7, 1));
        assert_eq!(next(&mut numbers), [7, WINDOW + 1, WINDOW]);
    }
}
