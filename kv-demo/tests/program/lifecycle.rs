//! Starting, being ready, leaving.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};

use crate::common::dns::Dns;
use crate::common::{Dir, Node, binary, free_ports, lenient_http, misuse, wait_for};

/// Reply to an inline Redis command.
fn redis_reply(addr: SocketAddr, line: &str) -> String {
    let mut client = TcpStream::connect(addr).unwrap();
    client.write_all(format!("{line}\r\nQUIT\r\n").as_bytes()).unwrap();
    let mut answer = String::new();
    client.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn a_node_is_not_ready_before_it_has_joined_its_seeds() {
    let (dir, dns) = (Dir::new("ready-name"), Dns::start());
    let a = Node::start(&dir, "a", &[]);
    let seed = format!("a.test:{}", a.gossip.port());
    let b = Node::start(&dir, "b", &["--dns-server", &dns.addr.to_string(), "--join", &seed]);
    wait_for("the name was asked for twice", || (dns.questions("a.test") >= 3).then_some(()));
    let (status, why) = b.get("/readyz");
    assert!(status == 503 && why.contains("--join"), "{why}");
    dns.host("a.test", &["127.0.0.1".parse().unwrap()]);
    wait_for("it has found the other", || (b.get("/readyz").0 == 200).then_some(()));
    assert_eq!((b.members().live, a.get("/readyz").0), (2, 200));
}

/// A client would believe "no such key", and write an empty value over the real one.
#[test]
fn a_node_that_may_lack_keys_says_so_to_readers() {
    let dir = Dir::new("loading");
    // A listener that accepts connections and stays silent, like a member whose machine hangs.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let resp = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
    let join = silent.local_addr().unwrap().to_string();
    let node_args = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--name", "a"];
    let flags = ["--resp", &resp.to_string(), "--join", &join];
    let a = Node::start_with(&dir, "a", &[&node_args[..], &flags].concat());
    assert_eq!(
        redis_reply(resp, "GET k"),
        "-LOADING Redis is loading the dataset in memory\r\n+OK\r\n"
    );
    assert!(redis_reply(resp, "INFO persistence").contains("loading:1\r\n"));
    assert!(redis_reply(resp, "PING").starts_with("-LOADING "));
    // A seed that refuses connections may hold keys just as well.
    drop(silent);
    let paths = [
        "/get?key=k",
        "/kv",
        "/kv/k?wait_ms=100",
        "/add?key=k&val=v",
        "/del?key=k",
        "/backup",
        "/services",
    ];
    std::thread::scope(|scope| {
        for url in paths.map(|path| format!("http://{}{path}", a.http)) {
            scope.spawn(move || {
                let mut answer = lenient_http().get(&url).call().unwrap();
                assert_eq!(answer.status(), 503, "{url}");
                assert_eq!(answer.headers()["rumormill-refusal"], "loading", "{url}");
                assert!(answer.body_mut().read_to_string().unwrap().contains("--join"), "{url}");
            });
        }
    });
    assert!(redis_reply(resp, "SET k v").starts_with("-LOADING"));
}

#[test]
fn a_node_refuses_to_start_until_it_knows_where_its_data_lives() {
    let node = || {
        let mut node = binary();
        node.env_remove("KV_DEMO_IN_MEMORY").args(["node", "--bind", "127.0.0.1:0"]);
        node
    };
    let refusal = misuse(&mut node());
    for choice in ["--data-dir", "--in-memory", "--dev"] {
        assert!(refusal.contains(choice), "{refusal}");
    }
    let both = misuse(node().arg("--dev").env("KV_DEMO_DATA_DIR", "data"));
    assert!(both.contains("KV_DEMO_DATA_DIR"), "{both}");
}

#[test]
fn the_last_node_to_leave_hands_off_to_a_restarted_node() {
    let (dir, port) = (Dir::new("heir"), free_ports(1));
    let mut a = Node::start(&dir, "a", &[]);
    let bind = format!("127.0.0.1:{port}");
    // This node has no seed.
    let node_args = ["node", "--bind", &bind, "--http", "127.0.0.1:0", "--name", "b"];
    let start = || Node::start_with(&dir, "b", &node_args);
    let mut b = start();
    let join = ["join", &a.join(), "--http", &b.http.to_string()];
    assert!(binary().args(join).output().unwrap().status.success());
    a.wait_live(2);
    a.get("/add?key=k&val=v");
    b.wait_value("k", Some("v"));
    b.signal("TERM");
    b.wait_end();
    a.wait_live(1);
    a.signal("TERM");
    b = start();
    assert!(a.wait_end().success());
    assert!(a.log().contains("all others have what it wrote"), "{}", a.log());
    b.wait_value("k", Some("v"));
}

/// A machine and its clone, as after a restored snapshot.
#[test]
fn of_two_nodes_with_one_name_both_say_so() {
    let dir = Dir::new("clone");
    let a = Node::start(&dir, "a", &[]);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    let original = Node::start(&dir, "twin", &["--join", &a.join()]);
    for node in [&a, &b, &original] {
        node.wait_live(3);
    }
    let clone = Node::start(&dir, "twin", &["--join", &a.join()]);
    wait_for("all have received it", || {
        let nodes = [&a, &b, &original, &clone];
        nodes.iter().all(|node| node.members().conflicts.contains_key("twin")).then_some(())
    });
    let (status, why) = clone.get("/readyz");
    assert!(status == 503 && why.contains("--name"), "{status} {why}");
    let (status, why) = original.get("/readyz");
    assert!(status == 200 && why.contains(&clone.join()), "{status} {why}");
    assert!(original.log().contains("conflict"), "{}", original.log());
}

#[test]
fn the_directory_of_a_cache_that_has_loaded_serves_an_ordinary_node() {
    let dir = Dir::new("former-cache");
    let data = dir.path().join("data");
    let mut seed = Node::start(&dir, "seed", &[]);
    let flags = ["--data-dir", data.to_str().unwrap(), "--join", &seed.join()];
    let mut cache =
        Node::start(&dir, "a", &[&flags[..], &["--resp", "127.0.0.1:0", "--cache"]].concat());
    wait_for("the cache is ready", || (cache.get("/readyz").0 == 200).then_some(()));
    assert_eq!(cache.get("/add?key=k&val=v").0, 200);
    cache.signal("TERM");
    cache.wait_end();
    seed.kill();
    Node::start(&dir, "a", &flags).wait_value("k", Some("v"));
}
