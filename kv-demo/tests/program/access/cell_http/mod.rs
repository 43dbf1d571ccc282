//! Rules and the audit log at the HTTP port of a cell.

mod matrix;
mod prefixes;
mod sessions;

use std::thread;

use serde_json::{Value, json};

use super::{AccessFiles, TOKENS, request, secret};
use crate::common::{Cell, Dir, Node, binary, free_ports, refusal, strict_http, wait_for};

/// A cell of one server that has a leader, an access file and an audit log.
struct GuardedCell {
    cell: Cell,
    files: AccessFiles,
    dir: Dir,
}

impl GuardedCell {
    fn start(test: &str) -> Self {
        Self::start_with(test, &TOKENS, &[])
    }

    /// Starts the server with more flags. The `tokens` must include `admin`.
    fn start_with(test: &str, tokens: &[(&str, &str)], flags: &[&str]) -> Self {
        let dir = Dir::new(test);
        let files = AccessFiles::new(&dir);
        files.write(tokens);
        let cell = Cell::start_with(&dir, &[&files.flags(), flags].concat());
        let is_ready = || request(cell.http, None, "GET /readyz", "").0 == 200;
        wait_for("the cell has a leader", || is_ready().then_some(()));
        Self { cell, files, dir }
    }

    /// Sends a request with the token of that name. Returns the status and the body.
    fn ask(&self, token: &str, line: &str, body: &str) -> (u16, String) {
        let (status, response) = request(self.cell.http, Some(token), line, body);
        (status, response.split_once("\r\n\r\n").unwrap().1.to_owned())
    }

    fn status(&self, token: &str, line: &str) -> u16 {
        self.ask(token, line, "").0
    }

    /// Sends a request that must succeed, and returns its JSON.
    #[track_caller]
    fn json(&self, token: &str, line: &str, body: &str) -> Value {
        let (status, text) = self.ask(token, line, body);
        assert_eq!(status, 200, "{token}: {line}: {text}");
        text.parse().unwrap()
    }

    /// Creates a session that locks the `keys`, and returns its ID.
    #[track_caller]
    fn session(&self, token: &str, keys: &[&str]) -> String {
        let created = self.json(token, "PUT /v1/session/create", r#"{"LockDelay":"0s"}"#);
        let id = created["ID"].as_str().unwrap().to_owned();
        for key in keys {
            assert_eq!(self.json(token, &format!("PUT /v1/kv/{key}?acquire={id}"), ""), true);
        }
        id
    }

    /// Returns the `X-Consul-Index` of a read.
    fn index(&self, token: &str, line: &str) -> u64 {
        let (_, response) = request(self.cell.http, Some(token), line, "");
        let index = response.lines().find_map(|line| line.strip_prefix("x-consul-index: "));
        index.unwrap().parse().unwrap()
    }
}

/// Returns one field of each object in a list.
fn column<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    list.as_array().unwrap().iter().map(|item| item[field].as_str().unwrap()).collect()
}

/// Returns the body of a transaction with these verbs and keys.
fn txn(steps: &[(&str, &str)]) -> String {
    let step = |(verb, key): &(&str, &str)| json!({ "KV": { "Verb": verb, "Key": key } });
    Value::from_iter(steps.iter().map(step)).to_string()
}

#[test]
fn the_audit_log_has_each_change_and_each_refusal_but_no_secret() {
    let cell = GuardedCell::start("cell-audit");
    let session = cell.session("writer", &["a/lock"]);
    cell.json("writer", "PUT /v1/kv/a%2F1?flags=4711", "the-value");
    cell.json("writer", "GET /v1/kv/a/1", "");
    cell.json("writer", &format!("PUT /v1/session/renew/{session}"), "");
    cell.json("writer", "PUT /v1/txn", &txn(&[("set", "a/2"), ("get", "a/1"), ("delete", "a/3")]));
    assert_eq!(cell.ask("writer", "PUT /v1/txn", &txn(&[("set", "a/4"), ("set", "b/4")])).0, 403);
    assert_eq!(cell.status("admin", "GET /v1/kv/a/4"), 404);
    cell.json("writer", "DELETE /v1/kv/a/old/?recurse", "");
    cell.json("writer", "PUT /v1/txn", &txn(&[("delete-tree", "a/older/")]));
    assert_eq!(cell.status("other", &format!("PUT /v1/session/destroy/{session}")), 403);
    cell.json("writer", &format!("PUT /v1/session/destroy/{session}"), "");
    assert_eq!(cell.status("metrics", "POST /keys/use?key=4711"), 403);
    assert_eq!(cell.status("operate", "PUT /v1/operator/raft/voter?id=4711"), 409);
    let url = format!("http://{}/v1/kv/a/1", cell.cell.http);
    assert!(strict_http().delete(url).header("X-Forwarded-For", "192.0.2.7").call().is_err());

    let lines = cell.files.wait_for_audit(|line| line["operation"] == "DELETE /v1/kv");
    let describe = |line: &Value| {
        assert!(line["client"].as_str().unwrap().starts_with("127.0.0.1:"), "{line}");
        let text = line.to_string();
        assert!([&session, "the-value", "secret-of"].iter().all(|it| !text.contains(it)), "{text}");
        ["outcome", "token", "operation", "key"]
            .map(|it| line[it].as_str().unwrap_or("-"))
            .join(" ")
    };
    assert_eq!(
        lines.iter().map(describe).collect::<Vec<_>>(),
        [
            "allowed writer PUT /v1/session/create -",
            "allowed writer PUT /v1/kv a/lock",
            "allowed writer PUT /v1/kv a/1",
            "allowed writer PUT /v1/txn a/2",
            "allowed writer PUT /v1/txn a/3",
            "denied writer PUT /v1/txn b/4",
            "allowed writer DELETE /v1/kv (recursive) a/old/",
            "allowed writer PUT /v1/txn (recursive) a/older/",
            "denied other PUT /v1/session/destroy -",
            "allowed writer PUT /v1/session/destroy a/lock",
            "denied metrics POST /keys/use -",
            "allowed operate PUT /v1/operator/raft/voter 4711",
            "denied - DELETE /v1/kv a/1",
        ]
    );
}

#[test]
fn watches_with_different_rules_share_no_response() {
    let cell = GuardedCell::start("cell-shared-watch");
    cell.json("admin", "PUT /v1/txn", &txn(&[("set", "a/1"), ("set", "b/1")]));
    let index = cell.index("reader", "GET /v1/kv/?keys");
    cell.json("admin", "PUT /v1/kv/ab", "");
    assert_eq!(
        cell.index("reader", "GET /v1/kv/?keys"),
        index,
        "a hidden change shows in the index"
    );
    let index = cell.index("admin", "GET /v1/kv/?keys");
    cell.json("admin", "PUT /v1/txn", &txn(&[("set", "a/2"), ("set", "b/2")]));
    let index = cell.index("admin", &format!("GET /v1/kv/?keys&index={index}"));

    let watch = format!("GET /v1/kv/?keys&index={index}");
    let expected = [
        ("admin", json!(["a/1", "a/2", "ab", "b/1", "b/2", "b/3"])),
        ("reader", json!(["a/1", "a/2"])),
        ("other", json!(["b/1", "b/2", "b/3"])),
    ];
    thread::scope(|scope| {
        for (token, keys) in expected.iter().cycle().take(12) {
            let (cell, watch) = (&cell, &watch);
            scope.spawn(move || assert_eq!(cell.json(token, watch, ""), *keys, "{token}"));
        }
        let set_a = json!({ "KV": { "Verb": "set", "Key": "a/1", "Flags": 1 } });
        let set_b = json!({ "KV": { "Verb": "set", "Key": "b/3" } });
        cell.json("admin", "PUT /v1/txn", &json!([set_a, set_b]).to_string());
    });
}

#[test]
fn a_revoked_token_ends_its_watch_and_leaves_the_queue_of_a_lock() {
    let cell = GuardedCell::start("cell-revoke");
    let holder = cell.session("admin", &["a/lock"]);
    let waiter = cell.session("writer", &[]);
    cell.json("writer", "PUT /v1/kv/a/quiet", "");
    let index = cell.index("writer", "GET /v1/kv/a/quiet");
    let watch = format!("GET /v1/kv/a/quiet?index={index}&wait=10m");
    let acquire = format!("PUT /v1/kv/a/lock?acquire={waiter}&wait-in-line=10m&keep-place");
    let lock = || cell.json("admin", "GET /v1/kv/a/lock", "")[0].take();
    thread::scope(|scope| {
        let unaffected = scope.spawn(|| cell.status("reader", &watch));
        let revoked = [&watch, &acquire].map(|line| scope.spawn(|| cell.status("writer", line)));
        wait_for("the session is queued", || (lock()["Waiting"] == 1).then_some(()));
        cell.files.revoke("writer");
        assert_eq!(revoked.map(|request| request.join().unwrap()), [403, 403]);
        cell.json("admin", "PUT /v1/kv/a/quiet", "changed");
        assert_eq!(unaffected.join().unwrap(), 200);
    });
    cell.json("admin", &format!("PUT /v1/kv/a/lock?release={holder}"), "");
    assert_eq!((&lock()["Session"], &lock()["Waiting"]), (&Value::Null, &Value::Null));
}

#[test]
fn a_backup_needs_all_keys_and_a_lock_only_its_own() {
    let cell = GuardedCell::start("cell-commands");
    let command = |token: &str, words: &[&str]| {
        let mut command = binary();
        command.args(words).env("KV_DEMO_HTTP_TOKEN", secret(token));
        command.env("KV_DEMO_ADDR", cell.cell.http.to_string());
        command
    };
    let file = cell.dir.path().join("backup.json");
    let backup = ["cell", "backup", file.to_str().unwrap()];
    cell.json("writer", "PUT /v1/kv/a/1", "");
    assert!(refusal(&mut command("reader", &backup)).contains("the empty prefix"));
    assert!(!file.exists());
    assert!(command("admin", &backup).output().unwrap().status.success());
    let lines = cell.files.wait_for_audit(|line| line["outcome"] == "denied");
    assert!(lines.iter().all(|line| line["operation"] != "GET /v1/operator/raft/configuration"));

    let program = env!("CARGO_BIN_EXE_kv-demo");
    let locked =
        command("writer", &["lock", "a/job", "--", program, "--version"]).output().unwrap();
    assert!(locked.status.success(), "{locked:?}");
    let refused = refusal(&mut command("other", &["lock", "a/job", "--", program, "--version"]));
    assert!(refused.contains("write_keys"), "{refused}");

    // The command revokes its own token, and must then be ended with the true reason.
    #[cfg(unix)]
    {
        let script = format!(": > {}; exec sleep 600", cell.files.file.display());
        let mut lock =
            command("writer", &["lock", "--ttl", "10s", "a/job", "--", "sh", "-c", &script]);
        let text = String::from_utf8(lock.output().unwrap().stderr).unwrap();
        assert!(text.contains("no longer accept the token"), "{text}");
    }
}

#[test]
fn a_node_forwards_the_token_and_the_cell_applies_its_rules() {
    let cell = GuardedCell::start("cell-behind-node");
    let dir = Dir::new("node-before-cell");
    let files = AccessFiles::new(&dir);
    let addr = cell.cell.http.to_string();
    let node = Node::start(&dir, "n1", &[&files.flags()[..], &["--cell", &addr]].concat());
    let ask = |token, line: &str| request(node.http, Some(token), line, "");
    cell.json("admin", "PUT /v1/kv/b/hidden", "");
    for (line, allowed) in [
        ("PUT /v1/kv/a/1", &["writer"][..]),
        ("GET /v1/kv/a/1", &["reader", "writer"]),
        ("GET /v1/kv/b%2Fhidden", &["other"]),
        ("PUT /v1/session/create", &["writer", "other"]),
        ("GET /v1/operator/raft/configuration", &["metrics", "operate"]),
    ] {
        assert_eq!(request(node.http, None, line, "").0, 401, "{line}");
        for token in ["reader", "writer", "other", "metrics", "operate"] {
            let expected = if allowed.contains(&token) { 200 } else { 403 };
            assert_eq!(ask(token, line).0, expected, "{token}: {line}");
        }
    }
    assert_eq!(ask("reader", "GET /v1/kv/a/../b/hidden").0, 404);
    let (_, keys) = ask("reader", "GET /v1/kv/?keys");
    assert!(keys.contains("a/1") && !keys.contains("hidden"), "{keys}");
}

#[test]
fn another_datacenter_applies_its_own_rules_or_refuses_named_tokens() {
    let port = free_ports(6);
    let flags = |number: u16| {
        let (gossip, peers) = (port + 2 * number, port + 2 * number + 1);
        let own = format!("--wan-bind 127.0.0.1:{gossip} --wan-peers 127.0.0.1:{peers}");
        let join =
            if number == 0 { String::new() } else { format!(" --wan-join 127.0.0.1:{port}") };
        format!("--datacenter dc{number} {own}{join}")
    };
    let flags = [0, 1, 2].map(flags);
    let flags = flags.each_ref().map(|flags| flags.split(' ').collect::<Vec<_>>());
    let here = GuardedCell::start_with("cell-dc0", &TOKENS, &flags[0]);
    let rules = [("writer", "write_keys = ['c/']"), ("admin", "write_keys = ['']")];
    let there = GuardedCell::start_with("cell-dc1", &rules, &flags[1]);
    let dir = Dir::new("cell-dc2");
    let open = Cell::start_with(&dir, &flags[2]);
    wait_for("the datacentres know each other", || {
        let known = [
            here.json("reader", "GET /v1/catalog/datacenters", "").to_string(),
            request(open.http, None, "GET /v1/catalog/datacenters", "").1,
        ];
        known.iter().all(|known| known.contains("dc1") && known.contains("dc2")).then_some(())
    });

    assert_eq!(here.status("writer", "PUT /v1/kv/c/1?dc=dc1"), 200);
    assert_eq!(here.status("writer", "PUT /v1/kv/a/1?dc=dc1"), 403);
    there.files.wait_for_audit(|line| line["token"] == "writer" && line["key"] == "c/1");
    let (status, why) = here.ask("writer", "PUT /v1/kv/b/1?dc=dc2", "");
    assert!(status == 403 && why.contains("--access-file"), "{status} {why}");
    assert_eq!(request(open.http, None, "PUT /v1/kv/c/2?dc=dc1", "").0, 403);
    assert_eq!(there.json("admin", "GET /v1/kv/?keys", ""), json!(["c/1"]));
}
