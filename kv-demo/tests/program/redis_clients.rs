//! The Redis port, as bytes on its connections.

mod caches;
mod limits;

use std::io::{ErrorKind, Read as _};
use std::net::SocketAddr;
use std::time::Duration;

use rumormill::Instant;
use rumormill_mio::Clock;

use crate::common::redis::Client;
use crate::common::{Dir, Node, binary, free_ports, misuse, refusal, wait_for};

/// A node with a Redis port, and its address.
fn start(dir: &Dir, name: &str, arguments: &[&str]) -> (Node, SocketAddr) {
    let resp_addr = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
    let addr = resp_addr.to_string();
    let arguments = [&["--resp", &addr], arguments].concat();
    (Node::start(dir, name, &arguments), resp_addr)
}

/// What is left to read until the node closes.
fn rest(client: &mut Client) -> String {
    let mut rest = Vec::new();
    match client.0.read_to_end(&mut rest) {
        Err(error) if error.kind() != ErrorKind::ConnectionReset => panic!("{error}"),
        _ => String::from_utf8(rest).unwrap(),
    }
}

#[test]
fn a_write_is_waited_for_and_messages_reach_clients_of_other_nodes() {
    let dir = Dir::new("resp");
    let (a, resp_a) = start(&dir, "a", &[]);
    let (b, resp_b) = start(&dir, "b", &["--join", &a.join()]);
    b.wait_live(2);
    a.wait_live(2);
    let (mut writer, mut reader) = (Client::new(resp_a), Client::served(resp_b));
    assert_eq!(writer.ask("SET color green"), "+OK");
    assert_eq!(writer.ask("WAIT 1 60000"), ":1");
    assert_eq!((reader.ask("GET color"), reader.line()), ("$5".to_owned(), "green".to_owned()));
    assert_eq!(writer.ask("INCR n"), ":1");
    let metrics = a.get("/metrics").1;
    for line in ["clients 1", "connections_total 1", "commands_total 3"] {
        assert!(metrics.contains(&format!("\nrumormill_redis_{line}\n")), "{metrics}");
    }
    // There are no two others. The one that there is may have it already.
    assert!([":0", ":1"].contains(&&*writer.ask("WAIT 2 1")));

    assert_eq!(reader.ask("SUBSCRIBE news"), "*3");
    (0..5).for_each(|_| drop(reader.line()));
    let long = "x".repeat(100_000);
    writer.send(&format!(
        "PUBLISH news short\r\n*3\r\n$7\r\nPUBLISH\r\n$4\r\nnews\r\n$100000\r\n{long}\r\n"
    ));
    let mut heard: Vec<String> = (0..14).map(|_| reader.line()).collect();
    // The long one takes another way, and may be the first.
    heard.retain(|line| *line == "short" || *line == long);
    assert_eq!(heard.len(), 2);
}

#[test]
fn a_client_that_reads_nothing_holds_nobody_up() {
    let dir = Dir::new("resp");
    let (_node, resp_addr) = start(&dir, "a", &[]);
    let (mut slow, mut quick) = (Client::new(resp_addr), Client::new(resp_addr));
    let value = "x".repeat(1 << 20);
    assert_eq!(quick.ask("PING"), "+PONG");
    quick.send(&format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}\r\n", value.len()));
    assert_eq!(quick.line(), "+OK");
    // 2 GiB of answers: the node makes them only as fast as they are read.
    slow.send(&"GET k\r\n".repeat(2_000));
    for _ in 0..100 {
        assert_eq!(quick.ask("PING"), "+PONG");
    }
    assert_eq!((slow.line(), slow.line()), (format!("${}", value.len()), value));
}

#[test]
fn web_pages_and_strangers_are_shown_out() {
    let dir = Dir::new("resp");
    let password = dir.file("password", "s3cret\n");
    let (node, resp_addr) = start(&dir, "a", &["--resp-password-file", password.to_str().unwrap()]);
    let (mut client, clock) = (Client::new(resp_addr), Clock::start());
    assert!(client.ask("AUTH guess").starts_with("-WRONGPASS "));
    assert!(clock.now() > Instant::ZERO + Duration::from_millis(900), "a guess costs time");
    assert!(node.log().contains("wrong password"), "{}", node.log());
    assert!(client.ask("SET k page").starts_with("-NOAUTH "));
    assert_eq!(client.ask("AUTH s3cret"), "+OK");
    for head in ["POST / HTTP/1.1\r\n", "GET / HTTP/1.1\r\nHost: x\r\n"] {
        let mut page = Client::new(resp_addr);
        page.send(&format!("{head}\r\nAUTH s3cret\r\nSET k page\r\n"));
        assert!(!rest(&mut page).contains("+OK"));
    }
    assert_eq!(client.ask("GET k"), "$-1");
}

#[test]
fn who_has_said_all_still_reads_the_answers() {
    let dir = Dir::new("resp");
    let (_node, resp_addr) = start(&dir, "a", &[]);
    for _ in 0..20 {
        let mut halved = Client::new(resp_addr);
        // The node waits for this client now, and hears of its last words and of its end at once.
        assert_eq!(halved.ask("PING"), "+PONG");
        halved.send("ECHO bye\r\n");
        halved.0.get_ref().shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(rest(&mut halved), "$3\r\nbye\r\n");
    }
}

#[test]
fn what_was_answered_outlives_a_kill() {
    let dir = Dir::new("resp");
    let data = dir.path().join("data");
    let arguments = ["--data-dir", data.to_str().unwrap()];
    let (mut node, resp_addr) = start(&dir, "a", &arguments);
    let mut client = Client::served(resp_addr);
    client.send(&"INCR n\r\n".repeat(500));
    let last = (0..500).map(|_| client.line()).last().unwrap();
    assert_eq!(last, ":500");
    node.kill();
    let (_node, resp_addr) = start(&dir, "a", &arguments);
    let mut client = Client::new(resp_addr);
    assert_eq!((client.ask("GET n"), client.line()), ("$3".to_owned(), "500".to_owned()));
}

#[test]
fn a_new_node_says_loading_until_its_seed_has_answered() {
    let dir = Dir::new("resp");
    let (seed, resp_seed) = start(&dir, "a", &[]);
    assert_eq!(Client::new(resp_seed).ask("SET color green"), "+OK");
    seed.signal("STOP");
    let (_node, resp_addr) = start(&dir, "b", &["--join", &seed.join()]);
    let mut client = Client::new(resp_addr);
    for line in ["GET color", "SET color red", "DBSIZE", "SCAN 0", "GOSSIP KEY color"] {
        assert!(client.say(line).starts_with("-LOADING "), "{line}");
    }
    seed.signal("CONT");
    let is_answer = |reply: &String| !reply.starts_with("-LOADING ");
    let color = wait_for("the node has loaded", || Some(client.say("GET color")).filter(is_answer));
    assert_eq!(color, "green");
}

#[test]
fn a_subscriber_is_disconnected_when_its_node_has_missed_messages() {
    let dir = Dir::new("resp");
    let (a, resp_a) = start(&dir, "a", &[]);
    let (b, resp_b) = start(&dir, "b", &["--join", &a.join()]);
    let (_c, _) = start(&dir, "c", &["--join", &a.join()]);
    a.wait_live(3);
    let (mut publisher, mut subscriber) = (Client::new(resp_a), Client::new(resp_b));
    let mut bystander = Client::served(resp_b);
    assert_eq!(subscriber.say("SUBSCRIBE news"), "subscribe news :1");
    publisher.ask("PUBLISH news first");
    assert_eq!(subscriber.line(), "*3");
    b.signal("STOP");
    a.wait_live(2);
    // The other nodes keep at most 20 MiB of these 45 MB for a node that is absent.
    let command = format!("*3\r\n$7\r\nPUBLISH\r\n$4\r\nnews\r\n$30000\r\n{}", "x".repeat(30_000));
    for _ in 0..1_500 {
        let reply = publisher.ask(&command);
        assert!(reply.starts_with(':'), "{reply}");
    }
    b.signal("CONT");
    assert!(rest(&mut subscriber).matches("message").count() < 1_500);
    let reason = "may lack messages: this node has missed broadcasts of a";
    wait_for("the reason is logged", || b.log().contains(reason).then_some(()));
    assert_eq!(bystander.ask("PING"), "+PONG");
}

#[test]
fn the_redis_port_needs_a_password_or_loopback() {
    let open = |arguments: &[&str]| {
        let node_args = ["node", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
        refusal(binary().args(node_args).args(arguments).env("RUST_LOG", "error"))
    };
    let unprotected = misuse(binary().args(["node", "--dev", "--resp", "0.0.0.0:0"]));
    assert!(unprotected.contains("--resp-password-file"));
    assert!(open(&["--resp", "127.0.0.1:0", "--mode", "thesis-classic"]).contains("--mode"));
    let missing = ["--resp", "127.0.0.1:0", "--resp-password-file", "/nowhere/password"];
    assert!(open(&missing).contains("no such file"));
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    assert!(wait_for("a refusal", || Some(open(&["--resp", &addr]))).contains(&addr));
}
