//! Every route of a node against every kind of token. The routes come from the node's own table, and the expectations
//! are written here, so a new route fails this test until it has one.

use std::collections::BTreeSet;

use kv_node::node::http_routes;

use super::{AccessFiles, request};
use crate::common::{Dir, Node, wait_for};

/// The clients of the matrix. `operate` comes last, because its last request ends the node.
const CLIENTS: [&str; 6] = ["nobody", "reader", "writer", "other", "metrics", "operate"];

const ANY_TOKEN: &str = "reader writer other metrics operate";
const ANY_PREFIX: &str = "reader writer other";
const READERS: &str = "reader writer";
const STATUS: &str = "metrics operate";

const SERVICE: &str =
    r#"{"Name": "a-web", "Check": {"CheckID": "beat", "TTL": "1h", "Status": "passing"}}"#;
const CHECK: &str = r#"{"Name": "disk", "ServiceID": "a-web", "TTL": "1h"}"#;
const MACHINE: &str = r#"{"Node": "db", "Address": "192.0.2.1"}"#;

/// The expected behaviour of a route.
struct Expectation {
    /// Method and path, as in the node's table.
    route: &'static str,
    /// Text that replaces the route's final `*`, or that follows its path.
    suffix: &'static str,
    body: &'static str,
    /// The clients that reach the handler, and the status that they get.
    allowed: (&'static str, u16),
    /// The clients that get 404, because they may use the route but may not see the id. Others get 401 or 403.
    unaware: &'static str,
}

const fn allow(route: &'static str, suffix: &'static str, clients: &'static str) -> Expectation {
    Expectation { route, suffix, body: "", allowed: (clients, 200), unaware: "" }
}

impl Expectation {
    const fn with_body(self, body: &'static str) -> Self {
        Self { body, ..self }
    }

    const fn with_status(self, status: u16) -> Self {
        Self { allowed: (self.allowed.0, status), ..self }
    }

    const fn hidden_from(self, unaware: &'static str) -> Self {
        Self { unaware, ..self }
    }

    fn status_for(&self, client: &str) -> u16 {
        let is_in = |clients: &str| clients.split(' ').any(|name| name == client);
        match client {
            _ if is_in(self.allowed.0) => self.allowed.1,
            _ if is_in(self.unaware) => 404,
            "nobody" => 401,
            _ => 403,
        }
    }
}

const EXPECTATIONS: &[Expectation] = &[
    allow("GET /healthz", "", "nobody reader writer other metrics operate"),
    allow("GET /readyz", "", "nobody reader writer other metrics operate"),
    allow("GET /", "", ANY_TOKEN),
    allow("GET /leader", "", ANY_TOKEN),
    allow("GET /kv/*", "a/k", READERS),
    allow("GET /get", "?key=a/k", READERS),
    allow("GET /kv", "?prefix=a/", READERS),
    // A backup needs all keys, and each client has only a prefix.
    allow("GET /backup", "", ""),
    allow("PUT /kv/*", "a/new", "writer").with_body("1"),
    allow("DELETE /kv/*", "a/new", "writer"),
    allow("DELETE /kv", "?prefix=a/new", "writer"),
    allow("GET /add", "?key=a/new&val=1", "writer"),
    allow("POST /add", "?key=a/new&val=1", "writer"),
    allow("GET /del", "?key=a/new", "writer"),
    allow("POST /del", "?key=a/new", "writer"),
    allow("GET /services", "?name=a-web", READERS),
    allow("GET /members", "", STATUS),
    allow("GET /rtt", "", STATUS).with_status(400),
    allow("GET /events", "", STATUS),
    allow("GET /status", "", STATUS),
    allow("GET /metrics", "", "metrics"),
    allow("POST /join", "", "operate").with_status(400),
    allow("POST /forget", "?name=unknown", "operate").with_status(404),
    allow("GET /keys", "", "operate"),
    allow("POST /keys/install", "", "operate").with_status(400),
    allow("POST /keys/use", "", "operate").with_status(400),
    allow("POST /keys/remove", "", "operate").with_status(400),
    // The node leaves these to a cell, and reports that it has none.
    allow("* /v1/kv/**", "a/k", ANY_TOKEN).with_status(500),
    allow("* /v1/session/**", "list", ANY_TOKEN).with_status(500),
    allow("* /v1/txn/**", "", ANY_TOKEN).with_status(500),
    allow("* /v1/locks/**", "", ANY_TOKEN).with_status(500),
    allow("* /v1/operator/**", "raft/configuration", ANY_TOKEN).with_status(500),
    allow("* /v1/snapshot/**", "", ANY_TOKEN).with_status(500),
    allow("* /v1/redis/**", "", ANY_TOKEN).with_status(500),
    allow("* /v1/status/**", "leader", ANY_TOKEN),
    allow("GET /v1/health/service/*", "a-web", READERS),
    allow("GET /v1/health/checks/*", "a-web", READERS),
    allow("GET /v1/health/connect/*", "a-web", READERS),
    allow("GET /v1/health/ingress/*", "a-web", READERS),
    allow("GET /v1/health/node/*", "n1", ANY_TOKEN),
    allow("GET /v1/health/state/*", "any", ANY_TOKEN),
    allow("GET /v1/catalog/service/*", "a-web", READERS),
    allow("GET /v1/catalog/connect/*", "a-web", READERS),
    allow("GET /v1/catalog/services", "", ANY_PREFIX),
    allow("GET /v1/catalog/nodes", "", ANY_TOKEN),
    allow("GET /v1/catalog/node/*", "n1", ANY_TOKEN),
    allow("GET /v1/catalog/node-services/*", "n1", ANY_TOKEN),
    allow("GET /v1/catalog/datacenters", "", ANY_TOKEN),
    allow("PUT /v1/catalog/register", "", "operate").with_body(MACHINE),
    allow("PUT /v1/catalog/deregister", "", "operate").with_body(MACHINE),
    allow("GET /v1/agent/self", "", ANY_TOKEN),
    allow("GET /v1/agent/version", "", ANY_TOKEN),
    allow("GET /v1/agent/members", "", STATUS),
    allow("GET /v1/agent/services", "", ANY_PREFIX),
    allow("GET /v1/agent/checks", "", ANY_PREFIX),
    allow("GET /v1/agent/service/*", "a-web", READERS).hidden_from("other"),
    allow("GET /v1/agent/health/service/id/*", "a-web", READERS).hidden_from("other"),
    allow("GET /v1/agent/health/service/name/*", "a-web", READERS),
    allow("PUT /v1/agent/service/register", "", "writer").with_body(SERVICE),
    allow("PUT /v1/agent/service/deregister/*", "a-web", "writer").hidden_from("other"),
    allow("PUT /v1/agent/service/maintenance/*", "a-web?enable=false", "writer")
        .hidden_from("other"),
    allow("PUT /v1/agent/check/register", "", "writer")
        .with_body(CHECK)
        .hidden_from("other operate"),
    allow("PUT /v1/agent/check/deregister/*", "beat", "writer").hidden_from("other operate"),
    allow("PUT /v1/agent/check/pass/*", "beat", "writer").hidden_from("other operate"),
    allow("PUT /v1/agent/check/warn/*", "beat", "writer").hidden_from("other operate"),
    allow("PUT /v1/agent/check/fail/*", "beat", "writer").hidden_from("other operate"),
    allow("PUT /v1/agent/check/update/*", "beat", "writer")
        .with_body(r#"{"Status": "passing"}"#)
        .hidden_from("other operate"),
    allow("PUT /v1/agent/maintenance", "?enable=false", "operate"),
    allow("PUT /v1/agent/reload", "", "operate"),
    allow("POST /decommission", "", "operate"),
    allow("POST /leave", "", "operate"),
];

#[test]
fn every_route_of_a_node_admits_exactly_the_expected_tokens() {
    let routes: BTreeSet<_> =
        http_routes().map(|(method, path)| format!("{method} {path}")).collect();
    let expected: BTreeSet<_> = EXPECTATIONS.iter().map(|it| it.route.to_owned()).collect();
    let unmatched: Vec<_> = routes.symmetric_difference(&expected).collect();
    assert!(unmatched.is_empty(), "each route needs one expectation: {unmatched:?}");

    let dir = Dir::new("node-matrix");
    let files = AccessFiles::new(&dir);
    let key = dir.file("gossip.key", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n");
    let flags = [&files.flags()[..], &["--encrypt-key-file", key.to_str().unwrap()]].concat();
    let prepare =
        |node: &Node, line, body| assert_eq!(request(node.http, Some("admin"), line, body).0, 200);
    let start = |name| {
        let node = Node::start(&dir, name, &flags);
        prepare(&node, "PUT /kv/a/k", "1");
        node
    };
    let mut node = start("n1");
    wait_for("the node is ready", || (node.get("/readyz").0 == 200).then_some(()));
    let mut mistakes = Vec::new();
    for expectation in EXPECTATIONS {
        let route = expectation.route.replace("* ", "GET ");
        let line = format!("{}{}", route.trim_end_matches('*'), expectation.suffix);
        for client in CLIENTS {
            // An earlier request may have removed the service or its check.
            prepare(&node, "PUT /v1/agent/service/register?replace-existing-checks", SERVICE);
            let token = Some(client).filter(|client| *client != "nobody");
            let (status, response) = request(node.http, token, &line, expectation.body);
            if status != expectation.status_for(client) {
                mistakes.push(format!("{line} by {client}: {response}"));
            }
            if let Some(head) = line.strip_prefix("GET ").map(|path| format!("HEAD {path}"))
                && request(node.http, token, &head, "").0 != status
            {
                mistakes.push(format!("{head} by {client} differs from GET"));
            }
        }
        if expectation.route == "POST /decommission" {
            // The request has stopped the node.
            node = start("n2");
        }
    }
    assert!(mistakes.is_empty(), "{mistakes:#?}");
}
