//! The UDP socket of a node.
//!
//! If the send buffer is full, the datagram is *retained*: we keep it, and send it first when there is space. Until
//! then the loop takes no output from the node, because further datagrams would be lost. The [`SendGuard`] limits this
//! wait.

use std::io;
use std::net::SocketAddr;

use mio::net::UdpSocket;
use rumormill::Instant;
use socket2::SockRef;

use crate::send_guard::{SendGuard, SendOutcome, SendSocket};
use crate::socket::{canonical, for_family};

/// Operations of a UDP socket, as a trait so that tests can provide a full socket buffer.
///
/// We make one system call per datagram. Batching with `recvmmsg` and `sendmmsg` saves little even when dozens of
/// datagrams are waiting, and is slower in the usual case of a single datagram.
pub(crate) trait DatagramSocket: SendSocket {
    fn receive(&self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)>;
}

impl SendSocket for UdpSocket {
    fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.send_to(bytes, to)
    }

    fn buffer_size(&self) -> io::Result<usize> {
        SockRef::from(self).buffer_size()
    }

    fn set_buffer_size(&self, size: usize) -> io::Result<()> {
        SockRef::from(self).set_buffer_size(size)
    }
}

impl DatagramSocket for UdpSocket {
    fn receive(&self, buf: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.recv_from(buf)
    }
}

/// A UDP socket with at most one retained datagram.
#[derive(Debug)]
pub(crate) struct UdpPort<S> {
    socket: S,
    local: SocketAddr,
    guard: SendGuard,
    retained: Option<(SocketAddr, Vec<u8>)>,
    /// Whether datagrams may be waiting. Readiness is edge-triggered, so we must remember this until a read returns
    /// `WouldBlock`.
    is_readable: bool,
}

impl<S: DatagramSocket> UdpPort<S> {
    pub(crate) fn new(socket: S, local: SocketAddr) -> Self {
        Self { socket, local, guard: SendGuard::default(), retained: None, is_readable: false }
    }

    pub(crate) const fn socket_mut(&mut self) -> &mut S {
        &mut self.socket
    }

    pub(crate) const fn local(&self) -> SocketAddr {
        self.local
    }

    pub(crate) const fn is_blocked(&self) -> bool {
        self.retained.is_some()
    }

    pub(crate) const fn is_readable(&self) -> bool {
        self.is_readable
    }

    pub(crate) const fn set_readable(&mut self) {
        self.is_readable = true;
    }

    /// Sends a datagram. Must not be called while one is retained.
    pub(crate) fn send(&mut self, now: Instant, to: SocketAddr, bytes: &[u8]) -> SendOutcome {
        debug_assert!(!self.is_blocked(), "at most one datagram is retained");
        let outcome = self.try_send(now, to, bytes);
        if outcome == SendOutcome::Retained {
            self.retained = Some((to, bytes.to_vec()));
        }
        outcome
    }

    /// Sends the retained datagram again; `None` if there is none.
    pub(crate) fn retry(&mut self, now: Instant) -> Option<SendOutcome> {
        let (to, bytes) = self.retained.take()?;
        let outcome = self.try_send(now, to, &bytes);
        if outcome == SendOutcome::Retained {
            self.retained = Some((to, bytes));
        }
        Some(outcome)
    }

    fn try_send(&mut self, now: Instant, to: SocketAddr, bytes: &[u8]) -> SendOutcome {
        self.guard.send_through(&self.socket, now, for_family(to, self.local), bytes)
    }

    /// Reads the next datagram; `None` if there is none. An error that the socket reports usually belongs to a datagram
    /// sent earlier.
    pub(crate) fn receive(&mut self, buf: &mut [u8]) -> Option<ReceiveOutcome> {
        match self.socket.receive(buf) {
            Ok((len, from)) => Some(ReceiveOutcome::Datagram { len, from: canonical(from) }),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.is_readable = false;
                None
            }
            Err(error) => {
                tracing::trace!(%error, "failed to receive a datagram");
                Some(ReceiveOutcome::Error)
            }
        }
    }
}

/// Result of reading the socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReceiveOutcome {
    Datagram { len: usize, from: SocketAddr },
    Error,
}
