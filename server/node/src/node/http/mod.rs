//! The HTTP API. Runs on a dedicated thread and sends commands to the node's event loop.
//!
//! | module | routes |
//! |---|---|
//! | `backup` | a copy of the store |
//! | `consul` | service discovery and registration |
//! | `kv` | reads and writes of the store |
//! | `watch` | monitoring: members, leader, health, metrics |
//! | `operate` | changes to the cluster |
//! | `keys` | changes of the encryption keys, requested by HTTP or by a Serf agent |
//! | `page` | the status page |
//!
//! Every request goes through `dispatch`, which finds the rule and the handler of its route in `route_table`.

mod backup;
mod consul;
mod dispatch;
mod guard;
mod keys;
mod kv;
mod operate;
mod page;
mod query;
mod revocable_body;
mod route;
mod route_table;
mod state;
mod tls;
mod watch;

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use axum::{Extension, Router};
use kv_common::http_server::{ClientListener, PortTokens};
use kv_common::local_user::{LocalUsers, UserCheck};
use kv_common::strangers::PortLimits;
use kv_common::tls::HttpTls;
use kv_common::{file_limit, http_server};
use tokio::sync::oneshot;

use state::Token;

use crate::resp;

pub(crate) use keys::change_keys;
pub use route_table::http_routes;
pub(crate) use state::{EventLoop, HttpState};
pub(crate) use tls::NodeTls;

/// Grace period for responses in flight when the node stops.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// Maximum number of connections.
const CLIENTS_MAX: usize = 4_096;
/// Connections allowed even under a low limit of open files, so that operators can still diagnose the node.
const CLIENTS_MIN: usize = 16;

/// Maximum number of threads for blocking work: building large responses and writing files.
const BLOCKING_THREADS_MAX: usize = 2;

/// Serves the API on a dedicated thread until the returned handle is closed or dropped.
///
/// # Errors
///
/// If the listener or the thread cannot be set up.
pub(crate) fn serve(listener: TcpListener, state: HttpState) -> io::Result<HttpServer> {
    let addr = listener.local_addr()?;
    if !state.access.has_rules() && is_open_to_others(addr, &state.token) {
        tracing::warn!(
            %addr,
            "anybody who reaches this address can read and write the store: give --http-token-file or --access-file, or leave HTTP on loopback"
        );
    }
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime =
        runtime.enable_io().enable_time().max_blocking_threads(BLOCKING_THREADS_MAX).build()?;
    let listener = {
        let _context = runtime.enter();
        let users = if state.is_open_to_all { LocalUsers::All } else { state.local_users };
        let has_tokens = state.token.is_some() || state.access.has_rules();
        ClientListener::new(listener, UserCheck::new(users, has_tokens))?
    };
    let (close, closing) = oneshot::channel::<()>();
    let (closed, is_closed) = std::sync::mpsc::channel();
    let serve = move || {
        let limits = port_limits(&state);
        let tokens =
            PortTokens { access: state.access.clone(), single: state.token.as_deref().cloned() };
        if state.cell.is_some() {
            runtime.spawn(consul::identify_named_cell(state.clone()));
        }
        runtime.block_on(async {
            // Dropping the sender also stops the server.
            let closing = async { drop(closing.await) };
            http_server::serve(
                listener,
                state.tls.port.clone(),
                tokens,
                limits,
                routes(state),
                closing,
            )
            .await;
        });
        let _ = closed.send(());
    };
    std::thread::Builder::new().name("http".to_owned()).spawn(serve)?;
    Ok(HttpServer { close, is_closed })
}

/// Gives the port the file descriptors that the Redis port and DNS leave.
fn port_limits(state: &HttpState) -> PortLimits {
    let others = resp::clients_max() + 2 * super::dns::sockets_max();
    // Each client may need a second connection, on which the node forwards the client's request to a cell.
    let files = (file_limit::max_connections().saturating_sub(others) / 2).max(CLIENTS_MIN);
    let requires_secret = state.token.is_some()
        || state.requires_token
        || state.access.has_rules()
        || state.tls.port.as_ref().is_some_and(HttpTls::requires_client_certificate);
    PortLimits::new(files, CLIENTS_MAX, requires_secret)
}

fn is_open_to_others(addr: SocketAddr, token: &Token) -> bool {
    token.is_none() && !addr.ip().to_canonical().is_loopback()
}

/// Handle of a running HTTP server.
#[derive(Debug)]
pub(crate) struct HttpServer {
    close: oneshot::Sender<()>,
    is_closed: std::sync::mpsc::Receiver<()>,
}

impl HttpServer {
    /// Stops the server, waiting up to [`SHUTDOWN_GRACE`] for responses in flight.
    pub(crate) fn close(self) {
        let _ = self.close.send(());
        let _ = self.is_closed.recv_timeout(SHUTDOWN_GRACE);
    }
}

/// Must be called in the runtime that answers the requests.
fn routes(state: HttpState) -> Router {
    Router::new()
        .fallback(dispatch::dispatch)
        .layer(Extension(Arc::<kv::ListingCache>::default()))
        .layer(Extension(consul::blocking_queries()))
        .with_state(state)
}

/// Binds the listener.
///
/// # Errors
///
/// The error of the operating system.
pub(crate) fn bind(addr: SocketAddr) -> io::Result<TcpListener> {
    let bound = TcpListener::bind(addr);
    if bound.is_ok() || addr.ip() != Ipv6Addr::UNSPECIFIED {
        return bound;
    }
    // On a machine without IPv6, fall back to IPv4's wildcard address.
    TcpListener::bind((Ipv4Addr::UNSPECIFIED, addr.port())).or(bound)
}

#[cfg(test)]
mod tests {
    use kv_common::guard::Password;

    use super::*;

    #[test]
    fn a_node_warns_of_an_unprotected_public_listener() {
        let is_open = |addr: &str, token| is_open_to_others(addr.parse().unwrap(), &token);
        for addr in ["0.0.0.0:30500", "[::]:30500", "192.0.2.1:30500"] {
            assert!(
                is_open(addr, None) && !is_open(addr, Some(Arc::new(Password::new(b"s3cret"))))
            );
        }
        assert!(!is_open("127.0.0.1:30500", None) && !is_open("[::1]:30500", None));
    }
}
