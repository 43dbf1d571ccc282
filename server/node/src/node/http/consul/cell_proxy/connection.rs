//! Connections from a node to a server of its cell.
//!
//! A server with a certificate is reached over TLS. Otherwise the connection is encrypted with the gossip key, if the
//! node has one and the server announces that it does too. The choice is made before the node connects. A failed
//! handshake never changes it, because anybody on the network can make a handshake fail.
//!
//! At an address in `--cell` about which gossip says nothing, the node requires encryption too. Such an address may belong
//! to a proxy or to a server with another key. So the node accepts a refusal there on loopback, and with `--insecure cell`.

use std::io;
use std::net::SocketAddr;
use std::sync::Once;

use axum::body::Body;
use axum::http::request::Parts;
use axum::response::Response;
use kv_common::forward::{SendError, Transport, Upstream};
use kv_common::noise::NoiseStream;
use kv_common::socket;
use rumormill_lock::tls::explain_failure;
use tokio::net::TcpStream;

use crate::node::http::state::{HttpState, read_node};

/// A server of the cell, and the way to connect to it.
pub(super) struct CellServer<'a> {
    pub(super) state: &'a HttpState,
    pub(super) addr: SocketAddr,
    pub(super) transport: Transport,
    /// The server's name in `--cell`, if any. The server's certificate must be valid for that name, or else for the IP
    /// address.
    pub(super) host: Option<&'a str>,
    /// Whether the server is in this node's gossip cluster, and so knows whether this node is alive.
    pub(super) is_member: bool,
    /// Whether the server must tell its cell on each new connection, because `--cell` lists several servers.
    pub(super) must_identify: bool,
}

/// Reason why a connection cannot be opened, in one line.
pub(super) enum ConnectError {
    /// TLS has failed for a reason that no retry repairs.
    Tls(String),
    /// The server belongs to another cell than the chosen one.
    OtherCell,
    Other(String),
}

impl From<io::Error> for ConnectError {
    fn from(error: io::Error) -> Self {
        explain_failure(&error).map_or_else(|| Self::Other(error.to_string()), Self::Tls)
    }
}

impl CellServer<'_> {
    /// Sends a request, and keeps the connection for another request.
    pub(super) async fn send(
        &self,
        mut upstream: Upstream,
        head: &Parts,
        body: Body,
    ) -> Result<Response, SendError> {
        let response = upstream.send(head, body).await?;
        self.state.upstreams.put(upstream, self.transport);
        Ok(response)
    }

    /// Opens a connection.
    pub(super) async fn connect(&self) -> Result<Upstream, ConnectError> {
        let stream = self.dial().await?;
        // Boxed, the large state of a handshake takes no room in requests that wait.
        let started = match self.transport {
            Transport::Plain => Upstream::start(self.addr, stream).await,
            Transport::Noise => {
                let stream = Box::pin(self.start_noise(stream)).await;
                let stream = Box::new(stream.inspect_err(|_| self.warn_of_refusal())?);
                Upstream::start(self.addr, stream).await
            }
            Transport::NoiseIfOffered => {
                if let Ok(stream) = Box::pin(self.start_noise(stream)).await {
                    Upstream::start(self.addr, Box::new(stream)).await
                } else {
                    Upstream::start(self.addr, self.dial().await?).await
                }
            }
            Transport::Tls => {
                let host = self.host.map_or_else(|| self.addr.ip().to_string(), str::to_owned);
                let stream = Box::new(Box::pin(self.state.tls.cell.connect(&host, stream)).await?);
                Upstream::start(self.addr, stream).await
            }
        };
        started.map_err(ConnectError::Other)
    }

    async fn dial(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(self.addr).await?;
        // The connection may be idle for minutes: a blocking query returns only when a key changes.
        socket::set_client_options(&stream);
        // A request or its body must not wait for the acknowledgement of what was sent before.
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    /// Performs the handshake with the node's primary key. The key is read for each connection, because a blocking query
    /// may outlast a rotation.
    async fn start_noise(&self, stream: TcpStream) -> Result<NoiseStream<TcpStream>, ConnectError> {
        let key = read_node(&self.state.handle, |it| it.node.keyring().primary().cloned()).await;
        let key = key.map_err(|error| ConnectError::Other(error.text))?;
        let key =
            key.ok_or_else(|| ConnectError::Other("this node has no gossip key".to_owned()))?;
        // A later attempt may succeed, because gossip may still show the tags from before the server's restart.
        let failed =
            |error| ConnectError::Other(format!("the encrypted handshake failed: {error}"));
        NoiseStream::connect(stream, key).await.map_err(failed)
    }

    /// Names the remedies for a failed handshake at an address that gossip does not show.
    fn warn_of_refusal(&self) {
        static WARNED: Once = Once::new();
        if self.is_member {
            return;
        }
        WARNED.call_once(|| {
            tracing::warn!(
                "the address {} of --cell has not accepted this node's gossip key, so the node forwards nothing to it: \
                 name a server of this cluster and release, use TLS, or add --insecure cell to forward in clear",
                self.addr
            );
        });
    }
}
