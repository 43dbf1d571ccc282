//! The actions that a node requests from its runtime, which is the code that owns the sockets and the clock.

use core::net::SocketAddr;

use crate::event::Event;
use crate::identity::StreamId;
use crate::time::Instant;

/// An action that the runtime must perform. Perform the action, then poll the node again.
///
/// `buf` below is the buffer that you passed to `poll_output`. A *stream* is a TCP connection.
#[derive(Debug)]
#[must_use]
pub enum Output {
    /// Send `buf[..len]` as one datagram, from the gossip port.
    Send {
        /// Destination address.
        to: SocketAddr,
        /// Number of bytes to send from the buffer.
        len: usize,
    },
    /// Open a stream. Report the result with [`StreamInput::Connected`](crate::StreamInput::Connected) or
    /// [`StreamInput::Failed`](crate::StreamInput::Failed).
    Connect {
        /// Id of the new stream.
        stream: StreamId,
        /// Destination address.
        to: SocketAddr,
    },
    /// Write `buf[..len]` to a stream, and report [`StreamInput::Written`](crate::StreamInput::Written) once the socket
    /// has accepted all bytes. Until then, the node requests no further write on this stream.
    Write {
        /// Id of the stream.
        stream: StreamId,
        /// Number of bytes to write from the buffer.
        len: usize,
    },
    /// Flush and close a stream. Its id is invalid from now on.
    Close {
        /// Id of the stream.
        stream: StreamId,
    },
    /// Deliver an event to the application.
    Event(Event),
    /// No more actions are pending. Call [`Node::handle_tick`](crate::Node::handle_tick) no later than this time.
    /// `None` means that the node needs no wake-up.
    Timer(Option<Instant>),
}
