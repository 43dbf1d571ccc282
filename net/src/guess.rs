//! Corrects an advertised address that was only guessed, so that the address follows the route to the first peer.
//!
//! Suppose that the virtual machines A and B both have 10.0.2.15 on their default routes, and share a second network. Both
//! guess 10.0.2.15. B dials its seed A, and switches to the local address of that connection. A has no seed. It switches when
//! B's request arrives, to the address from which it reaches the address that B advertises.
//!
//! A node cannot tell a guest from a real peer, so a further rule would only move the fault to another network. Where the
//! rules cannot decide, the log names `--advertise`.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};

use rumormill::{Instant, MemberState, Node, StreamId, StreamInput};

use crate::host_network::{
    is_container_bridge, is_local_ip, is_reachable, own_address, receives, route_to_peers,
    source_towards, subnet_contains_any,
};
use crate::socket::canonical;

/// Number of recent connections whose local addresses are kept. A request follows its connection within a round trip.
const ACCEPTED_MAX: usize = 32;

/// Passes input to a node, and corrects the node's address on the way. The default never changes the address.
#[derive(Debug, Default)]
pub struct AddressGuess {
    /// The wildcard address on which the node listens, or `None` if the advertised address was given.
    bound: Option<IpAddr>,
    /// The peers of an earlier run that the node has not met yet, without its configured seeds. Only the application knows them.
    saved_peers: Vec<SocketAddr>,
    /// The source of each recent incoming connection and the address that it has dialled, the latest first.
    accepted: VecDeque<(SocketAddr, IpAddr)>,
}

impl AddressGuess {
    /// Creates the guess of a node that is about to start.
    #[must_use]
    pub fn new(bound: &crate::Bound) -> Self {
        Self { bound: bound.is_addr_guessed.then(|| bound.local.ip()), ..Self::default() }
    }

    /// Replaces the peers of an earlier run that the node has not met yet.
    pub fn set_saved_peers(&mut self, saved: Vec<SocketAddr>) {
        self.saved_peers = saved;
    }

    /// Returns the address that leads to the seeds or the saved peers, if the node should switch to it at its start.
    pub fn initial_addr(
        &self,
        node: &Node,
        seeds: impl Iterator<Item = IpAddr>,
    ) -> Option<SocketAddr> {
        let bound = self.bound?;
        let saved = self.saved_peers.iter().filter(|&&peer| !is_local_visitor(peer, node));
        // One laptop on a VPN must not draw the node away from the saved peers that its present address serves.
        let is_served =
            saved.clone().any(|peer| source_towards(peer.ip()) == Some(node.local().addr.ip()));
        let route = match route_to_peers(bound, seeds) {
            None if !is_served => route_to_peers(bound, saved.map(SocketAddr::ip))?,
            route => route?,
        };
        switch_to(route.source, node, "its seeds or its former members")
    }

    /// Handles a connection from `source` to `peer`. Call this before the node learns that the stream is open.
    pub fn on_connected(
        &self,
        node: &mut Node,
        now: Instant,
        source: SocketAddr,
        peer: SocketAddr,
    ) {
        if !self.bound.is_some_and(|bound| receives(bound, source.ip())) {
            return;
        }
        // A peer on this host decides only if it is a seed, or if the host has lost the present address.
        let is_visit = node.live_members() == 1
            && node.gauges().seeds_waiting() == 0
            && is_local_visitor(peer, node)
            && is_local_ip(node.local().addr.ip());
        if !is_visit && let Some(addr) = address_by(source, node) {
            node.set_addr(now, addr);
        }
    }

    /// Records an incoming connection from `source` to `local`. A connection alone changes nothing, as it may be a port scan.
    pub fn on_accepted(&mut self, source: SocketAddr, local: SocketAddr) {
        self.accepted.truncate(ACCEPTED_MAX - 1);
        self.accepted.push_front((canonical(source), canonical(local).ip()));
    }

    /// Passes an event of a stream to the node.
    pub fn handle_stream(
        &self,
        node: &mut Node,
        now: Instant,
        stream: StreamId,
        input: StreamInput<'_>,
    ) {
        let correct_addr = |node: &Node, source, joiner, listed: Option<SocketAddr>| match listed {
            // The peer has not noticed a restart, and accepts no new address while the old one answers.
            Some(addr) if self.listens_at(node, addr) => {
                switch_to(addr.ip(), node, "its former members")
            }
            _ => self.addr_for_joiner(node, source, joiner),
        };
        // Errors can be ignored. Either the node has already closed the stream, or the bytes were malformed, in which
        // case the node counts them and closes the stream itself.
        let _ = node.handle_stream_with(now, stream, input, &correct_addr);
    }

    /// Passes a datagram to the node.
    pub fn handle_packet(&self, node: &mut Node, now: Instant, from: SocketAddr, packet: &[u8]) {
        // A node that has listed a peer stays, because a late datagram of a departed guest may come from any network.
        let may_change = self.bound.is_some() && node.members().nth(1).is_none();
        let was_pinged = node.was_pinged();
        // The node counts invalid packets itself, so the error can be ignored.
        let _ = node.handle_packet(now, from, packet);
        // The peers of the previous run still send to its address. A restarted node must return to that address before it
        // answers, because the peers would take a second address that works for a second node with the same name.
        let is_first_contact = || node.live_members() > 1 || node.was_pinged() && !was_pinged;
        if may_change
            && is_first_contact()
            && let Some(addr) = self.addr_for_joiner(node, from, from)
        {
            node.set_addr(now, addr);
        }
    }

    /// Returns whether a node that guesses its address can be reached at `addr`, and may advertise it.
    fn listens_at(&self, node: &Node, addr: SocketAddr) -> bool {
        self.bound.is_some_and(|bound| receives(bound, addr.ip()))
            && addr.port() == node.local().addr.port()
            && source_towards(addr.ip()) == Some(addr.ip())
    }

    /// Returns the address to which a lone node switches for a peer that sends from `source` and advertises `joiner`.
    fn addr_for_joiner(
        &self,
        node: &Node,
        source: SocketAddr,
        joiner: SocketAddr,
    ) -> Option<SocketAddr> {
        let bound = self.bound?;
        // A peer that has reached the present or the default address needs no other, and later peers may depend on that one.
        let dialled = self.accepted.iter().find(|(from, _)| *from == source).map(|&(_, ip)| ip);
        let proven =
            dialled.filter(|&ip| ip == node.local().addr.ip() || Some(ip) == own_address(bound));
        let ip = proven.or_else(|| source_towards(joiner.ip()))?;
        // A visitor from this host says nothing about the network through which other hosts will come.
        let is_visitor = || {
            source_towards(source.ip()).is_none_or(is_container_bridge) || is_container_bridge(ip)
        };
        if ip == node.local().addr.ip() || !receives(bound, ip) || is_visitor() {
            return None;
        }
        // A known peer may have been a guest, so nothing keeps the node from returning to the default route.
        if own_address(bound) != Some(ip) {
            // The route to the joiner may begin at the end of a tunnel, which the joiner's site does not route. The dialled
            // address need only share the subnet, because it may be a floating address.
            let lacks_evidence =
                dialled.is_some_and(|dialled| !subnet_contains_any(ip, &[dialled, joiner.ip()]));
            if lacks_evidence || self.knows_peer_elsewhere(node, bound, ip) {
                tracing::warn!(
                    "keeping the advertised address {}, although this host reaches the joining member at {joiner} from \
                     {ip}: if the two stay apart, set --advertise",
                    node.local().addr
                );
                return None;
            }
        }
        switch_to(ip, node, &format!("the joining member at {joiner}"))
    }

    /// Returns whether the node has lost or still awaits a member that may be unable to reach this host at `ip`.
    fn knows_peer_elsewhere(&self, node: &Node, bound: IpAddr, ip: IpAddr) -> bool {
        // A member that has left, like a saved peer, may only be restarting.
        let left = node.members().filter(|it| it.state == MemberState::Left).map(|it| it.addr);
        let mut known = node.remembered_addrs().chain(left).chain(self.saved_peers.iter().copied());
        known.any(|peer| {
            receives(bound, peer.ip())
                && source_towards(peer.ip()) != Some(ip)
                && !is_local_visitor(peer, node)
        })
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
