//! Service discovery by DNS. A thread of its own answers from the latest catalog, so that the event loop never waits
//! for it.
//!
//! | module | its task |
//! |---|---|
//! | `server` | receives queries and sends the answers |
//! | `udp` | the UDP socket, which answers from the address that a query was sent to |
//! | `resolver` | finds the answers |
//! | `forward` | forwards queries about other domains |
//! | `near` | estimates round trips from the client's node |
//! | `follow` | follows elections and coordinates |

mod follow;
mod forward;
mod near;
mod resolver;
mod server;
mod udp;

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;

use kv_catalog::Catalog;
use kv_catalog::dns::Settings;
use rumormill_mio::Handle;
use thiserror::Error;
use tokio::sync::watch;

use super::command::Command;
use forward::Forwarder;
use resolver::DnsResolver;

/// Maximum number of TCP connections, and also of forwarded queries in flight.
const SOCKETS_MAX: usize = 256;

/// Returns [`SOCKETS_MAX`], or less where a process may open few files.
pub(super) fn sockets_max() -> usize {
    kv_common::file_limit::Share::NODE_DNS.files().min(SOCKETS_MAX)
}

pub use kv_catalog::dns::Domain;

/// Maximum number of attempts to find a port that is free for both TCP and UDP.
const BIND_ATTEMPTS: usize = 16;

/// Settings of the DNS server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsConfig {
    /// Address to listen on, for UDP and TCP.
    pub addr: SocketAddr,
    /// Domain under which services are found.
    pub domain: Domain,
    /// Time for which resolvers may cache an answer, in seconds.
    pub ttl: u32,
    /// DNS server to which queries about other domains are forwarded. `None`: such queries are refused.
    pub forward: Option<SocketAddr>,
}

/// Why the DNS server could not start; one line that names the fix.
#[derive(Debug, Error)]
pub enum DnsError {
    /// Queries would be forwarded to this node itself.
    #[error("--dns-forward {0} is this node itself: name the server that your system asked before")]
    Circle(SocketAddr),
    /// The address cannot be bound.
    #[error(
        "--dns {addr} cannot be opened ({source}): choose another port, or let the program have those below 1024 \
         (CAP_NET_BIND_SERVICE)"
    )]
    System {
        /// Address from the settings.
        addr: SocketAddr,
        /// Error of the operating system.
        source: io::Error,
    },
}

/// Bound sockets of a DNS server that does not answer yet.
#[derive(Debug)]
pub(crate) struct DnsListener {
    config: DnsConfig,
    udp: UdpSocket,
    tcp: TcpListener,
}

impl DnsConfig {
    /// Binds the sockets.
    ///
    /// # Errors
    ///
    /// [`DnsError`]. No socket stays open then.
    pub(crate) fn bind(&self) -> Result<DnsListener, DnsError> {
        let addr = self.addr;
        let (udp, tcp) =
            bind_udp_and_tcp(addr).map_err(|source| DnsError::System { addr, source })?;
        let own = udp.local_addr().map_err(|source| DnsError::System { addr, source })?;
        let is_own = |to: &SocketAddr| {
            to.port() == own.port()
                && (to.ip() == own.ip() || own.ip().is_unspecified() && to.ip().is_loopback())
        };
        if let Some(forward) = self.forward.filter(is_own) {
            return Err(DnsError::Circle(forward));
        }
        Ok(DnsListener { config: Self { addr: own, ..self.clone() }, udp, tcp })
    }
}

/// Binds UDP and TCP at the same port.
fn bind_udp_and_tcp(addr: SocketAddr) -> io::Result<(UdpSocket, TcpListener)> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        let tcp = kv_common::socket::listen(addr)?;
        match UdpSocket::bind(tcp.local_addr()?) {
            Ok(udp) => {
                tcp.set_nonblocking(true)?;
                udp.set_nonblocking(true)?;
                udp::report_destinations(&udp)?;
                return Ok((udp, tcp));
            }
            Err(error) if addr.port() != 0 || attempts == BIND_ATTEMPTS => return Err(error),
            Err(_) => {}
        }
    }
}

impl DnsListener {
    /// Address that was bound, with the port that the system has chosen for port 0.
    pub(crate) const fn addr(&self) -> SocketAddr {
        self.config.addr
    }

    /// Answers queries on a thread of its own until the node ends. `own` is the node's name.
    ///
    /// # Errors
    ///
    /// If the thread cannot be started.
    pub(crate) fn serve(
        self,
        own: String,
        catalog: watch::Receiver<Arc<Catalog>>,
        handle: Handle<Command>,
        sorts_by_distance: bool,
    ) -> io::Result<()> {
        self.serve_while(own, catalog, async move |resolver| {
            tokio::select! {
                () = follow::follow_leader(resolver, &handle) => {}
                () = follow::follow_coordinates(resolver, &handle), if sorts_by_distance => {}
            }
        })
    }

    /// Answers queries until the future that `until` returns is ready.
    fn serve_while(
        self,
        own: String,
        catalog: watch::Receiver<Arc<Catalog>>,
        until: impl AsyncFnOnce(&DnsResolver) + Send + 'static,
    ) -> io::Result<()> {
        let Self { config, udp, tcp } = self;
        if config.forward.is_some() && !config.addr.ip().to_canonical().is_loopback() {
            tracing::warn!(
                addr = %config.addr,
                "open DNS resolver: anyone who reaches this address can use it for all domains. Listen on loopback, or leave out \
                 --dns-forward"
            );
        }
        let settings = Settings {
            domain: config.domain,
            ttl: config.ttl,
            own,
            forwards: config.forward.is_some(),
        };
        let resolver =
            Arc::new(DnsResolver::new(settings, catalog, config.forward.map(Forwarder::new))?);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let serve = move || {
            runtime.block_on(async {
                tokio::select! {
                    () = server::serve(udp, tcp, &resolver) => {}
                    () = until(&resolver) => {}
                }
            });
        };
        std::thread::Builder::new().name("dns".to_owned()).spawn(serve)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
