//! The table of all routes, each with its rule and its handler. A request reaches a handler only through this table,
//! so no route can lack a rule.

// To add a request to a node:
//
// 1. Write the handler and its line of help in `server/node/src/node/http/watch.rs`. If the request changes the node,
//    also add a variant to `Command` in `server/node/src/node/command.rs`.
// 2. Add a row with the path, the access rule and the handler to this file, and add the expected permissions to
//    `kv-demo/tests/program/access/node_matrix.rs`. Consul's routes need both entries, too.
// 3. Write the client in `kv-demo/admin/src/client.rs`, and the command in `kv-demo/src/`.
// 4. Describe the route in `docs/reference/node-http.md`.
// 5. Finish the command as `docs/hacking.md#add-a-client-command` describes.
//
// The handler of a Consul route belongs in `consul/catalog.rs` or `consul/agent.rs`.

use axum::handler::Handler;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use kv_common::access::{Need, Scope};
use kv_common::http_error::{HttpError, method_not_allowed};
use kv_common::refusal_code::RefusalCode;

use super::consul::{ConsulRequest, View, agent, catalog, cell_rules, external};
use super::route::{Argument, Route, Rule, is_consul_path};
use super::{backup, keys, kv, operate, page, watch};
use crate::permit::ALL_SERVICES;

const TOKEN: Rule = Rule::AnyOf(&[Need::Token]);
const STATUS: Rule = Rule::AnyOf(&[Need::Status]);
const OPERATE: Rule = Rule::AnyOf(&[Need::Operate]);
const READ_SERVICES: Rule = Rule::AnyOf(&[Need::ReadSome(Scope::Services)]);
const READ_NODES: Rule = Rule::AnyOf(&[Need::Status, Need::ReadSome(Scope::Services)]);
const WRITE_SERVICES: Rule = Rule::AnyOf(&[Need::WriteSome(Scope::Services)]);
/// A check belongs to a service or to the node, and `operate` suffices for the node's.
const WRITE_CHECKS: Rule = Rule::AnyOf(&[Need::Operate, Need::WriteSome(Scope::Services)]);

const WRITE_NODES: Rule = Rule::AnyOf(ALL_SERVICES);

macro_rules! route {
    ($method:literal, $path:literal, $rule:expr, $handler:expr) => {
        Route {
            method: $method,
            path: $path,
            rule: $rule,
            handler: |request, state| Box::pin(Handler::call($handler, request, state)),
        }
    };
}

/// A route that reads a [`View`] of the catalog.
macro_rules! view {
    ($path:literal, $rule:expr, $view:expr) => {
        route!("GET", $path, $rule, |request: ConsulRequest| catalog::answer(request, $view))
    };
}

static OWN_ROUTES: &[Route] = &[
    route!("GET", "/kv/*", Rule::ReadKey, kv::read),
    route!("PUT", "/kv/*", Rule::WriteKey, kv::write),
    route!("DELETE", "/kv/*", Rule::WriteKey, kv::remove),
    route!("GET", "/kv", Rule::AnyOf(&[Need::ReadSome(Scope::Keys)]), kv::list),
    route!("DELETE", "/kv", Rule::AnyOf(&[Need::WriteSome(Scope::Keys)]), kv::remove_prefix),
    route!("GET", "/backup", Rule::AnyOf(&[Need::Read(Scope::Keys, b"")]), backup::backup),
    route!("GET", "/get", Rule::ReadKeyField, kv::look_up),
    route!("GET", "/add", Rule::WriteKeyField, kv::add),
    route!("POST", "/add", Rule::WriteKeyField, kv::add),
    route!("GET", "/del", Rule::WriteKeyField, kv::del),
    route!("POST", "/del", Rule::WriteKeyField, kv::del),
    route!("GET", "/healthz", Rule::Open, watch::health),
    route!("GET", "/readyz", Rule::Open, watch::readiness),
    // The page holds no data: its script fetches `/status`.
    route!("GET", "/", TOKEN, page::home),
    route!("GET", "/leader", TOKEN, watch::leader),
    route!("GET", "/services", READ_SERVICES, watch::services),
    route!("GET", "/members", STATUS, watch::members),
    route!("GET", "/rtt", STATUS, watch::rtt),
    route!("GET", "/events", STATUS, watch::events),
    route!("GET", "/status", STATUS, watch::status),
    route!("GET", "/metrics", Rule::AnyOf(&[Need::Metrics]), watch::metrics),
    route!("POST", "/join", OPERATE, operate::join),
    route!("POST", "/forget", OPERATE, operate::forget),
    route!("POST", "/leave", OPERATE, operate::leave),
    route!("POST", "/decommission", OPERATE, operate::decommission),
    route!("GET", "/keys", OPERATE, keys::list),
    route!("POST", "/keys/install", OPERATE, keys::install),
    route!("POST", "/keys/use", OPERATE, keys::make_primary),
    route!("POST", "/keys/remove", OPERATE, keys::remove),
];

static CONSUL_ROUTES: &[Route] = &[
    route!("*", "/v1/kv/**", Rule::Cell, cell_rules::forward),
    route!("*", "/v1/session/**", Rule::Cell, cell_rules::forward),
    route!("*", "/v1/txn/**", Rule::Cell, cell_rules::forward),
    route!("*", "/v1/locks/**", Rule::Cell, cell_rules::forward),
    route!("*", "/v1/operator/**", Rule::Cell, cell_rules::forward),
    route!("*", "/v1/status/**", Rule::Cell, cell_rules::forward),
    route!("*", "/v1/snapshot/**", Rule::Cell, cell_rules::forward),
    route!("*", "/v1/redis/**", Rule::Cell, cell_rules::forward),
    view!("/v1/health/service/*", Rule::ReadService, View::ServiceHealth),
    view!("/v1/health/checks/*", Rule::ReadService, View::ServiceChecks),
    view!("/v1/health/connect/*", Rule::ReadService, View::Mesh),
    view!("/v1/health/ingress/*", Rule::ReadService, View::Mesh),
    view!("/v1/health/node/*", READ_NODES, View::NodeChecks),
    view!("/v1/health/state/*", READ_NODES, View::ChecksInState),
    view!("/v1/catalog/service/*", Rule::ReadService, View::Service),
    view!("/v1/catalog/connect/*", Rule::ReadService, View::Mesh),
    view!("/v1/catalog/services", READ_SERVICES, View::Services),
    view!("/v1/catalog/nodes", READ_NODES, View::Nodes),
    view!("/v1/catalog/node/*", READ_NODES, View::Node),
    view!("/v1/catalog/node-services/*", READ_NODES, View::NodeServices),
    view!("/v1/catalog/datacenters", TOKEN, View::Datacenters),
    route!("PUT", "/v1/catalog/register", WRITE_NODES, external::register),
    route!("PUT", "/v1/catalog/deregister", WRITE_NODES, external::deregister),
    // Prometheus and Patroni read the node's datacentre and name here before anything else.
    route!("GET", "/v1/agent/self", TOKEN, agent::describe_self),
    route!("GET", "/v1/agent/version", TOKEN, agent::version),
    route!("GET", "/v1/agent/members", STATUS, agent::members),
    route!("GET", "/v1/agent/services", READ_SERVICES, agent::services),
    route!("GET", "/v1/agent/checks", READ_SERVICES, agent::checks),
    route!("GET", "/v1/agent/service/*", READ_SERVICES, agent::service),
    route!("GET", "/v1/agent/health/service/id/*", READ_SERVICES, agent::health_by_id),
    route!("GET", "/v1/agent/health/service/name/*", Rule::ReadService, agent::health_by_name),
    route!("PUT", "/v1/agent/service/register", WRITE_SERVICES, agent::register_service),
    route!("PUT", "/v1/agent/service/deregister/*", WRITE_SERVICES, agent::deregister_service),
    route!("PUT", "/v1/agent/service/maintenance/*", WRITE_SERVICES, agent::maintain_service),
    route!("PUT", "/v1/agent/check/register", WRITE_CHECKS, agent::register_check),
    route!("PUT", "/v1/agent/check/deregister/*", WRITE_CHECKS, agent::deregister_check),
    route!("PUT", "/v1/agent/check/pass/*", WRITE_CHECKS, agent::pass_check),
    route!("PUT", "/v1/agent/check/warn/*", WRITE_CHECKS, agent::warn_check),
    route!("PUT", "/v1/agent/check/fail/*", WRITE_CHECKS, agent::fail_check),
    route!("PUT", "/v1/agent/check/update/*", WRITE_CHECKS, agent::update_check),
    route!("PUT", "/v1/agent/maintenance", WRITE_NODES, agent::maintain_node),
    route!("PUT", "/v1/agent/reload", OPERATE, agent::reload),
];

/// Returns the method and the path of each route of a node. Tests use the list to check the rule of every route.
pub fn http_routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    OWN_ROUTES.iter().chain(CONSUL_ROUTES).map(|route| (route.method, route.path))
}

/// Returns the routes that have this path, with any method, each with its argument.
fn routes_at(path: &str) -> Vec<(&'static Route, Argument)> {
    let table = if is_consul_path(path) { CONSUL_ROUTES } else { OWN_ROUTES };
    let mut found: Vec<_> =
        table.iter().filter_map(|route| Some((route, route.match_path(path)?))).collect();
    // The longer pattern wins: `/v1/agent/service/deregister/web` is not about a service with the id `deregister/web`.
    let depth = |route: &Route| route.path.matches('/').count();
    let deepest = found.iter().map(|(route, _)| depth(route)).max();
    found.retain(|(route, _)| Some(depth(route)) == deepest);
    found
}

/// Finds the route of a request, and its argument.
pub(super) fn find_route(method: &Method, path: &str) -> Option<(&'static Route, Argument)> {
    routes_at(path)
        .into_iter()
        .find(|(route, _)| route.method == method.as_str() || route.method == "*")
}

/// Returns the response to a request that has no route: 405 if the path has routes with other methods, otherwise 404.
pub(super) fn reject_unknown(path: &str) -> Response {
    let wrong_method =
        method_not_allowed(&mut routes_at(path).iter().map(|(route, _)| route.method));
    wrong_method.unwrap_or_else(|| {
        let why = if is_consul_path(path) {
            "this node does not answer that: docs/reference/node-http.md lists what it does, and the method of each request"
        } else {
            "no such request: see /"
        };
        HttpError::new(StatusCode::NOT_FOUND, why).with_refusal_code(RefusalCode::NoNodeRoute).into_response()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(method: &str, path: &str) -> Option<(&'static str, String)> {
        let (route, argument) = find_route(&method.parse().unwrap(), path)?;
        Some((route.path, argument.text()))
    }

    #[test]
    fn an_id_may_have_slashes_in_every_route() {
        for route in CONSUL_ROUTES.iter().filter(|route| route.path.ends_with("/*")) {
            for (written, id) in
                [("a/b", "a/b"), ("a%2Fb%2F", "a/b/"), ("/a//b", "/a//b"), ("a/", "a")]
            {
                let found = find(route.method, &route.path.replace('*', written));
                assert_eq!(found, Some((route.path, id.to_owned())));
            }
        }
        let found = find("PUT", "/v1//agent/service/register/");
        assert_eq!(found, Some(("/v1/agent/service/register", String::new())));
    }

    /// The node's check of requests for Redis' data relies on this.
    #[test]
    fn only_the_exact_prefixes_are_forwarded() {
        assert!(find("GET", "/v1/redis").is_some() && find("GET", "/v1/redis/data").is_some());
        for path in ["/v1//redis/data", "/v1/%72edis/data", "/v1/redisdata"] {
            assert_eq!(find("GET", path), None, "{path}");
        }
    }
}
