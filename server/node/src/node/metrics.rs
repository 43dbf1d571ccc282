//! Readiness of a node, and its metrics in Prometheus' text format.

use kv_catalog::{Catalog, Health, Instance};
use rumormill::Node;
use rumormill_host::metrics::Metrics;

use super::host::Host;
use super::store_service::StoreService;
use crate::resp::Clients;

/// Returns the reason why the node is not ready, if any.
pub(super) fn unready(
    node: &Node,
    host: &dyn Host,
    store_service: &StoreService,
) -> Option<&'static str> {
    if let Some(fault) = store_service.disk_fault().or_else(|| host.file_fault()) {
        return Some(fault.words());
    }
    if node.live_members() == 1 && node.seeds_waiting() > 0 {
        return Some("the node has not reached anybody yet: see --join");
    }
    if store_service.store().has_too_many_writers() {
        return Some("the store has too many writers to accept this one: upgrade all nodes");
    }
    store_service.is_behind().then_some("the node is still fetching what others have written")
}

/// Returns the metrics of gossip, of the store, and of the Redis port if there is one.
pub(super) fn collect(node: &Node, store: &StoreService, clients: Option<&Clients>) -> Metrics {
    let mut metrics = Metrics(node.figures());
    store.add_metrics(&mut metrics);
    let help = "Messages published here that another node did not acknowledge, counted once for each such node.";
    metrics.add("pubsub_messages_lost_total", help, clients.map_or(0, Clients::lost_messages));
    for metric in clients.map(Clients::metrics).unwrap_or_default() {
        metrics.add(metric.name, metric.help, metric.value);
    }
    metrics
}

/// Adds the metrics of the service catalog.
pub(super) fn add_services(metrics: &mut Metrics, catalog: &Catalog) {
    let count = |matches: fn(&Instance) -> bool| {
        catalog.names().flat_map(|found| found.iter()).filter(|found| matches(found)).count() as u64
    };
    let critical = count(|found| found.service.health() == Health::Critical);
    metrics.add("services", "Service instances on all live nodes.", count(|_| true));
    metrics.add("services_critical", "Service instances in critical state.", critical);
}
