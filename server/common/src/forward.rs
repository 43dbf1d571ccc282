//! Forwarding of HTTP requests to another server: from a node to its cell, and from a cell to another datacentre.
//!
//! The caller chooses the server and decides on retries.

use core::net::SocketAddr;
use core::time::Duration;
use std::sync::{Mutex, MutexGuard, PoisonError};

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Request, header};
use axum::response::Response;
use hyper::client::conn::http1::{Builder, SendRequest};
use rumormill_lock::connector;
use rumormill_lock::tls::explain_failure;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

/// Headers that concern a single connection, and that a proxy must not forward (RFC 9110, section 7.6.1).
const HOP_BY_HOP: [HeaderName; 6] = [
    header::CONNECTION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
];

/// `Host` for a request whose client is restricted by rules. It is the only `Host` that is forwarded unchanged. A
/// server without tokens would allow that client everything, but it refuses host names, in every release.
pub const RULES_REQUIRED: &str = "rules-required.invalid";

/// Header in which a node gives its name to a server of the same gossip cluster. A new session belongs to that node, as
/// it belongs to the client's agent in Consul.
pub const AGENT: HeaderName = HeaderName::from_static("rumormill-node");

/// Maximum number of connections in a [`Pool`].
const POOLED_MAX: usize = 64;
/// Maximum age at which a connection in a [`Pool`] is reused, however busy it is. Only a new handshake notices that a
/// certificate has expired, or that an authority or a gossip key was removed. Also, a server closes an idle connection
/// after a minute, and not every write that meets the closing can be repeated.
const POOLED_FOR: Duration = Duration::from_secs(30);

/// Removes the headers that concern a single connection.
fn remove_hop_by_hop(headers: &mut HeaderMap) {
    for name in HOP_BY_HOP {
        headers.remove(name);
    }
}

/// An HTTP/1.1 connection to a server that gets the requests of clients.
#[derive(Debug)]
pub struct Upstream {
    addr: SocketAddr,
    sender: SendRequest<Body>,
    opened_at: Instant,
}

/// Failure to get the response to a forwarded request.
#[derive(Debug)]
pub struct SendError {
    /// The reason, in one line.
    pub reason: String,
    /// Body of the request if nothing was sent, so that any request may be tried again. `None`: the server may have
    /// received the request.
    pub unsent: Option<Body>,
    /// Whether TLS has failed for a reason that no retry repairs, such as a refused client certificate.
    pub is_tls_failure: bool,
}

impl Upstream {
    /// Starts a client on a stream that is connected to `addr`, in a task of its own.
    ///
    /// # Errors
    ///
    /// The reason, in one line.
    pub async fn start(
        addr: SocketAddr,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Self, String> {
        let started = connector::start_client(&Builder::new(), stream).await;
        let sender = started.map_err(|error| error.to_string())?;
        Ok(Self { addr, sender, opened_at: Instant::now() })
    }

    /// Returns whether the connection is open and idle.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.sender.is_ready()
    }

    /// Waits until the connection can take another request, or has closed. In the latter case, the next request fails
    /// without being sent.
    pub async fn wait_until_idle(&mut self) {
        let _ = self.sender.ready().await;
    }

    /// Sends a client's request, and returns the response for that client.
    pub async fn send(&mut self, head: &Parts, body: Body) -> Result<Response, SendError> {
        let mut request = Request::new(body);
        *request.method_mut() = head.method.clone();
        *request.uri_mut() = head.uri.clone();
        let headers = request.headers_mut();
        headers.clone_from(&head.headers);
        remove_hop_by_hop(headers);
        let requires_rules = headers.get(header::HOST).is_some_and(|host| host == RULES_REQUIRED);
        if !requires_rules && let Ok(host) = HeaderValue::from_str(&self.addr.to_string()) {
            headers.insert(header::HOST, host);
        }
        connector::declare_empty_body(&mut request);
        let mut response = self.sender.try_send_request(request).await.map_err(|mut error| {
            let unsent = error.take_message().map(Request::into_body);
            let error = error.into_error();
            match explain_failure(&error) {
                Some(why) => {
                    SendError { reason: format!("TLS: {why}"), unsent, is_tls_failure: true }
                }
                None => SendError { reason: error.to_string(), unsent, is_tls_failure: false },
            }
        })?;
        remove_hop_by_hop(response.headers_mut());
        Ok(response.map(Body::new))
    }
}

/// The encryption of a connection to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// HTTP in clear.
    Plain,
    /// HTTP in a [`NoiseStream`](crate::noise::NoiseStream).
    Noise,
    /// Noise if the handshake succeeds, and otherwise HTTP in clear. This defeats only those who merely listen.
    NoiseIfOffered,
    /// HTTPS.
    Tls,
}

/// Connections that wait for their next request. Without reuse, each request would cost a handshake, and would keep one
/// of the host's ports in `TIME_WAIT` for a minute.
#[derive(Debug, Default)]
pub struct Pool(Mutex<Vec<Pooled>>);

#[derive(Debug)]
struct Pooled {
    upstream: Upstream,
    transport: Transport,
}

impl Pool {
    /// Takes the idle connection to a server that was used last.
    pub fn take(&self, addr: SocketAddr, transport: Transport) -> Option<Upstream> {
        let (mut pooled, now) = (self.lock(), Instant::now());
        pooled.retain(|it| {
            !it.upstream.sender.is_closed() && now < it.upstream.opened_at + POOLED_FOR
        });
        let fits = |it: &Pooled| {
            it.upstream.addr == addr && it.transport == transport && it.upstream.is_ready()
        };
        let position = pooled.iter().rposition(fits)?;
        Some(pooled.remove(position).upstream)
    }

    /// Keeps a connection that has delivered the head of a response. The connection becomes idle with the end of the body.
    pub fn put(&self, upstream: Upstream, transport: Transport) {
        let mut pooled = self.lock();
        if pooled.len() >= POOLED_MAX {
            pooled.remove(0);
        }
        pooled.push(Pooled { upstream, transport });
    }

    /// Closes the idle connections to a server.
    pub fn forget(&self, addr: SocketAddr) {
        self.lock().retain(|it| it.upstream.addr != addr);
    }

    /// Closes all idle connections.
    pub fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Pooled>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn use_does_not_extend_the_life_of_a_pooled_connection() {
        let addr = SocketAddr::from(([192, 0, 2, 1], 8_500));
        let (stream, _server) = tokio::io::duplex(64);
        let mut upstream = Upstream::start(addr, stream).await.unwrap();
        upstream.sender.ready().await.unwrap();
        let pool = Pool::default();
        pool.put(upstream, Transport::Noise);
        assert!(pool.take(addr, Transport::Plain).is_none(), "the encryption differs");
        let mut upstream = pool.take(addr, Transport::Noise).expect("a young connection is reused");
        upstream.opened_at -= POOLED_FOR;
        pool.put(upstream, Transport::Noise);
        assert!(pool.take(addr, Transport::Noise).is_none());
    }
}
