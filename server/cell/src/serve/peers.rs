//! Connections between the servers of a cell. Each carries frames in one direction; replies use the peer's own
//! connection. Long messages have a separate connection, so that they do not delay heartbeats.

use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use rumormill_mio::entropy;
use rumormill_tokio::Cluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::cipher::{FrameCipher, Salt, StreamKind};
use super::gossip;
use super::input::Input;
use super::limited_listener::{AcceptedConnection, LimitedListener};
use crate::cell::PeerMessage;
use crate::consensus::ServerId;
use crate::parcel::{LongReader, Parcel};

/// Maximum length of a frame in bytes. Longer messages are split.
const FRAME_MAX: usize = 1 << 20;
/// Maximum length of a message in bytes: a snapshot of the largest state.
const MESSAGE_MAX: usize = 3 << 30;
/// Bit in a frame's length that is set if the message continues in the next frame.
const CONTINUED: u32 = 1 << 31;
/// Maximum number of messages queued for a connection. Further messages are dropped, and Raft retransmits them.
const QUEUE_MAX: usize = 4_096;
/// Maximum number of inbound connections.
const INBOUND_MAX: usize = 256;
/// Timeout for connecting, including the exchange of salts.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which sent bytes may stay unacknowledged. The system's default would hide a partition for minutes.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of bytes that wait unsent in the kernel. Without this limit, a slow link would still be busy with
/// megabytes of a snapshot that counts as sent.
#[cfg(target_os = "linux")]
const UNSENT_MAX: u32 = 256 << 10;
/// Idle time after which the sender closes a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Idle time after which the receiver closes a connection, in case the sender has vanished.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause after a failed connection.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Time for which connections to a server must fail before that is logged. By then gossip suspects a server that has
/// crashed, so a server that is still alive has a blocked port.
const WARN_AFTER: Duration = Duration::from_secs(15);

/// A series of failed connections to one server.
#[derive(Debug)]
struct Outage {
    since: Instant,
    last_failure: Instant,
    is_logged: bool,
}

impl Outage {
    /// Records a failure. Returns the outage once it has lasted for [`WARN_AFTER`], unless it has been logged.
    fn record(outage: &mut Option<Self>, now: Instant) -> Option<&mut Self> {
        // Connections are only tried while there are messages. After a long gap, the server may have been reachable.
        outage.take_if(|outage| now - outage.last_failure > WARN_AFTER / 3);
        let outage = outage.get_or_insert(Self { since: now, last_failure: now, is_logged: false });
        outage.last_failure = now;
        (!outage.is_logged && now - outage.since >= WARN_AFTER).then_some(outage)
    }
}

/// A message that waits for a connection, or is being written to it.
#[derive(Debug)]
struct Outgoing {
    parcel: Parcel,
    /// For a snapshot, a token that lives until the snapshot has been written or dropped.
    under_way: Option<Arc<()>>,
}

/// Outbound connections to the other servers.
#[derive(Debug)]
pub(super) struct Peers {
    cluster: Cluster,
    inputs: mpsc::WeakSender<Input>,
    addresses: BTreeMap<ServerId, SocketAddr>,
    /// Queues by server, with `true` for the connection for long messages.
    links: BTreeMap<(ServerId, bool), mpsc::Sender<Outgoing>>,
    /// The token of the latest snapshot for each server.
    snapshots: BTreeMap<ServerId, Weak<()>>,
}

impl Peers {
    pub(super) fn new(cluster: Cluster, inputs: mpsc::WeakSender<Input>) -> Self {
        Self {
            cluster,
            inputs,
            addresses: BTreeMap::new(),
            links: BTreeMap::new(),
            snapshots: BTreeMap::new(),
        }
    }

    /// Returns the servers for which a snapshot is queued or being written.
    pub(super) fn snapshots_under_way(&mut self) -> impl Iterator<Item = ServerId> {
        self.snapshots.retain(|_, token| token.strong_count() > 0);
        self.snapshots.keys().copied()
    }

    /// Updates the servers' addresses, and closes connections to addresses that have changed.
    pub(super) fn set_addresses(&mut self, addresses: BTreeMap<ServerId, SocketAddr>) {
        let before = core::mem::replace(&mut self.addresses, addresses);
        self.links.retain(|(server, _), _| before.get(server) == self.addresses.get(server));
    }

    /// Queues a message. Delivery is not guaranteed.
    pub(super) fn send(&mut self, to: ServerId, message: Parcel) {
        let Some(&addr) = self.addresses.get(&to) else { return };
        let key = (to, message.short().is_none_or(|bytes| bytes.len() > FRAME_MAX));
        let link = self.links.entry(key).or_insert_with(|| {
            let (link, messages) = mpsc::channel(QUEUE_MAX);
            let (cluster, inputs) = (self.cluster.clone(), self.inputs.clone());
            tokio::spawn(run_link(addr, to, cluster, messages, inputs));
            link
        });
        let under_way = message.short().is_none().then(Arc::default);
        self.snapshots.extend(under_way.as_ref().map(|token| (to, Arc::downgrade(token))));
        // A full queue means that the peer does not read. Raft retransmits later.
        let _ = link.try_send(Outgoing { parcel: message, under_way });
    }
}

/// Sends the queued messages to one server, and reconnects as needed, until the queue is closed.
async fn run_link(
    addr: SocketAddr,
    server: ServerId,
    cluster: Cluster,
    mut messages: mpsc::Receiver<Outgoing>,
    inputs: mpsc::WeakSender<Input>,
) {
    let mut outage = None;
    while let Some(first) = messages.recv().await {
        let sent = match timeout(CONNECT_TIMEOUT, connect(addr, &cluster)).await {
            Ok(Ok((stream, cipher))) => {
                outage = None;
                send_messages(stream, cipher, first, &mut messages).await
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        };
        let error = match sent {
            Ok(true) => continue,
            Ok(false) => return,
            Err(error) => error,
        };
        if outage.is_none() {
            tracing::debug!(%addr, %error, "a server cannot be reached");
        }
        if let Some(outage) = Outage::record(&mut outage, Instant::now())
            && let Some(name) = gossip::name_if_alive(&cluster, server)
        {
            outage.is_logged = true;
            tracing::warn!(
                "server {name} answers gossip, but its TCP port {port} at {ip} does not answer ({error}): open that port in the \
                 firewall, or choose another there with --peers",
                port = addr.port(),
                ip = addr.ip(),
            );
        }
        while messages.try_recv().is_ok() {}
        if let Some(inputs) = inputs.upgrade() {
            let _ = inputs.send(Input::Unreachable(server)).await;
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn connect(addr: SocketAddr, cluster: &Cluster) -> io::Result<(TcpStream, FrameCipher)> {
    let mut stream = TcpStream::connect(addr).await?;
    stream.set_nodelay(true)?;
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))?;
    let mut listener_salt = Salt::default();
    stream.read_exact(&mut listener_salt).await?;
    let dialer_salt = entropy()?;
    stream.write_all(&dialer_salt).await?;
    let cipher =
        FrameCipher::following(cluster, StreamKind::Messages, &listener_salt, &dialer_salt);
    Ok((stream, cipher))
}

/// Sends messages. Returns `true` after the idle timeout, `false` when the queue is closed.
async fn send_messages(
    stream: TcpStream,
    mut cipher: FrameCipher,
    first: Outgoing,
    messages: &mut mpsc::Receiver<Outgoing>,
) -> io::Result<bool> {
    let mut stream = BufWriter::with_capacity(64 << 10, stream);
    let mut next = Some(first);
    while let Some(Outgoing { parcel: message, under_way }) = next {
        if let Some(bytes) = message.short() {
            write_frames(&mut stream, &mut cipher, bytes, true).await?;
        } else {
            #[cfg(target_os = "linux")]
            socket2::SockRef::from(stream.get_ref()).set_tcp_notsent_lowat(UNSENT_MAX)?;
            let mut parts = encode_parts(message);
            let mut part = parts.recv().await;
            while let Some(bytes) = part {
                part = parts.recv().await;
                write_frames(&mut stream, &mut cipher, &bytes, part.is_none()).await?;
            }
        }
        drop(under_way);
        next = match messages.try_recv() {
            Ok(message) => Some(message),
            Err(_) => {
                stream.flush().await?;
                match timeout(IDLE_TIMEOUT, messages.recv()).await {
                    Ok(message) => message,
                    Err(_) => return Ok(true),
                }
            }
        };
    }
    Ok(false)
}

/// Writes a part of a message as frames.
async fn write_frames(
    stream: &mut BufWriter<TcpStream>,
    cipher: &mut FrameCipher,
    bytes: &[u8],
    is_last: bool,
) -> io::Result<()> {
    let mut frames = bytes.chunks(FRAME_MAX).peekable();
    while let Some(frame) = frames.next() {
        let sealed = cipher.seal(frame).ok_or(io::ErrorKind::InvalidInput)?;
        let continued = if frames.peek().is_some() || !is_last { CONTINUED } else { 0 };
        let len = u32::try_from(sealed.len()).map_err(io::Error::other)?;
        stream.write_u32(len | continued).await?;
        stream.write_all(&sealed).await?;
    }
    Ok(())
}

/// Encodes a snapshot on a blocking thread, one part ahead of the sender. It is encoded twice, because the header needs
/// the length.
fn encode_parts(message: Parcel) -> mpsc::Receiver<Vec<u8>> {
    let (sender, parts) = mpsc::channel(1);
    spawn_blocking(move || {
        let len = message.clone().split().1.map(|part| part.len()).sum();
        let (head, parts) = message.split();
        let mut all = core::iter::once(head.before(len)).chain(parts);
        // Sending fails once the connection has ended.
        all.all(|part| sender.blocking_send(part).is_ok())
    });
    parts
}

/// Accepts connections of other servers.
pub(super) async fn listen(
    listener: TcpListener,
    cluster: Cluster,
    inputs: mpsc::WeakSender<Input>,
) {
    let limited = LimitedListener::new(listener, INBOUND_MAX);
    while let Some(AcceptedConnection { stream, permit, .. }) = limited.accept().await {
        let (cluster, inputs) = (cluster.clone(), inputs.clone());
        tokio::spawn(async move {
            if let Err(error) = receive_messages(stream, &cluster, &inputs).await {
                tracing::debug!(%error, "a server's connection has ended");
            }
            drop(permit);
        });
    }
}

async fn receive_messages(
    mut stream: TcpStream,
    cluster: &Cluster,
    inputs: &mpsc::WeakSender<Input>,
) -> io::Result<()> {
    let listener_salt = entropy()?;
    stream.write_all(&listener_salt).await?;
    let mut dialer_salt = Salt::default();
    timeout(CONNECT_TIMEOUT, stream.read_exact(&mut dialer_salt)).await??;
    let mut cipher =
        FrameCipher::following(cluster, StreamKind::Messages, &listener_salt, &dialer_salt);
    let mut stream = BufReader::with_capacity(64 << 10, stream);
    let (mut parts, mut message_len) = (Vec::<Vec<u8>>::new(), 0);
    loop {
        let head = timeout(READ_TIMEOUT, stream.read_u32()).await??;
        let len = (head & !CONTINUED) as usize;
        // Encryption adds a header and a tag.
        if len > FRAME_MAX + 64 || message_len + len > MESSAGE_MAX {
            return Err(io::Error::other("a frame is too long"));
        }
        let mut frame = vec![0; len];
        stream.read_exact(&mut frame).await?;
        let text = cipher.open(&mut frame);
        let text = text.ok_or_else(|| {
            io::Error::other("the peer uses another encryption key: give all servers the same --encrypt-key-file")
        })?;
        message_len += text.len();
        match parts.last_mut().filter(|last| last.len() + text.len() <= FRAME_MAX) {
            Some(last) => last.extend_from_slice(text),
            None => parts.push(text.to_vec()),
        }
        if head & CONTINUED == 0 {
            let Some(inputs) = inputs.upgrade() else { return Ok(()) };
            let parts = LongReader::from(core::mem::take(&mut parts));
            let read = match core::mem::take(&mut message_len) > FRAME_MAX {
                true => spawn_blocking(move || PeerMessage::decode(parts)).await?,
                false => PeerMessage::decode(parts),
            };
            let message = match read {
                Ok(message) => Input::Message(Box::new(message)),
                Err(error) => {
                    tracing::warn!(%error, "invalid message from another server");
                    continue;
                }
            };
            if inputs.send(message).await.is_err() {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_due_only_after_an_unbroken_series_of_failures() {
        let start = Instant::now();
        let first_due = |seconds: &[u64]| {
            let mut outage = None;
            let at = |second| start + Duration::from_secs(second);
            seconds
                .iter()
                .copied()
                .find(|&second| Outage::record(&mut outage, at(second)).is_some())
        };
        assert_eq!(first_due(&[0, 4, 8, 12, 16, 20]), Some(16));
        assert_eq!(first_due(&[0, 4, 3_600, 3_604]), None);
    }
}
