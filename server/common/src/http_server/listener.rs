//! The listener of a port for HTTP clients.

use std::io;
use std::net::SocketAddr;

use axum::serve::Listener;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};

use crate::local_user::{UserCheck, UserRefusal};

/// The other end of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    pub(super) addr: SocketAddr,
    /// Set if the client's user may not use the port. Routes get the refusal as an extension of each request.
    pub(super) refusal: Option<UserRefusal>,
}

impl From<SocketAddr> for Origin {
    fn from(addr: SocketAddr) -> Self {
        Self { addr, refusal: None }
    }
}

/// A listener for [`serve`](super::serve) that checks the user behind each connection.
#[derive(Debug)]
pub struct ClientListener {
    listener: TcpListener,
    users: UserCheck,
}

impl ClientListener {
    /// Converts a bound listener. Must be called in the runtime of the server.
    ///
    /// # Errors
    ///
    /// I/O errors of the system.
    pub fn new(listener: std::net::TcpListener, users: UserCheck) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        Ok(Self { listener: TcpListener::from_std(listener)?, users })
    }
}

impl Listener for ClientListener {
    type Io = TcpStream;
    type Addr = Origin;

    async fn accept(&mut self) -> (TcpStream, Origin) {
        let (stream, addr) = Listener::accept(&mut self.listener).await;
        // Responses are sent at once, without waiting for more data to fill a packet.
        let _ = stream.set_nodelay(true);
        let refusal = self.users.check(&SockRef::from(&stream), addr).err();
        (stream, Origin { addr, refusal })
    }

    fn local_addr(&self) -> io::Result<Origin> {
        self.listener.local_addr().map(Origin::from)
    }
}
