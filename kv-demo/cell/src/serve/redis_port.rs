//! The Redis port: bound before its address is announced, and served once the server runs.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use rumormill_coord::redis::{self, Password, RedisPort, RedisPortError, ServerConfig};
use rumormill_coord::serve::{REDIS, Server};
use rumormill_host::access::Access;
use rumormill_host::tls::TlsFiles;

use super::{CellError, CellSetup};

/// A bound port that does not accept clients yet.
pub(super) struct BoundRedisPort {
    listener: TcpListener,
    addr: SocketAddr,
    sentinel: Option<TcpListener>,
    password: Option<Password>,
    tls: Option<Arc<ServerConfig>>,
    access: Access,
}

impl BoundRedisPort {
    pub(super) fn new(
        addr: SocketAddr,
        sentinel: Option<SocketAddr>,
        setup: &CellSetup,
        access: &Access,
    ) -> Result<Self, CellError> {
        let password = setup.resp_password.text().map_err(CellError::Password)?;
        let password = password.map(|text| Password::new(text.as_bytes()));
        let tls = setup.resp_tls.clone().map(TlsFiles::read).transpose()?;
        let bind = |addr| {
            if !access.has_rules() {
                redis::check(addr, password.as_ref())?;
            }
            let listener = TcpListener::bind(addr)?;
            let bound = listener.local_addr()?;
            Ok((listener, bound))
        };
        let (listener, addr) =
            bind(addr).map_err(|source: RedisPortError| CellError::Redis { addr, source })?;
        let sentinel = sentinel.map(|addr| {
            bind(addr).map_err(|source| CellError::System {
                what: "open the port of --resp-sentinel",
                source: std::io::Error::other(format!("{addr}: {source}")),
            })
        });
        let sentinel = sentinel.transpose()?.map(|(listener, _)| listener);
        Ok(Self { listener, addr, sentinel, password, tls, access: access.clone() })
    }

    /// Tag with the address of the port.
    pub(super) fn tag(&self) -> (String, String) {
        (REDIS.to_owned(), self.addr.to_string())
    }

    pub(super) fn open(self, server: &Server) -> Result<RedisPort, CellError> {
        let addr = self.addr;
        let port = redis::serve_with_access(
            self.listener,
            self.sentinel,
            server,
            self.password,
            self.tls,
            self.access,
        );
        port.map_err(|source| CellError::Redis { addr, source })
    }
}
