//! Wrong ports, addresses and files: the program's messages, and their timing.

use std::process::Command;

use crate::common::{Dir, Node, binary, refusal, wait_for};

#[test]
fn systemd_credentials_are_never_silently_ignored() {
    let dir = Dir::new("lent-keys");
    let key = binary().arg("keygen").output().unwrap().stdout;
    let keys = dir.file("keys", &String::from_utf8(key).unwrap());
    let node = || {
        let mut node = binary();
        node.args(["node", "--check"]).env("CREDENTIALS_DIRECTORY", dir.path());
        node
    };
    let said = refusal(&mut node());
    assert!(said.contains("--encrypt-key-file ${CREDENTIALS_DIRECTORY}/keys"), "{said}");
    assert!(node().arg("--encrypt-key-file").arg(keys).output().unwrap().status.success());
    // An empty variable explicitly turns the keys off.
    assert!(node().env("KV_DEMO_ENCRYPT_KEY_FILE", "").output().unwrap().status.success());
}

#[test]
fn a_node_with_keys_that_joins_a_port_of_redis_or_http_says_what_answers_there() {
    let dir = Dir::new("wrong-port");
    let key = binary().arg("keygen").output().unwrap().stdout;
    let keys = dir.file("keys", &String::from_utf8(key).unwrap());
    let resp = crate::common::free_ports(1);
    let seed = Node::start(&dir, "seed", &["--resp", &format!("127.0.0.1:{resp}")]);
    let joins = format!("127.0.0.1:{resp},{}", seed.http);
    let with_keys = ["--encrypt-key-file", keys.to_str().unwrap()];
    let node = Node::start(&dir, "new", &[&["--join", &joins], &with_keys[..]].concat());
    wait_for("both services are named", || {
        let log = node.log();
        let names = ["Redis answers there", "HTTP answers there"];
        names.iter().all(|name| log.contains(name)).then_some(())
    });
    let doctor = binary().args(["doctor", "--http", &node.http.to_string()]).output().unwrap();
    let found = String::from_utf8(doctor.stdout).unwrap();
    assert!(found.contains("not a gossip port") && found.contains("7946"), "{found}");
}

#[test]
fn commands_at_a_wrong_port_name_the_protocol_that_answers() {
    let dir = Dir::new("wrong-http");
    let node = Node::start(&dir, "a", &[]);
    let ask = |words: &[&str], at: String| refusal(binary().args(words).args(["--http", &at]));
    let said = ask(&["members"], node.join());
    assert!(said.contains("may be a gossip port") && said.contains("such as 30500"), "{said}");
    for words in [&["cell", "status"][..], &["cell", "transfer"]] {
        let said = ask(words, node.http.to_string());
        assert!(said.contains("it knows no cell") && said.contains("8500"), "{said}");
    }
    let http = node.http.to_string();
    let said = refusal(binary().args(["lock", "--http", &http, "key", "--", "true"]));
    assert!(said.contains("it knows no cell"), "{said}");
}

/// In a network namespace of its own.
#[test]
#[ignore = "needs unshare and ip"]
fn a_host_with_ipv6_alone_listens_there_by_itself() {
    const HOST: &str = "ip link set lo up && ip addr add fd00:93::1/128 dev lo nodad";
    let own_network = || {
        let mut command = Command::new("unshare");
        command.args(["-rn", "--pid", "--fork", "--kill-child", "sh", "-c"]);
        command.env("KV_DEMO_INSECURE", "gossip");
        command
    };
    let has_namespaces = own_network().arg(HOST).status().is_ok_and(|status| status.success());
    assert!(has_namespaces, "this needs unshare and ip, and the right to use them");
    let dir = Dir::new("ipv6");
    let script = format!("{HOST}; exec \"$0\" node --in-memory --http 127.0.0.1:0");
    let node = Node::spawn(&dir, "a", own_network().arg(script).arg(binary().get_program()));
    assert_eq!(node.gossip.to_string(), "[fd00:93::1]:7946");
    let script =
        format!("{HOST}; exec \"$0\" node --in-memory --bind 0.0.0.0:7946 --http 127.0.0.1:0");
    let mut node = own_network();
    node.arg(script).arg(binary().get_program()).env("RUST_LOG", "off");
    let said = refusal(&mut node);
    assert!(said.ends_with("bind [::]:7946"), "{said}");
}

#[test]
fn a_file_of_nested_tables_is_refused_at_once() {
    let dir = Dir::new("nested");
    let table = format!("{}1{}", "{x=".repeat(80_000), "}".repeat(80_000));
    let file = dir.file("n.toml", &format!("[nodes.a]\nbind = \"127.0.0.1:1\"\nx = {table}\n"));
    let clock = rumormill_mio::Clock::start();
    let said = refusal(binary().args(["node", "--check", "--name", "a", "--config"]).arg(file));
    assert!(said.contains("n.toml:3:") && said.contains("brackets"), "{said}");
    // Regression: this took more than twenty seconds.
    assert!(clock.now().as_micros() < 10_000_000, "it took too long");
}
