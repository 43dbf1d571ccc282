//! The HTTP API, with Consul's own client and with the extensions.

pub(crate) mod cell;
mod chubbygo;

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use tokio::time::Instant;

use self::cell::{Cell, Server};

#[test]
fn the_http_api_with_its_extensions() {
    let cell = Cell::start("own", None);
    let [one, other, _] = &cell.servers[..] else { panic!("there are three") };
    as_consul_does_it(one, other);
    readers_and_writers(one, other);
    lock_queues(one, other);
    fencing(one, other);
    tickets_and_ephemeral_keys(one, other);
    indexes(one, other);
    refusals(one);
}

fn as_consul_does_it(one: &Server, other: &Server) {
    let (largest, larger) = ("x".repeat(512 << 10), "x".repeat((512 << 10) + 1));
    assert_eq!(one.ask("PUT", "kv/long", &largest).body, "true");
    assert!(other.ask("GET", "kv/long?raw", "").body == largest);
    // By these words Terraform knows that it has to split its state.
    let step = |value: &str| format!(r#"[{{"KV":{{"Verb":"set","Key":"k","Value":"{value}"}}}}]"#);
    let whole = step(&"eHh4".repeat(1 << 20));
    for refused in [one.ask("PUT", "kv/long", &larger), one.ask("PUT", "txn", &whole)] {
        assert_eq!(refused.status, 413);
        assert!(refused.body.contains("too large"), "{refused:?}");
    }
    let [a, b] = [(); 2].map(|()| one.session(r#"{"Ttl":"30s","lockDelay":"1s"}"#));
    let lock =
        |position| format!(r#"{{"KV":{{"Verb":"lock","Key":"lock/{position}","Session":"{a}"}}}}"#);
    let locks = (0..128).map(lock).collect::<Vec<_>>().join(",");
    assert_eq!(one.ask("PUT", "txn", &format!("[{locks}]")).status, 200);

    // The caller of `destroy` may not be the session's client, whichever HTTP library it uses.
    let end = format!("session/destroy/{a}");
    assert_eq!(one.ask_with("PUT", &end, "", &[("user-agent", "ureq/3.1.2")]).body, "true");
    assert_eq!(one.ask("PUT", &format!("kv/lock/1?acquire={b}"), "").body, "false");
    let path = format!("kv/lock/1?acquire={b}&wait-in-line=10s");
    assert_eq!(one.ask("PUT", &path, "").body, "true");
    let end = format!("session/destroy/{b}?at-once");
    assert_eq!(one.ask_with("PUT", &end, "", &[("user-agent", "curl")]).body, "true");
    let c = one.session("{}");
    assert_eq!(one.ask("PUT", &format!("kv/lock/1?acquire={c}"), "").body, "true");

    // A linearizable read is current; a stale read is as old as the leader's last message.
    let read = one.ask("PUT", "txn", r#"[{"kv":{"verb":"get","key":"lock/1","index":null}}]"#);
    assert_eq!((read.status, read.last_contact), (200, Some(0)));
    let began = Instant::now();
    let is_new =
        |server: &Server| server.ask("GET", "kv/lock?keys&stale", "").last_contact == Some(0);
    while is_new(one) && is_new(other) {
        assert!(began.elapsed() < Duration::from_secs(60), "both are always as new as the leader");
    }
    let names = one.ask("GET", "kv/lock?keys&seperator=/", "");
    assert_eq!(names.json(), serde_json::json!(["lock/"]));
    // Consul's own client reads an object of objects.
    let own = one.ask("GET", "agent/self", "").json();
    assert!(own.as_object().unwrap().values().all(serde_json::Value::is_object), "{own}");
    assert_eq!(
        (&own["Config"]["Version"], &own["Config"]["Server"]),
        (&"1.8.0".into(), &true.into())
    );
    assert!(
        own["Config"]["Revision"].is_string() && own["Member"]["ProtocolCur"].is_u64(),
        "{own}"
    );
    let health = one.ask("GET", "operator/autopilot/health", "").json();
    assert_eq!((&health["Healthy"], &health["FailureTolerance"]), (&true.into(), &1.into()));
}

fn readers_and_writers(one: &Server, other: &Server) {
    let [a, b, c] = [(); 3].map(|()| one.session(r#"{"TTL":"30s"}"#));
    assert_eq!(one.ask("PUT", "kv/shared", "text").body, "true");
    for reader in [&a, &b] {
        let read = other.ask("PUT", &format!("kv/shared?acquire={reader}&mode=read"), "");
        assert!(read.body == "true" && read.token.is_some(), "{read:?}");
    }
    assert_eq!(one.ask("PUT", &format!("kv/shared?acquire={c}"), "mine").body, "false");
    let shared = one.ask("GET", "kv/shared", "").json();
    assert_eq!(shared[0]["Readers"].as_array().unwrap().len(), 2);
    assert_eq!(shared[0]["Value"], "dGV4dA==");
    for reader in [&a, &b] {
        assert_eq!(one.ask("PUT", &format!("kv/shared?release={reader}"), "").body, "true");
    }
    assert_eq!(one.ask("GET", "kv/shared?raw", "").body, "text");
    assert_eq!(one.ask("PUT", &format!("kv/shared?acquire={c}"), "mine").body, "true");
}

fn lock_queues(one: &Server, other: &Server) {
    let [a, b, c] = [(); 3].map(|()| one.session(r#"{"TTL":"30s"}"#));
    let first = one.ask("PUT", &format!("kv/line?acquire={a}"), "");
    let began = Instant::now();
    let late = one.ask("PUT", &format!("kv/line?acquire={c}&wait-in-line=300ms"), "");
    assert!(late.body == "false" && began.elapsed() >= Duration::from_millis(300), "{late:?}");
    // With `keep-place`, a session stays queued between requests.
    let part = other.ask("PUT", &format!("kv/line?acquire={c}&wait-in-line=100ms&keep-place"), "");
    assert_eq!((part.status, &part.body[..]), (202, "false"));
    assert_eq!(one.ask("GET", "kv/line", "").json()[0]["Waiting"], 1);
    assert_eq!(one.ask("PUT", &format!("kv/line?release={c}"), "").body, "false");
    std::thread::scope(|scope| {
        let path = format!("kv/line?acquire={b}&wait-in-line=20s");
        let second = scope.spawn(move || other.ask("PUT", &path, "second"));
        while one.ask("GET", "kv/line", "").json()[0]["Waiting"] != 1 {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert_eq!(one.ask("PUT", &format!("kv/line?release={a}"), "").body, "true");
        let second = second.join().unwrap();
        assert!(second.body == "true" && second.token > first.token, "{second:?} after {first:?}");
        // A queued session leaves the queue by releasing the lock.
        let path = format!("kv/line?acquire={c}&wait-in-line=20s");
        let third = scope.spawn(move || other.ask("PUT", &path, "third"));
        while one.ask("GET", "kv/line", "").json()[0]["Waiting"] != 1 {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert_eq!(one.ask("PUT", &format!("kv/line?release={c}"), "").body, "false");
        assert_eq!(third.join().unwrap().body, "false");
    });
    let line = one.ask("GET", "kv/line?raw", "");
    assert_eq!((line.status, &line.body[..]), (200, "second"));
}

fn fencing(one: &Server, other: &Server) {
    let [a, b] = [(); 2].map(|()| one.session(r#"{"TTL":"30s","LockDelay":0}"#));
    let old = one.ask("PUT", &format!("kv/master?acquire={a}"), "a").token.unwrap();
    assert_eq!(other.ask("GET", &format!("kv/master?fencing-token={old}"), "").status, 200);
    one.ask("PUT", &format!("kv/master?release={a}"), "a");
    let new = one.ask("PUT", &format!("kv/master?acquire={b}"), "b").token.unwrap();
    assert!(new > old);
    assert_eq!(other.ask("GET", &format!("kv/master?fencing-token={old}"), "").status, 412);
    for (token, done) in [(old, "false"), (new, "true")] {
        let write = other.ask("PUT", &format!("kv/master?fencing-token={token}"), "c");
        assert_eq!(write.body, done, "token {token} of {old} and {new}");
    }
    let again = other.ask("PUT", &format!("kv/master?acquire={b}"), "b");
    assert_eq!(again.token, Some(new), "who holds a lock keeps its token");
}

fn tickets_and_ephemeral_keys(one: &Server, other: &Server) {
    let id = one.session(r#"{"TTL":"30s"}"#);
    let created = format!("kv/once?cas=0&ticket={id},1");
    for server in [one, other, one] {
        assert_eq!(server.ask("PUT", &created, "x").body, "true", "the same request again");
    }
    assert_eq!(one.ask("PUT", &format!("kv/once?cas=0&ticket={id},2"), "x").body, "false");
    assert_eq!(one.ask("PUT", &created, "x").status, 409, "its answer was confirmed");

    assert_eq!(one.ask("PUT", &format!("kv/here?ephemeral={id}"), "x").body, "true");
    let before = other.ask("GET", "kv/here", "");
    assert_eq!(before.json()[0]["Ephemeral"], id);
    std::thread::scope(|scope| {
        let path = format!("kv/here?index={}&wait=20s", before.index);
        let gone = scope.spawn(move || other.ask("GET", &path, ""));
        assert_eq!(one.ask("PUT", &format!("session/destroy/{id}"), "").body, "true");
        assert_eq!(gone.join().unwrap().status, 404);
    });
}

fn indexes(one: &Server, other: &Server) {
    let put = |path: &str| assert_eq!(one.ask("PUT", path, "v").body, "true", "{path}");
    put("kv/own/key");
    put("kv/unrelated");
    // libkv uses the header for compare-and-swap.
    let index = other.ask("GET", "kv/own/key", "").index;
    put(&format!("kv/own/key?cas={index}"));
    put("kv/unrelated");
    let key = other.ask("GET", "kv/own/key", "");
    assert_eq!(key.json()[0]["ModifyIndex"], key.index);
    assert_eq!(one.ask("GET", "kv/own/?recurse", "").index, key.index);
    let began = Instant::now();
    let quiet = one.ask("GET", &format!("kv/own/key?index={}&wait=200ms", key.index), "");
    assert!(quiet.index == key.index && began.elapsed() >= Duration::from_millis(200), "{quiet:?}");
    // A watcher of a lost cell brings an index that this cell's log has passed, but that the key never had.
    let foreign = one.ask("GET", "kv/unrelated", "").index;
    for path in ["kv/own/key?", "kv/own/?recurse&"] {
        let reset = other.ask("GET", &format!("{path}index={foreign}&wait=60s"), "");
        assert_eq!(reset.index, key.index, "a timeout would repeat the request's index");
    }
}

fn refusals(one: &Server) {
    let gone = "00000000-0000-0000-0000-000000000001";
    for (method, path, status, hint) in [
        ("GET", "kv/", 400, "Missing key name"),
        ("GET", "kv/none", 404, ""),
        ("PUT", "kv/k?aquire=x", 400, "acquire"),
        ("PUT", "kv/k?acquire=x", 400, "session/create"),
        ("PUT", &format!("kv/k?acquire={gone}"), 500, "invalid session"),
        ("PUT", "kv/k?cas=1&acquire=x", 400, "exclude"),
        ("PUT", "kv/k?wait-in-line=5s", 400, "acquire"),
        ("PUT", "kv/k?dc=dc2", 400, "dc1"),
        ("POST", "kv/k", 405, "PUT"),
        ("POST", "session/create", 405, "PUT"),
        ("PUT", &format!("session/renew/{gone}"), 404, "not found"),
        ("PUT", "txn", 400, "Failed to parse body"),
        ("GET", "query", 404, "not a route"),
        ("GET", "health/service/web", 404, "kv-demo node"),
        ("PUT", "agent/service/register", 404, "kv-demo node"),
        ("PUT", "kv/k?new-in-consul=1&pretty", 200, "true"),
        ("PUT", "kv/k?keep-place=0", 200, "true"),
        ("PUT", "kv/k?keep-place=True", 400, "wait-in-line"),
        ("GET", "snapshot", 404, "kv-demo cell backup"),
    ] {
        let refused = one.ask(method, path, "");
        assert_eq!(refused.status, status, "{method} {path}: {refused:?}");
        assert!(refused.body.contains(hint), "{method} {path}: {refused:?}");
    }
    let session = one.ask("PUT", "session/create", r#"{"Node":"nobody"}"#);
    assert!(session.status == 400 && session.body.contains("/v1/agent/members"), "{session:?}");
    let session = one.ask("PUT", "session/create", r#"["x", "a"]"#);
    assert!(session.status == 400 && session.body.contains("object"), "{session:?}");
}

#[test]
fn a_port_with_a_token_requires_it_and_can_be_closed() {
    let mut cell = Cell::start("token", Some("s3cret"));
    let server = &cell.servers[0];
    let status = |headers: &[_]| server.ask_with("GET", "kv/?keys", "", headers).status;
    assert_eq!(status(&[]), 403);
    assert_eq!(status(&[("x-consul-token", "guess")]), 403);
    assert_eq!(status(&[("x-consul-token", "s3cret")]), 200);
    assert_eq!(status(&[("authorization", "Bearer s3cret")]), 200);
    assert!(cell.servers.remove(0).close_port());
}

// ── Consul's own client ─────────────────────────────────────────────────────────────────────────────

/// Builds the program that uses it; Go knows what changed.
fn build_client() -> Result<PathBuf, String> {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/consul");
    let out = Path::new(env!("CARGO_TARGET_TMPDIR")).join("consul-client");
    let mut build = Command::new("go");
    build.current_dir(source).args(["build", "-buildvcs=false", "-o"]).arg(&out).arg(".");
    let output = build.output().map_err(|error| format!("go: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(out) } else { Err(format!("{build:?} failed: {said}")) }
}

#[test]
#[ignore = "needs Go, for Consul's client"]
fn consuls_own_client_works_unchanged() {
    let client = build_client().expect("this test needs Go, see https://go.dev/doc/install");
    let mut cell = Cell::start("consul", None);
    // The leader comes last.
    let leader = cell.leader();
    let last = cell.servers.len() - 1;
    cell.servers.swap(leader, last);
    let mut run = Command::new(client);
    run.args(cell.servers.iter().map(|server| server.addr().to_string()));
    // What its user has set for a real Consul.
    let own = std::env::vars_os().map(|(name, _)| name);
    own.filter(|name| name.to_string_lossy().starts_with("CONSUL_")).for_each(|name| {
        run.env_remove(name);
    });
    let mut run = run.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut said = Vec::new();
    for line in BufReader::new(run.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        println!("{line}");
        if line == "stop the leader" {
            assert_eq!(cell.leader(), last, "another one leads: this test needs a calmer machine");
            cell.kill(last);
            run.stdin.take().unwrap().write_all(b"done\n").unwrap();
        }
        said.push(line);
    }
    assert!(run.wait().unwrap().success(), "{}", said.join("\n"));
}
