//! Every route of a cell against every kind of token.

use rumormill_coord::http::route_patterns;
use serde_json::json;

use super::{GuardedCell, TOKENS, request};
use crate::common::strict_http;

const EVERYBODY: &str = "nobody reader writer other metrics operate";
const ANY_TOKEN: &str = "reader writer other metrics operate";
const KEY_TOKENS: &str = "reader writer other";
const MONITORS: &str = "metrics operate";

/// A request, the tokens besides `admin` that may send it, and the status that they get. `SESSION` stands for a session
/// with which `writer` holds a lock.
const EXPECTATIONS: &[(&str, &str, u16)] = &[
    ("GET /v1/kv/a/key", "reader writer", 200),
    ("GET /v1/kv/a/key?raw", "reader writer", 200),
    ("GET /v1/kv/a/missing", "reader writer", 404),
    ("GET /v1/kv/a", "", 404),
    ("GET /v1/kv/a/?recurse", "reader writer", 200),
    ("GET /v1/kv/a?keys&separator=/", "reader writer", 200),
    ("GET /v1/kv/?keys", KEY_TOKENS, 200),
    ("GET /v1/kv/a?keys&fencing-token=1", "", 412),
    ("GET /v1/kv/a/key?index=1", "reader writer", 200),
    ("PUT /v1/kv/a/new", "writer", 200),
    ("PUT /v1/kv/a/new?cas=0", "writer", 200),
    ("PUT /v1/kv/a/new?acquire=SESSION", "writer", 200),
    ("PUT /v1/kv/a/new?acquire=SESSION&mode=read", "writer", 200),
    ("PUT /v1/kv/a/new?release=SESSION", "writer", 200),
    ("PUT /v1/kv/a/new?ephemeral=SESSION", "writer", 200),
    ("PUT /v1/kv/b/new?acquire=SESSION", "", 200),
    ("PUT /v1/kv/b/new?ephemeral=SESSION", "", 200),
    ("DELETE /v1/kv/a/new", "writer", 200),
    ("DELETE /v1/kv/a/?recurse", "writer", 200),
    ("DELETE /v1/kv/a?recurse", "", 200),
    ("PUT /v1/txn", KEY_TOKENS, 200),
    ("PUT /v1/session/create", "writer other", 200),
    ("PUT /v1/session/renew/SESSION", "writer", 200),
    ("PUT /v1/session/destroy/SESSION", "writer", 200),
    ("GET /v1/session/info/SESSION", KEY_TOKENS, 200),
    ("GET /v1/session/list", KEY_TOKENS, 200),
    ("GET /v1/session/node/a", KEY_TOKENS, 200),
    ("GET /v1/locks", KEY_TOKENS, 200),
    ("GET /v1/status/leader", ANY_TOKEN, 200),
    ("GET /v1/status/peers", ANY_TOKEN, 200),
    ("GET /v1/agent/self", ANY_TOKEN, 200),
    ("GET /v1/catalog/datacenters", ANY_TOKEN, 200),
    ("GET /v1/agent/members", MONITORS, 200),
    ("GET /v1/agent/members/", MONITORS, 200),
    ("GET /v1/operator/autopilot/health", MONITORS, 200),
    ("GET /v1/operator/raft/configuration", MONITORS, 200),
    ("GET /v1/operator/raft/state", MONITORS, 200),
    ("DELETE /v1/operator/raft/peer", "operate", 400),
    ("PUT /v1/operator/raft/voter?id=f", "operate", 409),
    ("POST /v1/operator/raft/transfer-leader?id=f", "operate", 409),
    ("PUT /v1/operator/raft/transfer-leader?id=f", "operate", 409),
    ("GET /v1/redis", MONITORS, 200),
    ("GET /v1/redis/queues", KEY_TOKENS, 200),
    ("GET /v1/redis/keys/a/key", "reader writer", 200),
    ("GET /v1/redis/keys/a", "", 200),
    ("GET /v1/redis/data", "", 200),
    ("PUT /v1/redis/data", "", 400),
    ("GET /members", MONITORS, 200),
    ("GET /events", MONITORS, 200),
    ("GET /rtt?to=nobody", MONITORS, 404),
    ("GET /status", MONITORS, 200),
    ("GET /metrics", "metrics", 200),
    ("GET /healthz", EVERYBODY, 200),
    ("GET /readyz", EVERYBODY, 200),
    // Only browsers get the page.
    ("GET /", ANY_TOKEN, 404),
    ("GET /v1/unknown", ANY_TOKEN, 404),
    // The program adds these routes, and one rule covers all that it adds.
    ("GET /keys", "operate", 409),
    ("POST /keys/install", "operate", 400),
    ("POST /keys/use", "operate", 400),
    ("POST /keys/remove", "operate", 400),
];

/// The verbs of a transaction, with the tokens besides `admin` that may apply them to a key below `a/`.
const VERBS: [(&str, &str); 2] = [
    ("get get-or-empty get-tree check-index check-session check-not-exists", "reader writer"),
    ("set cas lock unlock delete delete-cas delete-tree", "writer"),
];

/// Returns every token, and `None` for a client without one, each with whether `allowed` names it.
fn clients(allowed: &str) -> impl Iterator<Item = (Option<&'static str>, bool)> {
    let tokens = [None].into_iter().chain(TOKENS.map(|(name, _)| Some(name)));
    tokens.map(move |token| {
        let name = token.unwrap_or("nobody");
        (token, name == "admin" || allowed.split(' ').any(|other| other == name))
    })
}

#[test]
fn every_route_has_an_expectation() {
    for pattern in route_patterns() {
        let is_for_route = |line: &str| match pattern.strip_suffix('*') {
            Some(start) => line.starts_with(start),
            None => line.split('?').next() == Some(pattern),
        };
        assert!(EXPECTATIONS.iter().any(|(line, ..)| is_for_route(line)), "add {pattern}");
    }
}

#[test]
fn every_route_and_every_verb_admits_exactly_the_expected_tokens() {
    let cell = GuardedCell::start("cell-matrix");
    cell.json("writer", "PUT /v1/kv/a/key", "");
    let mut mistakes = Vec::new();
    for (row, &(line, allowed, status)) in EXPECTATIONS.iter().enumerate() {
        let lock = format!("a/lock{row}");
        let session = line.contains("SESSION").then(|| cell.session("writer", &[&lock]));
        let line = line.replace("SESSION", &session.unwrap_or_default());
        let body = if line == "PUT /v1/txn" { "[]" } else { "" };
        // The refused clients go first, while the session still exists.
        let mut clients: Vec<_> = clients(allowed).collect();
        clients.sort_by_key(|&(_, is_allowed)| is_allowed);
        for (token, is_allowed) in clients {
            let (got, response) = request(cell.cell.http, token, &line, body);
            if got != if is_allowed { status } else { 403 } {
                mistakes.push(format!("{token:?}: {line}: {response}"));
            }
            if let Some(head) = line.strip_prefix("GET ").map(|path| format!("HEAD {path}"))
                && request(cell.cell.http, token, &head, "").0 != got
            {
                mistakes.push(format!("{token:?}: {head} differs from GET"));
            }
        }
    }
    let session = cell.session("writer", &[]);
    for (verbs, allowed) in VERBS {
        for verb in verbs.split(' ') {
            let body = json!([{ "KV": { "Verb": verb, "Key": "a/key", "Session": session } }]);
            for (token, is_allowed) in clients(allowed) {
                let (got, response) =
                    request(cell.cell.http, token, "PUT /v1/txn", &body.to_string());
                if !if is_allowed { matches!(got, 200 | 409) } else { got == 403 } {
                    mistakes.push(format!("{token:?}: {verb}: {response}"));
                }
            }
        }
    }
    assert!(mistakes.is_empty(), "{}", mistakes.join("\n"));
    a_browser_is_asked_for_a_token(&cell);
}

fn a_browser_is_asked_for_a_token(cell: &GuardedCell) {
    let page =
        || strict_http().get(format!("http://{}/", cell.cell.http)).header("Accept", "text/html");
    assert!(matches!(page().call(), Err(ureq::Error::StatusCode(401))));
    // `me:secret-of-metrics`
    assert!(page().header("Authorization", "Basic bWU6c2VjcmV0LW9mLW1ldHJpY3M=").call().is_ok());
}
