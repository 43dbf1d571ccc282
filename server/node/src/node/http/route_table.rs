//! The table of all routes, each with its access rule. The guard answers a request that matches no row itself, so a
//! handler without a row cannot be reached.

use axum::body::Bytes;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use percent_encoding::percent_decode_str;
use rumormill_host::access::{Denied, Need, Scope};
use rumormill_host::http_error::{HttpError, method_not_allowed};

use super::v1_path;
use crate::permit::{ALL_SERVICES, Permit, fold_service_name};

/// The permission that a request needs before it reaches its handler.
#[derive(Clone, Copy, Debug)]
pub(super) enum Rule {
    /// Nothing, not even a token. Orchestrators' probes have none.
    Open,
    /// One of these permissions. The handler of a list then filters it, and the handler of a service's or a check's id
    /// then checks the name of that service.
    AnyOf(&'static [Need<'static>]),
    /// Reading the key in the path.
    ReadKey,
    /// Changing the key in the path.
    WriteKey,
    /// Reading or changing the key in the field `key`. The field may be in the body, so the handler checks it.
    KeyField,
    /// Reading the service whose name ends the path.
    ReadService,
    /// A valid token. The request is forwarded to a cell, which applies its own rules.
    Cell,
}

/// A row of the table.
#[derive(Debug)]
pub(super) struct Route {
    /// The method, or `*` for all methods. `GET` includes `HEAD`.
    method: &'static str,
    /// The path. A final `*` stands for a key, a name or an id, and a final `**` for any rest, even an empty one.
    path: &'static str,
    pub(super) rule: Rule,
    /// Whether the node changes something for the request. Such a request is never cancelled halfway.
    pub(super) is_change: bool,
}

const fn read(path: &'static str, rule: Rule) -> Route {
    Route { method: "GET", path, rule, is_change: false }
}

const fn change(method: &'static str, path: &'static str, rule: Rule) -> Route {
    Route { method, path, rule, is_change: true }
}

const fn cell(path: &'static str) -> Route {
    Route { method: "*", path, rule: Rule::Cell, is_change: false }
}

const TOKEN: Rule = Rule::AnyOf(&[Need::Token]);
const STATUS: Rule = Rule::AnyOf(&[Need::Status]);
const OPERATE: Rule = Rule::AnyOf(&[Need::Operate]);
const READ_SERVICES: Rule = Rule::AnyOf(&[Need::ReadSome(Scope::Services)]);
const READ_NODES: Rule = Rule::AnyOf(&[Need::Status, Need::ReadSome(Scope::Services)]);
const WRITE_SERVICES: Rule = Rule::AnyOf(&[Need::WriteSome(Scope::Services)]);
/// A check belongs to a service or to the node, and `operate` suffices for the node's.
const WRITE_CHECKS: Rule = Rule::AnyOf(&[Need::Operate, Need::WriteSome(Scope::Services)]);

static OWN_ROUTES: &[Route] = &[
    read("/kv/*", Rule::ReadKey),
    change("PUT", "/kv/*", Rule::WriteKey),
    change("DELETE", "/kv/*", Rule::WriteKey),
    read("/kv", Rule::AnyOf(&[Need::ReadSome(Scope::Keys)])),
    read("/backup", Rule::AnyOf(&[Need::Read(Scope::Keys, b"")])),
    read("/get", Rule::KeyField),
    change("GET", "/add", Rule::KeyField),
    change("POST", "/add", Rule::KeyField),
    change("GET", "/del", Rule::KeyField),
    change("POST", "/del", Rule::KeyField),
    read("/healthz", Rule::Open),
    read("/readyz", Rule::Open),
    // The page holds no data: its script fetches `/status`.
    read("/", TOKEN),
    read("/leader", TOKEN),
    read("/services", READ_SERVICES),
    read("/members", STATUS),
    read("/rtt", STATUS),
    read("/events", STATUS),
    read("/status", STATUS),
    read("/metrics", Rule::AnyOf(&[Need::Metrics])),
    change("POST", "/join", OPERATE),
    change("POST", "/forget", OPERATE),
    change("POST", "/leave", OPERATE),
    read("/keys", OPERATE),
    change("POST", "/keys/install", OPERATE),
    change("POST", "/keys/use", OPERATE),
    change("POST", "/keys/remove", OPERATE),
];

static CONSUL_ROUTES: &[Route] = &[
    cell("/v1/kv/**"),
    cell("/v1/session/**"),
    cell("/v1/txn/**"),
    cell("/v1/locks/**"),
    cell("/v1/operator/**"),
    cell("/v1/status/**"),
    cell("/v1/snapshot/**"),
    cell("/v1/redis/**"),
    read("/v1/health/service/*", Rule::ReadService),
    read("/v1/health/checks/*", Rule::ReadService),
    read("/v1/health/connect/*", Rule::ReadService),
    read("/v1/health/ingress/*", Rule::ReadService),
    read("/v1/health/node/*", READ_NODES),
    read("/v1/health/state/*", READ_NODES),
    read("/v1/catalog/service/*", Rule::ReadService),
    read("/v1/catalog/connect/*", Rule::ReadService),
    read("/v1/catalog/services", READ_SERVICES),
    read("/v1/catalog/nodes", READ_NODES),
    read("/v1/catalog/node/*", READ_NODES),
    read("/v1/catalog/node-services/*", READ_NODES),
    read("/v1/catalog/datacenters", TOKEN),
    change("PUT", "/v1/catalog/register", Rule::AnyOf(ALL_SERVICES)),
    change("PUT", "/v1/catalog/deregister", Rule::AnyOf(ALL_SERVICES)),
    // Prometheus and Patroni read the node's datacentre and name here before anything else.
    read("/v1/agent/self", TOKEN),
    read("/v1/agent/version", TOKEN),
    read("/v1/agent/members", STATUS),
    read("/v1/agent/services", READ_SERVICES),
    read("/v1/agent/checks", READ_SERVICES),
    read("/v1/agent/service/*", READ_SERVICES),
    read("/v1/agent/health/service/id/*", READ_SERVICES),
    read("/v1/agent/health/service/name/*", Rule::ReadService),
    change("PUT", "/v1/agent/service/register", WRITE_SERVICES),
    change("PUT", "/v1/agent/service/deregister/*", WRITE_SERVICES),
    change("PUT", "/v1/agent/service/maintenance/*", WRITE_SERVICES),
    change("PUT", "/v1/agent/check/register", WRITE_CHECKS),
    change("PUT", "/v1/agent/check/deregister/*", WRITE_CHECKS),
    change("PUT", "/v1/agent/check/pass/*", WRITE_CHECKS),
    change("PUT", "/v1/agent/check/warn/*", WRITE_CHECKS),
    change("PUT", "/v1/agent/check/fail/*", WRITE_CHECKS),
    change("PUT", "/v1/agent/check/update/*", WRITE_CHECKS),
    change("PUT", "/v1/agent/maintenance", Rule::AnyOf(ALL_SERVICES)),
    change("PUT", "/v1/agent/reload", OPERATE),
];

/// Returns the method and the path of each route of a node. Tests use the list to check the rule of every route.
#[doc(hidden)]
pub fn http_routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    OWN_ROUTES.iter().chain(CONSUL_ROUTES).map(|route| (route.method, route.path))
}

/// Returns the key in a path below `/kv/`, which may be binary. The guard and the handlers both call this function, so
/// the key that is checked is the key that the store gets.
pub(super) fn path_key(path: &str) -> Bytes {
    percent_decode_str(path.strip_prefix("/kv/").unwrap_or_default()).collect()
}

/// Returns the routes that have this path, with any method.
fn routes_at(path: &str) -> impl Iterator<Item = &'static Route> {
    let segments = is_consul_path(path).then(|| v1_path::segments(path));
    let table = if segments.is_some() { CONSUL_ROUTES } else { OWN_ROUTES };
    table.iter().filter(move |route| match &segments {
        Some(segments) => route.has_segments(segments),
        None => route.has_path(path),
    })
}

fn is_consul_path(path: &str) -> bool {
    path.strip_prefix("/v1/").is_some_and(|rest| !rest.is_empty())
}

/// Finds the route of a request.
pub(super) fn find_route(method: &Method, path: &str) -> Option<&'static Route> {
    routes_at(path).find(|route| route.method == method.as_str() || route.method == "*")
}

/// Returns the response to a request that has no route: 405 if the path has routes with other methods, otherwise 404.
pub(super) fn reject_unknown(path: &str) -> Response {
    method_not_allowed(&mut routes_at(path).map(|route| route.method)).unwrap_or_else(|| {
        if is_consul_path(path) {
            return v1_path::not_found().into_response();
        }
        HttpError::new(StatusCode::NOT_FOUND, "no such request: see /").into_response()
    })
}

impl Route {
    /// Returns the path without its key, name or id, for the audit log.
    pub(super) fn name(&self) -> &'static str {
        self.path.split_once("/*").map_or(self.path, |(name, _)| name)
    }

    /// Applies the route's rule to a request for `path`.
    pub(super) fn authorize(&self, permit: &Permit, path: &str) -> Result<(), Denied> {
        match self.rule {
            Rule::Open => Ok(()),
            Rule::KeyField | Rule::Cell => permit.require(Need::Token),
            Rule::AnyOf(needs) => permit.require_any(needs),
            Rule::ReadKey => permit.require(Need::Read(Scope::Keys, &path_key(path))),
            Rule::WriteKey => permit.require(Need::Write(Scope::Keys, &path_key(path))),
            Rule::ReadService => {
                let name = v1_path::segments(path).pop().unwrap_or_default();
                permit.require(Need::Read(Scope::Services, &fold_service_name(&name)))
            }
        }
    }

    fn has_path(&self, path: &str) -> bool {
        match self.path.strip_suffix('*') {
            Some(start) => path.len() > start.len() && path.starts_with(start),
            None => self.path == path,
        }
    }

    /// Compares the decoded segments of a path below `/v1`.
    fn has_segments(&self, segments: &[String]) -> bool {
        let mut segments = segments.iter();
        for expected in self.path.split('/').skip(2) {
            if expected == "**" {
                return true;
            }
            if segments.next().is_none_or(|segment| expected != "*" && segment != expected) {
                return false;
            }
        }
        segments.next().is_none()
    }
}
