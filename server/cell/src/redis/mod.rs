//! The Redis port of a cell's server. The port runs on its own thread, so that slow reads do not delay Raft.
//!
//! | module | content |
//! |---|---|
//! | `client` | executes a client's commands in batches |
//! | `connection` | I/O between a client's socket and its session |
//! | `commands` | the command table, and commands that need no data |
//! | `errors` | error replies for requests that the cell could not serve |
//! | `relay` | groups the requests of all clients, and passes them to Raft's thread |
//! | `blocking` | blocking commands, such as `BLPOP` |
//! | `message_queue` | published messages that a subscriber has not read yet |
//! | `subscriptions` | `SUBSCRIBE`, and delivery from the log to subscribers |
//! | `failover` | Sentinel's `+switch-master` events |
//! | `scripts` | replication of Lua scripts |
//! | `durability` | `WAIT`, `WAITAOF`, `SAVE` and other commands about saved writes |
//! | `introspection` | `INFO`, `ROLE`, `SENTINEL` and other commands about the cell |
//!
//! Passwords, `HELLO`, `CLIENT`, `MULTI` and the limits of clients are in [`rumormill_redis::session`].

mod blocking;
mod client;
mod commands;
mod connection;
mod durability;
mod errors;
mod failover;
mod introspection;
mod message_queue;
mod relay;
mod scripts;
mod subscriptions;

use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;

use kv_common::access::{Access, RedisCaller};
use kv_common::client_memory::{ClientMemory, round_down_to_step};
use kv_common::guard::PASSWORD_TIMEOUT;
pub use kv_common::guard::Password;
use kv_common::local_user::{LocalUsers, UserCheck};
use kv_common::strangers::{STRANGERS_MAX, count_displaced};
pub use kv_common::tls::ServerConfig;
use kv_common::tls::{TLS_REQUIRED, is_tls_handshake};
use kv_common::{file_limit, socket};
use rumormill_net::entropy;
use rumormill_redis::clients::{ClientInfo, Clients};
use rumormill_redis::introduction::Names;
use rumormill_redis::reply::{Fault, Protocol, Reply};
use rumormill_redis::session::Session;
use rumormill_redis::topics::ClientKey;
use rumormill_tokio::Cluster;
use thiserror::Error;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;

use self::client::Client;
use self::connection::{Connection, Stream};
use self::message_queue::MessageSender;
use self::relay::Relay;
use crate::consensus::ServerId;
use crate::disk::Fsync;
use crate::serve::{CommandStats, Handle, PubSub, Server};

/// Maximum number of clients.
const CLIENTS_MAX: usize = 10_000;
/// Maximum memory of all clients together, in bytes. Above it, the largest client is disconnected.
const CLIENT_MEMORY_MAX: usize = 512 << 20;
/// Total client memory in bytes above which backpressure applies: a client's commands are not read until it has read
/// its pending replies.
const CLIENT_MEMORY_HIGH: usize = CLIENT_MEMORY_MAX / 5 * 4;
/// Pause after a failed `accept`, which usually means that too many files are open.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Time allowed for sending the last replies before a connection is closed.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// Reply to a command, or its error.
type Outcome = Result<Reply, Fault>;

/// Error from opening the Redis port.
#[derive(Debug, Error)]
pub enum RedisPortError {
    /// The address is reachable from other hosts and no password is set.
    #[error("{0} can be reached from other hosts: clients need a password there")]
    Unguarded(SocketAddr),
    /// An I/O error.
    #[error(transparent)]
    System(#[from] io::Error),
}

/// An open Redis port. Dropping the value closes the port.
#[derive(Debug)]
pub struct RedisPort {
    addr: SocketAddr,
    close: watch::Sender<()>,
    thread: JoinHandle<()>,
}

impl RedisPort {
    /// Address of the port.
    #[must_use]
    pub const fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Closes the port, and waits up to two seconds for pending replies to be sent.
    pub async fn close(self) {
        let _ = self.close.send(());
        let start = Instant::now();
        while !self.thread.is_finished() && start.elapsed() < 2 * LINGER_TIMEOUT {
            sleep(Duration::from_millis(10)).await;
        }
    }
}

/// State that all connections share.
#[derive(Debug)]
struct SharedState {
    me: ServerId,
    handle: Handle,
    relay: Relay,
    cluster: Cluster,
    pubsub: Arc<PubSub>,
    password: Option<Password>,
    local_users: LocalUsers,
    access: Access,
    tls: Option<Arc<ServerConfig>>,
    port: u16,
    fsync: Fsync,
    started_at: Instant,
    /// Set once all servers are known to support Redis commands. The log's level never decreases.
    is_redis_supported: AtomicBool,
    /// Set once this server is known to belong to a cell.
    is_founded: AtomicBool,
    stats: Arc<CommandStats>,
    /// Memory use per client.
    memory: Mutex<ClientMemory>,
    /// Seed of the next read that needs random numbers.
    next_seed: AtomicU64,
    /// Queue of published messages for each client. Removing a queue closes the client's connection.
    message_queues: Mutex<BTreeMap<ClientKey, MessageSender>>,
    master_names: Mutex<failover::MasterNames>,
    /// Set while another server is known to be the leader.
    is_follower: AtomicBool,
}

impl SharedState {
    fn clients(&self) -> MutexGuard<'_, Clients> {
        self.stats.clients()
    }

    fn message_queues(&self) -> MutexGuard<'_, BTreeMap<ClientKey, MessageSender>> {
        self.message_queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn memory(&self) -> MutexGuard<'_, ClientMemory> {
        // A panic cannot leave the counts inconsistent.
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the monotonic time since the port opened, in milliseconds.
    fn now_ms(&self) -> u64 {
        u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    async fn sleep_until(&self, ms: u64) {
        sleep_until(self.started_at + Duration::from_millis(ms)).await;
    }

    fn is_memory_low(&self) -> bool {
        self.memory().total() > CLIENT_MEMORY_HIGH
    }

    /// Records that one of a client's buffers has changed size. Returns whether it has grown.
    fn count_memory(&self, client: ClientKey, before: usize, after: usize) -> bool {
        let (before, after) = (round_down_to_step(before), round_down_to_step(after));
        if before != after {
            self.memory().change(client, before, after);
        }
        after > before
    }

    /// Disconnects the clients that use the most memory, until the total is within the limit.
    ///
    /// Returns whether `caller` was evicted. Its connection is left open, so that it can first be sent an error.
    fn evict(&self, caller: Option<ClientKey>) -> bool {
        let mut is_caller = false;
        loop {
            let next = self.memory().evict();
            let Some(client) = next else { return is_caller };
            let addr = self.clients().get(client).map(|info| info.addr.to_string());
            tracing::warn!(
                client = addr,
                "client evicted: the buffers of all clients exceed the memory limit"
            );
            if Some(client) == caller {
                is_caller = true;
            } else {
                self.disconnect(client);
            }
        }
    }

    /// Closes a client's connection. Returns whether the client was connected.
    fn disconnect(&self, client: ClientKey) -> bool {
        self.message_queues().remove(&client);
        self.clients().remove(client).is_some()
    }

    /// Disconnects an unauthenticated client to make room for a new connection.
    fn disconnect_unauthenticated(&self) -> bool {
        let first = self.clients().first_unauthenticated();
        first.inspect(|_| count_displaced()).is_some_and(|client| self.disconnect(client))
    }
}

/// Checks whether a port may be opened at an address.
///
/// # Errors
///
/// [`RedisPortError::Unguarded`] if the address is not loopback and there is no password.
pub fn check(addr: SocketAddr, password: Option<&Password>) -> Result<(), RedisPortError> {
    if password.is_none() && !addr.ip().to_canonical().is_loopback() {
        return Err(RedisPortError::Unguarded(addr));
    }
    Ok(())
}

/// Options of the Redis port.
#[derive(Debug, Default)]
pub struct RedisOptions {
    /// Password that clients must send. Without a password or an access file, the port must be on loopback.
    pub password: Option<Password>,
    /// The users of this machine who may use a port without a password or an access file.
    pub local_users: LocalUsers,
    /// TLS settings. If set, the port rejects plaintext connections.
    pub tls: Option<Arc<ServerConfig>>,
    /// A second listener, on which `INFO` and `ROLE` identify the server as a Redis Sentinel. Some client libraries check
    /// this before they use a Sentinel.
    pub sentinel: Option<std::net::TcpListener>,
    /// Named tokens and the audit log. With an access file, every client must authenticate.
    pub access: Access,
}

/// Serves Redis clients on `listener`.
///
/// # Errors
///
/// Returns a [`RedisPortError`] if a port needs a password or cannot be set up. Both listeners are then closed.
pub fn serve(
    listener: std::net::TcpListener,
    server: &Server,
    options: RedisOptions,
) -> Result<RedisPort, RedisPortError> {
    let RedisOptions { password, local_users, tls, sentinel, access } = options;
    let addr = listener.local_addr()?;
    for listener in sentinel.iter().chain([&listener]) {
        if !access.has_rules() {
            check(listener.local_addr()?, password.as_ref())?;
        }
        socket::set_server_options(listener);
        listener.set_nonblocking(true)?;
    }
    server.stats().access.get_or_init(|| access.clone());
    let (relay, relay_task) = Relay::new(server.handle());
    let shared = Arc::new(SharedState {
        me: server.id(),
        handle: server.handle(),
        relay,
        cluster: server.cluster().clone(),
        pubsub: Arc::clone(server.pubsub()),
        password,
        local_users,
        access,
        tls,
        port: addr.port(),
        fsync: server.fsync,
        started_at: Instant::now(),
        is_redis_supported: AtomicBool::new(false),
        is_founded: AtomicBool::new(false),
        stats: Arc::clone(server.stats()),
        memory: Mutex::new(ClientMemory::new(CLIENT_MEMORY_MAX)),
        next_seed: AtomicU64::new(u64::from_be_bytes(entropy()?)),
        message_queues: Mutex::default(),
        master_names: Mutex::default(),
        is_follower: AtomicBool::new(false),
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (close, closing) = watch::channel(());
    let writes = shared.pubsub.watch_writes();
    let thread = std::thread::Builder::new().name("redis".to_owned()).spawn(move || {
        runtime.block_on(async {
            tokio::spawn(subscriptions::deliver_messages(Arc::clone(&shared), writes));
            tokio::spawn(failover::announce_failovers(Arc::clone(&shared)));
            tokio::spawn(relay_task);
            tokio::spawn(Arc::clone(&shared.stats).measure_rate());
            if let Some(sentinel) = sentinel {
                tokio::spawn(accept_clients(sentinel, true, Arc::clone(&shared), closing.clone()));
            }
            accept_clients(listener, false, shared, closing).await;
        });
    })?;
    Ok(RedisPort { addr, close, thread })
}

async fn accept_clients(
    listener: std::net::TcpListener,
    is_sentinel: bool,
    shared: Arc<SharedState>,
    mut closing: watch::Receiver<()>,
) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "cannot listen for Redis clients"),
    };
    let clients_max = file_limit::Share::CELL_REDIS.files().min(CLIENTS_MAX);
    let requires_secret = shared.password.is_some() || shared.access.has_rules();
    let mut users = UserCheck::new(shared.local_users, requires_secret);
    loop {
        // Thousands may connect at once: yield, so that connected clients are served in between.
        yield_now().await;
        let (mut stream, from) = tokio::select! {
            next = listener.accept() => match next {
                Ok(next) => next,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a Redis client");
                    sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            },
            _ = closing.changed() => break,
        };
        if !users.admit_redis_client(&stream, from) {
            continue;
        }
        let strangers = shared.clients().count_unauthenticated();
        let is_full = strangers >= STRANGERS_MAX || shared.clients().len() >= clients_max;
        if is_full && !shared.disconnect_unauthenticated() {
            // Client libraries recognize this text and retry.
            tokio::spawn(async move { refuse(&mut stream, "max number of clients reached").await });
            continue;
        }
        // Replies are short and clients wait for each, so Nagle's algorithm only adds latency.
        let _ = stream.set_nodelay(true);
        let mut clients = shared.clients();
        let id = clients.next_id();
        let local = stream.local_addr().unwrap_or(from);
        let (queue, mut messages) = MessageSender::new();
        let (since_ms, names) = (shared.now_ms(), Names::default());
        let auth_timeout = requires_secret.then_some(PASSWORD_TIMEOUT);
        let session = Session::new(id, since_ms, auth_timeout);
        clients.insert(id, ClientInfo { id, addr: from, local, since_ms, names });
        clients.set_authenticated(id, auth_timeout.is_none());
        drop(clients);
        shared.message_queues().insert(id, queue);
        shared.memory().add(id);
        let shared = Arc::clone(&shared);
        tokio::spawn(async move {
            let stream = tokio::select! {
                stream = accept_tls(stream, shared.tls.clone()) => stream,
                // The server has disconnected the client to make room, so the handshake must not keep the socket.
                _ = messages.recv(false) => None,
            };
            if let Some(stream) = stream {
                let caller = RedisCaller::new(&shared.access, Some(from));
                let connection = Connection::new(stream, messages, caller, &shared);
                Client::new(session, &shared, connection, is_sentinel.then_some(local.port()))
                    .run()
                    .await;
            }
            shared.remove_client(id);
        });
    }
    drop(listener);
    // Closes the connections.
    shared.message_queues().clear();
    let start = Instant::now();
    while !shared.clients().is_empty() && start.elapsed() < LINGER_TIMEOUT {
        sleep(Duration::from_millis(10)).await;
    }
}

/// Performs the TLS handshake if TLS is configured. Returns `None` if the handshake fails.
async fn accept_tls(
    mut stream: TcpStream,
    tls: Option<Arc<ServerConfig>>,
) -> Option<Box<dyn Stream>> {
    let Some(tls) = tls else { return Some(Box::new(stream)) };
    let handshake = timeout(PASSWORD_TIMEOUT, async {
        let mut first = [0];
        if stream.peek(&mut first).await.is_ok_and(|len| len > 0) && !is_tls_handshake(first[0]) {
            refuse(&mut stream, TLS_REQUIRED).await;
            socket::close_lingering(&mut stream).await;
            return None;
        }
        let handshake = TlsAcceptor::from(tls).accept(stream).await;
        handshake
            .inspect_err(
                |error| tracing::debug!(%error, "TLS handshake with a Redis client failed"),
            )
            .ok()
    });
    Some(Box::new(handshake.await.ok()??))
}

/// Sends the error that explains why the connection is about to be closed.
async fn refuse(stream: &mut TcpStream, reason: &str) {
    let mut bytes = Vec::new();
    let fault = Fault::from(reason);
    Reply::Fault(fault).encode(Protocol::default(), &mut bytes);
    // Best effort: the client may not be reading.
    let _ = timeout(LINGER_TIMEOUT, stream.write_all(&bytes)).await;
}
