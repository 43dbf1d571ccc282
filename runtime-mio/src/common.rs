//! Resources that all nodes of an event loop share: the clock, the poller, the counters and the I/O buffers.

use rumormill_net::{Clock, SendOutcome};
use std::io;

use crate::poller::Poller;

/// Size of the buffers in bytes: the largest datagram, and the largest chunk read from a stream at once.
const BUFFER_LEN: usize = 65_536;

/// State shared by all nodes of a loop. Each node borrows this state while working.
#[derive(Debug)]
pub(crate) struct Common {
    pub(crate) clock: Clock,
    pub(crate) poller: Poller,
    pub(crate) stats: RuntimeStats,
    /// The last received chunk of a stream.
    pub(crate) receive_buffer: Vec<u8>,
    /// Output of a node that is about to be sent.
    pub(crate) send_buffer: Vec<u8>,
}

impl Common {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            clock: Clock::start(),
            poller: Poller::new()?,
            stats: RuntimeStats::default(),
            receive_buffer: vec![0; BUFFER_LEN],
            send_buffer: vec![0; BUFFER_LEN],
        })
    }
}

/// Counters of the event loop since its start, including all I/O errors. Each node also has
/// [its own counters](rumormill::Node::stats).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuntimeStats {
    /// Datagrams that were delayed by a full socket buffer.
    pub datagrams_retained: u64,
    /// Datagrams that the system refused to send, for example because there was no route.
    pub datagrams_refused: u64,
    /// Datagrams dropped because too many are delayed by [`Runtime::set_delay`](crate::Runtime::set_delay).
    pub datagrams_dropped: u64,
    /// Datagrams dropped to keep the socket usable, because their destination did not answer ARP, or because the socket
    /// buffer had been full for too long.
    pub datagrams_shed: u64,
    /// Size in bytes of the UDP receive buffer that the system has granted to the node that was added last, or 0 if unknown.
    pub receive_buffer_bytes: u64,
    /// Errors while receiving datagrams.
    pub receive_errors: u64,
    /// Errors while accepting streams.
    pub accept_errors: u64,
    /// Streams accepted and closed at once, because the node already had the maximum number.
    pub streams_hung_up: u64,
    /// Streams that could not be opened to another member.
    pub connect_errors: u64,
    /// Iterations of the loop.
    pub turns: u64,
}

impl RuntimeStats {
    pub(crate) fn count(&mut self, outcome: SendOutcome) {
        match outcome {
            SendOutcome::Sent => {}
            SendOutcome::Retained => self.datagrams_retained += 1,
            SendOutcome::Refused => self.datagrams_refused += 1,
            SendOutcome::Shed => self.datagrams_shed += 1,
        }
    }
}
