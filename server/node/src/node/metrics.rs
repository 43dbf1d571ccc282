//! A node's metrics in Prometheus' text format.

use kv_catalog::{Catalog, Health, Instance};
use kv_common::metrics::Metrics;
use kv_config::names;
use rumormill::Node;

use super::address_book::AddressBook;
use super::store_service::StoreService;
use crate::resp::Clients;

/// Returns the metrics of gossip, of the store, and of the Redis port if there is one.
pub(super) fn collect(
    node: &Node,
    store: &StoreService,
    address_book: &AddressBook,
    clients: Option<&Clients>,
) -> Metrics {
    let mut metrics = Metrics(node.figures());
    store.add_metrics(&mut metrics);
    metrics.add_labelled(
        "saved_member_unmet",
        "1 for each member that the data directory lists, and that this node has not met since its start.",
        "member",
        address_book.unmet().map(|name| (names::text(name), 1)),
    );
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
