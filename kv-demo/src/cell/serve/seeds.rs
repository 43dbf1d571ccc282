//! Passes a server's seeds to the gossip layer, and makes that layer forget the addresses of the server's last run.
//!
//! The gossip layer dials a missing seed for ever, in order to heal partitions. If the address has gone to a member of
//! another cluster by then, the two clusters merge.

use std::net::SocketAddr;
use std::time::Duration;

use kv_config::Seed;
use kv_config::resolve::{Addresses, Resolver, host_names};
use rumormill_coord::cell::Cell;
use rumormill_coord::cell::request::Freshness;
use rumormill_coord::serve::Handle;
use rumormill_tokio::Cluster;

use super::CellSetup;

/// Time for which the start waits for the names among the seeds.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which a server checks whether it has found all servers of its cell.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Resolves the seeds that are known at the start. A server that bootstraps a cell alone first looks for an
/// existing one, so it also needs the seeds given by name. Otherwise names are resolved while the server
/// runs.
pub(super) async fn initial_seeds(setup: &CellSetup) -> Vec<SocketAddr> {
    if setup.expect != 1 {
        return setup.seeds.iter().filter_map(Seed::socket_addr).collect();
    }
    let resolver = setup.resolver.clone().of_node(setup.bind);
    let found = resolver.resolve_all(&setup.seeds, LOOKUP_TIMEOUT).await;
    found.iter().flatten().flat_map(Addresses::all).collect()
}

/// Makes a gossip cluster follow the names among its seeds for as long as it runs.
pub(super) fn follow_names(cluster: &Cluster, resolver: &Resolver, seeds: &[Seed]) {
    let resolver = resolver.clone().of_node(cluster.local_addr());
    cluster.follow_seeds(host_names(seeds, &resolver, |_, found| found));
}

/// Waits until the server has found its whole cell, and then forgets the addresses that it dialled at its start, unless
/// they are still seeds. These addresses include those of the other servers in its last run.
pub(super) async fn forget_start_addresses(
    server: Handle,
    cluster: Cluster,
    mut former: Vec<SocketAddr>,
) {
    loop {
        // The pause comes first, so that the names have their addresses by the time of the comparison.
        tokio::time::sleep(CHECK_INTERVAL).await;
        if has_found_all_servers(&server, &cluster).await {
            break;
        }
    }
    former.retain(|&addr| !cluster.follows_seed(addr));
    if !former.is_empty() {
        tracing::debug!(?former, "these addresses are no longer seeds");
        cluster.call(|node, _| node.forget_seeds(&former));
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
