//! Connections for requests between datacentres: byte streams whose frames are encrypted with the keys of the WAN pool,
//! if the pool has keys.

use core::time::Duration;
use std::io;
use std::net::SocketAddr;

use axum::serve::Listener;
use rumormill_mio::entropy;
use rumormill_tokio::Cluster;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, DuplexStream, copy,
    duplex, sink, split,
};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::cipher::{FrameCipher, Salt, StreamKind};
use super::limited_listener::{AcceptedConnection, LimitedListener};

/// Maximum length of a frame's plaintext in bytes.
const FRAME_MAX: usize = 16 << 10;
/// Maximum number of inbound connections.
const INBOUND_MAX: usize = 1_024;
/// Timeout of the handshake, which takes two round trips.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for the first frame of an inbound connection. Until that frame decrypts, the peer is not authenticated.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Idle time before TCP sends keepalive probes.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(5);
/// Time for which sent bytes may stay unacknowledged.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which the peer may read the last response before the connection is closed.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// Opens a connection to a server of another datacentre.
pub(crate) async fn dial(addr: SocketAddr, cluster: &Cluster) -> io::Result<DuplexStream> {
    let connect = async {
        let mut tcp = TcpStream::connect(addr).await?;
        set_socket_options(&tcp)?;
        let mut listener = Salt::default();
        tcp.read_exact(&mut listener).await?;
        let dialer = entropy()?;
        tcp.write_all(&dialer).await?;
        let [requests, responses] = ciphers(cluster, &listener, &dialer);
        let (near, far) = duplex(FRAME_MAX);
        // No timeout: a blocking query may take minutes.
        tokio::spawn(relay(tcp, far, requests, responses, Duration::MAX));
        Ok(near)
    };
    timeout(HANDSHAKE_TIMEOUT, connect)
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Performs the handshake of an inbound connection. Returns the plaintext stream, and the future that relays it.
async fn accept_stream(
    mut tcp: TcpStream,
    cluster: &Cluster,
) -> io::Result<(DuplexStream, impl Future<Output = ()> + use<>)> {
    set_socket_options(&tcp)?;
    let listener = entropy()?;
    tcp.write_all(&listener).await?;
    let mut dialer = Salt::default();
    timeout(HANDSHAKE_TIMEOUT, tcp.read_exact(&mut dialer)).await??;
    let [requests, responses] = ciphers(cluster, &listener, &dialer);
    let (near, far) = duplex(FRAME_MAX);
    Ok((near, relay(tcp, far, responses, requests, FIRST_REQUEST_TIMEOUT)))
}

fn ciphers(cluster: &Cluster, listener: &Salt, dialer: &Salt) -> [FrameCipher; 2] {
    let cipher = |kind| FrameCipher::following(cluster, kind, listener, dialer);
    [StreamKind::Requests, StreamKind::Responses].map(cipher)
}

/// Makes TCP detect a partition, even while both sides are waiting.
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
async fn relay(
    mut tcp: TcpStream,
    plain: DuplexStream,
    sealer: FrameCipher,
    opener: FrameCipher,
    first_timeout: Duration,
) {
    let (mut tcp_reader, tcp_writer) = tcp.split();
    let (plain_reader, plain_writer) = split(plain);
    let has_sent_all = tokio::select! {
        sent = seal_frames(plain_reader, tcp_writer, sealer) => sent.is_ok(),
        received = open_frames(&mut tcp_reader, plain_writer, opener, first_timeout) => {
            if let Err(error) = received {
                tracing::debug!(%error, "a connection between datacentres has ended");
            }
            false
        }
    };
    if has_sent_all {
        // Closing a socket with unread input sends a reset, which could discard the response.
        let _ = timeout(LINGER_TIMEOUT, copy(&mut tcp_reader, &mut sink())).await;
    }
}

async fn seal_frames(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut cipher: FrameCipher,
) -> io::Result<()> {
    let mut text = vec![0; FRAME_MAX];
    loop {
        let len = from.read(&mut text).await?;
        if len == 0 {
            return to.shutdown().await;
        }
        let sealed = cipher.seal(&text[..len]).ok_or(io::ErrorKind::InvalidInput)?;
        let mut frame =
            u32::try_from(sealed.len()).map_err(io::Error::other)?.to_be_bytes().to_vec();
        frame.extend_from_slice(&sealed);
        to.write_all(&frame).await?;
    }
}

async fn open_frames(
    from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut cipher: FrameCipher,
    first_timeout: Duration,
) -> io::Result<()> {
    let mut read_timeout = first_timeout;
    let mut from = BufReader::with_capacity(FRAME_MAX, from);
    loop {
        let len = match timeout(read_timeout, from.read_u32()).await? {
            Ok(len) => len as usize,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            Err(error) => return Err(error),
        };
        // Encryption adds a header and a tag.
        if len > FRAME_MAX + 64 {
            return Err(io::Error::other(
                "a frame is too long: the peer may use another encryption key",
            ));
        }
        let mut sealed = vec![0; len];
        from.read_exact(&mut sealed).await?;
        let text = cipher.open(&mut sealed);
        let text = text.ok_or_else(|| {
            io::Error::other("the peer uses another encryption key: give all servers the same --encrypt-key-file")
        })?;
        to.write_all(text).await?;
        read_timeout = Duration::MAX;
    }
}

/// Listener for the connections of other datacentres.
#[derive(Debug)]
pub(crate) struct WanListener {
    addr: SocketAddr,
    accepted: mpsc::Receiver<(DuplexStream, SocketAddr)>,
}

impl WanListener {
    /// Starts accepting connections, in tasks of the current runtime.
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
    loop {
        let connection = tokio::select! {
            connection = limited.accept() => connection,
            () = sender.closed() => return,
        };
        let Some(AcceptedConnection { stream, from, permit }) = connection else { return };
        let (cluster, sender) = (cluster.clone(), sender.clone());
        tokio::spawn(async move {
            match accept_stream(stream, &cluster).await {
                Ok((stream, relayed)) => {
                    if sender.send((stream, from)).await.is_ok() {
                        relayed.await;
                    }
                }
                Err(error) => {
                    tracing::debug!(%from, %error, "handshake with another datacentre failed");
                }
            }
            drop(permit);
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
