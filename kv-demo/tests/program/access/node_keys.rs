//! Rules for keys at a node's HTTP port, the audit log, revocation, and requests that a node forwards to a cell.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, TestRunner};
use serde_json::{Value, json};

use super::{AccessFiles, request, secret};
use crate::common::{Cell, Dir, Node, TIMEOUT, binary, refusal, wait_for};

/// Pieces of keys, each as it is sent and as the store gets it.
const PIECES: [(&str, &[u8]); 15] = [
    ("a", b"a"),
    ("%61", b"a"),
    ("A", b"A"),
    ("b/", b"b/"),
    ("a/", b"a/"),
    ("a%2f", b"a/"),
    ("/", b"/"),
    ("//", b"//"),
    ("%252F", b"%2F"),
    ("..", b".."),
    ("../", b"../"),
    ("%2e%2E%2F", b"../"),
    ("%00", b"\0"),
    ("%ff", b"\xff"),
    ("%5C", b"\\"),
];

fn body(response: &str) -> &str {
    response.split_once("\r\n\r\n").unwrap().1
}

/// Lists keys page by page, following the `Link` header. The keys stay percent-encoded.
fn list(node: &Node, token: &str, query: &str) -> Vec<String> {
    let (mut keys, mut next) = (Vec::new(), Some(format!("/kv?{query}")));
    while let Some(path) = next {
        let (status, response) = request(node.http, Some(token), &format!("GET {path}"), "");
        assert_eq!(status, 200, "{response}");
        keys.extend(serde_json::from_str::<Vec<String>>(body(&response)).unwrap());
        next = response
            .split_once("link: <")
            .map(|(_, link)| link.split('>').next().unwrap().to_owned());
    }
    keys
}

/// Tries a key at every route with the token for `a/`, after the administrator has stored a value there.
fn check_key(node: &Node, sent: &str, key: &[u8]) {
    let ask = |token, line: &str| request(node.http, Some(token), line, "");
    let exact: String = key.iter().map(|byte| format!("%{byte:02x}")).collect();
    let is_inside = key.starts_with(b"a/");
    let store = || ask("admin", &format!("GET /add?key={exact}&val=classified")).0 == 200;
    let stored = || body(&ask("admin", &format!("GET /get?key={exact}")).1).to_owned();
    let is_stored = store();
    assert!(is_stored || key.is_empty());
    for (line, value_after) in [
        (format!("GET /kv/{sent}"), None),
        (format!("GET /get?key={sent}"), None),
        (format!("DELETE /kv/{sent}"), Some("")),
        (format!("GET /add?key={sent}&val=mine"), Some("mine")),
        (format!("GET /del?key={sent}"), Some("")),
        (format!("PUT /kv/{sent}"), Some("mine")),
    ] {
        let value = if line.starts_with("PUT") && is_inside { "mine" } else { "" };
        let (status, response) = request(node.http, Some("writer"), &line, value);
        if is_inside {
            assert_eq!(status, 200, "{line}");
            match value_after {
                Some(value) => assert_eq!(stored(), value, "{line}"),
                None => assert_eq!(body(&response), "classified", "{line}"),
            }
        } else if line.ends_with(" /kv/") {
            assert_eq!(status, 404, "a path without a key is no route");
        } else {
            assert!(status == 403 && !response.contains("classified"), "{line}: {response}");
        }
    }
    if !is_inside && is_stored {
        assert_eq!(stored(), "classified");
        let read = || body(&ask("writer", &format!("GET /get?key={sent}")).1).to_owned();
        let refusal = read();
        ask("admin", &format!("GET /del?key={exact}"));
        assert_eq!(read(), refusal, "the error reveals whether the key exists");
        store();
    }
    if !is_inside && !b"a/".starts_with(key) {
        assert_eq!(ask("writer", &format!("GET /kv?prefix={sent}")).0, 403);
    }
    // Deleting a prefix needs the permission for all of its keys, also if the client may write some of them.
    if !is_inside && !key.is_empty() {
        assert_eq!(ask("writer", &format!("DELETE /kv?prefix={sent}")).0, 403);
    }
    for query in [format!("after={sent}"), format!("prefix={sent}")] {
        if is_inside || b"a/".starts_with(key) || query.starts_with("after") {
            let mut expected = list(node, "admin", &query);
            expected.retain(|key| key.starts_with("a/"));
            assert_eq!(list(node, "writer", &format!("{query}&limit=2")), expected);
        }
    }
    ask("admin", &format!("GET /del?key={exact}"));
}

#[test]
fn no_spelling_of_a_key_leads_outside_the_prefix() {
    let dir = Dir::new("node-prefixes");
    let files = AccessFiles::new(&dir);
    let node = Node::start(&dir, "n1", &files.flags());
    for key in ["0", "a/m", "a0", "b/m"] {
        assert_eq!(
            request(node.http, Some("admin"), &format!("PUT /kv/{key}"), "classified").0,
            200
        );
    }
    check_key(&node, "", b"");
    assert_eq!(request(node.http, Some("writer"), "DELETE /kv?prefix=a", "").0, 403);
    // Half of the keys begin inside the prefix, in either spelling.
    let first = prop_oneof![select(&PIECES[4..6]), select(&PIECES[..])];
    let keys = (first, vec(select(&PIECES[..]), 0..4));
    let cases = if crate::is_whole() { 200 } else { 25 };
    let mut runner =
        TestRunner::new(Config { cases, failure_persistence: None, ..Config::default() });
    let result = runner.run(&keys, |(first, rest)| {
        let (sent, key): (String, Vec<&[u8]>) = [first].into_iter().chain(rest).unzip();
        check_key(&node, &sent, &key.concat());
        Ok(())
    });
    result.unwrap();
}

#[test]
fn pages_of_keys_and_the_status_show_only_the_granted_prefixes() {
    let dir = Dir::new("node-lists");
    let files = AccessFiles::new(&dir);
    files.write(&[
        ("admin", "write_keys = ['']"),
        ("team", "read_keys = ['d/', 'b/1']\nwrite_keys = ['b/']\nmetrics = true"),
        ("metrics", "metrics = true"),
    ]);
    let node = Node::start(&dir, "n1", &files.flags());
    for key in ["a/1", "b/1", "b/2", "c/1", "d/1", "e/1"] {
        assert_eq!(request(node.http, Some("admin"), &format!("PUT /kv/{key}"), "value").0, 200);
    }
    for limit in 1..5 {
        assert_eq!(list(&node, "team", &format!("limit={limit}")), ["b/1", "b/2", "d/1"]);
    }
    for (token, readable) in [("team", &["b/1", "b/2", "d/1"][..]), ("metrics", &[])] {
        let status: Value =
            body(&request(node.http, Some(token), "GET /status", "").1).parse().unwrap();
        let keys = |list: &str| -> BTreeSet<&str> {
            status["store"][list]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it["key"].as_str().unwrap())
                .collect()
        };
        let readable = readable.iter().copied().collect();
        assert_eq!(keys("latest"), readable);
        assert!(keys("writes").is_subset(&readable), "{status}");
        assert_eq!((&status["hides_keys"], &status["cluster"]["live"]), (&json!(true), &json!(1)));
    }
}

#[test]
fn the_audit_log_of_a_node_has_changes_and_refusals_but_no_values() {
    let dir = Dir::new("node-audit");
    let files = AccessFiles::new(&dir);
    let node = Node::start(&dir, "n1", &files.flags());
    for (token, line, body) in [
        (Some("writer"), "PUT /kv/a/%31", "classified"),
        (Some("writer"), "GET /kv/a/1", ""),
        (Some("writer"), "GET /add?key=b/1&val=classified", ""),
        (None, "DELETE /kv/a/1", ""),
        (None, "GET /classified?token=classified", ""),
        (Some("writer"), "PUT /v1/agent/service/register", r#"{"Name": "a-web", "ID": "1"}"#),
        (Some("other"), "PUT /v1/agent/service/deregister/1", ""),
        (Some("operate"), "POST /keys/install", "classified"),
        (Some("operate"), "POST /forget?name=n2", ""),
    ] {
        request(node.http, token, line, body);
    }
    let lines = files.wait_for_audit(|line| line["key"] == "n2");
    let summary = |line: &Value| {
        assert!(line["client"].as_str().unwrap().starts_with("127.0.0.1:"));
        assert!(["classified", "secret"].iter().all(|word| !line.to_string().contains(word)));
        ["outcome", "token", "operation", "key"]
            .map(|name| line[name].as_str().unwrap_or("-"))
            .join(" ")
    };
    assert_eq!(
        lines.iter().map(summary).collect::<Vec<_>>(),
        [
            "allowed writer PUT /kv a/1",
            "denied writer GET /add b/1",
            "denied - DELETE /kv a/1",
            "denied - GET (unknown route) -",
            "allowed writer PUT /v1/agent/service/register a-web",
            "denied other PUT /v1/agent/service/deregister a-web",
            "allowed operate POST /keys/install -",
            "allowed operate POST /forget n2",
        ]
    );
}

/// Sends the head of a request, with further header lines, and leaves the connection open.
fn send_head(node: &Node, token: &str, line: &str, headers: &str) -> TcpStream {
    let mut socket = TcpStream::connect(node.http).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let (host, token) = (node.http, secret(token));
    let head = format!(
        "{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\nX-Consul-Token: {token}\r\n{headers}\r\n"
    );
    socket.write_all(head.as_bytes()).unwrap();
    socket
}

fn read_response(mut socket: TcpStream) -> String {
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn a_revoked_token_loses_its_watches_and_its_unfinished_writes() {
    let dir = Dir::new("node-revocation");
    let files = AccessFiles::new(&dir);
    let node = Node::start(&dir, "n1", &files.flags());
    let header = |line: &str, name: &str| {
        let response = request(node.http, Some("reader"), line, "").1;
        response.lines().find_map(|line| line.strip_prefix(name)).unwrap().to_owned()
    };
    let index = header("GET /v1/health/service/a-web", "x-consul-index: ");
    let known = format!("kv-version: {}\r\n", header("GET /kv/a/k", "kv-version: "));
    let [key, staying] = ["writer", "reader"]
        .map(|token| send_head(&node, token, "GET /kv/a/k?wait_ms=30000", &known));
    let service = send_head(
        &node,
        "writer",
        &format!("GET /v1/health/service/a-web?index={index}&wait=5m"),
        "",
    );
    let mut upload = send_head(
        &node,
        "writer",
        "PUT /kv/a/late",
        "Content-Length: 1\r\nExpect: 100-continue\r\n",
    );
    // The node asks for the body only after it has admitted this request, and so the earlier ones.
    upload.read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()]).unwrap();

    files.revoke("writer");
    for response in [key, service].map(read_response) {
        assert!(response.starts_with("HTTP/1.1 403") && response.contains("revoked"), "{response}");
    }
    upload.write_all(b"1").unwrap();
    assert!(read_response(upload).contains("revoked"));
    assert_eq!(request(node.http, Some("admin"), "GET /kv/a/late", "").0, 404);
    request(node.http, Some("admin"), "PUT /kv/a/k", "news");
    assert_eq!(body(&read_response(staying)), "news");
}

#[test]
fn a_token_does_not_switch_off_the_defences_against_web_pages() {
    let dir = Dir::new("node-cross-site");
    let files = AccessFiles::new(&dir);
    let node = Node::start(&dir, "n1", &files.flags());
    for line in ["GET /add?key=a&val=1", "PUT /v1/agent/reload", "POST /leave"] {
        let response =
            read_response(send_head(&node, "admin", line, "Origin: http://example.org\r\n"));
        assert!(response.starts_with("HTTP/1.1 403"), "{response}");
    }
    let lines = files.wait_for_audit(|line| line["operation"] == "POST /leave");
    assert!(lines.len() == 3 && lines.iter().all(|line| line["outcome"] == "denied"), "{lines:?}");
}

#[test]
fn a_cell_without_tokens_refuses_the_named_tokens_of_a_node() {
    let dir = Dir::new("node-open-cell");
    let (files, cell) = (AccessFiles::new(&dir), Cell::start(&dir));
    let (addr, single) = (cell.http.to_string(), dir.file("token", &secret("single")));
    let flags = ["--cell", &addr, "--http-token-file", single.to_str().unwrap()];
    let node = Node::start(&dir, "n1", &[&files.flags()[..], &flags].concat());
    wait_for("the single token allows everything", || {
        (request(node.http, Some("single"), "PUT /v1/kv/b/k", "1").0 == 200).then_some(())
    });
    for line in ["GET /v1/kv/b/k", "DELETE /v1/kv/b/k", "PUT /v1/kv/a/k"] {
        let (status, response) = request(node.http, Some("writer"), line, "");
        assert!(status == 403 && response.contains("--access-file"), "{response}");
    }
    assert_eq!(cell.ask("kv/?keys"), json!(["b/k"]));
}

#[test]
fn our_commands_work_with_their_natural_rule() {
    let dir = Dir::new("node-commands");
    let files = AccessFiles::new(&dir);
    let node = Node::start(&dir, "n1", &files.flags());
    let command = |token: &str, words: &str| {
        let mut command = binary();
        command.args(words.split(' ')).env("KV_DEMO_HTTP_TOKEN", secret(token));
        command.env("KV_DEMO_ADDR", node.http.to_string());
        command
    };
    for (token, words) in [
        ("writer", "kv put a/k 1"),
        ("reader", "kv get a/k"),
        ("reader", "kv list"),
        ("writer", "service add a-web --port 80"),
        ("reader", "services"),
        ("writer", "service remove a-web"),
        ("writer", "run a-job --port 81 -- true"),
        ("reader", "leader"),
        ("metrics", "members"),
    ] {
        let output = command(token, words).output().unwrap();
        assert!(output.status.success(), "{words}: {output:?}");
    }
    let findings = command("metrics", "doctor").output().unwrap().stdout;
    assert!(String::from_utf8(findings).unwrap().contains("the node is alone"));
    assert!(refusal(&mut command("reader", "members")).contains("`metrics` or `operate`"));
    // The node leaves with the only copy of its key.
    assert_eq!(command("operate", "leave").output().unwrap().status.code(), Some(3));
}
