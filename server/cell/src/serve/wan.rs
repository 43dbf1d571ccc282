//! Lets servers discover the servers of other datacentres, so that they can forward requests there.
//!
//! As in Consul, the servers of all datacentres form a second gossip cluster, the *WAN pool*. Each server publishes its
//! datacentre, and the port on which it accepts forwarded requests, as gossip tags in that pool.

use core::time::Duration;
use std::net::SocketAddr;

use kv_common::cell_tags::{IDLE, ROTATES_KEYS, WAN_PORT};
use rumormill::{Member, MemberState, NodeName};
pub use rumormill_lock::{Datacenter, NoDatacenter};
use rumormill_tokio::{Cluster, NodeOptions};
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::handle::WeakHandle;
use super::limited_listener::bind_peer_port;
use super::{Handle, Pending, ServeError, Server};
use crate::cell::Cell;
use crate::cell::request::Freshness;

/// Tag with a member's datacentre.
const DATACENTER: &str = "dc";
/// Interval at which a server checks whether it knows a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Options for joining the WAN pool.
#[derive(Debug)]
pub struct WanOptions {
    /// Options for this server's member of the WAN pool. The member is always named `SERVER.DATACENTRE`, because
    /// servers in different datacentres may have the same name.
    pub node: NodeOptions,
    /// Gossip addresses of members to join, in any datacentre.
    pub seeds: Vec<SocketAddr>,
    /// Address on which to accept requests from other datacentres. The default is the gossip port plus 1000, or any
    /// free port if that port is in use.
    pub peers: Option<SocketAddr>,
}

/// A server's membership in the WAN pool, to be passed to [`http::serve`](crate::http::serve).
#[derive(Debug)]
pub struct Wan {
    pub(crate) pool: Pool,
    pub(crate) listener: TcpListener,
    peer_addr: SocketAddr,
}

impl Wan {
    /// Joins the WAN pool.
    ///
    /// # Errors
    ///
    /// Returns a [`ServeError`], whose message tells the operator what to do.
    pub fn start(
        server: &Server,
        datacenter: Datacenter,
        options: WanOptions,
    ) -> Pending<Result<Self, ServeError>> {
        let own = server.cluster().call(|node, _| node.local().name.clone());
        Box::pin(Self::open(own, server.handle(), datacenter, options))
    }

    async fn open(
        own: NodeName,
        server: Handle,
        datacenter: Datacenter,
        options: WanOptions,
    ) -> Result<Self, ServeError> {
        let datacenter_name = datacenter.to_string();
        let name = [own.as_bytes(), b".", datacenter_name.as_bytes()].concat();
        let mut node = options.node;
        node.name = Some(NodeName::new(name)?);
        let gossip_port = node.bind.port();
        let cluster = Cluster::start(node).await?;
        let gossip = SocketAddr::new(cluster.local_addr().ip(), gossip_port);
        let bound = bind_peer_port(options.peers, gossip).await;
        let (listener, peer_addr) =
            bound.map_err(|(addr, source)| ServeError::WanPeers { addr, source })?;
        let port = peer_addr.port().to_string();
        let tags =
            [(DATACENTER, datacenter_name), (WAN_PORT, port), (ROTATES_KEYS, "1".to_owned())];
        set_tags(&cluster, &tags, true);
        tokio::spawn(announce_leaderless(cluster.clone(), server.downgrade(), tags));
        // Skip `join` if there are no addresses. It would log that no seed was given, which would be misleading if the
        // caller has seeds as host names and resolves them later.
        if !options.seeds.is_empty() {
            let joining = cluster.clone();
            // Join in the background and retry for ever, because the first server to start finds no other server.
            tokio::spawn(async move { joining.join(&options.seeds).await });
        }
        Ok(Self { pool: Pool { cluster, datacenter }, listener, peer_addr })
    }

    /// Returns the address on which the server listens for other datacentres.
    #[must_use]
    pub const fn peer_addr(&self) -> SocketAddr {
        self.peer_addr
    }

    /// Returns this server's view of the WAN pool.
    #[must_use]
    pub const fn pool(&self) -> &Pool {
        &self.pool
    }
}

/// Publishes a server's tags.
fn set_tags(cluster: &Cluster, tags: &[(&str, String)], is_idle: bool) {
    let idle = is_idle.then(|| (IDLE, "1".to_owned()));
    // Cannot fail: the tags are far below the size limit.
    let _ = cluster.set_tags(tags.iter().cloned().chain(idle));
}

/// Updates the tags whenever the server finds or loses its leader, as long as the server runs.
async fn announce_leaderless(
    cluster: Cluster,
    server: WeakHandle,
    tags: [(&'static str, String); 3],
) {
    let mut was_idle = true;
    while let Some(server) = server.upgrade() {
        let Ok(leader) = server.read(Freshness::Local, None, Cell::leader).await else { return };
        drop(server);
        let is_idle = leader.is_none();
        if is_idle != was_idle {
            set_tags(&cluster, &tags, is_idle);
            was_idle = is_idle;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// One server's view of the WAN pool.
#[derive(Clone, Debug)]
pub struct Pool {
    cluster: Cluster,
    datacenter: Datacenter,
}

/// A server of any datacentre.
struct WanServer {
    datacenter: Datacenter,
    /// Address for forwarded requests.
    addr: SocketAddr,
    is_live: bool,
    /// Set if the server knows no leader.
    is_idle: bool,
    /// Round-trip time, if measured.
    rtt: Option<Duration>,
}

impl Pool {
    /// Returns the local member of the pool.
    #[must_use]
    pub const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns whether a live server of another datacentre is known.
    #[must_use]
    pub fn has_others(&self) -> bool {
        self.servers().iter().any(|server| server.is_live && server.datacenter != self.datacenter)
    }

    /// Returns the known datacentres: the local one first, and then the others in order of round-trip time.
    ///
    /// A datacentre is known as long as at least one of its servers has not left the pool.
    pub(crate) fn datacenters(&self) -> Vec<Datacenter> {
        let mut all = vec![self.datacenter.clone()];
        for server in self.servers() {
            if !all.contains(&server.datacenter) {
                all.push(server.datacenter);
            }
        }
        all
    }

    /// Returns the addresses of a datacentre's live servers, nearest first.
    ///
    /// Servers that know no leader are omitted, unless none of the servers knows a leader.
    pub(crate) fn server_addresses(&self, datacenter: &Datacenter) -> Vec<SocketAddr> {
        let mut servers = self.servers();
        servers.retain(|server| server.is_live && server.datacenter == *datacenter);
        if servers.iter().any(|server| !server.is_idle) {
            servers.retain(|server| !server.is_idle);
        }
        servers.into_iter().map(|server| server.addr).collect()
    }

    /// Returns all servers that have not left, nearest first.
    fn servers(&self) -> Vec<WanServer> {
        let mut servers: Vec<_> = self.cluster.call(|node, _| {
            let known = node.members().filter(|member| member.state != MemberState::Left);
            known
                .filter_map(|member| parse_server(&member, node.rtt(member.name.as_bytes())))
                .collect()
        });
        servers.sort_by_key(|server| (server.rtt.is_none(), server.rtt));
        servers
    }
}

fn parse_server(member: &Member<'_>, rtt: Option<Duration>) -> Option<WanServer> {
    Some(WanServer {
        datacenter: member.tag(DATACENTER)?.parse().ok()?,
        addr: SocketAddr::new(member.addr.ip(), member.tag(WAN_PORT)?.parse().ok()?),
        is_live: member.state.is_live(),
        is_idle: member.tag(IDLE).is_some(),
        rtt,
    })
}
