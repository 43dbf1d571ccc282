//! Replication between stores: its cost, and when writes are sent.

use std::net::{Ipv4Addr, SocketAddr};

use crate::common::redis::Client;
use crate::common::{Dir, Node, free_ports, strict_http, wait_for};

const WRITES: u64 = 60;

fn put(node: &Node, path: &str, value: &[u8]) {
    let answer = strict_http().put(format!("http://{}{path}", node.http)).send(value).unwrap();
    assert!(answer.status().is_success(), "{}", answer.status());
}

fn metric(node: &Node, name: &str) -> u64 {
    let (_, figures) = node.get("/metrics");
    let line = figures.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    line.trim().parse().unwrap()
}

#[test]
fn many_long_values_travel_by_anti_entropy_and_not_as_rumours_too() {
    let dir = Dir::new("long-values");
    let a = Node::start(&dir, "a", &[]);
    let b = Node::start(&dir, "b", &["--join", &a.join()]);
    a.wait_live(2);
    for number in 0..WRITES {
        put(&a, &format!("/kv/k{number}"), &[7; 200_000]);
    }
    wait_for("all have come", || (metric(&b, "rumormill_kv_keys ") == WRITES).then_some(()));
    let rumors = metric(&a, "rumormill_rumors_started_total ");
    assert!(rumors <= WRITES / 2, "{rumors} rumours");
}

/// An acknowledged write must reach other nodes even if the node is killed in the same moment.
#[test]
fn acknowledged_writes_are_already_sent_to_other_nodes() {
    let dir = Dir::new("told");
    let survivor = Node::start(&dir, "survivor", &[]);
    for round in 0..5 {
        let resp_addr = SocketAddr::from((Ipv4Addr::LOCALHOST, free_ports(1)));
        let flags = ["--resp", &resp_addr.to_string(), "--join", &survivor.join()];
        let mut node = Node::start(&dir, &format!("node-{round}"), &flags);
        let mut client = Client::served(resp_addr);
        assert_eq!(client.ask(&format!("set first-{round} 1")), "+OK");
        survivor.wait_value(&format!("first-{round}"), Some("1"));
        assert_eq!(client.ask(&format!("set last-{round} 1")), "+OK");
        node.kill();
        survivor.wait_value(&format!("last-{round}"), Some("1"));
    }
}

/// On loopback no region lies on the path to another, so a node that follows paths counts its pieces as fallen back.
#[test]
fn nodes_with_and_without_following_paths_exchange_their_writes() {
    let dir = Dir::new("follow-paths");
    let on = Node::start(&dir, "on", &["--follow-paths"]);
    let off = Node::start(&dir, "off", &["--join", &on.join()]);
    on.wait_live(2);
    off.wait_live(2);
    for (writer, reader, key) in [(&on, &off, "there"), (&off, &on, "back")] {
        put(writer, &format!("/kv/{key}"), b"green");
        reader.wait_value(key, Some("green"));
    }
    let fallen_back = |node| metric(node, "rumormill_pieces_off_paths_total ");
    wait_for("a piece is counted", || (fallen_back(&on) > 0).then_some(()));
    assert_eq!(fallen_back(&off), 0);
}
