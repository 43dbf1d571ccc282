//! Records which process has contacted which other one.

use std::net::{IpAddr, SocketAddr};

use rumormill::{Event, EventKind, Instant, Node};
use rumormill_sim::ProcessId;
use rumormill_sim::Watch;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// The sender and the receiver of each datagram and each refused connection since the last check.
#[derive(Debug, Default)]
pub(super) struct Wiretap(pub(super) Vec<(IpAddr, ProcessId, Transport)>);

impl Watch for Wiretap {
    fn received(&mut self, _: Instant, id: ProcessId, from: SocketAddr, _: &[u8]) {
        self.0.push((from.ip(), id, Transport::Udp));
    }

    // The simulator also delivers connections that their callers have long given up, so only a refused request counts.
    // A request that is served shows in the member lists instead.
    fn told(&mut self, _: Instant, id: ProcessId, _: &Node, event: &Event) {
        if let EventKind::StrangerRefused { from, .. } = event.fact {
            self.0.push((from.ip(), id, Transport::Tcp));
        }
    }
}
