//! Sets up HTTP/1.1 client connections: for this library, and for the proxies and health checks of nodes and cells.

use core::error::Error;
use core::time::Duration;
use std::io;

use hyper::body::Body;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{CONTENT_LENGTH, HeaderValue};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// Idle time before the first TCP keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(5);
/// Interval between keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Time without acknowledgement after which a connection fails.
#[cfg(target_os = "linux")]
const USER_TIMEOUT: Duration = Duration::from_secs(10);

/// Turns on keepalive probes for a connection whose responses may take minutes. The probes close the connection some
/// seconds after the server's machine has vanished, so that the client can try another server.
///
/// # Errors
///
/// If the system refuses an option. The other options are set nevertheless.
pub fn set_keepalive(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_IDLE).with_interval(KEEPALIVE_INTERVAL);
    let results = [
        socket.set_tcp_keepalive(&keepalive),
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(Some(USER_TIMEOUT)),
    ];
    results.into_iter().collect()
}

/// Adds `Content-Length: 0` to a request whose method expects a body, if the body is empty (RFC 9110, section 8.6).
///
/// hyper leaves the header out in that case, and strict proxies then refuse the request with status 411.
pub fn declare_empty_body(request: &mut Request<impl Body>) {
    let expects_body = matches!(*request.method(), Method::PUT | Method::POST | Method::PATCH);
    if expects_body && request.body().is_end_stream() {
        request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    }
}

/// A connection of any type.
trait AnyStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> AnyStream for S {}

/// Starts a client on a connected stream, in a task of its own. The task ends when the returned sender and the last
/// response are dropped.
///
/// # Errors
///
/// If hyper cannot start the connection.
pub async fn start_client<B>(
    options: &Builder,
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> hyper::Result<SendRequest<B>>
where
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    // The connection's code is large, so it is compiled for one type of stream only.
    let stream: Box<dyn AnyStream> = Box::new(stream);
    let (sender, connection) = options.handshake(TokioIo::new(stream)).await?;
    // If the connection breaks, the pending request reports the error.
    tokio::spawn(async move { drop(connection.await) });
    Ok(sender)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn keepalive_detects_a_vanished_server() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(server.local_addr().unwrap()).await.unwrap();
        set_keepalive(&stream).unwrap();
        assert!(SockRef::from(&stream).keepalive().unwrap());
        #[cfg(target_os = "linux")]
        assert_eq!(SockRef::from(&stream).tcp_user_timeout().unwrap(), Some(USER_TIMEOUT));
    }
}
