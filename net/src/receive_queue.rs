//! Incoming datagrams on their way from a socket to a node.
//!
//! A runtime passes a *batch* of datagrams to the node before it polls the node, so that one ack can cover the whole
//! batch. The runtime never waits for a batch to fill, so a single datagram is answered at once.

use std::net::SocketAddr;
use std::{fmt, io};

use rumormill::Node;

use crate::offload::ReceivedRun;
use crate::socket::canonical;

/// Maximum number of datagrams that a runtime passes to a node between two polls.
pub const RECEIVE_BATCH_MAX: usize = 64;
/// Size of the buffer in bytes. Neither a datagram nor a [run](crate::offload) can be longer.
const BUFFER_LEN: usize = 65_536;

/// Returns whether a node can take another datagram before it is polled. One datagram can carry many messages, and the
/// node drops events when its queue overflows, so we keep most of that queue free.
#[must_use]
pub fn has_room_for_input(node: &Node) -> bool {
    node.gauges().events_waiting() + node.gauges().rumors_ready() <= node.params().events_max / 8
}

/// The datagrams that one system call has returned, and that the node has not received yet.
pub struct ReceiveQueue {
    buffer: Vec<u8>,
    /// The run in the buffer and the offset of its next datagram, unless all of its datagrams were taken.
    unread: Option<(ReceivedRun, usize)>,
}

impl Default for ReceiveQueue {
    fn default() -> Self {
        Self { buffer: vec![0; BUFFER_LEN], unread: None }
    }
}

impl fmt::Debug for ReceiveQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReceiveQueue").field("unread", &self.unread).finish_non_exhaustive()
    }
}

impl ReceiveQueue {
    /// Returns whether the next datagram needs no system call.
    #[must_use]
    pub const fn has_unread(&self) -> bool {
        self.unread.is_some()
    }

    /// Takes the next datagram with its sender. If the queue is empty, it first calls `read`, and returns any error.
    pub fn pop(
        &mut self,
        read: impl FnOnce(&mut [u8]) -> io::Result<ReceivedRun>,
    ) -> io::Result<(SocketAddr, &[u8])> {
        let (run, start) = match self.unread {
            Some(unread) => unread,
            None => (read(&mut self.buffer)?, 0),
        };
        let end = run.len.min(start + run.segment_len);
        self.unread = (end < run.len).then_some((run, end));
        Ok((canonical(run.from), &self.buffer[start..end]))
    }
}
