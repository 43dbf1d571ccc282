//! The TCP connections that carry Raft messages between the servers of a cell.
//!
//! Each connection carries messages in one direction only. Server A sends to server B over a connection that A opens,
//! and B replies over a connection that B opens. Messages that do not fit into one frame, such as snapshots, use a
//! second connection, so that they do not delay heartbeats.

use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use rumormill::NodeName;
use rumormill_tokio::Cluster;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::channel::{Acceptor, Channel, Frame, Purpose};
use super::gossip;
use super::input::Input;
use super::limited_listener::{AcceptedConnection, Admission, LimitedListener};
use crate::cell::PeerMessage;
use crate::consensus::ServerId;
use crate::parcel::{LongReader, Parcel};

/// Maximum length of a frame in bytes. Longer messages are split.
const FRAME_MAX: usize = Purpose::Cell.frame_max();
/// Maximum length of a message in bytes. It must allow for a snapshot of the largest possible state.
const MESSAGE_MAX: usize = 3 << 30;
/// Maximum number of messages queued for a connection. Further messages are dropped, and Raft retransmits them.
const QUEUE_MAX: usize = 4_096;
/// Maximum number of inbound connections.
const INBOUND_MAX: usize = 256;
/// Timeout for connecting, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time after which a connection fails if sent bytes remain unacknowledged.
///
/// With the operating system's default, a network partition would go unnoticed for minutes.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of unsent bytes in the kernel's socket buffer while a snapshot is being sent.
///
/// Without this limit, we would consider a snapshot sent while megabytes of it were still waiting for a slow link.
#[cfg(target_os = "linux")]
const UNSENT_MAX: u32 = 256 << 10;
/// Idle time after which the sender closes a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which the receiver closes a connection on which no complete frame arrives, as the sender may be gone.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay before reconnecting after a connection has failed.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Time for which connections to a server must keep failing before a warning is logged.
///
/// Within this time, gossip would have suspected a server that had crashed. If gossip still shows the server as alive,
/// its port is probably blocked.
const WARN_AFTER: Duration = Duration::from_secs(15);

/// A series of failed connections to one server.
#[derive(Debug)]
struct Outage {
    since: Instant,
    last_failure: Instant,
    is_logged: bool,
}

impl Outage {
    /// Records a failed connection. Returns the outage if it has lasted for [`WARN_AFTER`] and is not logged yet.
    fn record(outage: &mut Option<Self>, now: Instant) -> Option<&mut Self> {
        // We only try to connect while there are messages to send. After a long gap between attempts, start a new
        // outage, because the server may have been reachable in between.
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
    /// Set for a snapshot. [`Peers`] holds a weak reference, to learn when the snapshot has been written or dropped.
    under_way: Option<Arc<()>>,
}

/// Outbound connections to the other servers.
#[derive(Debug)]
pub(super) struct Peers {
    cluster: Cluster,
    inputs: mpsc::WeakSender<Input>,
    addresses: BTreeMap<ServerId, SocketAddr>,
    /// The send queue of each connection. The flag in the key is `true` for the connection that carries long messages.
    links: BTreeMap<(ServerId, bool), mpsc::Sender<Outgoing>>,
    /// For each server, a weak reference that stays alive while the latest snapshot is queued or being written.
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
    let (mut outage, mut logged_encryption) = (None, None);
    while let Some(first) = messages.recv().await {
        let sent = match timeout(CONNECT_TIMEOUT, connect(addr, &cluster)).await {
            Ok(Ok(channel)) => {
                outage = None;
                if let Some(encryption) = channel.encryption()
                    && logged_encryption.replace(encryption) != Some(encryption)
                {
                    tracing::info!("the connection to the server at {addr} uses {encryption}");
                }
                tokio::select! {
                    sent = send_messages(&channel, first, &mut messages) => sent,
                    error = supervise_outbound(&channel) => Err(error),
                }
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
            warn_of_outage(&name, addr, &error);
        }
        while messages.try_recv().is_ok() {}
        if let Some(inputs) = inputs.upgrade() {
            let _ = inputs.send(Input::Unreachable(server)).await;
        }
        sleep(RETRY_DELAY).await;
    }
}

fn warn_of_outage(name: &NodeName, addr: SocketAddr, error: &io::Error) {
    let (ip, port) = (addr.ip(), addr.port());
    // `PermissionDenied` can mean that the handshake was rejected, or that a local firewall blocked the connection. The
    // firewall's error comes from the operating system, and so has no inner error.
    if error.get_ref().is_some() && error.kind() == io::ErrorKind::PermissionDenied {
        tracing::warn!("server {name} answers gossip, but refuses connections at {addr}: {error}");
    } else {
        tracing::warn!(
            "server {name} answers gossip, but its TCP port {port} at {ip} does not answer ({error}): open that port in the \
             firewall, or choose another there with --peers"
        );
    }
}

async fn connect(addr: SocketAddr, cluster: &Cluster) -> io::Result<Channel> {
    let stream = TcpStream::connect(addr).await?;
    stream.set_nodelay(true)?;
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))?;
    Channel::dial(stream, cluster, Purpose::Cell).await
}

/// Monitors an outbound connection, and returns the error when the connection fails.
///
/// We must also read from the connection, because the peer sends proofs that it holds the cluster's keys. The peer
/// sends nothing else.
async fn supervise_outbound(channel: &Channel) -> io::Error {
    let read_proofs = async {
        let _ = channel.receive().await;
        // If the peer has closed the connection, the next write fails.
        core::future::pending().await
    };
    tokio::select! {
        error = channel.supervise() => error,
        error = read_proofs => error,
    }
}

/// Sends queued messages over one connection.
///
/// Returns `true` if the connection has reached its idle timeout, and `false` if the queue has been closed.
async fn send_messages(
    channel: &Channel,
    first: Outgoing,
    messages: &mut mpsc::Receiver<Outgoing>,
) -> io::Result<bool> {
    let mut next = Some(first);
    while let Some(Outgoing { parcel: message, under_way }) = next {
        if let Some(bytes) = message.short() {
            channel.send(bytes, true).await?;
        } else {
            #[cfg(target_os = "linux")]
            channel.limit_unsent(UNSENT_MAX).await?;
            let mut parts = encode_parts(message);
            let mut part = parts.recv().await;
            while let Some(bytes) = part {
                part = parts.recv().await;
                channel.send(&bytes, part.is_none()).await?;
            }
        }
        drop(under_way);
        next = match messages.try_recv() {
            Ok(message) => Some(message),
            Err(_) => {
                channel.flush().await?;
                match timeout(IDLE_TIMEOUT, messages.recv()).await {
                    Ok(message) => message,
                    Err(_) => return Ok(true),
                }
            }
        };
    }
    Ok(false)
}

/// Encodes a snapshot on a blocking thread, and returns a receiver of the encoded parts.
///
/// The encoder runs only slightly ahead of the consumer, which bounds the memory use. The snapshot is encoded twice:
/// the first pass only computes the total length, which the header needs.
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

/// Accepts connections from other servers, and passes their messages to the server's main loop.
pub(super) async fn listen(
    listener: TcpListener,
    cluster: Cluster,
    inputs: mpsc::WeakSender<Input>,
) {
    let limited = LimitedListener::new(listener, INBOUND_MAX);
    let acceptor = Acceptor::new(cluster, Purpose::Cell);
    loop {
        let AcceptedConnection { stream, admission, .. } = limited.accept().await;
        let (acceptor, inputs) = (acceptor.clone(), inputs.clone());
        tokio::spawn(async move {
            if let Err(error) = serve_connection(stream, admission, &acceptor, &inputs).await {
                tracing::debug!(%error, "a server's connection has ended");
            }
        });
    }
}

async fn serve_connection(
    stream: TcpStream,
    admission: Admission,
    acceptor: &Acceptor,
    inputs: &mpsc::WeakSender<Input>,
) -> io::Result<()> {
    // Disable Nagle's algorithm. The handshake makes two small writes, and the second would wait for a TCP
    // acknowledgement of the first.
    stream.set_nodelay(true)?;
    let (channel, _permit) = admission.authenticate(acceptor.accept(stream)).await?;
    tokio::select! {
        received = receive_messages(&channel, inputs) => received,
        error = channel.supervise() => Err(error),
    }
}

async fn receive_messages(channel: &Channel, inputs: &mpsc::WeakSender<Input>) -> io::Result<()> {
    let (mut parts, mut message_len) = (Vec::<Vec<u8>>::new(), 0);
    loop {
        let frame = timeout(READ_TIMEOUT, channel.receive()).await??;
        let Frame { bytes, is_last } = frame.ok_or(io::ErrorKind::UnexpectedEof)?;
        message_len += bytes.len();
        if message_len > MESSAGE_MAX {
            return Err(io::Error::other("a message is too long"));
        }
        match parts.last_mut().filter(|last| last.len() + bytes.len() <= FRAME_MAX) {
            Some(last) => last.extend_from_slice(&bytes),
            None => parts.push(bytes),
        }
        if is_last {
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
