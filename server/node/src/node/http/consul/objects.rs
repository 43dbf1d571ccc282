//! JSON objects of Consul's API, made from the catalog.

use kv_catalog::{Check, Health, Host, Instance, Node, Service};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

/// ID of Consul's check for a node's gossip health. Always passing here, as the catalog has only live nodes.
const SERF_HEALTH: &str = "serfHealth";

/// `Node`: a node, alone or beside its services.
pub(super) fn node(host: &Host, index: u64) -> Value {
    json!({
        "ID": node_id(host),
        "Node": host.name,
        "Address": host.addr.to_string(),
        "Datacenter": host.datacenter(),
        "TaggedAddresses": addresses(host),
        "Meta": host.tags,
        "CreateIndex": index,
        "ModifyIndex": index,
    })
}

/// ID of a node, in the form of a UUID. Some clients identify a service by node ID and service ID, since a service ID
/// is unique only within a node.
fn node_id(host: &Host) -> String {
    let hash = Sha256::digest(host.name.as_bytes());
    let id = hash.iter().take(16).fold(0_u128, |id, &byte| id << 8 | u128::from(byte));
    let (first, second, third) = (id >> 96, id >> 80 & 0xffff, id >> 64 & 0xffff);
    format!(
        "{first:08x}-{second:04x}-{third:04x}-{:04x}-{:012x}",
        id >> 48 & 0xffff,
        id & 0xffff_ffff_ffff
    )
}

fn addresses(host: &Host) -> Value {
    let Some(ip) = host.addr.ip().filter(|_| host.registered_at.is_none()) else {
        return json!(host.tagged_addresses);
    };
    let family = if ip.is_ipv4() { "ipv4" } else { "ipv6" };
    let names =
        ["lan".to_owned(), format!("lan_{family}"), "wan".to_owned(), format!("wan_{family}")];
    names.into_iter().map(|name| (name, json!(ip))).collect::<Map<_, _>>().into()
}

/// Further addresses of a service. Null if there are none, as in Consul: Nomad registers a service again if it finds
/// anything else than it has sent.
fn service_addresses(service: &Service) -> Value {
    let all = service.tagged_addresses.iter();
    let all = all.map(|(tag, it)| (tag.clone(), json!({"Address": it.address, "Port": it.port})));
    if service.tagged_addresses.is_empty() { Value::Null } else { Value::Object(all.collect()) }
}

/// `AgentService`: a service, without its node.
pub(super) fn agent_service(service: &Service, index: u64) -> Value {
    json!({
        "ID": service.id,
        "Service": service.name,
        "Tags": service.tags,
        "Meta": service.meta,
        "Port": service.port,
        "Address": service.address.as_deref().unwrap_or_default(),
        "TaggedAddresses": service_addresses(service),
        "Weights": {"Passing": service.weights.passing, "Warning": service.weights.warning},
        "EnableTagOverride": service.enable_tag_override,
        "CreateIndex": index,
        "ModifyIndex": index,
    })
}

/// `CatalogService`: a service with the address of its node.
pub(super) fn catalog_service(found: &Instance, index: u64) -> Value {
    let (host, service) = (&found.host, &found.service);
    json!({
        "ID": node_id(host),
        "Node": host.name,
        "Address": host.addr.to_string(),
        "Datacenter": host.datacenter(),
        "TaggedAddresses": addresses(host),
        "NodeMeta": host.tags,
        "ServiceID": service.id,
        "ServiceName": service.name,
        "ServiceTags": service.tags,
        "ServiceMeta": service.meta,
        "ServicePort": service.port,
        "ServiceAddress": service.address.as_deref().unwrap_or_default(),
        "ServiceTaggedAddresses": service_addresses(service),
        "ServiceWeights": {"Passing": service.weights.passing, "Warning": service.weights.warning},
        "ServiceEnableTagOverride": service.enable_tag_override,
        "CreateIndex": index,
        "ModifyIndex": index,
    })
}

/// `ServiceEntry`: a service with its node and the checks of both.
pub(super) fn service_entry(it: &Node, service: &Service, index: u64) -> Value {
    let checks: Vec<_> = own_checks(it, index).chain(service_checks(it, service, index)).collect();
    json!({
        "Node": node(&it.host, index),
        "Service": agent_service(service, index),
        "Checks": checks,
    })
}

/// `HealthCheck`: a check of a service, or of the node if no service is given.
pub(super) fn health_check(
    node: &str,
    service: Option<&Service>,
    check: &Check,
    index: u64,
) -> Value {
    json!({
        "Node": node,
        "CheckID": check.id,
        "Name": check.name,
        "Status": check.health,
        "Notes": check.notes,
        "Output": check.output,
        "ServiceID": service.map_or("", |it| &it.id),
        "ServiceName": service.map_or("", |it| &it.name),
        "ServiceTags": service.map_or(&[][..], |it| &it.tags),
        "Type": check.kind,
        "Interval": check.interval,
        "Timeout": check.timeout,
        "Definition": {},
        "CreateIndex": index,
        "ModifyIndex": index,
    })
}

/// Checks of a node that belong to no service.
fn own_checks(it: &Node, index: u64) -> impl Iterator<Item = Value> {
    let serf_health = it.host.registered_at.is_none().then(|| Check {
        id: SERF_HEALTH.to_owned(),
        name: "Serf Health Status".to_owned(),
        health: Health::Passing,
        output: "Agent alive and reachable".to_owned(),
        ..Check::default()
    });
    let object = move |check: &Check| health_check(&it.host.name, None, check, index);
    serf_health.as_ref().map(object).into_iter().chain(it.checks.iter().map(object))
}

fn service_checks(it: &Node, service: &Service, index: u64) -> impl Iterator<Item = Value> {
    service.own_checks().map(move |check| health_check(&it.host.name, Some(service), check, index))
}

/// Checks of a node and of all its services.
pub(super) fn node_checks(it: &Node, index: u64) -> Vec<Value> {
    let of_services = it.services.values().flat_map(|service| service_checks(it, service, index));
    own_checks(it, index).chain(of_services).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_ids_are_unique_and_stable() {
        let id = |name: &str| node_id(&Host::member(name, [10, 0, 0, 1].into(), [].into()));
        assert_eq!(id("a"), "ca978112-ca1b-bdca-fac2-31b39a23dc4d");
        assert_ne!(id("a"), id("b"));
    }
}
