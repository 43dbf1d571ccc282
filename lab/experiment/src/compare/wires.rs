//! Datagrams on their way through the physical network, in virtual time.
//!
//! Take the bus A – B – C with links of 10 ms and 1 Mbit/s, and two datagrams of 1 000 bytes that A sends to C at once.
//! A needs 8 ms to transmit the first, which is whole at B after 18 ms and at C after 36 ms. The second waits for the
//! first at A, and reaches C after 44 ms. Without a capacity both arrive after 20 ms.
//!
//! In virtual time, a link can also have a limited capacity, and datagrams then wait in unlimited queues. We do not
//! drop datagrams from full queues, because the result would depend on a queue length that the user did not choose.

use core::time::Duration;
use std::collections::BTreeMap;

use rumormill::Instant;
use rumormill_sim::HEADERS_LEN;

use super::network::{Flow, Routes};

/// A datagram between two nodes.
#[derive(Debug)]
pub(super) struct Packet {
    pub(super) flow: Flow,
    pub(super) bytes: Box<[u8]>,
    /// Whether the datagram carries a copy of a broadcast, or a piece of one.
    pub(super) has_copy: bool,
}

/// The links of a network with all datagrams on them. Queues have no limit, so a narrow link delays and never drops.
#[derive(Debug)]
pub(super) struct Wires<'a> {
    pub(super) routes: &'a Routes,
    bits_per_second: Option<u64>,
    /// Time at which each direction of a link has transmitted its queue, by the nodes at its beginning and its end.
    busy_until: BTreeMap<(usize, usize), Instant>,
    /// Datagrams with the node that they reach next, by the time of that arrival and then in the order of sending.
    in_transit: BTreeMap<(Instant, u64), (usize, Packet)>,
    sequence: u64,
    copies_in_transit: usize,
    /// The longest time for which a datagram has had to wait for a link.
    pub(super) longest_wait: Duration,
}

impl<'a> Wires<'a> {
    pub(super) fn new(routes: &'a Routes, bits_per_second: Option<u64>) -> Self {
        let (busy_until, in_transit) = (BTreeMap::new(), BTreeMap::new());
        Self {
            routes,
            bits_per_second,
            busy_until,
            in_transit,
            sequence: 0,
            copies_in_transit: 0,
            longest_wait: Duration::ZERO,
        }
    }

    /// Sends a datagram. It is lost if no path leads to its receiver.
    pub(super) fn send(&mut self, now: Instant, packet: Packet) {
        self.forward(now, packet.flow.from, packet);
    }

    /// Returns the time at which [`take_arrival`](Self::take_arrival) must be called next.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.in_transit.first_key_value().map(|(&(at, _), _)| at)
    }

    /// Moves datagrams on, and returns the next one that has reached its receiver by `now`.
    pub(super) fn take_arrival(&mut self, now: Instant) -> Option<Packet> {
        while let Some(entry) = self.in_transit.first_entry().filter(|entry| entry.key().0 <= now) {
            let ((at, _), (node, packet)) = entry.remove_entry();
            self.copies_in_transit -= usize::from(packet.has_copy);
            if node == packet.flow.to {
                return Some(packet);
            }
            self.forward(at, node, packet);
        }
        None
    }

    pub(super) const fn has_copies(&self) -> bool {
        self.copies_in_transit > 0
    }

    fn forward(&mut self, now: Instant, node: usize, packet: Packet) {
        let Some((at, next)) = self.plan_arrival(now, node, &packet) else { return };
        self.sequence += 1;
        self.copies_in_transit += usize::from(packet.has_copy);
        self.in_transit.insert((at, self.sequence), (next, packet));
    }

    /// Returns when and where a datagram that is at `node` now arrives next. Without a capacity nothing can hold the
    /// datagram up, so it skips the nodes between.
    fn plan_arrival(
        &mut self,
        now: Instant,
        node: usize,
        packet: &Packet,
    ) -> Option<(Instant, usize)> {
        let Some(bits_per_second) = self.bits_per_second else {
            return Some((now + self.routes.delay(node, packet.flow.to)?, packet.flow.to));
        };
        let hop = self.routes.next_hop(packet.flow, node)?;
        let bits = (packet.bytes.len() as u64 + HEADERS_LEN) * 8;
        let transmission =
            Duration::from_micros((bits * 1_000_000).div_ceil(bits_per_second.max(1)));
        let busy_until = self.busy_until.entry((node, hop.to)).or_insert(now);
        self.longest_wait = self.longest_wait.max(busy_until.saturating_since(now));
        *busy_until = now.max(*busy_until) + transmission;
        Some((*busy_until + Duration::from_micros(hop.delay_us), hop.to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::network::PhysicalNetwork;
    use crate::topology::{Graph, Topology};

    /// Sends datagrams of 1 000 bytes at once on a bus of three nodes, and returns the times of arrival in milliseconds.
    fn arrivals(bits_per_second: Option<u64>, ends: &[(usize, usize)]) -> Vec<u64> {
        let graph = Graph::of(Topology::Bus, 3, 1).unwrap();
        let network = PhysicalNetwork::new(graph, |_, _| Duration::from_millis(10));
        let routes = Routes::new(&network, None);
        let mut wires = Wires::new(&routes, bits_per_second);
        for &(from, to) in ends {
            let (flow, bytes) = (Flow { from, to, label: 0 }, vec![0; 972].into());
            wires.send(Instant::ZERO, Packet { flow, bytes, has_copy: true });
        }
        let mut times = Vec::new();
        while let Some(now) = wires.next_due() {
            assert!(wires.has_copies());
            times.extend(wires.take_arrival(now).map(|_| now.as_micros() / 1_000));
        }
        assert!(!wires.has_copies());
        times
    }

    #[test]
    fn datagrams_queue_on_a_link_with_a_capacity() {
        assert_eq!(arrivals(None, &[(0, 2), (0, 2)]), [20, 20]);
        assert_eq!(arrivals(Some(1_000_000), &[(0, 2), (0, 2)]), [36, 44]);
    }

    #[test]
    fn each_direction_of_a_link_has_its_own_capacity() {
        assert_eq!(arrivals(Some(1_000_000), &[(0, 1), (1, 0)]), [18, 18]);
    }

    #[test]
    fn a_datagram_that_passes_a_node_waits_for_the_datagrams_of_that_node() {
        // Node 1 transmits until 24 ms, and the datagram of node 0 is there after 18 ms.
        assert_eq!(arrivals(Some(1_000_000), &[(0, 2), (1, 2), (1, 2), (1, 2)]), [18, 26, 34, 42]);
    }
}
