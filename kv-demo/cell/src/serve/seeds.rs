//! Resolves a server's seeds, and makes the gossip layer forget the addresses that are no longer seeds.
//!
//! The gossip layer dials a missing seed for ever, in order to heal partitions. If the address has gone to a member of
//! another cluster by then, the two clusters merge.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use kv_config::Seed;
use kv_config::resolve::Resolver;
use rumormill_coord::cell::Cell;
use rumormill_coord::cell::request::Freshness;
use rumormill_coord::serve::{Handle, Server};
use rumormill_tokio::Cluster;
use tokio::time::timeout;

use super::CellSetup;

/// Interval between DNS lookups of seeds.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(5);

/// Resolves the seeds that are known at the start. A server that bootstraps a cell alone first looks for an
/// existing one, so it also needs the seeds given by name. Otherwise names are resolved while the server
/// runs.
pub(super) async fn initial_seeds(setup: &CellSetup) -> Vec<SocketAddr> {
    let mut known: Vec<_> = setup.seeds.iter().filter_map(Seed::socket_addr).collect();
    if setup.expect == 1 {
        let resolver = setup.resolver.clone().of_node(setup.bind);
        for seed in setup.seeds.iter().filter(|seed| seed.socket_addr().is_none()) {
            if let Ok(Ok(found)) = timeout(RESOLVE_INTERVAL, resolver.resolve(seed)).await {
                known.extend(found.first.into_iter().chain(found.otherwise));
            }
        }
    }
    known
}

/// The seeds of one gossip cluster.
pub(super) struct SeedTracker {
    cluster: Cluster,
    resolver: Resolver,
    /// The seeds that were given as addresses, and are therefore never forgotten.
    fixed: Vec<SocketAddr>,
    /// The seeds that were given as names, each with the result of its last successful lookup.
    names: Vec<(Seed, Vec<SocketAddr>)>,
    remembered: Option<RememberedSeeds>,
}

/// The addresses that the server dialled at its start, which include those of the other servers in its last run.
struct RememberedSeeds {
    addresses: Vec<SocketAddr>,
    server: Handle,
}

impl SeedTracker {
    pub(super) fn new(cluster: &Cluster, resolver: &Resolver, seeds: &[Seed]) -> Self {
        let names = seeds.iter().filter(|seed| seed.socket_addr().is_none());
        Self {
            cluster: cluster.clone(),
            resolver: resolver.clone().of_node(cluster.local_addr()),
            fixed: seeds.iter().filter_map(Seed::socket_addr).collect(),
            names: names.map(|name| (name.clone(), Vec::new())).collect(),
            remembered: None,
        }
    }

    /// Adds the addresses that a server has dialled at its start. They stay seeds until it has found its whole cell.
    pub(super) fn with_remembered(self, server: &Server) -> Self {
        let seeds =
            RememberedSeeds { addresses: server.called().to_vec(), server: server.handle() };
        Self { remembered: Some(seeds), ..self }
    }

    /// Follows the seeds for as long as they can change. Joins the names whenever `is_found` returns false.
    pub(super) async fn run(mut self, is_found: impl Fn(&Cluster) -> bool) {
        while !self.names.is_empty() || self.remembered.is_some() {
            let before = self.addresses();
            let is_searching = !is_found(&self.cluster);
            self.resolve_names(is_searching).await;
            if let Some(remembered) = &self.remembered
                && has_found_all_servers(&remembered.server, &self.cluster).await
            {
                self.remembered = None;
            }
            let former: Vec<_> = before.difference(&self.addresses()).copied().collect();
            if !former.is_empty() {
                tracing::debug!(?former, "these addresses are no longer seeds");
                self.cluster.call(|node, _| node.forget_seeds(&former));
            }
            tokio::time::sleep(RESOLVE_INTERVAL).await;
        }
    }

    fn addresses(&self) -> BTreeSet<SocketAddr> {
        let resolved = self.names.iter().flat_map(|(_, addresses)| addresses);
        let remembered = self.remembered.iter().flat_map(|seeds| &seeds.addresses);
        self.fixed.iter().chain(resolved).chain(remembered).copied().collect()
    }

    async fn resolve_names(&mut self, is_searching: bool) {
        for (seed, addresses) in &mut self.names {
            match self.resolver.resolve(seed).await {
                Ok(found) => {
                    *addresses = found.all().collect();
                    if is_searching {
                        self.cluster.call(|node, now| node.join(now, addresses));
                    }
                }
                // The name keeps its addresses, because a partition may also have cut off the DNS server.
                Err(error) if is_searching => {
                    tracing::warn!(%seed, %error, "cannot resolve a seed");
                }
                Err(error) => tracing::debug!(%seed, %error, "cannot resolve a seed"),
            }
        }
    }
}

/// Returns whether the server knows a leader, and lists every server of its cell as a live member.
async fn has_found_all_servers(server: &Handle, cluster: &Cluster) -> bool {
    let read_servers = |cell: &Cell| cell.leader().map(|_| cell.servers());
    let Ok(Some(servers)) = server.read(Freshness::Local, None, read_servers).await else {
        return false;
    };
    cluster.call(|node, _| {
        let is_live = |name: &[u8]| node.member(name).is_some_and(|member| member.state.is_live());
        servers.iter().all(|(_, name, _)| is_live(name))
    })
}
