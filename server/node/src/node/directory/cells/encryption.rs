//! Decides for which servers the node encrypts its requests with the gossip key.
//!
//! A server announces by a tag that it accepts such connections. But gossip does not show a server all the time, and a
//! server in `--cell` gets requests regardless. Suppose that server A restarts, and opens its HTTP port before it has
//! rejoined. The node must not take A for a server without the tag, so the node remembers A's address until gossip shows
//! a server there that lacks the tag, as after a rollback. Likewise, a node that has just started gives gossip some time
//! to show the servers.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use kv_catalog::Catalog;
use kv_status::member_role::NOISE;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::{STATUSES_MAX, http_addr};

/// Maximum time for which the first requests wait until gossip shows the servers. Later requests do not wait, because a
/// server in `--cell` must serve even if the node never finds its cluster.
const FIRST_CATALOG_TIMEOUT: Duration = Duration::from_secs(4);

/// The HTTP addresses of the servers that accept encrypted connections.
#[derive(Debug, Default)]
pub(crate) struct NoiseServers {
    addrs: Mutex<BTreeSet<SocketAddr>>,
    first_catalog_deadline: OnceLock<Instant>,
}

impl NoiseServers {
    /// Waits until the node has its first catalog, or until [`FIRST_CATALOG_TIMEOUT`] after the first call.
    pub(crate) async fn await_catalog(&self, catalog: &watch::Receiver<Arc<Catalog>>) {
        if catalog.borrow().has_begun() {
            return;
        }
        let mut catalog = catalog.clone();
        let deadline =
            *self.first_catalog_deadline.get_or_init(|| Instant::now() + FIRST_CATALOG_TIMEOUT);
        let _ = timeout_at(deadline, catalog.wait_for(|catalog| catalog.has_begun())).await;
    }

    /// Notes the tags in the catalog, and returns those of `servers` that accept encrypted connections. `own` is this
    /// node.
    pub(crate) fn select(
        &self,
        catalog: &Catalog,
        own: &str,
        servers: &[SocketAddr],
    ) -> Vec<SocketAddr> {
        let own = catalog.node(own).and_then(|own| own.host.addr.ip());
        let announced = catalog.nodes.values().filter_map(|node| {
            Some((http_addr(&node.host, own)?, node.host.tags.contains_key(NOISE)))
        });
        let announced: Vec<_> = announced.collect();
        let mut addrs = self.addrs.lock().unwrap_or_else(PoisonError::into_inner);
        if addrs.len() >= STATUSES_MAX {
            addrs.retain(|addr| servers.contains(addr));
        }
        // A server and its dead predecessor may announce the same address. The tag of either then counts.
        addrs.retain(|&addr| !announced.contains(&(addr, false)));
        addrs.extend(announced.iter().filter(|(_, has_tag)| *has_tag).map(|(addr, _)| addr));
        servers.iter().copied().filter(|addr| addrs.contains(addr)).collect()
    }
}

#[cfg(test)]
mod tests {
    use kv_catalog::{CatalogBuilder, Host};
    use kv_status::member_role::HTTP;

    use super::*;

    #[test]
    fn only_a_server_that_gossip_shows_without_the_tag_loses_its_encryption() {
        let (known, addr) = (NoiseServers::default(), SocketAddr::from(([127, 0, 0, 1], 8_500)));
        let is_encrypted = |server_tags: Option<&[&str]>| {
            let mut builder = CatalogBuilder::default();
            builder.set_hosts(server_tags.map(|tags| {
                let tags = tags.iter().map(|&tag| (tag.to_owned(), addr.to_string()));
                Host::member("a", addr.ip(), tags.collect())
            }));
            builder.publish();
            known.select(builder.catalog(), "n", &[addr]) == [addr]
        };
        assert!(!is_encrypted(None), "the server may be outside this cluster");
        assert!(is_encrypted(Some(&[HTTP, NOISE])));
        assert!(is_encrypted(None), "the server restarts");
        assert!(!is_encrypted(Some(&[HTTP])), "the server was rolled back");
        assert!(!is_encrypted(None));
    }
}
