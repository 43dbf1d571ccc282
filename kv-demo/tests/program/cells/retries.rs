//! A node repeats writes without applying them twice, and stops waiting when it is cut off from its cell.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kv_common::tickets::LogPosition;

use crate::common::{Cell, Dir, Node, TIMEOUT, signal_process, wait_for};

/// Reads an HTTP message that has a `content-length` or no body. Returns `None` at the end of the stream.
fn read_message(stream: &mut BufReader<TcpStream>) -> Option<String> {
    let mut message = String::new();
    while !message.ends_with("\r\n\r\n") {
        stream.read_line(&mut message).ok().filter(|&len| len > 0)?;
    }
    let len = message.lines().find_map(|line| line.strip_prefix("content-length: "));
    let len = len.map_or(0, |len| len.parse().unwrap());
    stream.take(len).read_to_string(&mut message).ok()?;
    Some(message)
}

pub(super) fn connect(addr: SocketAddr) -> BufReader<TcpStream> {
    let stream = TcpStream::connect(addr).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    BufReader::new(stream)
}

pub(super) fn exchange(stream: &mut BufReader<TcpStream>, request: &str) -> String {
    stream.get_mut().write_all(request.as_bytes()).unwrap();
    read_message(stream).unwrap()
}

fn format_request(line: &str, body: &str) -> String {
    format!("{line} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// Returns the status and the body of the response.
pub(super) fn ask(addr: SocketAddr, line: &str, body: &str) -> (u16, String) {
    let response = exchange(&mut connect(addr), &format_request(line, body));
    (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
}

/// Starts a server that passes each request to `relay`. That function returns the response, or `None` to close the
/// connection instead.
pub(super) fn start_relay(
    relay: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
) -> SocketAddr {
    let (listener, relay) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(relay));
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (mut stream, relay) = (BufReader::new(stream), Arc::clone(&relay));
            std::thread::spawn(move || {
                while let Some(response) = read_message(&mut stream).and_then(|it| relay(&it)) {
                    let _ = stream.get_mut().write_all(response.as_bytes());
                }
            });
        }
    });
    addr
}

/// Starts a node that reaches the cell through a [relay](start_relay).
fn start_node(
    dir: &Dir,
    cell: &Cell,
    relay: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
) -> Node {
    wait_for("the server listens", || TcpStream::connect(cell.http).ok());
    wait_for("the cell serves", || (ask(cell.http, "PUT /v1/kv/k", "").0 == 200).then_some(()));
    Node::start(dir, "n", &["--cell", &start_relay(relay).to_string()])
}

/// Returns a relay that loses the response to the first copy of each write, after calling `on_loss`.
fn lose_first_responses(
    server: SocketAddr,
    on_loss: impl Fn() + Send + Sync,
) -> impl Fn(&str) -> Option<String> + Send + Sync {
    let seen = Mutex::new(std::collections::BTreeSet::new());
    move |request| {
        let response = exchange(&mut connect(server), request);
        let line = request.lines().next().unwrap().to_owned();
        let is_lost = !line.starts_with("GET") && seen.lock().unwrap().insert(line);
        is_lost.then(&on_loss).is_none().then_some(response)
    }
}

/// Makes the cell evict the replies of all clients so far, by writing as more than 4 096 other clients.
fn evict_replies(server: SocketAddr) {
    std::thread::scope(|scope| {
        for thread in 0..64 {
            scope.spawn(move || {
                let mut stream = connect(server);
                for client in 0..65 {
                    let ticket = format!("{thread:08x}-0000-0000-0000-{client:012x},1");
                    let request = format_request(&format!("PUT /v1/kv/k?ticket={ticket}"), "other");
                    assert!(exchange(&mut stream, &request).ends_with("true"));
                }
            });
        }
    });
}

#[test]
fn writes_whose_responses_are_lost_succeed_and_are_applied_once() {
    let dir = Dir::new("retry-lost");
    let cell = Cell::start(&dir);
    let node = start_node(&dir, &cell, lose_first_responses(cell.http, || ()));
    let succeeds = |line: &str, body| {
        let (status, text) = ask(node.http, line, body);
        assert!(status == 200 && text != "false", "{line}: {status} {text}");
        text
    };
    // A second application would fail each condition. A cell stores only 64 replies for one client ID.
    std::thread::scope(|scope| {
        for key in 0..100 {
            scope.spawn(move || succeeds(&format!("PUT /v1/kv/{key}?cas=0"), "v"));
        }
    });
    succeeds("PUT /v1/kv/local?cas=0&dc=dc1", "v");
    succeeds("PUT /v1/txn", r#"[{"KV":{"Verb":"cas","Key":"txn","Index":0}}]"#);
    succeeds("DELETE /v1/kv/txn", "");

    let created = succeeds("PUT /v1/session/create", r#"{"TTL":"60s"}"#);
    let sessions = cell.ask("session/list");
    let id = sessions[0]["ID"].as_str().unwrap();
    assert!(sessions[1].is_null() && created.contains(id), "{created} {sessions}");
    succeeds(&format!("PUT /v1/kv/lock?acquire={id}&wait-in-line=5s"), "");
    succeeds(&format!("PUT /v1/kv/lock?release={id}"), "");
    succeeds(&format!("PUT /v1/session/renew/{id}"), "");
    succeeds(&format!("PUT /v1/session/destroy/{id}"), "");

    succeeds(&format!("PUT /v1/kv/own?cas=0&ticket={},2", id.replace(|it| it != '-', "0")), "");
    let used = format!("PUT /v1/kv/k?ticket={},1", id.replace(|it| it != '-', "0"));
    // The relay loses the first response, so only the second request learns that the client's ticket is used up.
    assert_eq!([(); 2].map(|()| ask(node.http, &used, "").0), [500, 409]);
}

#[test]
fn a_retry_that_the_cell_has_forgotten_is_reported_and_not_applied() {
    let dir = Dir::new("retry-forgotten");
    let cell = Cell::start(&dir);
    let server = cell.http;
    let node = start_node(&dir, &cell, lose_first_responses(server, move || evict_replies(server)));
    let (status, why) = ask(node.http, "PUT /v1/kv/k", "first");
    assert!(status == 500 && why.contains("no longer knows"), "{status} {why}");
    assert_eq!(ask(server, "GET /v1/kv/k?raw", "").1, "other");
}

#[test]
fn a_first_attempt_whose_date_is_too_old_starts_over() {
    let dir = Dir::new("retry-redated");
    let cell = Cell::start(&dir);
    let (server, delay) = (cell.http, std::sync::Once::new());
    let first_check = std::sync::OnceLock::new();
    let node = start_node(&dir, &cell, move |request| {
        let pass_on = || exchange(&mut connect(server), request);
        if request.starts_with("PUT") {
            delay.call_once(|| evict_replies(server));
        } else if !delay.is_completed() {
            // The eviction may keep the server from answering a health check in time. The node would then send a second
            // copy of the write.
            return Some(first_check.get_or_init(pass_on).clone());
        }
        Some(pass_on())
    });
    assert_eq!(ask(node.http, "PUT /v1/kv/new?cas=0", "v"), (200, "true".to_owned()));
}

/// The relay plays a server that reports no log position and ignores a node's ticket.
#[test]
fn a_write_is_not_repeated_at_a_server_that_accepts_no_tickets() {
    let dir = Dir::new("retry-old");
    let cell = Cell::start(&dir);
    let relay = lose_first_responses(cell.http, || ());
    let node = start_node(&dir, &cell, move |request| {
        relay(&request.replace(LogPosition::HEADER.as_str(), "ignored"))
    });
    let (status, why) = ask(node.http, "PUT /v1/kv/new?cas=0", "v");
    assert!(status == 500 && why.contains("may still happen"), "{status} {why}");
}

#[test]
fn a_node_that_is_cut_off_answers_at_once_until_a_server_responds() {
    let dir = Dir::new("cut-off");
    let cell = Cell::start(&dir);
    let node = Node::start(&dir, "n", &["--cell", &cell.http.to_string()]);
    wait_for("the cell serves", || (ask(node.http, "PUT /v1/kv/k", "v").0 == 200).then_some(()));
    signal_process(cell.id(), "STOP");
    assert_eq!(ask(node.http, "GET /v1/kv/k", "").0, 500);
    for line in ["GET /v1/kv/k?index=1", "PUT /v1/kv/k"] {
        let mut stream = connect(node.http);
        // An ordinary request waits for 10 s.
        stream.get_ref().set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let response = exchange(&mut stream, &format_request(line, ""));
        assert!(response.contains("has reached none for 10 s"), "{response}");
    }
    signal_process(cell.id(), "CONT");
    wait_for("the node serves again", || {
        (ask(node.http, "GET /v1/kv/k?raw", "") == (200, "v".to_owned())).then_some(())
    });
}

#[test]
fn a_client_that_waits_for_a_lock_does_not_fail_the_transactions_of_others() {
    let dir = Dir::new("retry-waiter");
    let cell = Cell::start(&dir);
    let node = Node::start(&dir, "n", &["--cell", &cell.http.to_string()]);
    let put = |path: &str, body: &str| ask(node.http, &format!("PUT /v1/{path}"), body);
    wait_for("the cell serves", || (put("kv/large", &"v".repeat(500_000)).0 == 200).then_some(()));
    let [holder, waiter] = [(); 2].map(|()| {
        let created: serde_json::Value = put("session/create", "{}").1.parse().unwrap();
        created["ID"].as_str().unwrap().to_owned()
    });
    assert_eq!(put(&format!("kv/lock?acquire={holder}"), "").1, "true");
    let mut waiting = connect(node.http);
    let request = format_request(&format!("PUT /v1/kv/lock?acquire={waiter}&wait-in-line=5m"), "");
    waiting.get_mut().write_all(request.as_bytes()).unwrap();
    wait_for("the waiter is queued", || {
        cell.ask("locks").to_string().contains(&waiter).then_some(())
    });

    // Together, the replies exceed the 8 MiB that a cell stores for one client ID.
    let steps = r#"[{"KV":{"Verb":"get","Key":"large"}},{"KV":{"Verb":"set","Key":"small"}}]"#;
    for _ in 0..20 {
        let (status, text) = put("txn", steps);
        assert_eq!(status, 200, "{text}");
    }
    put(&format!("kv/lock?release={holder}"), "");
    assert!(read_message(&mut waiting).unwrap().ends_with("true"));
}
