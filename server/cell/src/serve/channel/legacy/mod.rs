//! The encryption of release 0.1.3, for rolling upgrades and rollbacks. Delete this module in the release after 0.1.4.
//!
//! Only gossip decides whether a server is old, because gossip is authenticated and the greetings are not. Suppose that
//! servers A and B are upgraded, and C is not. A dials B with Noise, whatever answers at B's address, and dials C with
//! the old encryption. A also accepts the old encryption, because its list of members has an old server. Once C is
//! upgraded, A refuses the old encryption, and closes connections that still use it. If C is rolled back, its tags say
//! so, and A admits it again.

mod cipher;

use core::time::Duration;
use std::io;
use std::net::SocketAddr;

use rumormill::{Member, MemberState, NodeName};
use rumormill_mio::entropy;
use rumormill_tokio::Cluster;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::sleep;

use self::cipher::{FrameCipher, Salt, StreamKind};
use super::{Purpose, read_greeting, read_keys, wrong_key};

/// Name of this encryption in the log.
pub(super) const NAME: &str = "the encryption of 0.1.3";
/// First bytes in the greeting of a listener that speaks Noise. An old dialer takes the whole greeting as a salt.
const SPEAKS_NOISE: [u8; 4] = *b"Nois";
/// Interval at which a listener looks for old servers among the members.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the address of a server's port for `purpose`, and whether the server is old. `None` for other members.
///
/// Noise needs no tag of its own, which would take room from the operator's tags: in each pool, a server announces a
/// tag that 0.1.3 does not have.
fn parse_server(member: &Member<'_>, purpose: Purpose) -> Option<(SocketAddr, bool)> {
    let (port_tag, newer_tag) = match purpose {
        Purpose::Cell => ("coord-port", "coord-health"),
        Purpose::Wan => ("coord-wan-port", "coord-keys"),
    };
    let addr = SocketAddr::new(member.addr.ip(), member.tag(port_tag)?.parse().ok()?);
    Some((addr, member.tag(newer_tag).is_none()))
}

/// Returns whether gossip lists the server at `addr` as old.
pub(super) fn is_old_server(cluster: &Cluster, purpose: Purpose, addr: SocketAddr) -> bool {
    cluster.call(|node, _| {
        let servers = node.members().filter_map(|member| {
            let (listed, is_old) = parse_server(&member, purpose)?;
            (listed == addr).then_some((member.state.is_live(), is_old))
        });
        // A server that restarted under another name shares its address with its dead entry.
        servers.max_by_key(|&(is_live, _)| is_live).is_some_and(|(_, is_old)| is_old)
    })
}

/// Returns the name of an old server that has not left. A dead server counts, because its TCP port may still work.
pub(super) fn find_old_server(cluster: &Cluster, purpose: Purpose) -> Option<NodeName> {
    cluster.call(|node, _| {
        let mut listed = node.members().filter(|member| member.state != MemberState::Left);
        let old = listed.find(|it| parse_server(it, purpose).is_some_and(|(_, is_old)| is_old));
        old.map(|member| member.name.clone())
    })
}

/// Returns a listener's greeting: [`SPEAKS_NOISE`], and 96 random bits that make the salt unique.
pub(super) fn listener_greeting() -> io::Result<Salt> {
    let mut salt: Salt = entropy()?;
    salt[..SPEAKS_NOISE.len()].copy_from_slice(&SPEAKS_NOISE);
    Ok(salt)
}

/// Reads the greeting of a server that is listed as old, and completes the handshake. Returns `None`, and sends nothing,
/// if the server has been upgraded and gossip is late. A forged greeting can thus lead to Noise, but never away from it.
pub(super) async fn dial(
    tcp: &mut TcpStream,
    cluster: &Cluster,
    purpose: Purpose,
) -> io::Result<Option<Box<Session>>> {
    let listener = read_greeting(tcp).await?;
    if listener.starts_with(&SPEAKS_NOISE) {
        return Ok(None);
    }
    let dialer = entropy()?;
    tcp.write_all(&dialer).await?;
    let [sealer, opener] = ciphers(cluster, purpose, &listener, &dialer);
    Ok(Some(Box::new(Session { sealer, opener })))
}

/// Returns the ciphers for the dialer's frames and for the listener's frames.
fn ciphers(
    cluster: &Cluster,
    purpose: Purpose,
    listener: &Salt,
    dialer: &Salt,
) -> [FrameCipher; 2] {
    let from_dialer = match purpose {
        Purpose::Cell => StreamKind::Messages,
        Purpose::Wan => StreamKind::Requests,
    };
    [from_dialer, StreamKind::Responses]
        .map(|kind| FrameCipher::following(cluster, kind, listener, dialer))
}

/// A listener's view of whether any server is old. One task reads the list of members for all connections, so that
/// strangers cannot keep gossip busy by connecting.
#[derive(Clone, Debug)]
pub(super) struct Admission {
    cluster: Cluster,
    purpose: Purpose,
    has_old_server: watch::Receiver<bool>,
}

impl Admission {
    /// Starts the task, which ends when the last clone is dropped.
    pub(super) fn start(cluster: Cluster, purpose: Purpose) -> Self {
        let (sender, has_old_server) = watch::channel(false);
        tokio::spawn(watch_members(cluster.clone(), purpose, sender));
        Self { cluster, purpose, has_old_server }
    }

    /// Waits until gossip lists an old server, and returns the session with an old dialer. The caller must limit the
    /// time. The wait is for a server that has just returned, and dials before the news has spread.
    pub(super) async fn accept(&self, listener: &Salt, dialer: &Salt) -> io::Result<Box<Session>> {
        self.has_old_server.clone().wait_for(|&has| has).await.map_err(io::Error::other)?;
        let [opener, sealer] = ciphers(&self.cluster, self.purpose, listener, dialer);
        Ok(Box::new(Session { sealer, opener }))
    }
}

/// Publishes whether any server is old, and logs each change.
async fn watch_members(cluster: Cluster, purpose: Purpose, has_old_server: watch::Sender<bool>) {
    let port = match purpose {
        Purpose::Cell => "the port for the cell's servers",
        Purpose::Wan => "the port for other datacentres",
    };
    while !has_old_server.is_closed() {
        let has_keys = !read_keys(&cluster).is_empty();
        let old = has_keys.then(|| find_old_server(&cluster, purpose)).flatten();
        match (has_old_server.send_replace(old.is_some()), old) {
            (false, Some(name)) => {
                tracing::info!("server {name} does not speak Noise, so {port} also accepts {NAME}");
            }
            (true, None) => tracing::info!("all servers speak Noise, so {port} accepts only Noise"),
            _ => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Both directions of a connection after the exchange of salts.
#[derive(Debug)]
pub(super) struct Session {
    sealer: FrameCipher,
    opener: FrameCipher,
}

impl Session {
    pub(super) fn seal(&mut self, text: &[u8]) -> io::Result<Vec<u8>> {
        Ok(self.sealer.seal(text).ok_or(io::ErrorKind::InvalidInput)?)
    }

    pub(super) fn open(&mut self, mut sealed: Vec<u8>) -> io::Result<Vec<u8>> {
        self.opener.open(&mut sealed).map(<[u8]>::to_vec).ok_or_else(wrong_key)
    }
}
