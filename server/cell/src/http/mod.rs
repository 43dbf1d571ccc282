//! The HTTP API of a cell: Consul's routes for sessions, keys and locks, and some extensions.
//!
//! The API runs on its own thread, so that clients cannot delay Raft. The reference for users is
//! `docs/reference/cell-http.md`.

// | module | content |
// |---|---|
// | `keys`, `sessions`, `txn`, `agent`, `operator`, `autopilot`, `locks` | handlers of the routes under `/v1` |
// | `redis_data`, `redis_stats`, `redis_queues` | routes about Redis' data: backups, statistics, lists |
// | `page`, `probes`, `metrics` | the status page; `/healthz` and `/readyz`; `/metrics` |
// | `members`, `member_source` | `/members`, `/events`, `/rtt` and `/status`, which nodes also serve |
// | `dispatch`, `routes` | routing of a request to its handler; the table of routes and their access rules |
// | `guard` | authentication |
// | `permissions`, `session_access` | permission checks for keys; access rules for sessions and tickets |
// | `request`, `params`, `json_body` | a request, its query parameters and its body |
// | `response`, `kv_pair` | common responses; keys as JSON |
// | `blocking`, `topic_read` | blocking queries, and the index of a response |
// | `shared_response` | long responses, encoded once for all identical requests |
// | `tickets` | the tickets with which clients and nodes retry writes |
// | `streamed_body` | responses of any length, which another thread writes |
// | `lock_queue` | waiting for a lock |
// | `index_ages`, `list_ages` | estimates of the age of locks and of list elements |
// | `datacenter_proxy` | forwarding to other datacentres |
mod agent;
mod autopilot;
mod blocking;
mod datacenter_proxy;
mod dispatch;
mod guard;
mod index_ages;
mod json_body;
mod keys;
mod kv_pair;
mod list_ages;
mod lock_queue;
mod locks;
mod member_source;
mod members;
mod metrics;
mod operator;
mod page;
mod params;
mod permissions;
mod probes;
mod redis_data;
mod redis_keys;
mod redis_queues;
mod redis_stats;
mod request;
mod response;
mod routes;
mod session_access;
mod sessions;
mod shared_response;
mod streamed_body;
mod tickets;
mod topic_read;
mod txn;

use core::time::Duration;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;

use axum::Router;
use axum::serve::Listener;
use bytes::Bytes;
use kv_common::access::Access;
use kv_common::blocking::WAIT_MAX;
use kv_common::http_server::{ClientListener, KeySource, Origin, PortTokens};
use kv_common::local_user::{LocalUsers, UserCheck};
use kv_common::strangers::PortLimits;
use kv_common::tls::HttpTls;
use kv_common::{file_limit, http_server};
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use self::blocking::BlockingQueries;
use self::datacenter_proxy::DatacenterProxy;
use self::dispatch::routes;
pub use self::guard::{AccessToken, InvalidToken};
use self::index_ages::IndexAges;
use self::list_ages::ListAges;
pub use self::member_source::MemberSource;
use self::request::ApiState;
pub use self::response::FENCING_TOKEN;
#[doc(hidden)]
pub use self::routes::route_patterns;
pub use self::sessions::SESSION_TTL_MIN;
use crate::cell::request::{AwaitedChange, Freshness, RequestError, Topic};
use crate::serve::wan_stream::WanListener;
use crate::serve::{Datacenter, Handle, Server, Wan, read_keys};

/// Time allowed for pending responses when the port closes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of connections, including those that wait for a lock or a change.
const CLIENTS_MAX: usize = 16_384;

/// Number of tasks that Tokio runs between two polls for I/O.
///
/// The number is low, so that a new request is noticed quickly even when a change has woken many blocking queries.
const EVENT_INTERVAL: u32 = 8;

/// Options of the HTTP API.
#[derive(Debug)]
pub struct HttpOptions {
    /// Token that clients must send. Without a token the port must be on loopback.
    pub token: Option<AccessToken>,
    /// The users of this machine who may use a port without tokens.
    pub local_users: LocalUsers,
    /// Name of this server's datacentre, for `?dc`.
    pub datacenter: Datacenter,
    /// Membership in the WAN pool, the gossip cluster of all datacentres. If `None`, no requests are forwarded to or
    /// from other datacentres.
    pub wan: Option<Wan>,
    /// Minimum TTL of new sessions.
    pub session_ttl_min: Duration,
    /// Additional routes that concern this server's process. They require the permission `operate`, and are not
    /// available to other datacentres.
    pub local_routes: Option<Router>,
    /// Named tokens and the audit log.
    pub access: Access,
    /// TLS settings of the port for clients. If set, the port rejects plaintext connections.
    pub tls: Option<HttpTls>,
    /// Provides the data for the routes about gossip members, such as `/members`. If `None`, those routes do not exist.
    pub members: Option<Arc<dyn MemberSource>>,
}

impl Default for HttpOptions {
    fn default() -> Self {
        Self {
            token: None,
            local_users: LocalUsers::default(),
            datacenter: Datacenter::default(),
            wan: None,
            session_ttl_min: SESSION_TTL_MIN,
            local_routes: None,
            access: Access::default(),
            tls: None,
            members: None,
        }
    }
}

/// Error from opening the HTTP port.
#[derive(Debug, Error)]
pub enum HttpPortError {
    /// The address is reachable from other hosts and no token is set.
    #[error(
        "{0} can be reached from other hosts: give the server a token that its clients must send, or an address of \
         loopback such as 127.0.0.1:8500"
    )]
    Unguarded(SocketAddr),
    /// The port for other datacentres is reachable from other hosts and the WAN pool has no keys.
    #[error(
        "the port for other datacentres, {0}, would be open to anybody: give all members of the WAN pool the same keys"
    )]
    UnguardedWan(SocketAddr),
    /// An I/O error.
    #[error(transparent)]
    Listener(#[from] io::Error),
}

/// An open HTTP port. Dropping the value leaves the port open.
#[derive(Debug)]
pub struct HttpPort {
    addr: SocketAddr,
    close: watch::Sender<()>,
    thread: JoinHandle<()>,
}

impl HttpPort {
    /// Address of the port.
    #[must_use]
    pub const fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Stops accepting requests, and waits up to a second for pending responses.
    pub async fn close(self) {
        let _ = self.close.send(());
        let start = Instant::now();
        while !self.thread.is_finished() && start.elapsed() < CLOSE_TIMEOUT {
            sleep(Duration::from_millis(10)).await;
        }
    }
}

/// Serves the HTTP API on `listener`, as long as the server runs.
///
/// # Errors
///
/// Returns an [`HttpPortError`], whose message tells the operator what to do.
pub fn serve(
    listener: TcpListener,
    server: &Server,
    options: HttpOptions,
) -> Result<HttpPort, HttpPortError> {
    let addr = listener.local_addr()?;
    let HttpOptions {
        token,
        local_users,
        datacenter,
        wan,
        session_ttl_min,
        local_routes,
        access,
        tls,
        members,
    } = options;
    if !is_guarded(addr, token.as_ref()) && !access.has_rules() {
        return Err(HttpPortError::Unguarded(addr));
    }
    let cluster = server.cluster().clone();
    let node_name = cluster.call(|node, _| Bytes::copy_from_slice(node.local().name.as_bytes()));
    let (proxy, wan_listener) = wan.map(open_wan).transpose()?.unzip();
    let listener = listener.into_std()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .event_interval(EVENT_INTERVAL)
        .build()?;
    let (close, closing) = watch::channel(());
    let handle = server.handle();
    // Enter the new runtime, so that the tasks spawned below run on it.
    let entered = runtime.enter();
    let api = Arc::new(ApiState {
        handle: server.handle(),
        session_ttl_min,
        queries: BlockingQueries::new(server.handle()),
        cluster,
        node_name,
        token,
        access,
        requires_certificate: tls.as_ref().is_some_and(HttpTls::requires_client_certificate),
        datacenter,
        proxy,
        index_ages: IndexAges::start(server.handle()),
        list_ages: ListAges::start(server.handle()),
        stats: Arc::clone(server.stats()),
        members,
        write_metrics: Arc::clone(&server.write_metrics),
    });
    drop(entered);
    let tokens =
        PortTokens { access: api.access.clone(), single: api.token.clone().map(|token| token.0) };
    // The leader runs the scripts of all servers' Redis clients, and must audit them even if it has no Redis port itself.
    if api.access != Access::default() {
        server.stats().access.get_or_init(|| api.access.clone());
    }
    let has_tokens = api.token.is_some() || api.access.has_rules();
    let (users, requires_secret) =
        (UserCheck::new(local_users, has_tokens), has_tokens || api.requires_certificate);
    let limits =
        PortLimits::new(file_limit::Share::CELL_HTTP.files(), CLIENTS_MAX, requires_secret);
    let [wan_routes, routes] = [None, local_routes].map(|local| routes(&api, local));
    let routes = tickets::report_log_position(routes, server, &api.datacenter);
    let clients = PortSettings { tls, keys: key_source(server), tokens, limits, routes };
    let thread = std::thread::Builder::new().name("http".to_owned()).spawn(move || {
        runtime.block_on(async {
            let clients = serve_clients(listener, users, clients, closing.clone());
            let datacenters = serve_datacenters(wan_listener, wan_routes, closing);
            tokio::select! {
                _ = async { tokio::join!(clients, datacenters) } => {}
                () = wait_until_stopped(&handle) => {}
            }
        });
    })?;
    Ok(HttpPort { addr, close, thread })
}

/// Prepares the forwarding of requests to other datacentres, and the port for their requests.
fn open_wan(
    Wan { pool, listener, .. }: Wan,
) -> Result<(DatacenterProxy, WanListener), HttpPortError> {
    let addr = listener.local_addr()?;
    let has_keys = pool.cluster().call(|node, _| !node.keyring().is_empty());
    // This port needs encryption keys even if the server has a token. Without keys, anybody could pose as another
    // datacentre, and would then receive forwarded requests that contain the token.
    if !has_keys && !addr.ip().to_canonical().is_loopback() {
        return Err(HttpPortError::UnguardedWan(addr));
    }
    let listener = WanListener::new(listener, pool.cluster().clone())?;
    Ok((DatacenterProxy::new(pool), listener))
}

/// Returns the source of the keys with which nodes encrypt their connections. Returns `None` for a server without keys.
fn key_source(server: &Server) -> Option<KeySource> {
    let cluster = server.cluster().clone();
    if read_keys(&cluster).is_empty() { None } else { Some(Arc::new(move || read_keys(&cluster))) }
}

/// The guards and the routes of one listener.
struct PortSettings {
    tls: Option<HttpTls>,
    /// Keys for the connections of nodes. A port with TLS ignores them, so that nodes cannot bypass its certificates.
    keys: Option<KeySource>,
    tokens: PortTokens,
    limits: PortLimits,
    routes: Router,
}

async fn serve_clients(
    listener: std::net::TcpListener,
    users: UserCheck,
    settings: PortSettings,
    closing: watch::Receiver<()>,
) {
    match ClientListener::new(listener, users) {
        Ok(listener) => serve_listener(listener, settings, closing).await,
        Err(error) => tracing::error!(%error, "cannot listen for HTTP clients"),
    }
}

async fn serve_datacenters(
    listener: Option<WanListener>,
    routes: Router,
    closing: watch::Receiver<()>,
) {
    let Some(listener) = listener else { return };
    // The listener has authenticated these connections, and limits their number.
    let limits = PortLimits { clients: CLIENTS_MAX, strangers: 0 };
    let settings =
        PortSettings { tls: None, keys: None, tokens: PortTokens::default(), limits, routes };
    serve_listener(listener, settings, closing).await;
}

/// Serves the connections of a listener until the port closes.
async fn serve_listener(
    listener: impl Listener<Addr: Into<Origin>>,
    PortSettings { tls, keys, tokens, limits, routes }: PortSettings,
    mut closing: watch::Receiver<()>,
) {
    let closing = async move {
        if closing.changed().await.is_err() {
            core::future::pending::<()>().await;
        }
    };
    let serving = match keys.filter(|_| tls.is_none()) {
        Some(keys) => http_server::serve_with_noise(listener, keys, limits, routes, closing),
        None => http_server::serve(listener, tls, tokens, limits, routes, closing),
    };
    serving.await;
}

/// Waits until the server has stopped. The runtime then ends, which also closes the connections of waiting clients.
async fn wait_until_stopped(server: &Handle) {
    loop {
        let never = AwaitedChange { topic: Topic::Key(Bytes::new()), after: u64::MAX };
        match server.read(Freshness::Local, Some((never, WAIT_MAX)), |_| ()).await {
            Err(RequestError::Stopped) => return,
            Ok(()) => {}
            // The server does not belong to a cell yet.
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Returns whether a port is protected, by a token or by being on loopback.
fn is_guarded(addr: SocketAddr, token: Option<&AccessToken>) -> bool {
    token.is_some() || addr.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_other_hosts_can_reach_needs_a_token() {
        let token = AccessToken::new("s3cret").ok();
        for addr in ["127.0.0.1:8500", "[::1]:8500", "[::ffff:127.0.0.1]:8500"] {
            assert!(is_guarded(addr.parse().unwrap(), None), "{addr}");
        }
        for addr in ["0.0.0.0:8500", "[::]:8500", "192.0.2.1:8500"] {
            let addr = addr.parse().unwrap();
            assert!(!is_guarded(addr, None) && is_guarded(addr, token.as_ref()), "{addr}");
            assert!(HttpPortError::Unguarded(addr).to_string().contains("token"));
        }
    }
}
