//! The connections that carry forwarded HTTP requests between datacentres.
//!
//! A [`Channel`] sends frames, and encrypts them if the gossip cluster that spans the datacentres has keys. HTTP needs
//! a plain byte stream instead. Each connection therefore has an in-memory pipe: HTTP uses one end of the pipe, and a
//! task relays bytes between the other end and the channel.

use core::time::Duration;
use std::io;
use std::net::SocketAddr;

use axum::serve::Listener;
use rumormill_tokio::Cluster;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{
    AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split,
};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::channel::{Acceptor, Channel, Purpose};
use super::limited_listener::{AcceptedConnection, LimitedListener};

/// Maximum length of a frame's plaintext in bytes.
const FRAME_MAX: usize = Purpose::Wan.frame_max();
/// Maximum number of inbound connections.
const INBOUND_MAX: usize = 1_024;
/// Timeout for opening a connection. The TCP handshake and the channel's handshake take one round trip each.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for the first frame of an inbound connection. A server dials only when it has a request to send.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Idle time before TCP sends keepalive probes.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(5);
/// Time after which a connection fails if sent bytes remain unacknowledged.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time that the peer is given to read the last response before the connection is closed.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// Opens a connection to a server of another datacentre.
pub(crate) async fn dial(addr: SocketAddr, cluster: &Cluster) -> io::Result<DuplexStream> {
    let connect = async {
        let tcp = TcpStream::connect(addr).await?;
        set_socket_options(&tcp)?;
        let channel = Channel::dial(tcp, cluster, Purpose::Wan).await?;
        let (near, far) = duplex(FRAME_MAX);
        // The first frame of the response has no timeout, because a blocking query may take minutes.
        tokio::spawn(relay(channel, far, Duration::MAX));
        Ok(near)
    };
    timeout(HANDSHAKE_TIMEOUT, connect)
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Performs the handshake of an inbound connection.
///
/// Returns the plaintext stream, and a future that the caller must run in order to relay the stream's bytes.
async fn accept_stream(
    tcp: TcpStream,
    acceptor: &Acceptor,
) -> io::Result<(DuplexStream, impl Future<Output = ()> + use<>)> {
    set_socket_options(&tcp)?;
    let channel = acceptor.accept(tcp).await?;
    let (near, far) = duplex(FRAME_MAX);
    Ok((near, relay(channel, far, FIRST_REQUEST_TIMEOUT)))
}

/// Configures keepalives and timeouts, so that TCP detects a network partition even on an idle connection.
fn set_socket_options(tcp: &TcpStream) -> io::Result<()> {
    tcp.set_nodelay(true)?;
    let socket = SockRef::from(tcp);
    let keepalive =
        TcpKeepalive::new().with_time(KEEPALIVE_AFTER).with_interval(Duration::from_secs(1));
    socket.set_tcp_keepalive(&keepalive)?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))?;
    Ok(())
}

/// Relays bytes in both directions until either side closes.
async fn relay(channel: Channel, plain: DuplexStream, first_timeout: Duration) {
    let (plain_reader, plain_writer) = split(plain);
    let has_sent_all = tokio::select! {
        sent = send_frames(plain_reader, &channel) => sent.map(|()| true),
        received = receive_frames(&channel, plain_writer, first_timeout) => received.map(|()| false),
        error = channel.supervise() => Err(error),
    };
    match has_sent_all {
        // Drain the input first. Closing a socket that has unread input sends a TCP reset, which could discard our
        // response before the peer has read it.
        Ok(true) => timeout(LINGER_TIMEOUT, channel.discard_input()).await.unwrap_or_default(),
        Ok(false) => {}
        Err(error) => tracing::debug!(%error, "a connection between datacentres has ended"),
    }
}

async fn send_frames(mut from: ReadHalf<DuplexStream>, to: &Channel) -> io::Result<()> {
    let mut text = vec![0; FRAME_MAX];
    loop {
        let len = from.read(&mut text).await?;
        if len == 0 {
            return to.shutdown().await;
        }
        to.send(&text[..len], true).await?;
        to.flush().await?;
    }
}

async fn receive_frames(
    from: &Channel,
    mut to: WriteHalf<DuplexStream>,
    first_timeout: Duration,
) -> io::Result<()> {
    let mut read_timeout = first_timeout;
    while let Some(frame) = timeout(read_timeout, from.receive()).await?? {
        to.write_all(&frame.bytes).await?;
        read_timeout = Duration::MAX;
    }
    Ok(())
}

/// Listener for the connections of other datacentres.
#[derive(Debug)]
pub(crate) struct WanListener {
    addr: SocketAddr,
    accepted: mpsc::Receiver<(DuplexStream, SocketAddr)>,
}

impl WanListener {
    /// Spawns a task on the current Tokio runtime that accepts connections.
    pub(crate) fn new(listener: TcpListener, cluster: Cluster) -> io::Result<Self> {
        let addr = listener.local_addr()?;
        let (sender, accepted) = mpsc::channel(1);
        tokio::spawn(accept_all(listener, cluster, sender));
        Ok(Self { addr, accepted })
    }
}

async fn accept_all(
    listener: TcpListener,
    cluster: Cluster,
    sender: mpsc::Sender<(DuplexStream, SocketAddr)>,
) {
    let limited = LimitedListener::new(listener, INBOUND_MAX);
    let acceptor = Acceptor::new(cluster, Purpose::Wan);
    loop {
        let connection = tokio::select! {
            connection = limited.accept() => connection,
            () = sender.closed() => return,
        };
        let AcceptedConnection { stream, from, admission } = connection;
        let (acceptor, sender) = (acceptor.clone(), sender.clone());
        tokio::spawn(async move {
            match admission.authenticate(accept_stream(stream, &acceptor)).await {
                Ok(((stream, relayed), _permit)) => {
                    if sender.send((stream, from)).await.is_ok() {
                        relayed.await;
                    }
                }
                Err(error) => {
                    tracing::debug!(%from, %error, "handshake with another datacentre failed");
                }
            }
        });
    }
}

impl Listener for WanListener {
    type Io = DuplexStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (DuplexStream, SocketAddr) {
        match self.accepted.recv().await {
            Some(connection) => connection,
            // The runtime is shutting down.
            None => core::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }
}
