//! Binds the TCP ports on which servers connect to each other, and limits the number of open connections.

use core::time::Duration;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use kv_common::file_limit::Share;
use kv_common::socket;
use kv_common::strangers::{PortLimits, Seat, Strangers};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;
use tokio::time::sleep;

/// Pause after a failed `accept`.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Minimum number of file descriptors of a port, however few the process has. A cell cannot work without its peers.
const FILES_MIN: usize = 32;

/// Offset that is added to the gossip port to get the default port for connections between servers.
pub const PEER_PORT_OFFSET: u16 = 1_000;

/// Binds the port for connections between servers, and returns the listener with its address.
///
/// Uses `explicit` if it is given. The default is the gossip port plus [`PEER_PORT_OFFSET`], which is predictable, so
/// that an operator can open it in a firewall in advance. If the default port is in use, binds any free port. That
/// works because the other servers learn the port by gossip. An error includes the address that could not be bound.
pub(super) async fn bind_peer_port(
    explicit: Option<SocketAddr>,
    gossip: SocketAddr,
) -> Result<(TcpListener, SocketAddr), (SocketAddr, io::Error)> {
    let bind = async |addr: SocketAddr| {
        let listener = TcpListener::bind(addr).await.map_err(|error| (addr, error))?;
        let bound = listener.local_addr().map_err(|error| (addr, error))?;
        Ok((listener, bound))
    };
    if let Some(addr) = explicit {
        return bind(addr).await;
    }
    // Gossip port 0 means that the operating system chooses the port, so there is no fixed port to add the offset to.
    let default = gossip.port().checked_add(PEER_PORT_OFFSET).filter(|_| gossip.port() != 0);
    if let Some(port) = default
        && let Ok(bound) = bind(SocketAddr::new(gossip.ip(), port)).await
    {
        return Ok(bound);
    }
    bind(SocketAddr::new(gossip.ip(), 0)).await
}

/// A TCP listener that keeps connections in their handshake apart from the connections of authenticated servers.
#[derive(Debug)]
pub(super) struct LimitedListener {
    listener: TcpListener,
    strangers: Arc<Strangers>,
    permits: Arc<Semaphore>,
}

/// An accepted connection, which has not authenticated yet.
#[derive(Debug)]
pub(super) struct AcceptedConnection {
    pub(super) stream: TcpStream,
    pub(super) from: SocketAddr,
    pub(super) admission: Admission,
}

/// The place of a connection among the [strangers](kv_common::strangers).
#[derive(Debug)]
pub(super) struct Admission {
    _seat: Seat,
    eviction: Arc<Notify>,
    permits: Arc<Semaphore>,
}

impl Admission {
    /// Runs the handshake, unless newer connections displace this one. The authenticated connection counts against the
    /// port's limit until the caller drops the returned permit.
    pub(super) async fn authenticate<T>(
        self,
        handshake: impl Future<Output = io::Result<T>>,
    ) -> io::Result<(T, OwnedSemaphorePermit)> {
        let admit = async {
            let channel = handshake.await?;
            let permit =
                Arc::clone(&self.permits).acquire_owned().await.map_err(io::Error::other)?;
            Ok((channel, permit))
        };
        tokio::select! {
            admitted = admit => admitted,
            () = self.eviction.notified() => Err(io::Error::other("too many handshakes are under way")),
        }
    }
}

impl LimitedListener {
    /// Creates a listener for at most `servers_max` authenticated connections.
    pub(super) fn new(listener: TcpListener, servers_max: usize) -> Self {
        socket::set_server_options(&listener);
        let limits = PortLimits::new(Share::CELL_PEERS.files().max(FILES_MIN), servers_max, true);
        let permits = Arc::new(Semaphore::new(limits.clients));
        Self { listener, strangers: Strangers::new(limits.strangers), permits }
    }

    /// Accepts the next connection.
    pub(super) async fn accept(&self) -> AcceptedConnection {
        loop {
            // Handshakes go on, and displaced connections close, even while connections keep arriving.
            yield_now().await;
            match self.listener.accept().await {
                Ok((stream, from)) => {
                    let eviction = Arc::default();
                    let seat = self.strangers.seat(from.ip(), &eviction);
                    let admission =
                        Admission { _seat: seat, eviction, permits: Arc::clone(&self.permits) };
                    return AcceptedConnection { stream, from, admission };
                }
                // Typical causes are that the process has run out of file descriptors, or that the peer has already
                // disconnected.
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection of another server");
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}
