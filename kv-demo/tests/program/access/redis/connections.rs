//! Authentication, transactions, channels, the audit log and revocation.

use std::fs;
use std::io::Read as _;

use super::super::{AccessFiles, TOKENS};
use super::{Connection, PASSWORD, Server, audit_lines};
use crate::common::{Dir, binary, misuse, wait_for};

fn check_authentication_and_audit(server: &Server) {
    let mut client = Connection::new(server.addr);
    client.expect_error("get a/1", "NOAUTH");
    client.expect_error("auth writer secret-of-reader", "WRONGPASS");
    client.expect("auth default secret-of-reader", "+OK");
    client.expect_error("set a/1 a-value", "NOPERM");
    client.expect("auth secret-of-writer", "+OK");
    client.expect("mset a/1 a-value a/2 a-value", "+OK");
    client.expect("copy a/1 a/3", ":1");
    client.expect("get a/1", "a-value");
    for (line, reply) in [("multi", "+OK"), ("del a/1", "+QUEUED")] {
        client.expect(line, reply);
    }
    client.expect_error("del b/1", "NOPERM");
    client.expect_error("exec", "EXECABORT");
    for (line, reply) in [("multi", "+OK"), ("del a/2", "+QUEUED"), ("exec", ":1")] {
        client.expect(line, reply);
    }
    client.expect("reset", "+RESET");
    client.expect_error("ping", "NOAUTH");
    assert!(client.say("hello 3 auth operate secret-of-operate").contains("proto :3"));
    client.expect("script flush", "+OK");
    client.expect(&format!("auth {PASSWORD}"), "+OK");
    client.expect("set last a-value", "+OK");

    let mut lines = audit_lines(&server.files, "last");
    lines.retain(|line| line != "allowed admin DEL nothing");
    let expected = [
        "denied - GET a/1",
        "denied reader AUTH -",
        "denied reader SET a/1",
        "allowed writer MSET a/1",
        "allowed writer MSET a/2",
        "allowed writer COPY a/3",
        "denied writer DEL b/1",
        "allowed writer DEL a/2",
        "denied - PING -",
        "allowed operate SCRIPT FLUSH -",
        "allowed default SET last",
    ];
    assert_eq!(lines, expected);
    for log in ["audit.log", if server.cell.is_some() { "cell.log" } else { "a.log" }] {
        let text = fs::read_to_string(server.dir.path().join(log)).unwrap();
        assert!(!["secret-of", "a-value", PASSWORD].iter().any(|it| text.contains(it)), "{text}");
    }
}

/// Each subscriber must skip the messages about `b/`, which are sent first.
fn check_channels(server: &Server) {
    let subscribe = |token, line: &str| {
        let mut subscriber = server.connect(token);
        subscriber.expect(line, &format!("{line} :1"));
        subscriber
    };
    let (mut admin, mut by_pattern) =
        (server.connect("admin"), subscribe("reader", "psubscribe ?/*"));
    let _subscribers =
        [subscribe("reader", "subscribe a/news"), subscribe("other", "subscribe b/news")];
    server.connect("reader").expect("pubsub channels", "a/news");
    admin.say("publish b/news hidden");
    admin.say("publish a/news shown");
    assert_eq!(by_pattern.read_text(), "pmessage ?/* a/news shown");

    let mut by_event = subscribe("reader", "subscribe __keyevent@0__:set");
    let mut by_key = subscribe("reader", "psubscribe __keyspace@0__:*");
    admin.expect("set b/watched 1", "+OK");
    admin.expect("set a/watched 1", "+OK");
    assert_eq!(by_event.read_text(), "message __keyevent@0__:set a/watched");
    assert_eq!(by_key.read_text(), "pmessage __keyspace@0__:* __keyspace@0__:a/watched set");
}

fn check_reload(server: &Server, blocking_command: &str) {
    let [mut idle, mut subscribed, mut blocked] = ["writer"; 3].map(|token| server.connect(token));
    let [mut admin, mut reader] = ["admin", "reader"].map(|token| server.connect(token));
    subscribed.expect("subscribe a/news", "subscribe a/news :1");
    blocked.0.send(&format!("{blocking_command}\r\n"));
    wait_for("the client blocks", || admin.say("client list").contains("flags=b").then_some(()));
    let read_in_script = "eval \"return redis.call('get', 'b/watched')\" 0";
    reader.expect_error(read_in_script, "NOPERM");

    server.files.revoke("writer");
    for connection in [&mut idle, &mut subscribed, &mut blocked] {
        assert_eq!(connection.0.0.read(&mut [0]).unwrap(), 0, "the connection is closed");
    }
    reader.expect("get a/watched", "1");

    // A token that gains a permission keeps its connections.
    let wider = TOKENS[0].1.replace("'a/'", "'a/', 'b/'");
    server.files.write(&[("reader", &wider), TOKENS[5]]);
    wait_for("the new rule is in force", || (reader.say(read_in_script) == "1").then_some(()));
    reader.expect("get b/watched", "1");
}

#[test]
fn connections_of_a_node_obey_their_token() {
    let server = Server::node();
    check_authentication_and_audit(&server);
    check_channels(&server);
    check_reload(&server, "wait 1 0");
}

#[test]
fn connections_of_a_cell_obey_their_token() {
    let server = Server::cell();
    check_authentication_and_audit(&server);
    check_channels(&server);
    check_reload(&server, "blpop a/jobs 0");
    let mut admin = server.connect("admin");
    wait_for("nobody waits", || {
        admin.say("info clients").contains("blocked_clients:0").then_some(())
    });
    admin.expect("rpush a/jobs 1", ":1");
    admin.expect("llen a/jobs", ":1");
}

#[test]
fn an_access_file_protects_a_port_as_a_password_does() {
    let dir = Dir::new("redis-protected");
    let mut check = binary();
    check.args(["node", "--check", "--resp", "0.0.0.0:6379"]);
    assert!(misuse(&mut check).contains("--resp-password-file"));
    let output = check.args(AccessFiles::new(&dir).flags()).output().unwrap();
    assert!(String::from_utf8(output.stdout).unwrap().contains("Redis need a token"));
}
