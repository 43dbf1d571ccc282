//! The UDP socket of a node, with its queues of incoming and outgoing datagrams.

use std::io;
use std::net::SocketAddr;

use mio::net::UdpSocket;
use rumormill_net::{
    Clock, ReceiveQueue, ReceivedRun, SendQueue, SendSocket, for_family, receive_run,
};
use socket2::SockRef;

use crate::common::RuntimeStats;

/// Operations of a UDP socket, as a trait so that tests can provide a full socket buffer.
pub(crate) trait DatagramSocket: SendSocket {
    fn receive(&self, buf: &mut [u8]) -> io::Result<ReceivedRun>;
}

/// A real socket. Single datagrams go through mio, which on Windows must see each `WouldBlock` to report readiness again.
#[derive(Debug)]
pub(crate) struct PolledSocket(pub(crate) UdpSocket);

impl SendSocket for PolledSocket {
    fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.0.send_to(bytes, to)
    }

    fn can_send_runs(&self) -> bool {
        SockRef::from(&self.0).can_send_runs()
    }

    fn send_run(&self, bytes: &[u8], segment_len: usize, to: SocketAddr) -> io::Result<usize> {
        SockRef::from(&self.0).send_run(bytes, segment_len, to)
    }

    fn buffer_size(&self) -> io::Result<usize> {
        SockRef::from(&self.0).buffer_size()
    }

    fn set_buffer_size(&self, size: usize) -> io::Result<()> {
        SockRef::from(&self.0).set_buffer_size(size)
    }
}

impl DatagramSocket for PolledSocket {
    fn receive(&self, buf: &mut [u8]) -> io::Result<ReceivedRun> {
        receive_run(&self.0, buf, |buf| self.0.recv_from(buf))
    }
}

/// A UDP socket with the datagrams that wait on either side of it.
#[derive(Debug)]
pub(crate) struct UdpPort<S> {
    socket: S,
    local: SocketAddr,
    outgoing: SendQueue,
    incoming: ReceiveQueue,
    /// Whether datagrams may be waiting. Readiness is edge-triggered, so we must remember this until a read returns
    /// `WouldBlock`.
    is_readable: bool,
}

impl<S: DatagramSocket> UdpPort<S> {
    pub(crate) fn new(socket: S, local: SocketAddr, may_offload: bool) -> Self {
        Self {
            socket,
            local,
            outgoing: SendQueue::new(may_offload),
            incoming: ReceiveQueue::default(),
            is_readable: false,
        }
    }

    pub(crate) const fn socket_mut(&mut self) -> &mut S {
        &mut self.socket
    }

    pub(crate) const fn local(&self) -> SocketAddr {
        self.local
    }

    pub(crate) const fn is_blocked(&self) -> bool {
        self.outgoing.is_blocked()
    }

    pub(crate) const fn is_readable(&self) -> bool {
        self.is_readable
    }

    pub(crate) const fn has_unread(&self) -> bool {
        self.incoming.has_unread()
    }

    pub(crate) const fn set_readable(&mut self) {
        self.is_readable = true;
    }

    /// Queues a datagram for the next [`flush`](Self::flush). Must not be called while the socket is blocked.
    pub(crate) fn push(
        &mut self,
        clock: &Clock,
        stats: &mut RuntimeStats,
        to: SocketAddr,
        bytes: &[u8],
        is_retransmission: bool,
    ) {
        debug_assert!(!self.is_blocked(), "a blocked queue must not grow");
        self.outgoing.push(for_family(to, self.local), bytes, is_retransmission);
        if self.outgoing.is_full() {
            self.flush(clock, stats);
        }
    }

    /// Sends the queued datagrams, as far as the socket buffer has space.
    pub(crate) fn flush(&mut self, clock: &Clock, stats: &mut RuntimeStats) {
        if !self.outgoing.is_empty() {
            self.outgoing.flush(&self.socket, clock.now(), |outcome| stats.count(outcome));
        }
    }

    /// Reads the next datagram; `None` if there is none. An error that the socket reports usually belongs to a datagram
    /// sent earlier.
    pub(crate) fn receive(&mut self) -> Option<ReceiveOutcome<'_>> {
        match self.incoming.pop(|buffer| self.socket.receive(buffer)) {
            Ok((from, packet)) => Some(ReceiveOutcome::Datagram { packet, from }),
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
pub(crate) enum ReceiveOutcome<'a> {
    Datagram { packet: &'a [u8], from: SocketAddr },
    Error,
}
