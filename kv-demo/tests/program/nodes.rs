//! Nodes as real processes, with ports and signals.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use kv_status::answers::ChangeKind;

use crate::common::{Dir, Node, binary, free_ports, lenient_http, strict_http, wait_for};

#[test]
fn a_value_written_at_one_node_is_read_at_another_and_a_delete_stays() {
    let dir = Dir::new("values");
    let a = Node::start(&dir, "a", &[]);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    let c = Node::start(&dir, "c", &["--join", &a.join()]);
    for node in [&a, &b, &c] {
        node.wait_live(3);
    }
    assert_eq!(a.get("/add?key=color&val=dark%20green"), (200, String::new()));
    for node in [&a, &b, &c] {
        node.wait_value("color", Some("dark green"));
    }
    assert_eq!(c.get("/add?key=color&val=blue").0, 200);
    for node in [&a, &b, &c] {
        node.wait_value("color", Some("blue"));
    }
    assert_eq!(b.get("/del?key=color"), (200, String::new()));
    for node in [&a, &b, &c] {
        node.wait_value("color", None);
    }
}

#[test]
fn a_late_joiner_gets_all_keys_and_no_deleted_ones() {
    let dir = Dir::new("late");
    let a = Node::start(&dir, "a", &[]);
    for number in 0..200 {
        assert_eq!(a.get(&format!("/add?key=k{number}&val=v{number}")).0, 200);
    }
    a.get("/add?key=gone&val=v");
    a.get("/del?key=gone");
    let late = Node::start(&dir, "late", &["--join", &a.join()]);
    late.wait_value("k199", Some("v199"));
    for number in 0..200 {
        late.wait_value(&format!("k{number}"), Some(&format!("v{number}")));
    }
    late.wait_value("gone", None);
}

#[test]
fn the_thesis_modes_carry_the_same_writes() {
    let dir = Dir::new("thesis");
    let a = Node::start(&dir, "a", &["--mode", "thesis-classic"]);
    let b = Node::start(&dir, "b", &["--mode", "thesis-classic", "--join", &a.join()]);
    b.wait_live(2);
    a.wait_live(2);
    a.get("/add?key=mgossip&val=better");
    b.wait_value("mgossip", Some("better"));
    b.get("/del?key=mgossip");
    a.wait_value("mgossip", None);
}

#[test]
fn keys_are_paths_whose_values_are_bodies() {
    let dir = Dir::new("paths");
    let a = Node::start(&dir, "a", &[]);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    a.wait_live(2);
    let put = |path: &str, body: &[u8]| {
        lenient_http().put(format!("http://{}{path}", a.http)).send(body).unwrap().status().as_u16()
    };
    let large = vec![b'x'; 1 << 20];
    assert_eq!(put("/kv/app/large", &large), 200);
    assert_eq!(put("/kv/app/larger", &[&large[..], b"x"].concat()), 413);
    assert_eq!(put("/kv/app/m%C3%BCnchen%20%FF", b"wien"), 200);
    b.wait_value("app/m%C3%BCnchen%20%FF", Some("wien"));
    assert_eq!(b.get("/kv/app/m%C3%BCnchen%20%FF"), (200, "wien".to_owned()));
    let both = r#"["app/large","app/m%C3%BCnchen%20%FF"]"#;
    wait_for("both keys are listed", || (b.get("/kv?prefix=app").1 == both).then_some(()));
    assert_eq!(b.get("/kv?prefix=app&limit=1").1, r#"["app/large"]"#);
    let rest = r#"["app/m%C3%BCnchen%20%FF"]"#;
    assert_eq!(b.get("/kv?prefix=app&after=app/large").1, rest);
    assert_eq!(b.get("/kv/app/large").1.len(), large.len());
    assert_eq!((b.get("/healthz").0, b.get("/readyz").0), (200, 200));
    let figures = b.get("/metrics").1;
    for line in ["rumormill_members{state=\"alive\"} 2", "rumormill_kv_keys 2"] {
        assert!(figures.lines().any(|found| found == line), "{line}: {figures}");
    }
    let alone = Node::start(&dir, "alone", &["--join", "127.0.0.1:1"]);
    assert_eq!(alone.get("/readyz").0, 503);
}

#[test]
fn a_blocking_read_returns_the_next_change_and_misses_none() {
    let dir = Dir::new("waits");
    let a = Node::start(&dir, "a", &[]);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    a.wait_live(2);
    let wait = |path: &str, known: Option<&str>| {
        let mut request = lenient_http().get(format!("http://{}{path}", b.http));
        if let Some(known) = known {
            request = request.header("kv-version", known);
        }
        let mut answer = request.call().unwrap();
        let version = answer.headers().get("kv-version").map(|it| it.to_str().unwrap().to_owned());
        (answer.status().as_u16(), version, answer.body_mut().read_to_string().unwrap())
    };
    std::thread::scope(|scope| {
        let first = scope.spawn(|| wait("/kv/leader?wait_ms=20000", Some("none")));
        a.get("/add?key=leader&val=a");
        let (status, version, value) = first.join().unwrap();
        assert_eq!((status, &*value), (200, "a"));
        // The key changes before any client waits.
        a.get("/del?key=leader");
        let (status, ..) = wait("/kv/leader?wait_ms=20000", version.as_deref());
        assert_eq!(status, 404);
    });
    assert_eq!(wait("/kv/leader?wait_ms=10", None).0, 304);
}

#[test]
fn a_bad_request_gets_its_reason_in_one_line() {
    let dir = Dir::new("requests");
    let a = Node::start(&dir, "a", &[]);
    let long = "x".repeat(513);
    for (path, status, hint) in [
        ("/add?val=v", 400, "?key=K"),
        ("/add?key=k", 400, "&val=V"),
        ("/get", 400, "?key=K"),
        ("/add?key=&val=v", 400, "key is empty"),
        (&format!("/add?key={long}&val=v"), 400, "use 512 at most"),
        ("/add?key=a&key=b&val=v", 400, "more than once"),
        ("/add?key=k&val=salt&pepper", 400, "%26"),
        ("/get?key=k&val=v", 400, "`val` is no field here"),
        ("/add?key=k&val=100%", 400, "%25"),
        ("/get?key=%zz", 400, "%25"),
        ("/events?after=x", 400, "whole number"),
        ("/nowhere", 404, "see /"),
        ("/leave", 405, "another method"),
    ] {
        let (found, text) = a.get(path);
        assert_eq!(found, status, "{path}: {text}");
        assert!(text.contains(hint) && text.lines().count() == 1, "{path}: {text}");
        assert!(text.ends_with('\n'), "{path}: {text}");
    }
    assert!(a.get("/").1.contains("/members"));
    a.wait_value("k", None);
}

#[test]
fn a_form_works_like_a_query_string() {
    let dir = Dir::new("forms");
    let a = Node::start(&dir, "a", &[]);
    let post = |path: &str, form: &[(&str, &str)]| {
        let agent = lenient_http();
        let url = format!("http://{}{path}", a.http);
        agent.post(url).send_form(form.iter().copied()).unwrap().status().as_u16()
    };
    assert_eq!(post("/add", &[("key", "k"), ("val", "salt&pepper")]), 200);
    a.wait_value("k", Some("salt&pepper"));
    assert_eq!(post("/add?key=k", &[("val", "v")]), 200);
    a.wait_value("k", Some("v"));
    assert_eq!(post("/add?key=k&val=v", &[("val", "w")]), 400);
    assert_eq!(post("/del", &[("key", "k")]), 200);
    a.wait_value("k", None);
}

#[test]
fn a_request_that_cannot_be_read_gets_a_line_of_text() {
    let dir = Dir::new("unreadable");
    let a = Node::start(&dir, "a", &[]);
    for (line, status, hint) in [
        ("GET /add?key=k&val=dark green HTTP/1.1", "400 Bad Request", "%20"),
        (&format!("GET /get?key={} HTTP/1.1", "k".repeat(70_000)), "414 URI Too Long", "shorten"),
    ] {
        let mut stream = TcpStream::connect(a.http).unwrap();
        write!(stream, "{line}\r\nhost: a\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}\r\n")), "{answer}");
        let (_, text) = answer.split_once("\r\n\r\n").unwrap();
        assert!(text.contains(hint) && text.ends_with('\n') && text.lines().count() == 1, "{text}");
    }
}

#[test]
fn a_name_is_the_same_text_everywhere() {
    let dir = Dir::new("umlaut");
    let a = Node::start(&dir, "München", &[]);
    let b = Node::start(&dir, "\u{202e}b\u{1b}[31m", &["--join", &a.join()]);
    b.wait_live(2);
    assert_eq!(a.state_of("München").as_deref(), Some("alive"));
    b.wait_change(ChangeKind::Joined, "München");
    a.wait_change(ChangeKind::Joined, "\u{202e}b\u{1b}[31m");
    let stored = strict_http().get(format!("http://{}/add?key=k&val=v", a.http)).call().unwrap();
    let version = stored.headers()["kv-version"].to_str().unwrap();
    assert!(version.ends_with(" by M%C3%BCnchen"), "{version}");
    let shown = |format| {
        let http = a.http.to_string();
        let out = binary().args(["members", "--format", format, "--http", &http]).output().unwrap();
        String::from_utf8(out.stdout).unwrap()
    };
    for (text, name) in
        [(shown("table"), r"\u{202e}b\u{1b}[31m"), (shown("json"), r"\u202eb\u001b[31m")]
    {
        assert!(text.contains("München") && text.contains(name), "{text}");
    }
    assert!(a.log().contains(r"member=\u{202e}b\u{1b}[31m"), "{}", a.log());
}

#[test]
fn keys_and_values_are_bytes() {
    let dir = Dir::new("bytes");
    let a = Node::start(&dir, "a", &[]);
    assert_eq!(a.get("/add?key=%ff&val=%fe%00+x").0, 200);
    assert_eq!(a.get("/get?key=%fe").0, 404);
    assert_eq!(a.get_bytes("/get?key=%ff"), (200, b"\xfe\x00 x".to_vec()));
    assert_eq!(a.get("/del?key=%ff").0, 200);
    assert_eq!(a.get("/get?key=%ff").0, 404);
}

#[test]
fn members_are_listed_as_json_and_as_a_table() {
    let dir = Dir::new("members");
    let a = Node::start(&dir, "a", &[]);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    b.wait_live(2);
    let view = b.members();
    let names: Vec<_> = view.members.iter().map(|member| member.name.as_str()).collect();
    assert_eq!((names, view.node.as_str()), (vec!["a", "b"], "b"));
    assert!(view.members.iter().all(|member| member.rumormill && member.state == "alive"));
    let table = binary().args(["members", "--http", &b.http.to_string()]).output().unwrap();
    let table = String::from_utf8(table.stdout).unwrap();
    assert!(table.contains("b (asked)") && table.contains("2 live"), "{table}");
}

#[test]
fn a_terminated_node_announces_its_leave_and_is_seen_as_left() {
    let dir = Dir::new("leave");
    let a = Node::start(&dir, "a", &[]);
    let mut b = Node::start(&dir, "b", &["--join", &a.join()]);
    a.wait_live(2);
    b.wait_live(2);
    b.signal("TERM");
    assert!(b.wait_end().success(), "{}", b.log());
    a.wait_change(ChangeKind::Left, "b");
    assert_eq!(a.state_of("b").as_deref(), Some("left"));
}

#[test]
fn an_interrupted_node_that_is_alone_ends_at_once() {
    let dir = Dir::new("alone");
    let mut a = Node::start(&dir, "a", &[]);
    a.signal("INT");
    assert!(a.wait_end().success(), "{}", a.log());
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_outlives_its_terminal_if_it_was_told_to() {
    let dir = Dir::new("nohup");
    let node_args =
        ["node", "--dev", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--name", "a"];
    let mut nohup = std::process::Command::new("nohup");
    let mut a = Node::spawn(&dir, "a", nohup.arg(binary().get_program()).args(node_args));
    a.signal("HUP");
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    b.wait_live(2);
    a.signal("TERM");
    assert!(a.wait_end().success(), "{}", a.log());
    b.wait_change(ChangeKind::Left, "a");
}

#[test]
fn both_ends_say_that_their_labels_differ() {
    let dir = Dir::new("labels");
    let a = Node::start(&dir, "a", &["--label", "blue"]);
    let b = Node::start(&dir, "b", &["--label", "green", "--join", &a.join()]);
    let failed = b.wait_change(ChangeKind::SeedFailed, &a.join());
    assert!(failed.cause.contains("label"), "{}", failed.cause);
    wait_for("the other end says it, too", || a.log().contains("the same --label").then_some(()));
}

#[test]
fn two_nodes_of_one_name_both_say_so() {
    let dir = Dir::new("twins");
    let a = Node::start(&dir, "twin", &[]);
    let b = Node::start(&dir, "twin", &["--join", &a.join()]);
    for (node, other) in [(&a, &b), (&b, &a)] {
        let conflicts = wait_for("the conflict is shown", || {
            let conflicts = node.members().conflicts;
            (!conflicts.is_empty()).then_some(conflicts)
        });
        let why = &conflicts["twin"];
        assert!(why.contains(&other.join()) && why.contains("--name"), "{why}");
    }
}

/// In a network namespace of its own, without a default route: `b` can only guess which of two addresses
/// others need, until it has reached its seed.
#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs unshare and ip"]
fn a_host_without_a_default_route_advertises_the_address_that_leads_to_its_seed() {
    const HOST: &str = "ip link set lo up && ip addr add 10.8.0.1/32 dev lo && \
                        ip addr add 10.9.0.1/32 dev lo";
    let own_network = || {
        let mut command = std::process::Command::new("unshare");
        command.args(["-rn", "--pid", "--fork", "--kill-child", "sh", "-c"]);
        command.env("KV_DEMO_INSECURE", "gossip");
        command
    };
    let has_namespaces = own_network().arg(HOST).status().is_ok_and(|status| status.success());
    assert!(has_namespaces, "this needs unshare and ip, and the right to use them");
    let dir = Dir::new("route");
    let seed = "\"$0\" node --in-memory --bind 10.9.0.1:7946 --name a --http 127.0.0.1:1025 >/dev/null 2>&1 &";
    let node = "exec \"$0\" node --in-memory --bind 0.0.0.0:7947 --name b --join 10.9.0.1:7946";
    let script = format!("{HOST}; {seed} {node}");
    let b = Node::spawn(&dir, "b", own_network().arg(script).arg(binary().get_program()));
    assert_eq!(b.gossip.to_string(), "10.8.0.1:7947");
    wait_for("the seed's network is found", || {
        let log = b.log();
        let followed =
            log.lines().any(|line| line.contains("advertising") && line.contains("10.9.0.1:7947"));
        (followed && log.contains("joined member=a")).then_some(())
    });
}

/// What docs/how-to/nodes.md shows: kill one of three, and read why.
#[test]
fn a_killed_node_is_suspected_then_failed_and_the_causes_are_reported() {
    let dir = Dir::new("kill");
    let arguments = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--preset", "local"];
    let a = Node::start_in(&dir, "a", &[("RUST_LOG", "debug")], &arguments);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    let mut c = Node::start(&dir, "c", &["--join", &a.join()]);
    for node in [&a, &b, &c] {
        node.wait_live(3);
    }
    c.kill();
    for node in [&a, &b] {
        let suspected = node.wait_change(ChangeKind::Suspected, "c");
        assert!(suspected.cause.contains("answer"), "{}", suspected.cause);
        let failed = node.wait_change(ChangeKind::Failed, "c");
        assert!(failed.cause.contains("suspicion timed out"), "{}", failed.cause);
        node.wait_live(2);
    }
    let log = a.log();
    for line in ["member suspected member=c accuser=", "member declared dead member=c"] {
        assert!(log.contains(line), "{line}: {log}");
    }
}

#[test]
fn the_flag_for_the_log_overrides_rust_log() {
    let dir = Dir::new("log-flag");
    let arguments = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--log", "Info"];
    let a = Node::start_in(&dir, "a", &[("RUST_LOG", "off")], &arguments);
    let b = Node::start(&dir, "b", &["--join", &a.join(), "--log", "off"]);
    wait_for("a logs the join", || a.log().contains("joined member=b").then_some(()));
    b.wait_live(2);
    assert!(!b.log().contains("joined"), "{}", b.log());
}

#[test]
fn an_empty_rust_log_counts_as_not_set() {
    let dir = Dir::new("log-empty");
    let arguments = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let a = Node::start_in(&dir, "a", &[("RUST_LOG", "")], &arguments);
    let _b = Node::start(&dir, "b", &["--join", &a.join()]);
    wait_for("a logs the join", || a.log().contains("joined member=b").then_some(()));
}

#[test]
fn an_unreachable_seed_is_retried_and_not_fatal() {
    let dir = Dir::new("seed");
    let port = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
    let early = Node::start(&dir, "early", &["--join", &port.to_string()]);
    let change = early.wait_change(ChangeKind::SeedFailed, &port.to_string());
    assert!(change.cause.contains("next one in"), "{}", change.cause);
    let seed = Node::start_with(
        &dir,
        "seed",
        &["node", "--bind", &port.to_string(), "--http", "127.0.0.1:0", "--preset", "local"],
    );
    early.wait_live(2);
    seed.wait_live(2);
    early.wait_change(ChangeKind::SeedReached, &port.to_string());
}

#[test]
fn a_seed_may_be_a_host_name() {
    let dir = Dir::new("name");
    let a = Node::start(&dir, "a", &[]);
    let seed = format!("localhost:{}", a.gossip.port());
    let b = Node::start(&dir, "b", &["--join", &seed]);
    b.wait_live(2);
}

#[test]
fn clusters_of_different_labels_stay_apart() {
    let dir = Dir::new("label");
    let a = Node::start(&dir, "a", &["--label", "blue"]);
    let join = ["--join", &a.join()];
    let b = Node::start(&dir, "b", &[&["--label", "blue"], &join[..]].concat());
    b.wait_live(2);
    for (name, label) in [("red", &["--label", "red"][..]), ("bare", &[])] {
        let stranger = Node::start(&dir, name, &[label, &join].concat());
        stranger.wait_change(ChangeKind::SeedFailed, &a.join());
        assert_eq!(stranger.members().live, 1, "{name}");
    }
    assert_eq!(a.members().members.len(), 2);
}

/// Flags override the environment, and the environment overrides the file.
#[test]
fn the_environment_stands_between_flags_and_file() {
    let dir = Dir::new("environment");
    let a = Node::start(&dir, "a", &["--label", "blue"]);
    let text = "[defaults]\nlabel = \"red\"\nprofile = \"local\"\n[nodes.b]\nbind = \"127.0.0.1:0\"\n\
                http = \"127.0.0.1:0\"\njoin = [\"192.0.2.1:1\"]\n";
    let file = dir.file("b.toml", text);
    let arguments = ["node", "--config", file.to_str().unwrap(), "--name", "b"];
    let environment = [("KV_DEMO_LABEL", "blue"), ("KV_DEMO_JOIN", &*a.join())];
    let b = Node::start_in(&dir, "b", &environment, &arguments);
    b.wait_live(2);
    let flags = [&arguments[..], &["--label", "green"]].concat();
    let c = Node::start_in(&dir, "c", &environment, &flags);
    c.wait_change(ChangeKind::SeedFailed, &a.join());
}

#[test]
fn nodes_of_a_topology_file_form_their_cluster_in_both_formats() {
    for format in ["ini", "toml"] {
        let dir = Dir::new("topology");
        // Two free ports, and their neighbours: a bus of two.
        let base = free_ports(4);
        let text = binary()
            .args(["topology", "bus", "--dim", "1", "--format", format])
            .args(["--port", &base.to_string(), "--http-port", &(base + 2).to_string()])
            .output()
            .unwrap();
        let file = dir.file(&format!("bus.{format}"), &String::from_utf8(text.stdout).unwrap());
        let file = file.to_str().unwrap();
        let node = |name: &str| {
            let arguments = ["node", "--config", file, "--name", name, "--mode", "matching"];
            Node::start_with(&dir, name, &arguments)
        };
        let (one, two) = (node("Node1"), node("Node2"));
        one.wait_live(2);
        two.wait_live(2);
        one.get("/add?key=k&val=v");
        two.wait_value("k", Some("v"));
    }
}

/// No shell expands a `~` after `=` or within a file.
#[cfg(unix)]
#[test]
fn files_are_found_at_home() {
    let dir = Dir::new("home");
    let key = binary().arg("keygen").output().unwrap().stdout;
    dir.file("cluster.keys", &String::from_utf8(key).unwrap());
    let text = "[defaults]\nencrypt_key_file = \"~/cluster.keys\"\n[nodes.a]\nbind = \"::1\"\n";
    dir.file("a.toml", text);
    let node = ["node", "--config=~/a.toml", "--name", "a", "--check"];
    let output = binary().args(node).env("HOME", dir.path()).output().unwrap();
    let told = String::from_utf8(output.stdout).unwrap();
    assert!(told.contains("encrypts and decrypts") && told.contains("[::1]:7946"), "{told}");
}

/// Earlier releases took `--data-dir=~/data` literally, and so have left stores in directories named `~`.
#[cfg(unix)]
#[test]
fn a_store_in_a_directory_named_tilde_is_not_abandoned() {
    let dir = Dir::new("tilde");
    let (home, literal) = (dir.path().join("home"), dir.path().join("~/data"));
    std::fs::create_dir_all(&literal).unwrap();
    std::fs::write(literal.join("store.redb"), "keys").unwrap();
    dir.file("a.toml", "[defaults]\ndata_dir = \"~/data\"\n");
    for command in ["node", "cell"] {
        for (flag, variable) in
            [("--data-dir=~/data", ""), ("--name=a", "~/data"), ("--config=a.toml", "")]
        {
            let mut program = binary();
            program.args([command, flag, "--check"]).current_dir(dir.path());
            let output =
                program.env("HOME", &home).env("KV_DEMO_DATA_DIR", variable).output().unwrap();
            let error = String::from_utf8(output.stderr).unwrap();
            let names_both = error.contains("/home/data") && error.contains("/~/data");
            assert!(!output.status.success() && names_both, "{command} {flag}: {error}");
            assert_eq!(error.lines().count(), 1, "{error}");
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_node_runs_on_when_its_output_is_full() {
    let base = free_ports(2);
    let (gossip, http) = (format!("127.0.0.1:{base}"), format!("127.0.0.1:{}", base + 1));
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    let mut node = binary();
    node.args(["node", "--bind", &gossip, "--http", &http]).stdout(full);
    let mut process = node.stderr(std::process::Stdio::null()).spawn().unwrap();
    let client = kv_admin::client::NodeClient::new(http.parse::<SocketAddr>().unwrap());
    let live = wait_for("the node answers, or has ended", || match process.try_wait().unwrap() {
        Some(_) => Some(None),
        None => client.members().ok().map(|view| Some(view.live)),
    });
    let _ = process.kill();
    process.wait().unwrap();
    assert_eq!(live, Some(1));
}

#[test]
fn a_trace_of_the_thesis_form_has_the_originals_lines() {
    let dir = Dir::new("trace");
    let log = dir.path().join("Node1.log");
    let trace = ["--trace", log.to_str().unwrap(), "--trace-format", "thesis"];
    let mode = ["--mode", "thesis-classic"];
    let mut a = Node::start(&dir, "a", &[&trace[..], &mode].concat());
    let b = Node::start(&dir, "b", &[&mode[..], &["--join", &a.join()]].concat());
    a.wait_live(2);
    a.get("/add?key=mgossip&val=better");
    b.wait_value("mgossip", Some("better"));
    a.signal("TERM");
    a.wait_end();
    let text = std::fs::read_to_string(&log).unwrap();
    assert!(text.contains("I create a message called "), "{text}");
    assert!(text.contains(&format!("I send a packet to {}, now time ", b.gossip)), "{text}");
}

#[test]
fn report_counts_the_copies_of_running_nodes_in_either_format() {
    for format in ["json", "thesis"] {
        let dir = Dir::new(&format!("own-cluster-{format}"));
        let start = |name: &str, flags: &[&str]| {
            let file = dir.path().join(format!("{name}.trace"));
            let trace = ["--trace", file.to_str().unwrap(), "--trace-format", format];
            Node::start(&dir, name, &[&trace[..], flags].concat())
        };
        let a = start("a", &[]);
        let b = start("b", &["--join", &a.join()]);
        a.wait_live(2);
        b.wait_live(2);
        a.get("/add?key=mgossip&val=better");
        let row = wait_for("the receipt in the report", || {
            let flags = ["--window", "60s", "--format", "json"];
            let output = binary().arg("report").arg(dir.path()).args(flags).output().unwrap();
            let [row]: [serde_json::Value; 1] = serde_json::from_slice(&output.stdout).ok()?;
            (row["reached"] == 2).then_some(row)
        });
        assert_eq!(row["nodes"], 2, "{row}");
        // A busy machine may cause retransmissions.
        assert!(row["packets_in_window"].as_u64() >= Some(1), "{row}");
        assert_eq!(row["copies_in_window"], row["packets_in_window"], "{row}");
    }
}
