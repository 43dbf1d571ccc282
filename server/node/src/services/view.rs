//! Lists of services for people, as JSON.

use std::collections::BTreeSet;

use kv_catalog::{Catalog, Health, Instance, Instances};
use kv_status::answers::{NameView, ServiceView};
use kv_status::diagnosis::FailingCheck;

/// Maximum number of names in an overview.
const NAMES_SHOWN: usize = 32;

fn service_view(Instance { host, service }: &Instance) -> ServiceView {
    let health = service.health();
    let worst = service.checks.iter().find(|check| check.health == health);
    let worst = worst.filter(|_| health != Health::Passing);
    ServiceView {
        name: service.name.clone(),
        id: service.id.clone(),
        node: host.name.clone(),
        address: service.address.clone().unwrap_or_else(|| host.addr.to_string()),
        port: service.port,
        tags: service.tags.clone(),
        health,
        output: worst.map(|check| check.output.clone()).unwrap_or_default(),
    }
}

/// Instances of a service, the healthiest first.
pub(crate) fn services_named(catalog: &Catalog, name: &str) -> Vec<ServiceView> {
    catalog.named(name, Health::Critical).listed().into_iter().map(service_view).collect()
}

/// Names of all services, each with a summary of its instances.
pub(crate) fn service_names(catalog: &Catalog) -> Vec<NameView> {
    let view = |found: Instances<'_>| {
        let found = found.listed();
        let tags: BTreeSet<&String> = found.iter().flat_map(|it| &it.service.tags).collect();
        NameView {
            name: found.first().map(|it| it.service.name.clone()).unwrap_or_default(),
            count: found.len(),
            healthy: found.iter().filter(|it| it.service.health() != Health::Critical).count(),
            tags: tags.into_iter().cloned().collect(),
        }
    };
    catalog.names().map(view).collect()
}

/// Returns the checks that do not pass in the datacentre of the node `own`. Of the services, only the readable ones count.
pub(crate) fn failing_checks(
    catalog: &Catalog,
    own: &str,
    is_readable: impl Fn(&str) -> bool,
) -> Vec<FailingCheck> {
    let datacenter = catalog.node(own).map(|node| node.host.datacenter()).unwrap_or_default();
    let mut failing = Vec::new();
    for node in catalog.nodes.values().filter(|node| node.host.is_in(datacenter)) {
        let name = &node.host.name;
        failing.extend(node.checks.iter().filter_map(|check| FailingCheck::new(name, "", check)));
        for service in node.services.values().filter(|service| is_readable(&service.name)) {
            let checks = service.own_checks();
            failing.extend(checks.filter_map(|it| FailingCheck::new(name, &service.name, it)));
        }
    }
    failing
}

/// Selects the names for an overview, lost and unhealthy ones first. Also returns the number of names that are left out.
pub(crate) fn first_service_names(names: Vec<NameView>) -> (Vec<NameView>, usize) {
    let mut all = names;
    all.sort_by_key(|it| (it.count > 0, it.healthy == it.count));
    let left_out = all.len().saturating_sub(NAMES_SHOWN);
    all.truncate(NAMES_SHOWN);
    (all, left_out)
}
