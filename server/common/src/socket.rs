//! Options of TCP sockets that serve many clients for a long time, and how to close such a socket without a reset.

use core::time::Duration;
use std::io;
use std::net::{SocketAddr, TcpListener};

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

/// Maximum number of connections that wait to be accepted. The system may allow fewer: `net.core.somaxconn` on Linux.
///
/// The standard library requests 128. If more clients connect at once, the others retry only after a second.
const BACKLOG: i32 = 4_096;
/// Idle time after which the system probes a client.
pub const KEEPALIVE_AFTER: Duration = Duration::from_secs(60);
/// Interval between these probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Time without a response after which a connection ends. The same holds for a client that receives no data for so
/// long.
///
/// Without this limit, data for a machine that has vanished is retransmitted for a quarter of an hour.
#[cfg(target_os = "linux")]
const TIMEOUT: Duration = Duration::from_secs(120);

/// Maximum number of unsent bytes that the system buffers for a connection. Further data stays with the program, where
/// it counts as memory of the client. By default, the system would buffer some megabytes.
#[cfg(target_os = "linux")]
const UNSENT_MAX: u32 = 128 << 10;

/// Maximum time for which a closing connection discards the client's input.
const LINGER_TIMEOUT: Duration = Duration::from_secs(10);

/// Binds a port for clients, and sets its [options](set_server_options).
///
/// # Errors
///
/// I/O errors of the system.
pub fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(addr)?;
    set_server_options(&listener);
    Ok(listener)
}

/// Sets options of a listener for many clients, some of which vanish without closing the connection. Accepted
/// connections inherit the options.
///
/// Options that the system refuses are skipped.
pub fn set_server_options<'s, S>(listener: &'s S)
where
    SockRef<'s>: From<&'s S>,
{
    let socket = SockRef::from(listener);
    let keepalive =
        TcpKeepalive::new().with_time(KEEPALIVE_AFTER).with_interval(KEEPALIVE_INTERVAL);
    let options = [
        // On a socket that already listens, this only changes the backlog.
        socket.listen(BACKLOG),
        socket.set_tcp_keepalive(&keepalive),
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(Some(TIMEOUT)),
        #[cfg(target_os = "linux")]
        socket.set_tcp_notsent_lowat(UNSENT_MAX),
    ];
    for error in options.into_iter().filter_map(Result::err) {
        tracing::debug!(%error, "the system refuses a socket option");
    }
}

/// Sets options of a connection to a server whose response may take long. If the server's machine vanishes, the
/// connection ends after some seconds, so that the client can try another server.
pub fn set_client_options(stream: &tokio::net::TcpStream) {
    // Without these options, the client waits for a lost response until its own timeout.
    let _ = rumormill_lock::connector::set_keepalive(stream);
}

/// Ends the output of a connection, and discards its input until the client closes too, or for ten seconds at most. The
/// caller then drops the connection.
///
/// A server may refuse a request before the client has sent all of it. If the server then simply closed the socket, the
/// system would answer the rest of the request with a reset. The client's next write would fail, and most clients
/// report that failure instead of reading the server's error message.
pub async fn close_lingering(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let discard_input = async {
        // An error means that the client has disconnected, in which case the first read ends the loop.
        let _ = stream.shutdown().await;
        let mut buffer = vec![0; 16 << 10];
        while matches!(stream.read(&mut buffer).await, Ok(1..)) {}
    };
    let _ = timeout(LINGER_TIMEOUT, discard_input).await;
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    #[test]
    fn accepted_connections_have_the_options_of_their_port() {
        let listener = listen(([127, 0, 0, 1], 0).into()).unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (accepted, _) = listener.accept().unwrap();
        let socket = SockRef::from(&accepted);
        assert!(socket.keepalive().unwrap());
        #[cfg(target_os = "linux")]
        {
            assert_eq!(socket.tcp_user_timeout().unwrap(), Some(TIMEOUT));
            assert_eq!(socket.tcp_notsent_lowat().unwrap(), UNSENT_MAX);
        }
    }
}
