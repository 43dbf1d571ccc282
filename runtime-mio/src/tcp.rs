//! A non-blocking TCP connection that reads and writes in chunks.

use std::io::{self, Read as _, Write as _};

use mio::Token;
use mio::net::TcpStream;

/// Result of an attempt to connect, read or write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Nothing happened: the socket is not ready, or nothing is pending.
    Waiting,
    /// The connection is open.
    Connected,
    /// All pending bytes have been handed to the system.
    Written,
    /// Number of bytes read.
    Read(usize),
    /// The peer has closed its sending side.
    Closed,
    /// The connection is broken.
    Failed,
}

#[derive(Debug)]
pub(crate) struct Connection {
    socket: TcpStream,
    pub(crate) token: Token,
    is_connecting: bool,
    /// Whether the node has written its first message on an outgoing connection. We read nothing before that, because
    /// the node expects no input yet. Input can arrive early if we have reached another service, such as SSH with its
    /// banner.
    may_read: bool,
    /// Whether input may be waiting. Readiness is edge-triggered; see `UdpPort`.
    is_readable: bool,
    is_writable: bool,
    outgoing: Vec<u8>,
    written: usize,
}

impl Connection {
    /// Wraps an accepted connection.
    pub(crate) fn accepted(socket: TcpStream, token: Token) -> Self {
        disable_nagle(&socket);
        Self::new(socket, token, false)
    }

    /// Wraps a dialled connection that is not open yet.
    pub(crate) const fn dialled(socket: TcpStream, token: Token) -> Self {
        Self::new(socket, token, true)
    }

    const fn new(socket: TcpStream, token: Token, is_connecting: bool) -> Self {
        Self {
            socket,
            token,
            is_connecting,
            may_read: !is_connecting,
            is_readable: false,
            is_writable: false,
            outgoing: Vec::new(),
            written: 0,
        }
    }

    pub(crate) const fn socket(&self) -> &TcpStream {
        &self.socket
    }

    pub(crate) const fn socket_mut(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    /// Handles readiness of the socket.
    pub(crate) fn on_ready(&mut self, event: &mio::event::Event) {
        self.is_readable |= event.is_readable() || event.is_read_closed() || event.is_error();
        self.is_writable |= event.is_writable() || event.is_write_closed() || event.is_error();
    }

    /// Returns whether a turn could make progress with this connection.
    pub(crate) fn has_work(&self) -> bool {
        let writing = self.is_connecting || self.written < self.outgoing.len();
        (self.is_writable && writing) || (self.is_readable && self.may_read)
    }

    /// Adds bytes to be written. The previous chunk must have been written: the node sends one at a time.
    pub(crate) fn write(&mut self, bytes: &[u8]) {
        debug_assert!(self.outgoing.is_empty(), "at most one chunk is being written");
        self.outgoing.extend_from_slice(bytes);
        // Only an attempt to write shows whether the socket buffer has space.
        self.is_writable = true;
    }

    /// Continues to connect or to write.
    pub(crate) fn advance(&mut self) -> Progress {
        if !self.is_writable {
            return Progress::Waiting;
        }
        if self.is_connecting {
            return self.finish_connecting();
        }
        while self.written < self.outgoing.len() {
            match self.socket.write(&self.outgoing[self.written..]) {
                Ok(0) => return Progress::Failed,
                Ok(len) => self.written += len,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.is_writable = false;
                    return Progress::Waiting;
                }
                Err(_) => return Progress::Failed,
            }
        }
        if self.outgoing.is_empty() {
            return Progress::Waiting;
        }
        self.outgoing.clear();
        self.written = 0;
        self.may_read = true;
        Progress::Written
    }

    fn finish_connecting(&mut self) -> Progress {
        if !matches!(self.socket.take_error(), Ok(None)) {
            return Progress::Failed;
        }
        match self.socket.peer_addr() {
            Ok(_) => {
                self.is_connecting = false;
                disable_nagle(&self.socket);
                Progress::Connected
            }
            Err(error) if error.kind() == io::ErrorKind::NotConnected => {
                self.is_writable = false;
                Progress::Waiting
            }
            Err(_) => Progress::Failed,
        }
    }

    /// Reads one chunk.
    pub(crate) fn read(&mut self, buf: &mut [u8]) -> Progress {
        if !self.is_readable || !self.may_read {
            return Progress::Waiting;
        }
        loop {
            return match self.socket.read(buf) {
                Ok(0) => {
                    self.is_readable = false;
                    Progress::Closed
                }
                Ok(len) => Progress::Read(len),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.is_readable = false;
                    Progress::Waiting
                }
                Err(_) => Progress::Failed,
            };
        }
    }
}

/// Sets `TCP_NODELAY`. The node batches its writes already, and Nagle's algorithm would delay a message until the
/// previous one is acknowledged. Errors are ignored, because the socket also works without the option.
fn disable_nagle(socket: &TcpStream) {
    let _ = socket.set_nodelay(true);
}
