//! The table of all routes, each with its rule and its handler. A request reaches a handler only through this table,
//! so no route can lack a rule.

use core::pin::Pin;

use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use kv_common::access::{Need, Scope};
use kv_common::http_error::HttpError;
use kv_common::refusal_code::RefusalCode;

use super::permissions::Permissions;
use super::request::{ApiRequest, not_a_route};
use super::{
    agent, autopilot, keys, locks, members, metrics, operator, page, probes, redis_data,
    redis_queues, redis_stats, sessions, txn,
};

/// The permission without which a request does not reach its handler.
#[derive(Clone, Copy, Debug)]
pub(super) enum Rule {
    /// The client needs no token.
    Open,
    /// The client needs this permission.
    Needs(Need<'static>),
    /// The client needs one of two permissions. A refusal names the first.
    NeedsEither(Need<'static>, Need<'static>),
    /// The client may read the key in the path, or some keys that begin with it.
    ReadsKey,
    /// The client may change the key in the path, and therefore all keys that begin with it.
    WritesKey,
}

impl Rule {
    /// Refuses a request unless its client meets the rule. `argument` is the decoded end of the path.
    pub(super) fn check(self, client: &Permissions, argument: &Bytes) -> Result<(), HttpError> {
        match self {
            Self::Open => Ok(()),
            Self::NeedsEither(_, second) if client.may(second) => Ok(()),
            Self::Needs(need) | Self::NeedsEither(need, _) => client.require(need),
            Self::ReadsKey => client.readable_prefixes(argument).map(drop),
            Self::WritesKey => client.require(Need::Write(Scope::Keys, argument)),
        }
    }
}

const TOKEN: Rule = Rule::Needs(Need::Token);
const STATUS: Rule = Rule::Needs(Need::Status);
const METRICS: Rule = Rule::Needs(Need::Metrics);
const OPERATE: Rule = Rule::Needs(Need::Operate);
/// The handler must then check or filter each key and each session.
const READS_SOME: Rule = Rule::Needs(Need::ReadSome(Scope::Keys));
/// The handler must then check the session.
const WRITES_SOME: Rule = Rule::Needs(Need::WriteSome(Scope::Keys));
const READS_ALL: Rule = Rule::Needs(Need::Read(Scope::Keys, b""));
const WRITES_ALL: Rule = Rule::Needs(Need::Write(Scope::Keys, b""));
/// A restore reads the cell's time from Redis' statistics, and its refusal must not suggest `operate`.
const STATUS_OR_READS_ALL: Rule = Rule::NeedsEither(Need::Read(Scope::Keys, b""), Need::Status);

type PendingResponse<'a> = Pin<Box<dyn Future<Output = Result<Response, HttpError>> + Send + 'a>>;

/// A route of the HTTP API.
#[derive(Debug)]
pub(super) struct Route {
    /// The method and the path. A final `/*` stands for an argument, such as a key or the ID of a session.
    pattern: &'static str,
    pub(super) rule: Rule,
    pub(super) handler: for<'a> fn(ApiRequest<'a>) -> PendingResponse<'a>,
}

macro_rules! route {
    ($pattern:literal, $rule:expr, $handler:path) => {
        Route { pattern: $pattern, rule: $rule, handler: |request| Box::pin($handler(request)) }
    };
}

/// All routes. The busiest come first, because the search is linear.
static ROUTES: &[Route] = &[
    route!("GET /v1/kv/*", Rule::ReadsKey, keys::get),
    route!("PUT /v1/kv/*", Rule::WritesKey, keys::put),
    route!("DELETE /v1/kv/*", Rule::WritesKey, keys::delete),
    route!("PUT /v1/txn", READS_SOME, txn::handle),
    route!("PUT /v1/session/renew/*", WRITES_SOME, sessions::renew),
    route!("PUT /v1/session/create", WRITES_SOME, sessions::create),
    route!("PUT /v1/session/destroy/*", WRITES_SOME, sessions::destroy),
    route!("GET /v1/session/info/*", READS_SOME, sessions::describe),
    route!("GET /v1/session/list", READS_SOME, sessions::list),
    route!("GET /v1/session/node/*", READS_SOME, sessions::list_of_node),
    route!("GET /v1/locks", READS_SOME, locks::handle),
    route!("GET /v1/status/leader", TOKEN, agent::leader),
    route!("GET /v1/status/peers", TOKEN, agent::peers),
    route!("GET /v1/agent/self", TOKEN, agent::describe_self),
    route!("GET /v1/catalog/datacenters", TOKEN, agent::datacenters),
    route!("GET /v1/agent/members", STATUS, agent::members),
    route!("GET /v1/operator/autopilot/health", STATUS, autopilot::handle),
    route!("GET /v1/operator/raft/configuration", STATUS, operator::list_servers),
    route!("GET /v1/operator/raft/state", STATUS, operator::hash_state),
    route!("DELETE /v1/operator/raft/peer", OPERATE, operator::remove_server),
    route!("PUT /v1/operator/raft/voter", OPERATE, operator::promote_server),
    route!("POST /v1/operator/raft/transfer-leader", OPERATE, operator::transfer_leadership),
    route!("PUT /v1/operator/raft/transfer-leader", OPERATE, operator::transfer_leadership),
    route!("GET /v1/redis", STATUS_OR_READS_ALL, redis_stats::handle),
    route!("GET /v1/redis/queues", READS_SOME, redis_queues::handle),
    route!("GET /v1/redis/keys/*", Rule::ReadsKey, super::redis_keys::handle),
    route!("GET /v1/redis/data", READS_ALL, redis_data::export),
    route!("PUT /v1/redis/data", WRITES_ALL, redis_data::import),
    route!("GET /members", STATUS, members::list),
    route!("GET /events", STATUS, members::events),
    route!("GET /rtt", STATUS, members::round_trip),
    route!("GET /status", STATUS, members::status),
    route!("GET /metrics", METRICS, metrics::handle),
    route!("GET /healthz", Rule::Open, probes::health),
    route!("GET /readyz", Rule::Open, probes::readiness),
    route!("GET /", TOKEN, page::handle),
];

/// Returns the method and the path of every route, such as `GET /v1/kv/*`, for the test of all rules.
pub fn route_patterns() -> impl Iterator<Item = &'static str> {
    ROUTES.iter().map(|route| route.pattern)
}

impl Route {
    /// Finds the route of a request. Also returns the route's argument, which is still percent-encoded.
    pub(super) fn find(head: &Parts) -> Option<(&'static Self, &str)> {
        let (method, path) = (head.method.as_str(), head.uri.path());
        ROUTES.iter().find_map(|route| Some((route, route.match_request(method, path)?)))
    }

    /// Returns the methods of the routes that have this path.
    pub(super) fn methods_at(path: &str) -> impl Iterator<Item = &'static str> {
        ROUTES.iter().filter_map(move |route| {
            let (method, _) = route.pattern.split_once(' ')?;
            route.match_request(method, path).map(|_| method)
        })
    }

    /// Returns the route's argument if a request is for this route.
    fn match_request<'a>(&self, method: &str, path: &'a str) -> Option<&'a str> {
        let own_path = self.operation().strip_prefix(method)?.strip_prefix(' ')?;
        let rest = path.strip_prefix(own_path)?;
        match rest {
            "" => Some(""),
            _ if self.pattern.ends_with("/*") => rest.strip_prefix('/'),
            // Released servers accept a final slash on the routes below `/v1`, except on those for operators.
            "/" | "//"
                if own_path.starts_with("/v1/") && !own_path.starts_with("/v1/operator/") =>
            {
                Some("")
            }
            _ => None,
        }
    }

    /// Returns the route's name in the audit log: the method, and the path without its argument.
    pub(super) fn operation(&self) -> &'static str {
        self.pattern.strip_suffix("/*").unwrap_or(self.pattern)
    }
}

/// Returns the error for a request that has no route, with a hint where the mistake is a common one.
pub(super) fn explain_unknown(head: &Parts) -> HttpError {
    let mut segments = head.uri.path().strip_prefix("/v1/").unwrap_or_default().split('/');
    let why = match [(); 2].map(|()| segments.next().unwrap_or_default()) {
        ["snapshot", _] => {
            "a cell does not serve snapshots: `kv-demo cell backup FILE` saves all keys"
        }
        ["operator", "raft"] => {
            "/v1/operator/raft has DELETE peer, PUT voter and POST transfer-leader, all with ?id; GET configuration and state"
        }
        ["catalog" | "health", _]
        | ["agent", "service" | "services" | "check" | "checks" | "health" | "maintenance"] => {
            "this is a server of a cell, which has keys, sessions and locks. Services and checks belong to the node on \
             their host: send this request to the --http port of `kv-demo node`, which also forwards keys and locks to \
             the cell (docs/how-to/services.md)"
        }
        _ => return not_a_route(head),
    };
    HttpError::new(StatusCode::NOT_FOUND, why).with_refusal_code(RefusalCode::NoCellRoute)
}
