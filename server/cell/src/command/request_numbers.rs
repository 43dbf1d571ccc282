//! Allocates tickets: the pairs of client ID and request number by which the state machine deduplicates retries.

use std::collections::BTreeSet;

use super::{RequestId, Ticket};

/// Window size for requests that normally finish quickly. It stays below the 64 replies stored for each client ID.
pub(crate) const WINDOW: u64 = 48;

/// An allocator of tickets over a growing range of client IDs.
///
/// Each client ID has a sliding window that starts at its oldest unanswered request. When all windows are full, the
/// allocator adds a client ID. So a slow request, such as one that waits for a lock, never blocks other requests.
#[derive(Debug)]
pub(crate) struct RequestNumbers {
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
    pub(crate) const fn new(first_asker: u128, window: u64) -> Self {
        Self { first_asker, window, clients: Vec::new() }
    }

    /// Allocates the next request number.
    pub(crate) fn next(&mut self) -> Ticket {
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
    pub(crate) fn settle(&mut self, (asker, number): RequestId) {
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
        let Ticket { asker, number, done } = numbers.next();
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
