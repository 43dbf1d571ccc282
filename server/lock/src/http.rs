//! HTTP requests over pooled connections.

use core::time::Duration;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{HOST, HeaderValue};
use hyper::{Response, StatusCode};
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::{ClientError, connector};

/// Timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a TLS handshake.
#[cfg(feature = "tls")]
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the body of a response, after its first byte.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum length of a response, in bytes. Large, because a server returns all keys with a prefix at once.
const BODY_MAX: usize = u32::MAX as usize;
/// Maximum number of idle connections.
const IDLE_CONNECTIONS_MAX: usize = 8;

pub(crate) type Request = hyper::Request<Full<Bytes>>;
type Connection = SendRequest<Full<Bytes>>;

/// Pool of idle connections with the addresses of their servers.
#[derive(Debug, Default)]
pub(crate) struct ConnectionPool {
    idle: Mutex<Vec<(String, Connection)>>,
    /// Whether addresses without `https://` get TLS, too.
    requires_tls: bool,
    #[cfg(feature = "tls")]
    tls: crate::Tls,
}

/// Extension of a request whose response is not collected, unless it is an error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Streamed;

/// Response of a server.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    /// Fencing token in the header `X-Fencing-Token`.
    pub(crate) token: Option<u64>,
    /// Modify index in the header `X-Consul-Index`.
    pub(crate) index: Option<u64>,
    pub(crate) body: Bytes,
    /// The unread response to a [`Streamed`] request that has succeeded. `body` is then empty.
    pub(crate) stream: Option<Box<Response<hyper::body::Incoming>>>,
}

impl Reply {
    pub(crate) fn expect(self) -> Result<Self, ClientError> {
        if self.status.is_success() {
            return Ok(self);
        }
        Err(ClientError::Refused { status: self.status.as_u16(), why: self.reason() })
    }

    pub(crate) fn text(self) -> Result<String, ClientError> {
        String::from_utf8(self.body.into()).map_err(|_| ClientError::NoCell)
    }

    /// Error message of the server.
    pub(crate) fn reason(&self) -> String {
        String::from_utf8_lossy(&self.body).trim().to_owned()
    }

    /// Returns whether the body is `true`, that is, the requested change has been made.
    pub(crate) fn is_true(&self) -> bool {
        self.body.trim_ascii() == b"true"
    }

    /// Returns whether another server may succeed, because this one has no quorum or too many waiting requests.
    pub(crate) fn may_succeed_elsewhere(&self) -> bool {
        matches!(self.status, StatusCode::INTERNAL_SERVER_ERROR | StatusCode::TOO_MANY_REQUESTS)
    }
}

/// Reason why a server did not answer.
#[derive(Debug, Error)]
pub(crate) enum RequestError {
    #[error("use HOST:PORT, such as 127.0.0.1:8500")]
    InvalidAddress,
    #[error("it cannot be reached: {0}")]
    Unreachable(#[from] io::Error),
    #[error("no answer in time")]
    TimedOut,
    #[error("the connection broke: {0}")]
    Broken(#[from] hyper::Error),
    #[error("the response broke off: {0}")]
    BrokenOff(Box<dyn core::error::Error + Send + Sync>),
    /// TLS has failed for a reason that no retry repairs.
    #[error("{0}")]
    Tls(String),
}

impl RequestError {
    /// Replaces an error that TLS has caused by its explanation.
    fn or_tls(self) -> Self {
        #[cfg(feature = "tls")]
        if let Some(why) = crate::tls::explain_failure(&self) {
            return Self::Tls(why);
        }
        self
    }
}

/// Returns whether an address begins with `https://`, and its host and port.
fn split_scheme(server: &str) -> (bool, &str) {
    let addr = server.strip_prefix("https://");
    (addr.is_some(), addr.map_or(server, |addr| addr.trim_end_matches('/')))
}

fn is_address(server: &str) -> bool {
    server.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok()
    })
}

impl ConnectionPool {
    /// Creates a pool that uses TLS for all servers.
    #[cfg(feature = "tls")]
    pub(crate) fn with_tls(tls: crate::Tls) -> Self {
        Self { idle: Mutex::default(), requires_tls: true, tls }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(String, Connection)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, server: &str) -> Option<Connection> {
        let mut idle = self.lock();
        idle.retain(|(_, connection)| !connection.is_closed());
        let position = idle.iter().rposition(|(to, _)| to == server)?;
        Some(idle.remove(position).1)
    }

    fn keep(&self, server: &str, connection: Connection) {
        let mut idle = self.lock();
        if idle.len() == IDLE_CONNECTIONS_MAX {
            idle.remove(0);
        }
        idle.push((server.to_owned(), connection));
    }

    /// Sends a request to a server. The response has to begin within the timeout.
    pub(crate) async fn ask(
        &self,
        server: &str,
        mut request: Request,
        within: Duration,
    ) -> Result<Reply, RequestError> {
        let (_, addr) = split_scheme(server);
        let host = HeaderValue::from_str(addr).ok().filter(|_| is_address(addr));
        request.headers_mut().insert(HOST, host.ok_or(RequestError::InvalidAddress)?);
        connector::declare_empty_body(&mut request);
        let is_streamed = request.extensions().get::<Streamed>().is_some();
        let asked = timeout(within, self.begin(server, request));
        let asked = asked.await.map_err(|_| RequestError::TimedOut)?;
        let (connection, response) = asked.map_err(RequestError::or_tls)?;
        let status = response.status();
        if is_streamed && status.is_success() {
            let stream = Some(Box::new(response));
            return Ok(Reply { status, token: None, index: None, body: Bytes::new(), stream });
        }
        let (head, body) = response.into_parts();
        let body = timeout(BODY_TIMEOUT, Limited::new(body, BODY_MAX).collect());
        let body = body
            .await
            .map_err(|_| RequestError::TimedOut)?
            .map_err(RequestError::BrokenOff)?
            .to_bytes();
        self.keep(server, connection);
        let number = |name| head.headers.get(name)?.to_str().ok()?.parse().ok();
        let (token, index) = (number("x-fencing-token"), number("x-consul-index"));
        Ok(Reply { status, token, index, body, stream: None })
    }

    async fn begin(
        &self,
        server: &str,
        request: Request,
    ) -> Result<(Connection, Response<hyper::body::Incoming>), RequestError> {
        if let Some(mut connection) = self.take(server)
            && connection.ready().await.is_ok()
            // The server may close an idle connection at this very moment. In this case use a new one.
            && let Ok(response) = connection.send_request(request.clone()).await
        {
            return Ok((connection, response));
        }
        let (is_https, addr) = split_scheme(server);
        let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(addr));
        let stream = stream.await.map_err(|_| RequestError::TimedOut)??;
        // Small requests must not wait for more data to fill a packet.
        stream.set_nodelay(true)?;
        connector::set_keepalive(&stream)?;
        let mut connection = match is_https || self.requires_tls {
            true => Box::pin(self.start_tls(addr, stream)).await?,
            false => connector::start_client(&Builder::new(), stream).await?,
        };
        let response = connection.send_request(request).await?;
        Ok((connection, response))
    }

    #[cfg(feature = "tls")]
    async fn start_tls(&self, addr: &str, stream: TcpStream) -> Result<Connection, RequestError> {
        let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
        let stream = timeout(HANDSHAKE_TIMEOUT, self.tls.connect(host, stream));
        let stream = stream.await.map_err(|_| RequestError::TimedOut)??;
        Ok(connector::start_client(&Builder::new(), stream).await?)
    }

    #[cfg(not(feature = "tls"))]
    async fn start_tls(&self, _: &str, _: TcpStream) -> Result<Connection, RequestError> {
        let why = "this program was built without TLS: turn on the feature `tls` of rumormill-lock";
        Err(RequestError::Tls(why.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_host_and_a_port() {
        for fine in ["127.0.0.1:8500", "[::1]:8500", "cell-1.example:8500"] {
            assert!(is_address(fine), "{fine}");
        }
        for odd in ["", ":8500", "127.0.0.1", "localhost:99999", "http://127.0.0.1:8500"] {
            assert!(!is_address(odd), "{odd}");
        }
    }
}
