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

use kv_common::access::Access;
use kv_common::local_user::LocalUsers;
use kv_common::socket;
use kv_common::tls::ServerConfig;
pub(crate) use kv_common::tls::TlsError;
pub use kv_common::tls::TlsFiles;
use kv_config::secret::{Password, Secret, SecretError};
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
    /// Loads the credentials, without binding the socket. Whether the port may do without a password is decided before, by
    /// [`kv_config::exposure`].
    pub(crate) fn read_credentials(&self) -> Result<Credentials, RespError> {
        let password = self.secret.read()?;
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
        local_users: LocalUsers,
        is_on_disk: bool,
    ) -> Result<(Clients, SocketAddr), RespError> {
        let (addr, (password, tls)) = (self.addr, self.read_credentials()?);
        let system = |source| RespError::System { addr, source };
        let listener = socket::listen(addr).map_err(system)?;
        listener.set_nonblocking(true).map_err(system)?;
        let bound = listener.local_addr().map_err(system)?;
        let listener = mio::net::TcpListener::from_std(listener);
        let (port, access) = (bound.port(), access.clone());
        Ok((Clients::new(listener, port, password, tls, access, local_users, is_on_disk), bound))
    }
}
