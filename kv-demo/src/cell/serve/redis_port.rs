//! The Redis port: bound before its address is announced, and served once the server runs.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use rumormill_coord::redis::{
    self, Password, RedisOptions, RedisPort, RedisPortError, ServerConfig,
};
use rumormill_coord::serve::Server;

use super::{CellError, CellSetup};

/// A bound port that does not accept clients yet.
pub(super) struct BoundRedisPort {
    listener: TcpListener,
    addr: SocketAddr,
    options: RedisOptions,
}

impl BoundRedisPort {
    pub(super) fn new(
        addr: SocketAddr,
        setup: &CellSetup,
        password: Option<Password>,
        tls: Option<Arc<ServerConfig>>,
    ) -> Result<Self, CellError> {
        let bind = |addr| {
            let listener = TcpListener::bind(addr)?;
            let bound = listener.local_addr()?;
            Ok((listener, bound))
        };
        let (listener, addr) =
            bind(addr).map_err(|source: RedisPortError| CellError::Redis { addr, source })?;
        let sentinel = setup.resp_sentinel.map(|addr| {
            bind(addr).map_err(|source| CellError::System {
                what: "open the port of --resp-sentinel",
                source: std::io::Error::other(format!("{addr}: {source}")),
            })
        });
        let sentinel = sentinel.transpose()?.map(|(listener, _)| listener);
        let (local_users, access) = (setup.local_users(), setup.access.clone());
        let options = RedisOptions { password, local_users, tls, sentinel, access };
        Ok(Self { listener, addr, options })
    }

    pub(super) const fn addr(&self) -> SocketAddr {
        self.addr
    }

    pub(super) fn open(self, server: &Server) -> Result<RedisPort, CellError> {
        let addr = self.addr;
        let port = redis::serve(self.listener, server, self.options);
        port.map_err(|source| CellError::Redis { addr, source })
    }
}
