//! Artificial latency for experiments: delays outgoing datagrams and connections, as if the peer were far away.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rumormill::{Instant, StreamId};

/// Maximum number of delayed datagrams per node. Further ones are dropped, as by a full queue in a network.
const DELAYED_MAX: usize = 10_000;

/// Latency towards one address.
#[derive(Clone, Copy, Debug)]
struct Route {
    delay: Duration,
    /// Send time of the last queued datagram. No later datagram is sent before this time, so reducing the delay does
    /// not reorder datagrams.
    last: Instant,
}

/// Delayed datagrams and connection attempts, with the times at which they are due.
#[derive(Debug, Default)]
pub(crate) struct DelayQueue {
    routes: BTreeMap<SocketAddr, Route>,
    datagrams: BTreeMap<(Instant, u64), (SocketAddr, Vec<u8>)>,
    /// Sequence number of the next datagram. It keeps datagrams with the same send time in order.
    number: u64,
    /// Streams that are still to be dialled: when, and to which address.
    dials: BTreeMap<StreamId, (Instant, SocketAddr)>,
}

impl DelayQueue {
    /// Sets the latency towards an address for everything sent from now on.
    pub(crate) fn set_delay(&mut self, to: SocketAddr, delay: Duration) {
        let route = self.routes.entry(to).or_insert(Route { delay, last: Instant::ZERO });
        route.delay = delay;
    }

    /// Returns whether a latency was set for an address.
    pub(crate) fn has_delay(&self, to: SocketAddr) -> bool {
        self.routes.contains_key(&to)
    }

    /// Adds a datagram. `false` if the queue is full and the datagram is dropped.
    pub(crate) fn push(&mut self, now: Instant, to: SocketAddr, bytes: &[u8]) -> bool {
        if self.datagrams.len() >= DELAYED_MAX {
            return false;
        }
        let route = self.routes.entry(to).or_insert(Route { delay: Duration::ZERO, last: now });
        route.last = route.last.max(now + route.delay);
        self.datagrams.insert((route.last, self.number), (to, bytes.to_vec()));
        self.number += 1;
        true
    }

    /// Removes and returns the next datagram that is due.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<(SocketAddr, Vec<u8>)> {
        let first = self.datagrams.first_entry().filter(|first| first.key().0 <= now)?;
        Some(first.remove())
    }

    /// Time at which the next datagram is due.
    pub(crate) fn next_send_at(&self) -> Option<Instant> {
        self.datagrams.first_key_value().map(|((at, _), _)| *at)
    }

    /// Delays a connection attempt by two round trips: one for the handshake, and one for a request and its response.
    ///
    /// The whole delay is added here, because the accepting side does not know the latency.
    pub(crate) fn delay_dial(&mut self, now: Instant, stream: StreamId, to: SocketAddr) {
        let delay = self.routes.get(&to).map_or(Duration::ZERO, |route| route.delay);
        self.dials.insert(stream, (now + 4 * delay, to));
    }

    /// Removes a stream that is due to be dialled.
    pub(crate) fn pop_due_dial(&mut self, now: Instant) -> Option<(StreamId, SocketAddr)> {
        let (&stream, &(_, to)) = self.dials.iter().find(|(_, (at, _))| *at <= now)?;
        self.dials.remove(&stream);
        Some((stream, to))
    }

    /// Time at which the next stream is to be dialled.
    pub(crate) fn next_dial_at(&self) -> Option<Instant> {
        self.dials.values().map(|(at, _)| *at).min()
    }

    /// Forgets a stream that the node has closed before it was dialled.
    pub(crate) fn cancel_dial(&mut self, stream: StreamId) {
        self.dials.remove(&stream);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn addr(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn pop_all_due(queue: &mut DelayQueue, now: Instant) -> Vec<Vec<u8>> {
        std::iter::from_fn(|| queue.pop_due(now)).map(|(_, bytes)| bytes).collect()
    }

    #[test]
    fn each_address_has_its_own_latency() {
        let (mut queue, start) = (DelayQueue::default(), Instant::ZERO);
        queue.set_delay(addr(1), 30 * MS);
        queue.set_delay(addr(2), 10 * MS);
        assert!(queue.has_delay(addr(1)) && !queue.has_delay(addr(3)));
        assert!(queue.push(start, addr(1), b"far") && queue.push(start, addr(2), b"near"));
        assert_eq!(queue.next_send_at(), Some(start + 10 * MS));
        assert_eq!(pop_all_due(&mut queue, start + 9 * MS), Vec::<Vec<u8>>::new());
        assert_eq!(pop_all_due(&mut queue, start + 10 * MS), [b"near"]);
        assert_eq!(pop_all_due(&mut queue, start + 30 * MS), [b"far"]);
        assert_eq!(queue.next_send_at(), None);
    }

    #[test]
    fn datagrams_stay_in_order_when_the_latency_shrinks() {
        let (mut queue, start) = (DelayQueue::default(), Instant::ZERO);
        queue.set_delay(addr(1), 30 * MS);
        queue.push(start, addr(1), b"1");
        queue.set_delay(addr(1), Duration::ZERO);
        queue.push(start + MS, addr(1), b"2");
        assert_eq!(pop_all_due(&mut queue, start + 29 * MS), Vec::<Vec<u8>>::new());
        assert_eq!(pop_all_due(&mut queue, start + 30 * MS), [b"1", b"2"]);
    }

    #[test]
    fn a_full_queue_drops_further_datagrams() {
        let (mut queue, start) = (DelayQueue::default(), Instant::ZERO);
        queue.set_delay(addr(1), MS);
        assert!((0..DELAYED_MAX).all(|_| queue.push(start, addr(1), b"")));
        assert!(!queue.push(start, addr(1), b""));
        assert!(queue.pop_due(start + MS).is_some());
        assert!(queue.push(start, addr(1), b""));
    }
}
