//! Hooks for tracing a node's rumours and datagrams.

use core::fmt::Debug;
use std::net::SocketAddr;

use rumormill::{Channel, Datagram, Node, RumorId};

use super::wall::Wall;

/// A rumour received for the first time.
#[derive(Clone, Copy, Debug)]
pub struct Arrival<'a> {
    /// Id of the rumour.
    pub id: &'a RumorId,
    /// Channel of the rumour.
    pub channel: Channel,
    /// Content of the rumour.
    pub payload: &'a [u8],
    /// Address of the member that forwarded the rumour.
    pub from: SocketAddr,
    /// Number of hops so far, if the wire format carries it.
    pub hop: Option<u8>,
}

/// Callbacks for a node's rumours and datagrams, called on the node's event loop.
pub trait Observer: Debug {
    /// Called once the node is bound. `label` is the node's name in the trace.
    fn on_start(&mut self, at: Wall, node: &Node, label: &str);

    /// Called when the node has broadcast a local write.
    fn on_created(&mut self, at: Wall, id: &RumorId, payload: &[u8]);

    /// Called when a rumour arrives for the first time.
    fn on_arrival(&mut self, at: Wall, arrival: &Arrival<'_>);

    /// Called when a datagram of `len` bytes has been sent.
    fn on_datagram(&mut self, at: Wall, to: SocketAddr, len: usize, datagram: &Datagram);

    /// Called when the node has stopped.
    fn on_end(&mut self);
}
