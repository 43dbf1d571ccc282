//! `/v1/catalog` and `/v1/health`: the services of all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use kv_catalog::{Catalog, Health, Host, Instance, Node, prefer_steady};
use kv_common::blocking::BlockingParams;
use kv_common::consul::{Staleness, json_text, no_path, to_json, with_index};
use kv_common::http_error::HttpError;
use kv_common::query::QueryParams;
use kv_config::names;
use serde_json::{Value, json};

use super::blocking::{BlockingQueries, build_aside};
use super::filter::Filter;
use super::visibility::Visibility;
use super::{ConsulRequest, View, filter, objects, refused};
use crate::node::http::state::{HttpState, read_node};

/// Responds with a view of the catalog. A blocking query first waits for a change of that view.
pub(in crate::node::http) async fn answer(
    request: ConsulRequest,
    view: View,
) -> Result<Response, HttpError> {
    let ConsulRequest { state, permit, head, argument, params, .. } = &request;
    let queries = head.extensions.get::<Arc<BlockingQueries>>();
    let queries =
        queries.ok_or_else(|| HttpError::internal("the port has no state for queries"))?;
    let filter = filter(params)?;
    state.catalog().await?;
    if let Some(BlockingParams { after, wait }) = BlockingParams::read(params)? {
        queries.wait(&state.catalog, view, argument, after, wait).await;
    }
    let catalog = Arc::clone(&state.catalog.borrow());
    let index = view.index(&catalog, argument);
    let distances = distances(state, params).await?;
    let own = catalog.node(&state.name).map(|node| node.host.datacenter());
    let named = params.text("dc")?.filter(|named| !named.is_empty());
    let datacenter = named.as_deref().or(own).unwrap_or_default().to_owned();
    let is_sorted = distances.is_some();
    let (generation, params) = (catalog.generation, params.clone());
    let cache_key = format!("{view:?} {argument:?} {:?}", params.without(&["index", "wait"]));
    let visibility = Visibility::new(&permit.caller, view);
    let request = CatalogRequest {
        catalog,
        datacenter,
        index,
        params,
        distances,
        filter,
        visibility: visibility.clone(),
    };
    let datacenter = &request.datacenter;
    let is_known = request.datacenters().any(|known| known.eq_ignore_ascii_case(datacenter));
    if named.is_some() && !is_known {
        return Err(no_path(datacenter, "no node has it in its tag `dc`"));
    }
    let argument = argument.clone();
    let build = move || to_json(&request.build_answer(view, &argument)?);
    // Distances between nodes change without a new catalog, so that the answer cannot be cached.
    let text = if is_sorted {
        build_aside(build).await
    } else {
        queries.cached_answer(generation, visibility, cache_key, build).await
    };
    let text = text?;
    queries.take_turn(&text).await;
    Ok(with_index(json_text(text), index, Staleness::default()))
}

/// Estimated round-trip times from one member to others, by name.
type Distances = Option<BTreeMap<String, Duration>>;

/// Distances from the member in `?near`. `None` if the request has no such parameter.
async fn distances(state: &HttpState, params: &QueryParams) -> Result<Distances, HttpError> {
    let Some(center) = params.text("near")?.filter(|near| !near.is_empty()) else {
        return Ok(None);
    };
    let distances = read_node(&state.handle, move |snapshot| {
        let node = snapshot.node;
        let center = match &*center {
            "_agent" | "_ip" => Some(node.local()),
            name => node.members().find(|member| names::is_called(member.name, name)),
        };
        let center = node.coordinate_of(center?.name.as_bytes())?;
        let distances = node.members().filter_map(|member| {
            let coordinate = node.coordinate_of(member.name.as_bytes())?;
            Some((names::text(member.name), center.distance(coordinate)))
        });
        Some(distances.collect())
    });
    distances.await
}

/// A request, with all data that its answer needs.
struct CatalogRequest {
    catalog: Arc<Catalog>,
    datacenter: String,
    index: u64,
    params: QueryParams,
    distances: Distances,
    filter: Filter,
    visibility: Visibility,
}

impl CatalogRequest {
    fn build_answer(&self, view: View, name: &str) -> Result<Value, HttpError> {
        let list = |all: Vec<Value>| Ok(Value::Array(self.filter.apply(all)));
        match view {
            View::Datacenters => {
                let others: BTreeSet<_> =
                    self.datacenters().filter(|it| *it != self.datacenter).collect();
                Ok(json!([&*self.datacenter].into_iter().chain(others).collect::<Vec<_>>()))
            }
            View::Nodes => list(self.nodes()),
            View::Services => Ok(self.services()),
            View::Service => {
                let found = self.instances(name, Health::Critical);
                Ok(self.list_instances(&found, |it| Some(objects::catalog_service(it, self.index))))
            }
            View::ServiceHealth => {
                let found = self.instances(name, self.worst_health()?);
                Ok(self.list_instances(&found, |it| {
                    let node = self.catalog.nodes.get(&it.host.name)?;
                    Some(objects::service_entry(node, &it.service, self.index))
                }))
            }
            View::ServiceChecks => {
                let mut found = self.instances(name, Health::Critical);
                prefer_steady(&mut found, |it| *it);
                let checks = found.iter().flat_map(|it| {
                    let checks = it.service.own_checks();
                    checks.map(|check| {
                        objects::health_check(&it.host.name, Some(&it.service), check, self.index)
                    })
                });
                list(checks.collect())
            }
            View::NodeChecks => {
                list(self.catalog.node(name).map(|node| self.checks_of(node)).unwrap_or_default())
            }
            View::ChecksInState => self.checks_in_state(name).and_then(list),
            View::Node | View::NodeServices => Ok(self.node(name, view == View::Node)),
            View::Mesh => Ok(json!([])),
        }
    }

    /// Worst health of the services that the client wants, by `?passing`.
    fn worst_health(&self) -> Result<Health, HttpError> {
        let is_passing = self.params.boolean("passing")?.unwrap_or_default();
        Ok(if is_passing { Health::Passing } else { Health::Critical })
    }

    fn datacenters(&self) -> impl Iterator<Item = &str> {
        self.catalog.nodes.values().map(|node| node.host.datacenter())
    }

    fn matches_host(&self, host: &Host) -> bool {
        host.is_in(&self.datacenter)
            && self.params.all("node-meta").all(|wanted| {
                let wanted = String::from_utf8_lossy(wanted);
                let (name, value) = wanted.split_once(':').unwrap_or((&wanted, ""));
                host.tags.get(name).is_some_and(|found| found == value)
            })
    }

    /// Sorts by distance, if the request has `?near`.
    fn sort<T>(&self, all: &mut [T], host: impl Fn(&T) -> &Host) {
        if let Some(distances) = &self.distances {
            all.sort_by_key(|it| distances.get(&host(it).name).copied().unwrap_or(Duration::MAX));
        }
    }

    /// Instances of a service that match the request.
    fn instances(&self, name: &str, worst: Health) -> Vec<&Instance> {
        let tags: Vec<_> = self.params.all("tag").map(|tag| String::from_utf8_lossy(tag)).collect();
        let has = |it: &Instance, tag: &str| {
            it.service.tags.iter().any(|it| it.eq_ignore_ascii_case(tag))
        };
        let found = self.catalog.named(name, worst).iter();
        let found =
            found.filter(|it| self.matches_host(&it.host) && tags.iter().all(|tag| has(it, tag)));
        let mut found: Vec<_> = found.collect();
        self.sort(&mut found, |it| &it.host);
        found
    }

    /// Lists the instances whose entries match `?filter`. Instances on excluded members are a last resort among these.
    fn list_instances(
        &self,
        found: &[&Instance],
        entry_of: impl Fn(&Instance) -> Option<Value>,
    ) -> Value {
        let entries = found.iter().filter_map(|&it| Some((it, entry_of(it)?)));
        let mut entries: Vec<_> = entries.filter(|(_, entry)| self.filter.matches(entry)).collect();
        prefer_steady(&mut entries, |entry| entry.0);
        entries.into_iter().map(|(_, entry)| entry).collect()
    }

    fn nodes(&self) -> Vec<Value> {
        let nodes = self.catalog.nodes.values().filter(|node| self.matches_host(&node.host));
        let mut nodes: Vec<_> = nodes.filter(|node| self.visibility.shows_node(node)).collect();
        self.sort(&mut nodes, |it| &it.host);
        nodes.iter().map(|it| objects::node(&it.host, self.index)).collect()
    }

    /// Names of all services, each with the tags of its instances.
    fn services(&self) -> Value {
        let mut services: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        let is_chosen = |it: &Instance| {
            self.visibility.shows_service(&it.service.name)
                && (self.filter == Filter::ANY
                    || self.filter.matches(&objects::catalog_service(it, self.index)))
        };
        for found in self.catalog.names() {
            // Names that differ only in case are one service, under the first spelling.
            let mut name = None;
            for it in found.iter().filter(|it| self.matches_host(&it.host) && is_chosen(it)) {
                let name = *name.get_or_insert(&it.service.name);
                let tags = services.entry(name).or_default();
                tags.extend(it.service.tags.iter().map(|tag| &**tag));
            }
        }
        json!(services)
    }

    fn node(&self, name: &str, is_by_id: bool) -> Value {
        let found = self.catalog.node(name).filter(|node| self.visibility.shows_node(node));
        let Some(found) = found else { return Value::Null };
        let services = found.services.values().filter(|it| self.visibility.shows_service(&it.name));
        let services = services.map(|it| objects::agent_service(it, self.index)).collect();
        let services = self.filter.apply(services);
        let services = if is_by_id {
            let id = |it: &Value| it["ID"].as_str().unwrap_or_default().to_owned();
            Value::Object(services.into_iter().map(|it| (id(&it), it)).collect())
        } else {
            Value::Array(services)
        };
        let node = objects::node(&found.host, self.index);
        json!({"Node": node, "Services": services})
    }

    /// Checks of a node and of its services, as far as the client may see them.
    fn checks_of(&self, node: &Node) -> Vec<Value> {
        if !self.visibility.shows_node(node) {
            return Vec::new();
        }
        let mut checks = objects::node_checks(node, self.index);
        // The node's own checks have an empty service name.
        let is_visible = |name: &str| name.is_empty() || self.visibility.shows_service(name);
        checks.retain(|check| check["ServiceName"].as_str().is_some_and(is_visible));
        checks
    }

    /// Checks with a given status.
    fn checks_in_state(&self, state: &str) -> Result<Vec<Value>, HttpError> {
        if !["any", "passing", "warning", "critical"].contains(&state) {
            return Err(refused(format!(
                "`{state}` is no state: use any, passing, warning or critical"
            )));
        }
        let nodes = self.catalog.nodes.values().filter(|node| self.matches_host(&node.host));
        let mut checks: Vec<Value> = nodes.flat_map(|node| self.checks_of(node)).collect();
        checks.retain(|check| state == "any" || check["Status"] == state);
        Ok(checks)
    }
}
