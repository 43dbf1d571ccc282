//! A client's non-blocking connection.

use std::io;

use bytes::Bytes;
use mio::Token;

use super::session::Session;
use super::transport::Transport;

/// On these systems a short read has drained the socket. Elsewhere the next readiness event comes only after a read has
/// returned `WouldBlock`.
const SHORT_READ_DRAINS_SOCKET: bool = cfg!(any(target_os = "linux", target_os = "macos"));

/// State of a connection after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionState {
    Open,
    /// The connection is to be closed.
    Closed,
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) transport: Transport,
    pub(super) token: Token,
    pub(super) session: Session,
    /// Readiness is edge-triggered.
    is_readable: bool,
    is_writable: bool,
    /// The client has closed its side; unread bytes may remain.
    has_hung_up: bool,
    /// This side of the connection is closed. Closing it again would cause another readiness event.
    is_shut_down: bool,
    /// The client is in the queue.
    pub(super) is_queued: bool,
    /// Number of the store change that must be synced to disk before the replies are sent.
    pub(super) awaited_change: Option<u64>,
    /// Whether output was left when the client's latest commands began. A reply may have been sent in part then.
    pub(super) has_earlier_output: bool,
    /// The next command, if it has had to wait. Nothing is read from the client until it has run.
    pub(super) held_command: Option<Vec<Bytes>>,
    /// The held command still has to wait.
    pub(super) is_throttled: bool,
    /// Memory usage last reported to `ClientMemory`, in bytes.
    pub(super) accounted_bytes: usize,
}

impl Client {
    pub(super) const fn new(transport: Transport, token: Token, session: Session) -> Self {
        Self {
            transport,
            token,
            session,
            is_readable: true,
            is_writable: true,
            has_hung_up: false,
            is_shut_down: false,
            is_queued: false,
            awaited_change: None,
            has_earlier_output: false,
            held_command: None,
            is_throttled: false,
            accounted_bytes: 0,
        }
    }

    pub(super) fn on_ready(&mut self, event: &mio::event::Event) {
        self.has_hung_up |= event.is_read_closed() || event.is_error();
        self.is_readable |= event.is_readable() || event.is_read_closed() || event.is_error();
        self.is_writable |= event.is_writable() || event.is_write_closed() || event.is_error();
    }

    /// Returns whether pushed messages may be sent before the turn ends: no earlier reply is waiting for the disk.
    pub(super) const fn may_write_early(&self) -> bool {
        self.awaited_change.is_none() && !self.session.has_written
    }

    /// Returns whether the next command may be executed.
    pub(super) fn may_execute(&self, is_memory_low: bool) -> bool {
        self.awaited_change.is_none() && self.session.may_execute(is_memory_low)
    }

    /// Returns whether the client can make progress without another readiness event.
    pub(super) fn has_work(&self, is_memory_low: bool) -> bool {
        if self.held_command.is_some() {
            return !self.is_throttled && self.awaited_change.is_none();
        }
        self.may_execute(is_memory_low)
            || self.is_readable && self.session.wants_input(is_memory_low)
    }

    /// Returns the memory that the client takes, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.session.memory() + self.held_command.iter().flatten().map(Bytes::len).sum::<usize>()
    }

    /// Reads once, unless the session or the network applies backpressure.
    pub(super) fn read(&mut self, buffer: &mut [u8], is_memory_low: bool) -> ConnectionState {
        if self.is_readable
            && self.held_command.is_none()
            && self.session.wants_input(is_memory_low)
        {
            match self.transport.read(buffer) {
                Ok(len) => {
                    self.session.receive(&buffer[..len]);
                    // The hang-up may have been reported in the same event as these bytes.
                    let is_short_read = len < buffer.len() && !self.transport.is_tls();
                    self.is_readable =
                        !(SHORT_READ_DRAINS_SOCKET && is_short_read && !self.has_hung_up);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.is_readable = false,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return ConnectionState::Closed,
            }
        }
        if self.session.is_aborted() { ConnectionState::Closed } else { ConnectionState::Open }
    }

    /// Writes pending output until the socket would block.
    pub(super) fn write(&mut self) -> ConnectionState {
        while self.is_writable && !self.session.output().is_empty() {
            match self.transport.write(self.session.output()) {
                Ok(0) => return ConnectionState::Closed,
                Ok(len) => self.session.on_sent(len),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.is_writable = false,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return ConnectionState::Closed,
            }
        }
        if self.is_writable && self.transport.has_unsent() {
            match self.transport.flush() {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.is_writable = false,
                Err(_) => return ConnectionState::Closed,
            }
        }
        if self.session.is_aborted() || self.session.is_finished() && !self.transport.has_unsent() {
            return ConnectionState::Closed;
        }
        if self.session.is_refused()
            && self.session.unsent_len() == 0
            && !self.transport.has_unsent()
            && !core::mem::replace(&mut self.is_shut_down, true)
        {
            self.transport.shutdown_write();
        }
        ConnectionState::Open
    }
}
