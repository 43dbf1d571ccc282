//! The node's Redis port, served on the node's event loop.
//!
//! | module | contents |
//! |---|---|
//! | `commands` | the commands, as functions on the store |
//! | `collections` | adapter through which `rumormill_redis` reads the store |
//! | `session` | per-client state, and state shared by all clients |
//! | `client`, `clients` | a connection; the listener, the scheduling of all connections, and what they wait for |
//! | `transport` | a socket, with or without TLS |
//! | `fanout`, `outbox` | encoding of published messages for other nodes; the queue in which they wait |
//! | `subscriber_counts` | announcements of local subscriptions to other nodes |
//! | `keyspace` | keyspace notifications |
//! | `eviction` | eviction of keys from a full cache |
//!
//! The protocol itself is implemented in `rumormill_redis`.

mod client;
mod clients;
mod collections;
mod commands;
mod eviction;
mod fanout;
mod keyspace;
mod outbox;
mod session;
mod subscriber_counts;
mod transport;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use kv_config::secret::{Password, Secret, SecretError};
use rumormill_host::access::Access;
use rumormill_host::socket;
use rumormill_host::tls::ServerConfig;
pub(crate) use rumormill_host::tls::TlsError;
pub use rumormill_host::tls::TlsFiles;
pub use rumormill_redis::data::{Memory, Policy};
use thiserror::Error;

pub(crate) use clients::{Clients, StoreAccess, clients_max};

/// Settings of the Redis port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RespConfig {
    /// Address to listen on.
    pub addr: SocketAddr,
    /// Source of the password that clients must send with `AUTH`.
    pub secret: Secret,
    /// Certificate and private key. `None` disables TLS.
    pub tls: Option<TlsFiles>,
}

/// Failure to open the Redis port. Each message is one line that names the fix.
#[derive(Debug, Error)]
pub enum RespError {
    /// The address is not loopback and no password is set: anybody could read and change the store.
    #[error(
        "--resp {addr}: without a password only this machine may reach the store: give --resp-password-file FILE or --access-file FILE, or listen on 127.0.0.1:{port}",
        port = addr.port()
    )]
    Unguarded {
        /// Configured address.
        addr: SocketAddr,
    },
    /// The password could not be read.
    #[error("--resp-password-file or KV_DEMO_RESP_PASSWORD: {0}")]
    Secret(#[from] SecretError),
    /// The certificate or the private key could not be loaded.
    #[error("--resp-tls-cert and --resp-tls-key: {0}")]
    Tls(#[from] TlsError),
    /// The thesis' modes use a different store, without a Redis port.
    #[error("--resp: modes of the thesis have a store without it: choose another --mode")]
    Thesis,
    /// The socket could not be bound.
    #[error("--resp {addr} cannot be opened ({source}): choose another port")]
    System {
        /// Configured address.
        addr: SocketAddr,
        /// Error of the operating system.
        source: io::Error,
    },
}

/// Password and TLS configuration, as read from their files.
type Credentials = (Option<Password>, Option<Arc<ServerConfig>>);

impl RespConfig {
    /// Validates the settings and loads the credentials, without binding the socket.
    pub(crate) fn check(&self) -> Result<Credentials, RespError> {
        self.check_with(false)
    }

    /// Like [`check`](Self::check), for a node that may have an access file, which protects the port as a password does.
    pub(crate) fn check_with(&self, has_access_file: bool) -> Result<Credentials, RespError> {
        let (addr, password) = (self.addr, self.secret.read()?);
        if password.is_none() && !has_access_file && !addr.ip().to_canonical().is_loopback() {
            return Err(RespError::Unguarded { addr });
        }
        let tls = self.tls.clone().map(TlsFiles::read).transpose()?;
        Ok((password, tls))
    }

    /// Binds the listener. Connections are accepted once the event loop runs.
    ///
    /// # Errors
    ///
    /// [`RespError`]; no socket stays open.
    pub(crate) fn open(
        &self,
        access: &Access,
        is_on_disk: bool,
    ) -> Result<(Clients, SocketAddr), RespError> {
        let (addr, (password, tls)) = (self.addr, self.check_with(access.has_rules())?);
        let system = |source| RespError::System { addr, source };
        let listener = socket::listen(addr).map_err(system)?;
        listener.set_nonblocking(true).map_err(system)?;
        let bound = listener.local_addr().map_err(system)?;
        let listener = mio::net::TcpListener::from_std(listener);
        Ok((Clients::new(listener, bound.port(), password, tls, access.clone(), is_on_disk), bound))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(addr: &str, secret: Secret) -> Result<(Clients, SocketAddr), RespError> {
        RespConfig { addr: addr.parse().unwrap(), secret, tls: None }
            .open(&Access::default(), false)
    }

    #[test]
    fn without_a_password_only_loopback_is_allowed() {
        for addr in ["0.0.0.0:0", "[::]:0", "[::ffff:0.0.0.0]:0"] {
            let error = open(addr, Secret::None).unwrap_err();
            assert!(matches!(error, RespError::Unguarded { .. }), "{addr}");
            assert!(error.to_string().contains("--resp-password-file"));
        }
        assert!(open("127.0.0.1:0", Secret::None).is_ok());
        let secret = Secret::Text("s3cret".to_owned().into());
        assert!(!format!("{secret:?}").contains("s3cret"));
        assert!(open("127.0.0.1:0", secret).is_ok());
    }
}
