//! Binds the TCP ports on which servers connect to each other, and limits the number of open connections.

use core::time::Duration;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rumormill_host::socket;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;

/// Pause after a failed `accept`.
const RETRY_DELAY: Duration = Duration::from_millis(100);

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

/// A TCP listener that stops accepting while the maximum number of connections is open.
#[derive(Debug)]
pub(super) struct LimitedListener {
    listener: TcpListener,
    permits: Arc<Semaphore>,
}

/// An accepted connection. It counts against the limit until `permit` is dropped.
#[derive(Debug)]
pub(super) struct AcceptedConnection {
    pub(super) stream: TcpStream,
    pub(super) from: SocketAddr,
    pub(super) permit: OwnedSemaphorePermit,
}

impl LimitedListener {
    pub(super) fn new(listener: TcpListener, permits: usize) -> Self {
        socket::set_server_options(&listener);
        Self { listener, permits: Arc::new(Semaphore::new(permits)) }
    }

    /// Accepts the next connection once the limit allows it. Never returns `None`: the semaphore is never closed.
    pub(super) async fn accept(&self) -> Option<AcceptedConnection> {
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok()?;
        loop {
            match self.listener.accept().await {
                Ok((stream, from)) => return Some(AcceptedConnection { stream, from, permit }),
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
