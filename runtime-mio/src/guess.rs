//! Corrects an advertised address that was only guessed, so that the address follows the route to the first peer.
//!
//! Suppose that the virtual machines A and B both have 10.0.2.15 on their default routes, and share a second network. Both
//! guess 10.0.2.15. B dials its seed A, and switches to the local address of that connection. A has no seed. It switches when
//! B's request arrives, to the address from which it reaches the address that B advertises.

use std::net::{IpAddr, SocketAddr};

use rumormill::{Instant, Node, StreamId, StreamInput};

use crate::host_network::{
    is_container_bridge, is_local_ip, is_reachable, receives, route_to_peers, source_towards,
};
use crate::socket::canonical;

/// Passes input to a node, and corrects the node's address on the way. The default never changes the address.
#[derive(Debug, Default)]
pub struct AddressGuess {
    /// The wildcard address on which the node listens, or `None` if the advertised address was given.
    bound: Option<IpAddr>,
    /// The peers of an earlier run, which only the application remembers.
    pub(crate) saved_peers: Vec<SocketAddr>,
}

impl AddressGuess {
    /// Creates the guess of a node that is about to start.
    #[must_use]
    pub fn new(bound: &crate::Bound) -> Self {
        Self { bound: bound.is_addr_guessed.then(|| bound.local.ip()), saved_peers: Vec::new() }
    }

    /// Returns the address that leads to the seeds or the saved peers, if the node should switch to it at its start.
    pub(crate) fn initial_addr(
        &self,
        node: &Node,
        seeds: impl Iterator<Item = IpAddr>,
    ) -> Option<SocketAddr> {
        let bound = self.bound?;
        let saved = self.saved_peers.iter().filter(|&&peer| !is_local_visitor(peer, node));
        let route = route_to_peers(bound, seeds)
            .or_else(|| route_to_peers(bound, saved.map(SocketAddr::ip)))?;
        switch_to(route.source, node, "its seeds or its former members")
    }

    /// Handles the local address of an outgoing connection. Call this before the node learns that the stream is open.
    pub fn on_connected(&self, node: &mut Node, now: Instant, source: SocketAddr) {
        if self.bound.is_some_and(|bound| receives(bound, source.ip()))
            && let Some(addr) = address_by(source, node)
        {
            node.set_addr(now, addr);
        }
    }

    /// Passes an event of a stream to the node.
    pub fn handle_stream(
        &self,
        node: &mut Node,
        now: Instant,
        stream: StreamId,
        input: StreamInput<'_>,
    ) {
        let correct_addr = |node: &Node, source, joiner| self.addr_for_joiner(node, source, joiner);
        // Errors can be ignored. Either the node has already closed the stream, or the bytes were malformed, in which
        // case the node counts them and closes the stream itself.
        let _ = node.handle_stream_with(now, stream, input, &correct_addr);
    }

    /// Passes a datagram to the node.
    pub fn handle_packet(&self, node: &mut Node, now: Instant, from: SocketAddr, packet: &[u8]) {
        let may_change = self.bound.is_some() && node.live_members() == 1;
        // The node counts invalid packets itself, so the error can be ignored.
        let _ = node.handle_packet(now, from, packet);
        // After a restart, gossip for the previous run can introduce the first peer before anybody opens a stream.
        if may_change && node.live_members() > 1 {
            let peer = node.members().live().find(|member| member.name != node.local().name);
            if let Some(addr) = peer.and_then(|peer| self.addr_for_joiner(node, from, peer.addr)) {
                node.set_addr(now, addr);
            }
        }
    }

    /// Returns the address to which a lone node switches for a peer that sends from `source` and advertises `joiner`.
    fn addr_for_joiner(
        &self,
        node: &Node,
        source: SocketAddr,
        joiner: SocketAddr,
    ) -> Option<SocketAddr> {
        let bound = self.bound?;
        let ip = source_towards(joiner.ip())?;
        // A visitor from this host says nothing about the network through which other hosts will come.
        let is_visitor = || {
            source_towards(source.ip()).is_none_or(is_container_bridge) || is_container_bridge(ip)
        };
        if ip == node.local().addr.ip() || !receives(bound, ip) || is_visitor() {
            return None;
        }
        // The members that the node has lost or still awaits may be unable to reach the joiner's network.
        let is_elsewhere = |&peer: &SocketAddr| {
            receives(bound, peer.ip())
                && source_towards(peer.ip()) != Some(ip)
                && !is_local_visitor(peer, node)
        };
        if let Some(peer) =
            node.remembered_addrs().chain(self.saved_peers.iter().copied()).find(is_elsewhere)
        {
            tracing::info!(%joiner, %peer, "keeping the advertised address, because a known peer is on another network than the joiner");
            return None;
        }
        switch_to(ip, node, &format!("the joining member at {joiner}"))
    }
}

/// Returns whether a peer is another process on this host, or runs in one of this host's containers.
fn is_local_visitor(peer: SocketAddr, node: &Node) -> bool {
    let ip = peer.ip().to_canonical();
    // A local address with our own port is no visitor, but a seed that tells where the others expect this node.
    let is_other_process = |source| source == ip && peer.port() != node.local().addr.port();
    ip.is_loopback()
        || source_towards(ip)
            .is_some_and(|source| is_other_process(source) || is_container_bridge(source))
}

/// Returns a better address for a node whose advertised address was guessed, or `None` if the current one is fine.
///
/// `source` is the local address of an outgoing connection. A node that is still alone switches to that address,
/// because it leads to the node's seed. A node with other live members switches only if this host has lost the current
/// address.
#[must_use]
pub fn address_by(source: SocketAddr, node: &Node) -> Option<SocketAddr> {
    let (source, own) = (canonical(source).ip(), node.local().addr);
    let is_fine = node.live_members() > 1 && is_local_ip(own.ip());
    if is_fine || source == own.ip() || !is_reachable(source) {
        return None;
    }
    // Without a pending seed, a connection into a local container only searches for a former visitor.
    if node.seeds_waiting() == 0 && is_container_bridge(source) {
        return None;
    }
    switch_to(source, node, "other members")
}

/// Logs and returns the node's new address, or returns `None` if the node advertises `ip` already.
fn switch_to(ip: IpAddr, node: &Node, peers: &str) -> Option<SocketAddr> {
    let own = node.local().addr;
    if ip == own.ip() {
        return None;
    }
    let addr = SocketAddr::new(ip, own.port());
    tracing::info!(%addr, instead_of = %own, "advertising the address from which this host reaches {peers}");
    Some(addr)
}
