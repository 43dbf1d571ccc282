//! A node encrypts what it forwards to a cell, and tries only the addresses that gossip still shows.
//!
//! The tests must stand between the node and a server, at an address that gossip announces. So a node announces the
//! test's address with the tags of a server.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, mpsc};

use kv_common::cell_tags::{HTTP, NOISE, SERVED_CELL};

use super::retries::{ask, start_relay};
use crate::common::{Cell, Dir, Node, TIMEOUT, binary, lenient_http, wait_for};

const TOKEN: &str = "the-token-of-the-cell";

/// A relay that records all bytes in both directions.
struct Tap {
    addr: SocketAddr,
    recorded: Arc<Mutex<Vec<u8>>>,
}

impl Tap {
    fn start(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let tap = Self { addr: listener.local_addr().unwrap(), recorded: Arc::default() };
        let recorded = Arc::clone(&tap.recorded);
        let copy = move |from: &TcpStream, to: &TcpStream| {
            let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
            let recorded = Arc::clone(&recorded);
            std::thread::spawn(move || {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(len @ 1..) = from.read(&mut buffer) {
                    recorded.lock().unwrap().extend(&buffer[..len]);
                    let _ = to.write_all(&buffer[..len]);
                }
                let _ = to.shutdown(Shutdown::Write);
            });
        };
        std::thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect(server) else { continue };
                copy(&near, &far);
                copy(&far, &near);
            }
        });
        tap
    }

    fn has_seen(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.recorded.lock().unwrap()).contains(text)
    }
}

/// Returns the path of a new file with a gossip key.
fn key_file(dir: &Dir, name: &str) -> String {
    let key = String::from_utf8(binary().arg("keygen").output().unwrap().stdout).unwrap();
    dir.file(name, &key).display().to_string()
}

/// Sends a request with a token, and returns the status and the body of the response.
fn send(to: SocketAddr, method: &str, path: &str, token: &str, body: &str) -> (u16, String) {
    let request = ureq::http::Request::builder().method(method).uri(format!("http://{to}{path}"));
    let request = request.header("x-consul-token", token).body(body).unwrap();
    let mut response = lenient_http().run(request).unwrap();
    (response.status().as_u16(), response.body_mut().read_to_string().unwrap())
}

/// Starts a node that reaches `cell` through a tap, which gossip shows with or without the tag [`NOISE`].
fn start_tapped_node(dir: &Dir, name: &str, keys: &str, cell: &Cell, has_tag: bool) -> (Node, Tap) {
    let tap = Tap::start(cell.http);
    let tags = [format!("{HTTP}={}", tap.addr), format!("{NOISE}=1")];
    let addr = tap.addr.to_string();
    let mut flags = vec!["--encrypt-key-file", keys, "--cell", &addr, "--tag", &tags[0]];
    flags.extend(has_tag.then_some(["--tag", &tags[1]]).into_iter().flatten());
    (Node::start(dir, name, &flags), tap)
}

#[test]
fn tokens_and_values_are_in_clear_only_for_a_server_without_the_tag() {
    let dir = Dir::new("forward-encrypted");
    let (keys, token) = (key_file(&dir, "keys"), dir.file("token", TOKEN).display().to_string());
    let cell = Cell::start_with(&dir, &["--encrypt-key-file", &keys, "--http-token-file", &token]);
    let description = || send(cell.http, "GET", "/v1/agent/self", TOKEN, "").1;
    wait_for("the server announces the tag", || description().contains(NOISE).then_some(()));
    let value = "hunter2 ".repeat(60_000);
    for (name, has_tag) in [("new", true), ("old", false)] {
        let (node, tap) = start_tapped_node(&dir, name, &keys, &cell, has_tag);
        assert_eq!(send(node.http, "PUT", "/v1/kv/k", TOKEN, &value), (200, "true".to_owned()));
        assert!(send(node.http, "GET", "/v1/kv/k?raw", TOKEN, "") == (200, value.clone()));
        assert_eq!(ask(node.http, "GET /v1/kv/k", "").0, 403, "the gossip key is no token");
        for text in [TOKEN, "hunter2", "HTTP/1.1"] {
            assert_eq!(tap.has_seen(text), !has_tag, "{name}: {text}");
        }
    }

    let (node, tap) = start_tapped_node(&dir, "other", &key_file(&dir, "other"), &cell, true);
    // This route does not retry for seconds, and reports a cell out of reach as one without a leader.
    assert_eq!(send(node.http, "GET", "/v1/status/leader", TOKEN, "").1.trim(), "\"\"");
    assert!(tap.has_seen("rumormill") && !tap.has_seen("HTTP/1.1"), "a failed handshake is final");
}

#[test]
fn an_address_that_gossip_does_not_show_is_offered_encryption() {
    let dir = Dir::new("forward-unannounced");
    let keys = key_file(&dir, "keys");
    let cell = Cell::start_with(&dir, &["--encrypt-key-file", &keys]);
    wait_for("the cell serves", || (ask(cell.http, "PUT /v1/kv/k", "").0 == 200).then_some(()));
    for (name, keys, is_in_clear) in
        [("same", keys, false), ("other", key_file(&dir, "other"), true)]
    {
        let tap = Tap::start(cell.http);
        let flags = ["--encrypt-key-file", &keys, "--cell", &tap.addr.to_string()];
        let node = Node::start(&dir, name, &flags);
        assert_eq!(ask(node.http, "PUT /v1/kv/k", "hunter2").0, 200);
        assert_eq!(tap.has_seen("hunter2"), is_in_clear, "{name}");
    }
}

fn respond(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

#[test]
fn a_waiting_request_skips_the_address_of_a_server_that_has_gone() {
    let dir = Dir::new("forward-moved");
    let node = Node::start(&dir, "node", &[]);
    let announce = |name, http: SocketAddr| {
        let tags = [format!("{HTTP}={http}"), format!("{SERVED_CELL}=1")];
        Node::start(&dir, name, &["--join", &node.join(), "--tag", &tags[0], "--tag", &tags[1]])
    };
    let is_listed = |name: &str| node.get("/v1/catalog/nodes").1.contains(&format!("\"{name}\""));
    // The first server holds the request until the test lets it close the connection.
    let ((on_request, requests), (close, closing)) = (mpsc::channel(), mpsc::channel::<()>());
    let closing = Mutex::new(closing);
    let holding = start_relay(move |request| {
        if request.contains("/status/leader") {
            return Some(respond("\"a\""));
        }
        let _ = on_request.send(());
        let _ = closing.lock().unwrap().recv();
        None
    });
    let _first = announce("a", holding);
    let gone = announce("b", start_relay(|_| Some(respond("from the old address"))));
    wait_for("both are listed", || (is_listed("a") && is_listed("b")).then_some(()));

    let http = node.http;
    let response = std::thread::spawn(move || ask(http, "GET /v1/kv/k?raw", ""));
    requests.recv_timeout(TIMEOUT).unwrap();
    gone.signal("TERM");
    let _moved = announce("c", start_relay(|_| Some(respond("from the new address"))));
    wait_for("the server has moved", || (!is_listed("b") && is_listed("c")).then_some(()));
    drop(close);
    assert_eq!(response.join().unwrap(), (200, "from the new address".to_owned()));
}
