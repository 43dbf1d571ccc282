//! The queue of other members' requests for rumour payloads, which wait because this node has reached its rate limit.

use alloc::collections::VecDeque;
use core::net::SocketAddr;
use core::time::Duration;

use super::shares::{Admission, admit};
use crate::broadcast::rumor::ShortId;
use crate::time::Instant;

/// Time for which a requester waits for a large payload, which normally comes over TCP. Queued requests that are older
/// are dropped.
pub(super) const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of queued requests. Each member is limited to a share of this. A rejected request gets no answer, so
/// its sender times out and asks another member.
const REQUESTS_MAX: usize = 256;

/// A member's request for a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) to: SocketAddr,
    pub(crate) id: ShortId,
    /// Whether the request bypasses the broadcast tree. The reply is then flagged, so that it does not change the tree.
    pub(crate) off_tree: bool,
    /// Time of the member's last request.
    pub(crate) since: Instant,
}

/// Requests in the order of arrival.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    waiting: VecDeque<Request>,
}

impl Requests {
    /// Queues a request. A repeated request only refreshes the time of the existing entry.
    pub(crate) fn add(&mut self, request: Request) -> Admission {
        let is_same = |other: &&mut Request| (other.to, other.id) == (request.to, request.id);
        if let Some(same) = self.waiting.iter_mut().find(is_same) {
            same.since = request.since;
            return Admission::Admitted;
        }
        let own = self.waiting.iter().filter(|other| other.to == request.to).count();
        let admission = admit(self.waiting.len(), own, REQUESTS_MAX);
        if admission == Admission::Admitted {
            self.waiting.push_back(request);
        }
        admission
    }

    /// Removes and returns all requests. The caller must add those that it cannot serve again, in the same order.
    pub(crate) fn take(&mut self) -> VecDeque<Request> {
        core::mem::take(&mut self.waiting)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn check(&self) {
        assert!(self.waiting.len() <= REQUESTS_MAX, "pending requests are bounded");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(port: u16, id: u64) -> Request {
        let to = SocketAddr::from(([10, 0, 0, 1], port));
        Request { to, id: ShortId(id), off_tree: false, since: Instant::ZERO }
    }

    #[test]
    fn who_asks_twice_waits_once_and_all_keep_their_order() {
        let mut requests = Requests::default();
        for (port, id) in [(1, 7), (2, 7), (1, 7), (1, 8)] {
            assert_eq!(requests.add(request(port, id)), Admission::Admitted);
        }
        let again = Request { since: Instant::from_micros(9), ..request(1, 7) };
        assert_eq!(requests.add(again), Admission::Admitted);
        assert_eq!(requests.take(), [again, request(2, 7), request(1, 8)]);
        assert!(requests.is_empty());
    }

    #[test]
    fn who_asks_for_very_much_leaves_room_for_others() {
        let mut requests = Requests::default();
        let mut fill = |port| {
            (0..).take_while(|&id| requests.add(request(port, id)) == Admission::Admitted).count()
        };
        assert_eq!([1, 2, 3, 4, 5, 6].map(&mut fill), [128, 32, 32, 32, 32, 0]);
        requests.check();
    }
}
