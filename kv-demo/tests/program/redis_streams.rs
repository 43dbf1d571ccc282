//! Redis clients: long pipelines, Pub/Sub, and counts of subscribers.

use std::io::Read as _;
use std::net::SocketAddr;

use crate::common::redis::Client;
use crate::common::{Dir, Node, free_ports, wait_for};

/// A node with a Redis port, and its address.
fn start(dir: &Dir, name: &str, arguments: &[&str]) -> (Node, SocketAddr) {
    let resp_addr = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
    let addr = resp_addr.to_string();
    (Node::start(dir, name, &[&["--resp", &addr], arguments].concat()), resp_addr)
}

#[test]
fn a_client_may_send_its_whole_pipeline_before_it_reads() {
    const ECHOES: usize = 25_000;
    let dir = Dir::new("pipeline");
    let (_node, resp_addr) = start(&dir, "a", &[]);
    let mut client = Client::new(resp_addr);
    // More than the socket buffers and the client's output buffer hold.
    let word = format!("$1000\r\n{}\r\n", "x".repeat(1_000));
    client.send(&format!("*2\r\n$4\r\nECHO\r\n{word}").repeat(ECHOES));
    let mut answers = vec![0; word.len() * ECHOES];
    client.0.read_exact(&mut answers).unwrap();
    assert!(answers.chunks(word.len()).all(|answer| answer == word.as_bytes()));

    assert_eq!(client.ask("SET k v"), "+OK");
    let words = 200_000;
    let many = format!("*{}\r\n$6\r\nEXISTS\r\n{}", words + 1, "$1\r\nk\r\n".repeat(words));
    client.send(&many);
    assert_eq!(client.line(), format!(":{words}"));

    // An oversized command is read to its end, so that the client receives the error.
    let long = 70 << 20;
    client.send(&format!("*2\r\n$4\r\nECHO\r\n${long}\r\n{}", "x".repeat(long)));
    let why = client.line();
    assert!(why.starts_with("-ERR Protocol error") && why.contains("a command has"), "{why}");
}

/// The number of subscribers of the channel `news`, as a line of the reply.
fn numsub(client: &mut Client) -> String {
    client.ask("PUBSUB NUMSUB news");
    (0..3).map(|_| client.line()).last().unwrap()
}

#[test]
fn subscribers_of_a_node_are_not_counted_after_its_unnoticed_restart() {
    let dir = Dir::new("reminded");
    // In this mode no repair brings a node its own earlier report, which would do as a reminder.
    let classic = ["--mode", "classic"];
    let (a, resp_a) = start(&dir, "a", &classic);
    let [bind, resp] = [free_ports(1), free_ports(1)].map(|port| format!("127.0.0.1:{port}"));
    let node_args = ["node", "--bind", &bind, "--http", "127.0.0.1:0", "--resp", &resp];
    let seed = a.join();
    let arguments =
        [&node_args[..], &classic, &["--preset", "local", "--name", "b", "--join", &seed]].concat();
    let mut b = Node::start_with(&dir, "b", &arguments);
    let (mut here, mut there) = (Client::new(resp_a), Client::new(resp.parse().unwrap()));
    assert_eq!(there.ask("SUBSCRIBE news"), "*3");
    wait_for("the subscriber is counted", || (numsub(&mut here) == ":1").then_some(()));
    // The node is back long before it could be declared dead.
    b.kill();
    let _b = Node::start_with(&dir, "b", &arguments);
    wait_for("the subscriber is gone", || (numsub(&mut here) == ":0").then_some(()));
}

#[test]
fn subscribers_at_other_nodes_are_counted() {
    let dir = Dir::new("audience");
    let (a, resp_a) = start(&dir, "a", &[]);
    let (_b, resp_b) = start(&dir, "b", &["--join", &a.join()]);
    let (mut here, mut there) = (Client::new(resp_a), Client::new(resp_b));
    assert_eq!(there.ask("SUBSCRIBE news"), "*3");
    wait_for("the listener is counted", || (numsub(&mut here) == ":1").then_some(()));
    assert_eq!(here.ask("PUBLISH news hello"), ":1");
    // A node that joins later gets the counts, too.
    let (_c, resp_c) = start(&dir, "c", &["--join", &a.join()]);
    let mut later = Client::new(resp_c);
    wait_for("the newcomer knows", || (numsub(&mut later) == ":1").then_some(()));
    drop(there);
    wait_for("nobody listens any more", || (numsub(&mut later) == ":0").then_some(()));
}

#[test]
fn a_subscriber_of_a_restarted_node_gets_no_earlier_messages() {
    let dir = Dir::new("restarted");
    let (a, resp_a) = start(&dir, "a", &[]);
    let [bind, resp] = [free_ports(1), free_ports(1)].map(|port| format!("127.0.0.1:{port}"));
    let quick = ["--interval", "50ms", "--preset", "local", "--name", "b", "--join", &a.join()];
    let node_args = ["node", "--bind", &bind, "--http", "127.0.0.1:0", "--resp", &resp];
    let arguments = [&node_args[..], &quick].concat();
    let mut b = Node::start_with(&dir, "b", &arguments);
    a.wait_live(2);
    b.wait_live(2);
    let mut publisher = Client::new(resp_a);
    (0..50).for_each(|_| drop(publisher.ask("PUBLISH news old")));
    b.kill();
    let _b = Node::start_with(&dir, "b", &arguments);
    let mut subscriber = Client::new(resp.parse().unwrap());
    assert_eq!(subscriber.ask("SUBSCRIBE news"), "*3");
    subscriber.0.get_mut().set_nonblocking(true).unwrap();
    let mut received = Vec::new();
    wait_for("enough news", || {
        publisher.ask("PUBLISH news new");
        // No further message is pending.
        let _ = subscriber.0.read_to_end(&mut received);
        (String::from_utf8_lossy(&received).matches("new\r\n").count() >= 100).then_some(())
    });
    assert!(!String::from_utf8_lossy(&received).contains("old"));
}
