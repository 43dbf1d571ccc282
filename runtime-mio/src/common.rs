//! Clock, poll, counters and buffers that the nodes of a loop share.

use std::io;

use crate::clock::Clock;
use crate::poller::Poller;
use crate::send_guard::SendOutcome;

/// Size of the buffers in bytes: the largest datagram, and the largest chunk read from a stream at once.
const BUFFER_LEN: usize = 65_536;

/// State shared by all nodes of a loop. Each node borrows this state while working.
#[derive(Debug)]
pub(crate) struct Common {
    pub(crate) clock: Clock,
    pub(crate) poller: Poller,
    pub(crate) stats: RuntimeStats,
    /// The last received datagram or chunk of a stream.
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

/// Counters of the event loop, with all I/O errors since the start. Each node has [its own](rumormill::Node::stats),
/// too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuntimeStats {
    /// Datagrams that were delayed by a full socket buffer.
    pub datagrams_retained: u64,
    /// Datagrams that the system refused to send, such as for want of a route.
    pub datagrams_refused: u64,
    /// Datagrams dropped because too many are delayed by [`Runtime::set_delay`](crate::Runtime::set_delay).
    pub datagrams_dropped: u64,
    /// Datagrams dropped to keep the socket usable: those for hosts that do not answer ARP, and those that found the
    /// socket buffer full for 100 ms.
    pub datagrams_shed: u64,
    /// Errors while receiving datagrams.
    pub receive_errors: u64,
    /// Errors while accepting streams.
    pub accept_errors: u64,
    /// Streams accepted and closed at once, because the node already had the maximum number.
    pub streams_hung_up: u64,
    /// Streams that could not be opened to another member.
    pub connect_errors: u64,
    /// Turns of the loop.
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
