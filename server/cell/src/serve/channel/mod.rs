//! The channel between two servers, of one cell or of two datacentres: frames on a TCP connection, which Noise protects
//! if the gossip cluster has keys.
//!
//! ```text
//! listener:  greeting [16]  |  Noise's second message [48]  |  frames
//! dialer:    greeting [16]  |  Noise's first message [48]   |  frames
//! frame   := continued (1 bit) | length (31 bits) | body
//! ```
//!
//! Server A dials server B. A sends [`NOISE_GREETING`] and the first message at once, so the handshake takes one round
//! trip. B answers, and accepts the connection when A's first frame decrypts. Servers without keys exchange only the
//! greetings, and send their frames in plaintext. A server with keys never sends or accepts plaintext.

#[cfg(test)]
mod tests;

use core::convert::Infallible;
use core::time::Duration;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(super) use kv_common::noise::Frame;
use kv_common::noise::{self, wrong_key};
use kv_common::throttle::Throttle;
use rumormill::Key;
use rumormill_tokio::Cluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, BufWriter, copy, sink};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, sleep, timeout};

/// The first bytes that each side sends.
type Greeting = [u8; 16];

/// Greeting of a dialer that goes on with Noise.
const NOISE_GREETING: Greeting = *b"rumormill noise1";
/// Greeting of a dialer without keys.
const PLAIN_GREETING: Greeting = [0; 16];
/// Greeting of a listener.
const LISTENER_GREETING: Greeting = *b"Noise, rumormill";
/// The start of the greeting of every listener that speaks Noise.
const SPEAKS_NOISE: &[u8] = b"Nois";
/// Bit in a frame's length that is set if the message continues in the next frame. Noise does not use the bit, because
/// the length is not encrypted.
const CONTINUED: u32 = 1 << 31;
/// Timeout for the whole handshake of an inbound connection.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which an open connection reads the cluster's keys. Reading them for each frame would contend with gossip.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of checks in a row that a peer may fail. Frames that were sent just before a key was removed arrive within
/// this time. Checks are counted instead of seconds, so that a paused process does not blame its peers.
const FAILED_CHECKS_MAX: u32 = 10;

/// The kind of traffic on a connection. The handshake binds the purpose, so a connection cannot be diverted to the other port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Messages from the dialer to another server of its cell.
    Cell,
    /// HTTP requests to another datacentre, and their responses.
    Wan,
}

impl Purpose {
    /// Returns the maximum length of a frame's plaintext in bytes.
    pub(super) const fn frame_max(self) -> usize {
        match self {
            Self::Cell => 1 << 20,
            Self::Wan => 16 << 10,
        }
    }

    const fn prologue(self) -> &'static [u8] {
        match self {
            Self::Cell => b"rumormill noise1 cell",
            Self::Wan => b"rumormill noise1 wan",
        }
    }
}

/// The encryption of one connection.
#[derive(Debug)]
enum Protection {
    Plain,
    Noise(Box<noise::Session>),
}

impl Protection {
    /// Encrypts the next frame, and puts its length in front.
    fn seal(&mut self, text: &[u8], is_last: bool) -> io::Result<Vec<u8>> {
        match self {
            Self::Plain => encode_frame(text, if is_last { 0 } else { CONTINUED }),
            Self::Noise(session) => encode_frame(&session.seal(text, is_last)?, 0),
        }
    }

    /// Decrypts the next frame. Returns `None` for a frame that carries no data.
    fn open(&mut self, body: Vec<u8>, is_last: bool) -> io::Result<Option<Frame>> {
        match self {
            Self::Plain => Ok(Some(Frame { bytes: body, is_last })),
            Self::Noise(session) => session.open(&body),
        }
    }
}

fn encode_frame(body: &[u8], flags: u32) -> io::Result<Vec<u8>> {
    let len = u32::try_from(body.len()).map_err(io::Error::other)?;
    Ok([&(len | flags).to_be_bytes(), body].concat())
}

/// Logs that the peer does not speak Noise, and returns the error for that. Its kind is `PermissionDenied`.
fn refuse_without_noise(tcp: &TcpStream) -> io::Error {
    const REASON: &str = "the peer does not speak Noise, so it is no server of this cell";
    // Any stranger can cause this line.
    static WARNINGS: Mutex<Throttle> = Mutex::new(Throttle::new());
    let passed = WARNINGS.lock().unwrap_or_else(PoisonError::into_inner).pass(Instant::now());
    if let (Some(suppressed), Ok(peer)) = (passed, tcp.peer_addr()) {
        tracing::warn!(%peer, suppressed, "{REASON}");
    }
    io::Error::new(io::ErrorKind::PermissionDenied, REASON)
}

/// Returns the cluster's keys, with the primary key first.
pub(crate) fn read_keys(cluster: &Cluster) -> Vec<Key> {
    cluster.call(|node, _| node.keyring().keys().cloned().collect())
}

/// The listening side of the handshake, for all connections to one port.
#[derive(Clone, Debug)]
pub(super) struct Acceptor {
    cluster: Cluster,
    purpose: Purpose,
}

impl Acceptor {
    pub(super) const fn new(cluster: Cluster, purpose: Purpose) -> Self {
        Self { cluster, purpose }
    }

    /// Performs the handshake of an inbound connection, within [`ACCEPT_TIMEOUT`].
    pub(super) async fn accept(&self, tcp: TcpStream) -> io::Result<Channel> {
        timeout(ACCEPT_TIMEOUT, self.shake_hands(tcp)).await?
    }

    async fn shake_hands(&self, mut tcp: TcpStream) -> io::Result<Channel> {
        tcp.write_all(&LISTENER_GREETING).await?;
        let greeting = read_greeting(&mut tcp).await?;
        let keys = read_keys(&self.cluster);
        let protection = if greeting == NOISE_GREETING {
            Protection::Noise(noise::respond(&mut tcp, self.purpose.prologue(), &keys).await?)
        } else if keys.is_empty() {
            Protection::Plain
        } else if greeting == PLAIN_GREETING {
            return Err(wrong_key());
        } else {
            return Err(refuse_without_noise(&tcp));
        };
        Ok(Channel::new(tcp, &self.cluster, self.purpose, protection))
    }
}

async fn read_greeting(tcp: &mut TcpStream) -> io::Result<Greeting> {
    let mut greeting = Greeting::default();
    tcp.read_exact(&mut greeting).await?;
    Ok(greeting)
}

/// A connection after its handshake.
///
/// The owner must poll [`supervise`](Self::supervise) and [`receive`](Self::receive) for as long as it uses the channel,
/// even if it only sends. Otherwise the channel does not follow a key rotation.
#[derive(Debug)]
pub(super) struct Channel {
    cluster: Cluster,
    purpose: Purpose,
    reader: AsyncMutex<BufReader<OwnedReadHalf>>,
    /// Locked from the encryption of a frame until the frame is written, because the peer decrypts frames in order.
    writer: AsyncMutex<BufWriter<OwnedWriteHalf>>,
    protection: Mutex<Protection>,
}

impl Channel {
    /// Performs the handshake of an outbound connection. The caller must limit the time.
    pub(super) async fn dial(
        mut tcp: TcpStream,
        cluster: &Cluster,
        purpose: Purpose,
    ) -> io::Result<Self> {
        let Some(key) = read_keys(cluster).into_iter().next() else {
            read_greeting(&mut tcp).await?;
            tcp.write_all(&PLAIN_GREETING).await?;
            return Ok(Self::new(tcp, cluster, purpose, Protection::Plain));
        };
        let (initiator, first) = noise::Initiator::start(purpose.prologue(), key)?;
        tcp.write_all(&[&NOISE_GREETING[..], &first].concat()).await?;
        if !read_greeting(&mut tcp).await?.starts_with(SPEAKS_NOISE) {
            return Err(refuse_without_noise(&tcp));
        }
        let session = initiator.finish(&mut tcp).await?;
        Ok(Self::new(tcp, cluster, purpose, Protection::Noise(session)))
    }

    fn new(tcp: TcpStream, cluster: &Cluster, purpose: Purpose, protection: Protection) -> Self {
        let (reader, writer) = tcp.into_split();
        let capacity = purpose.frame_max().min(64 << 10);
        Self {
            cluster: cluster.clone(),
            purpose,
            reader: AsyncMutex::new(BufReader::with_capacity(capacity, reader)),
            writer: AsyncMutex::new(BufWriter::with_capacity(capacity, writer)),
            protection: Mutex::new(protection),
        }
    }

    fn protection(&self) -> MutexGuard<'_, Protection> {
        self.protection.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the name of the encryption for the log, or `None` for plaintext.
    pub(super) fn encryption(&self) -> Option<&'static str> {
        match *self.protection() {
            Protection::Plain => None,
            Protection::Noise(_) => Some(noise::PROTOCOL),
        }
    }

    /// Returns the maximum length of a frame's plaintext on this connection, in bytes.
    fn text_max(&self) -> usize {
        match *self.protection() {
            Protection::Noise(_) => self.purpose.frame_max().min(noise::TEXT_MAX),
            Protection::Plain => self.purpose.frame_max(),
        }
    }

    /// Writes a part of a message, in as many frames as it needs. The last bytes wait for [`flush`](Self::flush).
    pub(super) async fn send(&self, bytes: &[u8], is_last: bool) -> io::Result<()> {
        let mut writer = self.writer.lock().await;
        let mut texts = bytes.chunks(self.text_max()).peekable();
        while let Some(text) = texts.next() {
            let frame = self.protection().seal(text, is_last && texts.peek().is_none())?;
            writer.write_all(&frame).await?;
        }
        Ok(())
    }

    pub(super) async fn flush(&self) -> io::Result<()> {
        self.writer.lock().await.flush().await
    }

    /// Flushes, and tells the peer that nothing more follows.
    pub(super) async fn shutdown(&self) -> io::Result<()> {
        self.writer.lock().await.shutdown().await
    }

    /// Limits the number of bytes that wait unsent in the kernel.
    #[cfg(target_os = "linux")]
    pub(super) async fn limit_unsent(&self, bytes: u32) -> io::Result<()> {
        let writer = self.writer.lock().await;
        let tcp: &TcpStream = writer.get_ref().as_ref();
        socket2::SockRef::from(tcp).set_tcp_notsent_lowat(bytes)
    }

    /// Reads the next frame with data, or `None` if the peer has closed the connection. If the caller cancels the read,
    /// it must not receive again, because a part of a frame may be lost.
    pub(super) async fn receive(&self) -> io::Result<Option<Frame>> {
        let mut reader = self.reader.lock().await;
        loop {
            let head = match reader.read_u32().await {
                Ok(head) => head,
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
                Err(error) => return Err(error),
            };
            let len = (head & !CONTINUED) as usize;
            // Encryption adds a header and a tag.
            if len > self.text_max() + 64 {
                return Err(io::Error::other("a frame is too long"));
            }
            let mut body = vec![0; len];
            reader.read_exact(&mut body).await?;
            if let Some(frame) = self.protection().open(body, head & CONTINUED == 0)? {
                return Ok(Some(frame));
            }
        }
    }

    /// Reads and drops all bytes until the peer closes the connection.
    pub(super) async fn discard_input(&self) {
        let _ = copy(&mut *self.reader.lock().await, &mut sink()).await;
    }

    /// Follows the cluster's keys. Returns only when the connection must end, with the reason.
    pub(super) async fn supervise(&self) -> io::Error {
        // The two loops are separate, because a peer that stops reading must not stop the checks.
        tokio::select! {
            never = self.send_proofs() => match never {},
            error = self.check_peer() => error,
        }
    }

    async fn send_proofs(&self) -> Infallible {
        loop {
            sleep(CHECK_INTERVAL).await;
            // The owner of the channel notices a broken connection, after it has read what has arrived.
            let _ = self.prove_primary_key().await;
        }
    }

    /// Sends a proof of the primary key, unless the peer has that proof.
    async fn prove_primary_key(&self) -> io::Result<()> {
        let mut writer = self.writer.lock().await;
        let proof = match (&mut *self.protection(), read_keys(&self.cluster).first()) {
            (Protection::Noise(session), Some(key)) if !session.has_proven(key) => {
                session.seal_proof(key)?
            }
            _ => return Ok(()),
        };
        writer.write_all(&encode_frame(&proof, 0)?).await?;
        writer.flush().await
    }

    async fn check_peer(&self) -> io::Error {
        let mut failed_checks = 0;
        while failed_checks < FAILED_CHECKS_MAX {
            sleep(CHECK_INTERVAL).await;
            failed_checks = if self.is_peer_trusted() { 0 } else { failed_checks + 1 };
        }
        io::Error::other("the connection's key or kind of encryption is no longer accepted")
    }

    fn is_peer_trusted(&self) -> bool {
        match &*self.protection() {
            Protection::Plain => read_keys(&self.cluster).is_empty(),
            Protection::Noise(session) => session.peer_has_one_of(&read_keys(&self.cluster)),
        }
    }
}
