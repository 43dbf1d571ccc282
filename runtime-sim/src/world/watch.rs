//! Hooks through which a test observes the traffic and the nodes of a simulation.

use core::net::SocketAddr;

use rumormill::{Event, Instant, Node};

use crate::process::ProcessId;

/// A read-only observer of a simulation. All times are the world's virtual time, not that of a process' own clock.
pub trait Watch {
    /// Called when a process has started, with its node.
    fn started(&mut self, at: Instant, id: ProcessId, node: &Node) {
        let _ = (at, id, node);
    }

    /// Called when a process has crashed.
    fn ended(&mut self, at: Instant, id: ProcessId, node: &Node) {
        let _ = (at, id, node);
    }

    /// Called when a node has sent a datagram, which may get lost.
    fn sent(&mut self, at: Instant, id: ProcessId, node: &Node, to: SocketAddr, bytes: &[u8]) {
        let _ = (at, id, node, to, bytes);
    }

    /// Called when the network has decided the fate of a datagram, once for each copy.
    ///
    /// `arrives` is the arrival time, or `None` if the datagram is lost or waits for its link to open.
    fn travels(&mut self, at: Instant, from: ProcessId, to: ProcessId, arrives: Option<Instant>) {
        let _ = (at, from, to, arrives);
    }

    /// Called when a datagram is handed to a node.
    fn received(&mut self, at: Instant, id: ProcessId, from: SocketAddr, bytes: &[u8]) {
        let _ = (at, id, from, bytes);
    }

    /// Called when a node has accepted a stream.
    fn called(&mut self, at: Instant, id: ProcessId, node: &Node, caller: SocketAddr) {
        let _ = (at, id, node, caller);
    }

    /// Called when a node has delivered an event to its application.
    fn told(&mut self, at: Instant, id: ProcessId, node: &Node, event: &Event) {
        let _ = (at, id, node, event);
    }

    /// Called when a node has handled an input and all its outputs are carried out. `streams` counts its open streams.
    fn turned(&mut self, at: Instant, id: ProcessId, node: &Node, streams: usize) {
        let _ = (at, id, node, streams);
    }
}

/// An observer that ignores everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct Unwatched;

impl Watch for Unwatched {}
