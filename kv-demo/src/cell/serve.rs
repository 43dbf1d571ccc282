//! `kv-demo cell`: runs a server until a signal stops it.

mod encryption_keys;
mod membership;
mod plan;
mod redis_port;
mod seeds;

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use kv_common::access::Access;
use kv_common::local_user::LocalUsers;
use kv_common::log_output::LogOutput;
use kv_common::tls::{HttpTls, TlsError, TlsFiles};
use kv_config::exposure::Insecure;
use kv_config::keys::{KeyFile, KeyFileError, KeyStore};
use kv_config::resolve::Resolver;
use kv_config::secret::{Secret, SecretError};
use kv_config::server_options::{LogFormat, ServerOptions};
use kv_config::settings::Settings;
use kv_config::{Preset, Seed, greeting};
use kv_terminal::signals;
use rumormill::{ConfigError, NameError};
use rumormill_coord::cell::Cell;
use rumormill_coord::cell::request::Freshness;
use rumormill_coord::disk::Fsync;
use rumormill_coord::http::{self, HttpPort, HttpPortError, InvalidToken};
use rumormill_coord::redis::{RedisPort, RedisPortError};
use rumormill_coord::serve::{
    Datacenter, ExtraOptions, Handle, Memory, Options, PEER_PORT_OFFSET, Pool, ServeError, Server,
    Wan, WanOptions,
};
use rumormill_tokio::{Cluster, NodeOptions};
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use self::encryption_keys::EncryptionKeys;
use self::membership::Membership;
pub(crate) use self::plan::Plan;
use self::redis_port::BoundRedisPort;
use self::seeds::{follow_names, forget_start_addresses, initial_seeds};

/// Interval at which changes are logged.
const STATUS_INTERVAL: Duration = Duration::from_millis(200);
/// Number of intervals after which the log reports that the server waits for its founder or for a leader.
/// Usually this resolves itself sooner.
const TRANSIENT_TICKS: u32 = 25;

/// Configuration of a server.
#[derive(Clone, Debug)]
pub(crate) struct CellSetup {
    /// Name in the cluster. `None`: the address.
    pub(crate) name: Option<String>,
    /// Gossip address to listen on, UDP and TCP.
    pub(crate) bind: SocketAddr,
    /// Gossip address announced to other members, if different.
    pub(crate) advertise: Option<SocketAddr>,
    /// Address for connections of the other servers. `None`: the gossip port + 1000, or any free port if that is taken.
    pub(crate) peers: Option<SocketAddr>,
    /// Address of the HTTP API.
    pub(crate) http: SocketAddr,
    /// Bearer token required by the HTTP API.
    pub(crate) http_token: Secret,
    /// Address of the Redis port. `None` disables it.
    pub(crate) resp: Option<SocketAddr>,
    /// Password for clients of Redis.
    pub(crate) resp_password: Secret,
    /// Certificate and key of the Redis port. If present, only TLS is accepted.
    pub(crate) resp_tls: Option<TlsFiles>,
    /// Maximum memory for the data of Redis' clients, and the eviction policy. The leader's setting applies.
    pub(crate) memory: Memory,
    /// Members to join.
    pub(crate) seeds: Vec<Seed>,
    /// Datacentre of the server.
    pub(crate) datacenter: Datacenter,
    /// Gossip with other datacentres. `None` disables it.
    pub(crate) wan: Option<WanSetup>,
    /// Resolver for the names of seeds.
    pub(crate) resolver: Resolver,
    /// Settings for gossip.
    pub(crate) settings: Settings,
    /// Warnings about the configuration, to be logged.
    pub(crate) hints: Vec<String>,
    /// Directory of the server's data.
    pub(crate) data_dir: PathBuf,
    /// When writes are synced to disk, relative to their acknowledgement.
    pub(crate) fsync: Fsync,
    /// Number of servers that found a new cell; 0 to only join one.
    pub(crate) expect: usize,
    /// Settings that nodes have, too.
    pub(crate) server: ServerOptions,
    /// Minimum TTL of new sessions.
    pub(crate) session_ttl_min: Duration,
    /// Address of a second Redis port, which presents itself as a Sentinel.
    pub(crate) resp_sentinel: Option<SocketAddr>,
    /// File from which the keys in [`settings`](Self::settings) were read. Without it the keys cannot be changed.
    pub(crate) key_file: Option<KeyFile>,
    /// Named tokens and the audit log.
    pub(crate) access: Access,
    /// TLS of the HTTP port. If present, only TLS is accepted.
    pub(crate) http_tls: Option<HttpTls>,
}

impl CellSetup {
    /// Returns the users of this machine who may use the ports that have no secret.
    fn local_users(&self) -> LocalUsers {
        let admits_all = self.server.insecure.contains(&Insecure::Loopback);
        if admits_all { LocalUsers::All } else { LocalUsers::Own }
    }
}

/// Configuration of the gossip with other datacentres.
#[derive(Clone, Debug)]
pub(crate) struct WanSetup {
    /// Gossip address to listen on, UDP and TCP.
    pub(crate) bind: SocketAddr,
    /// Gossip address announced to other datacentres, if different.
    pub(crate) advertise: Option<SocketAddr>,
    /// Address for requests from other datacentres. `None`: the gossip port + 1000, or any free port if that is taken.
    pub(crate) peers: Option<SocketAddr>,
    /// Members to join.
    pub(crate) seeds: Vec<Seed>,
}

/// Reason why a server stopped or did not start: one line that names the fix.
#[derive(Debug, Error)]
pub(crate) enum CellError {
    /// The gossip settings contradict each other.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// The server could not start, or its disk failed.
    #[error(transparent)]
    Serve(#[from] ServeError),
    /// The HTTP address cannot be bound.
    #[error("the HTTP port {addr} cannot be opened ({source}): choose another with --http")]
    Bind {
        /// Requested address.
        addr: SocketAddr,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The HTTP port cannot be served.
    #[error(transparent)]
    Open(#[from] HttpPortError),
    /// The gossip keys in the data directory cannot be read.
    #[error(transparent)]
    SavedKeys(#[from] KeyFileError),
    /// The token cannot be read.
    #[error("--http-token-file or KV_DEMO_HTTP_TOKEN: {0}")]
    Token(#[from] SecretError),
    /// The token contains characters that cannot be sent in an HTTP header.
    #[error("--http-token-file or KV_DEMO_HTTP_TOKEN: {0}")]
    InvalidToken(#[from] InvalidToken),
    /// The Redis port cannot be bound.
    #[error("--resp {addr}: {source} (choose another port, or an address of this machine)")]
    Redis {
        /// Requested address.
        addr: SocketAddr,
        /// Error of opening the port.
        source: RedisPortError,
    },
    /// The password cannot be read.
    #[error("--resp-password-file or KV_DEMO_RESP_PASSWORD: {0}")]
    Password(SecretError),
    /// The certificate or its key cannot be used.
    #[error("--resp-tls-cert and --resp-tls-key: {0}")]
    Tls(#[from] TlsError),
    /// An operator removed the server from the cell.
    #[error(
        "this server was removed from its cell: to have it join anew, remove its --data-dir first"
    )]
    Removed,
    /// The cell's only server has stopped while its files were not in their place.
    #[error(
        "the cell's only server has stopped, but its files have been deleted, moved or hidden, so the next start would found an \
         empty cell: put the files back into --data-dir, or restore a backup"
    )]
    DataLost,
    /// A thread or a signal handler could not be set up.
    #[error("the system refused to {what}: {source}")]
    System {
        /// Operation that failed.
        what: &'static str,
        /// Error of the operating system.
        source: io::Error,
    },
}

impl CellError {
    /// Returns whether the server refuses every start with its data directory, so that a supervisor should give up.
    pub(crate) const fn was_second_cell(&self) -> bool {
        matches!(self, Self::Serve(ServeError::WasSecondCell(_)))
    }
}

/// Runs a server until a signal stops it.
pub(crate) fn run(setup: &CellSetup) -> Result<(), CellError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let system = |source| CellError::System { what: "watch sockets", source };
    let mut setup = setup.clone();
    let key_store = open_keys(&mut setup)?;
    runtime.map_err(system)?.block_on(serve(&setup, key_store))
}

/// Validates the settings as far as that is possible without the server's ports and directory. The result keeps the
/// certificates loaded, so that the caller can report their expiry.
///
/// # Errors
///
/// The [`CellError`] that [`run`] would return.
pub(crate) fn check(setup: &CellSetup) -> Result<Plan, CellError> {
    let plan = Plan::new(setup)?;
    for node in plan.wan_node.iter().chain([&plan.node]) {
        kv_config::advertised::check(node.bind, node.advertise).map_err(ServeError::from)?;
    }
    Ok(plan)
}

/// Opens the store of the server's keys, and gives `setup` the keys that the server had when it stopped.
fn open_keys(setup: &mut CellSetup) -> Result<Option<KeyStore>, CellError> {
    let Some(file) = setup.key_file.clone() else { return Ok(None) };
    let (store, ring) = KeyStore::open(file, &setup.settings.wire.keyring, Some(&setup.data_dir))?;
    setup.settings.wire.keyring = ring;
    Ok(Some(store))
}

/// Returns the address for the other servers. The default gives way to the WAN's ports, which are bound later.
fn peer_addr(setup: &CellSetup) -> Option<SocketAddr> {
    let default = setup.bind.port().checked_add(PEER_PORT_OFFSET);
    let mut wan_addrs = setup.wan.iter().flat_map(|wan| [Some(wan.bind), wan.peers]).flatten();
    let is_reserved = wan_addrs.any(|addr| Some(addr.port()) == default);
    setup.peers.or(is_reserved.then(|| SocketAddr::new(setup.bind.ip(), 0)))
}

async fn serve(setup: &CellSetup, key_store: Option<KeyStore>) -> Result<(), CellError> {
    for hint in &setup.hints {
        tracing::warn!("{hint}");
    }
    let Plan { token, password, redis_tls, node, wan_node } = Plan::new(setup)?;
    let (addr, bind_error) = (setup.http, |source| CellError::Bind { addr: setup.http, source });
    let listener = TcpListener::bind(addr).await.map_err(bind_error)?;
    kv_common::socket::set_server_options(&listener);
    let redis =
        setup.resp.map(|addr| BoundRedisPort::new(addr, setup, password, redis_tls)).transpose()?;
    let http = listener.local_addr().map_err(bind_error)?;
    let tags = plan::tags(setup, http, redis.as_ref().map(BoundRedisPort::addr));
    let plain_http = setup.http_tls.is_none().then_some(http);
    let mut server = start_server(setup, node, plain_http, tags).await?;
    let membership = Membership::start(server.cluster(), setup);
    let wan = match setup.wan.as_ref().zip(wan_node) {
        Some((wan, node)) => Some(join_wan(setup, wan, node, &server).await?),
        None => None,
    };
    let pool = wan.as_ref().map(|wan| wan.pool().clone());
    let mut options = http::HttpOptions {
        token,
        local_users: setup.local_users(),
        datacenter: setup.datacenter.clone(),
        wan,
        session_ttl_min: setup.session_ttl_min,
        local_routes: None,
        access: setup.access.clone(),
        tls: setup.http_tls.clone(),
        members: Some(membership),
    };
    let keys = EncryptionKeys::new(server.cluster(), pool.as_ref(), key_store);
    keys.add_routes(&mut options);
    if setup.settings.preset == Preset::Serf {
        tokio::spawn(keys.answer_serf());
    }
    let http_port = http::serve(listener, &server, options)?;
    let redis = redis.map(|redis| redis.open(&server)).transpose()?;
    announce_start(&server, http_port.addr(), setup);
    follow_names(server.cluster(), &setup.resolver, &setup.seeds);
    let called = server.called().to_vec();
    tokio::spawn(forget_start_addresses(server.handle(), server.cluster().clone(), called));
    let (signal, mut signals) = mpsc::unbounded_channel();
    let system = |source| CellError::System { what: "handle signals", source };
    // An error means that the server has already stopped.
    let end = move |stop| signal.send(stop).unwrap_or_default();
    let access = setup.access.clone();
    signals::on_stop_or_reload(end, move || reload(&access)).map_err(system)?;
    let (handle, targets) = (server.handle(), JoinTargets::new(&server, &setup.seeds));
    tokio::select! {
        why = server.ended() => return Err(why.into()),
        () = log_status(handle, targets, setup.expect) => return Err(CellError::Removed),
        _ = signals.recv() => tracing::info!("stopping; interrupt again to end at once"),
    }
    let second_signal = async { while signals.recv().await == Some(signals::Stop::Gracefully) {} };
    tokio::select! {
        stopped = stop(server, http_port, redis, pool) => return stopped,
        // A server acknowledges only what is in the log of a majority, so this loses no data.
        () = second_signal => tracing::warn!("stopped at once: the cell may have to elect a leader"),
    }
    Ok(())
}

/// Handles SIGHUP: reads the access file again, and reopens the audit log.
fn reload(access: &Access) {
    if *access == Access::default() {
        tracing::info!(
            "SIGHUP: nothing to reload, because the server has no --access-file or --audit-log"
        );
    }
    access.reload();
}

/// Starts the server, which announces `tags`, and the address of its HTTP API unless that port needs TLS.
async fn start_server(
    setup: &CellSetup,
    node: NodeOptions,
    http: Option<SocketAddr>,
    tags: Vec<(String, String)>,
) -> Result<Server, CellError> {
    let seeds = initial_seeds(setup).await;
    let resolver = setup.resolver.clone().of_node(setup.bind);
    let is_first_seed = seeds.first().is_some_and(|&seed| resolver.is_own(seed));
    let options = Options {
        node,
        seeds,
        folder: setup.data_dir.clone(),
        fsync: setup.fsync,
        expect: setup.expect,
        peers: peer_addr(setup),
        http,
        tags,
    };
    let mut extra = ExtraOptions::default();
    extra.memory = setup.memory;
    extra.is_first_seed = is_first_seed;
    extra.has_named_seeds = setup.seeds.iter().any(|seed| seed.socket_addr().is_none());
    Ok(Server::start_with(options, extra).await?)
}

/// Closes the clients' ports, then stops the server and leaves the WAN pool.
async fn stop(
    server: Server,
    http_port: HttpPort,
    redis: Option<RedisPort>,
    pool: Option<Pool>,
) -> Result<(), CellError> {
    // The other servers of a larger cell still have the data.
    let is_alone = |cell: &Cell| cell.servers().len() == 1;
    let is_lost = server.are_files_missing()
        && server.handle().read(Freshness::Local, None, is_alone).await == Ok(true);
    http_port.close().await;
    if let Some(redis) = redis {
        redis.close().await;
    }
    let leave_wan = async {
        if let Some(pool) = pool {
            pool.cluster().leave().await;
        }
    };
    tokio::join!(server.stop(), leave_wan);
    if is_lost { Err(CellError::DataLost) } else { Ok(()) }
}

/// Logs the server's name and addresses, and warns if its gossip is not encrypted.
fn announce_start(server: &Server, clients: SocketAddr, setup: &CellSetup) {
    let (gossip, peers) = (server.cluster().local_addr(), server.peer_addr());
    let (name, advertised) =
        server.cluster().call(|node, _| (node.local().name.clone(), node.local().addr));
    tracing::info!(%gossip, %peers, %clients, %name, %advertised, "the server runs; it serves when the cell has a leader");
    let Some(plaintext) = greeting::describe_plaintext(&setup.settings.wire) else { return };
    if setup.server.log_format == Some(LogFormat::Json) {
        tracing::warn!("this server's gossip {plaintext}");
    } else if tracing::enabled!(tracing::Level::WARN) {
        // This is a plain line like a node's, so that a search for WARN in a healthy server's log still finds nothing.
        let line = format!("warning: this server's gossip {plaintext}\n");
        let _ = LogOutput::start(io::stderr()).and_then(|mut out| out.write_all(line.as_bytes()));
    }
}

/// Joins the pool of all datacentres.
async fn join_wan(
    setup: &CellSetup,
    wan: &WanSetup,
    node: NodeOptions,
    server: &Server,
) -> Result<Wan, CellError> {
    let seeds = wan.seeds.iter().filter_map(Seed::socket_addr).collect();
    let options = WanOptions { node, seeds, peers: wan.peers };
    let wan_server = Wan::start(server, setup.datacenter.clone(), options).await?;
    let pool = wan_server.pool();
    let (datacenter, gossip) = (&setup.datacenter, pool.cluster().local_addr());
    let peers = wan_server.peer_addr();
    tracing::info!(%datacenter, %gossip, %peers, "the server has opened its ports for the WAN pool");
    follow_names(pool.cluster(), &setup.resolver, &wan.seeds);
    Ok(wan_server)
}

/// State of a cell as shown in the log.
#[derive(PartialEq, Eq)]
struct LoggedStatus {
    is_served: bool,
    leader: Option<String>,
    waits_for: Option<u64>,
    is_removed: bool,
}

impl LoggedStatus {
    fn read(cell: &Cell) -> Self {
        let servers = cell.servers();
        let name = |leader| {
            let found = servers.iter().find(|(server, ..)| *server == leader);
            found.map(|(_, name, _)| String::from_utf8_lossy(name).into_owned())
        };
        Self {
            is_served: cell.cell().is_some(),
            leader: cell.leader().and_then(name),
            // A server that hears a leader is only waiting for its first snapshot.
            waits_for: cell
                .awaited_cell()
                .filter(|_| !cell.hears_leader())
                .map(|(_, founder)| founder.0),
            is_removed: cell.is_removed(),
        }
    }
}

/// Addresses at which a server looks for others.
struct JoinTargets {
    cluster: Cluster,
    addresses: Vec<SocketAddr>,
    names: Vec<String>,
}

impl JoinTargets {
    fn new(server: &Server, seeds: &[Seed]) -> Self {
        let names = seeds.iter().filter(|seed| seed.socket_addr().is_none());
        Self {
            cluster: server.cluster().clone(),
            addresses: server.called().to_vec(),
            names: names.map(ToString::to_string).collect(),
        }
    }

    /// Describes the addresses at which no member answers. Empty if there are none.
    fn unanswered(&self) -> String {
        let (live, is_alone) = self.cluster.call(|node, _| {
            let live: Vec<_> = node.members().live().map(|member| member.addr).collect();
            (live, node.live_members() <= 1)
        });
        let own = self.cluster.local_addr();
        let unanswered = self.addresses.iter().filter(|addr| **addr != own && !live.contains(addr));
        let names = self.names.iter().filter(|_| is_alone).cloned();
        let unanswered: Vec<_> = unanswered.map(ToString::to_string).chain(names).collect();
        if unanswered.is_empty() {
            return String::new();
        }
        let addresses = unanswered.join(", ");
        format!(
            ". None answers at {addresses}: start them there, or say with --join where they are now"
        )
    }
}

/// Logs changes of the leader. Returns when the server was removed from the cell.
async fn log_status(handle: Handle, targets: JoinTargets, expect: usize) {
    let mut logged = None;
    let mut transient_ticks = 0;
    while let Ok(status) = handle.read(Freshness::Local, None, LoggedStatus::read).await {
        if status.is_removed {
            return;
        }
        let is_transient =
            status.waits_for.is_some() || status.is_served && status.leader.is_none();
        transient_ticks = if is_transient { transient_ticks + 1 } else { 0 };
        if (1..TRANSIENT_TICKS).contains(&transient_ticks) {
            tokio::time::sleep(STATUS_INTERVAL).await;
            continue;
        }
        if logged.as_ref() != Some(&status) {
            match (&status.leader, status.is_served, status.waits_for) {
                (Some(leader), ..) => tracing::info!(%leader, "the cell has a leader"),
                (None, true, _) => {
                    let unanswered = targets.unanswered();
                    tracing::warn!(
                        "the cell has no leader: a majority of its servers must run{unanswered}"
                    );
                }
                (None, false, Some(founder)) => tracing::warn!(
                    "waiting for server {founder:x}, through which it was to join a cell: start that one again, or, if it is \
                     gone for good, remove this server's --data-dir and start it anew"
                ),
                (None, false, None) if expect == 0 => tracing::info!("waiting for a cell to join"),
                (None, false, None) => {
                    tracing::info!(expect, "waiting for other servers to bootstrap a cell");
                }
            }
            logged = Some(status);
        }
        tokio::time::sleep(STATUS_INTERVAL).await;
    }
    // The server has stopped; the task that awaits it reports the reason.
    core::future::pending::<()>().await;
}
