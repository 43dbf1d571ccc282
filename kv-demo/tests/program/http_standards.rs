//! Tests of the HTTP ports for `HEAD`, `Allow`, clients that half-close, and the codes of refusals.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _, read_to_string};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};

use kv_common::forward::RULES_REQUIRED;
use kv_common::refusal_code::RefusalCode;
use kv_node::node::http_routes;
use rumormill_coord::http::route_patterns;

use crate::common::{Cell, Dir, Node, TIMEOUT, wait_for};

/// Starts a cell, and a node that forwards to it. Both stores have the key `k` afterwards.
fn start_cell_and_node(dir: &Dir) -> (Cell, Node) {
    let cell = Cell::start(dir);
    let node = Node::start(dir, "n", &["--cell", &cell.http.to_string()]);
    for line in ["PUT /kv/k", "PUT /v1/kv/k", "GET /readyz"] {
        wait_for("both serve", || (status(&request(node.http, line, "v")) == 200).then_some(()));
    }
    (cell, node)
}

fn format_request(line: &str, headers: &str, body: &str) -> String {
    let len = body.len();
    format!(
        "{line} HTTP/1.1\r\nhost: localhost\r\nkv-demo-operator: 1\r\n{headers}content-length: {len}\r\n\r\n{body}"
    )
}

fn send(addr: SocketAddr, text: &str) -> TcpStream {
    let mut socket = TcpStream::connect(addr).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.write_all(text.as_bytes()).unwrap();
    socket
}

fn request(addr: SocketAddr, line: &str, body: &str) -> String {
    let mut response = Vec::new();
    let mut socket = send(addr, &format_request(line, "connection: close\r\n", body));
    socket.read_to_end(&mut response).unwrap();
    String::from_utf8_lossy(&response).into_owned()
}

fn send_and_half_close(addr: SocketAddr, text: &str) -> TcpStream {
    let socket = send(addr, text);
    socket.shutdown(Shutdown::Write).unwrap();
    socket
}

fn status(response: &str) -> u16 {
    response.strip_prefix("HTTP/1.1 ").and_then(|rest| rest[..3].parse().ok()).expect(response)
}

fn header<'a>(response: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = response.lines().take_while(|line| !line.is_empty());
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

/// Returns an example of each path in a table of routes, with the methods that the table has for that path.
fn paths(routes: &[(&'static str, &'static str)]) -> BTreeMap<String, BTreeSet<&'static str>> {
    let matches = |pattern: &str, path: &str| match pattern.strip_suffix('*') {
        Some(start) => path.starts_with(start),
        None => pattern == path,
    };
    let with_methods = |(_, pattern): &(&str, &str)| {
        let path = pattern.replace('*', "k");
        // An id may contain slashes, but these words below `service/` begin other routes.
        let is_other_route =
            |other: &str| other == "/v1/agent/service/*" && pattern.matches('/').count() > 4;
        let found = routes.iter().filter(|(_, it)| matches(it, &path) && !is_other_route(it));
        let methods = found.map(|(method, _)| *method).collect();
        (path, methods)
    };
    routes.iter().map(with_methods).collect()
}

#[track_caller]
fn assert_head_matches_get(addr: SocketAddr, path: &str) {
    let [head, get] = ["HEAD", "GET"].map(|method| request(addr, &format!("{method} {path}"), ""));
    assert_eq!(head.split_once("\r\n\r\n").unwrap().1, "", "HEAD {path} has a body");
    let summary = |it| (status(it), header(it, "content-type"), header(it, "kv-version"));
    assert_eq!(summary(&head), summary(&get), "{path}");
    // Bodies with counters and times may change their length between the two requests.
    let has_content = |it| header(it, "content-length").is_some_and(|len| len != "0");
    assert_eq!(has_content(&head), has_content(&get), "{path}");
}

#[test]
fn every_route_with_get_has_head_and_every_405_lists_the_methods() {
    let dir = Dir::new("methods");
    let (cell, node) = start_cell_and_node(&dir);
    let of_node = http_routes().filter(|(method, _)| *method != "*").collect();
    let of_cell: Vec<_> = route_patterns().map(|it| it.split_once(' ').unwrap()).collect();
    let is_forwarded = |path: &str| {
        let mut prefixes = http_routes().filter_map(|(_, it)| it.strip_suffix("/**"));
        prefixes.any(|prefix| path.starts_with(prefix))
    };
    let forwarded = of_cell.iter().copied().filter(|(_, path)| is_forwarded(path)).collect();
    // The program adds these routes to the cell's table.
    let of_cell = [of_cell, vec![("GET", "/keys"), ("POST", "/keys/use")]].concat();
    for (addr, routes) in [(node.http, of_node), (node.http, forwarded), (cell.http, of_cell)] {
        for (path, mut allowed) in paths(&routes) {
            if allowed.contains("GET") {
                allowed.insert("HEAD");
                assert_head_matches_get(addr, &path);
            }
            let all = ["GET", "HEAD", "POST", "PUT", "DELETE", "PATCH", "OPTIONS"];
            for method in all.into_iter().filter(|method| !allowed.contains(method)) {
                let response = request(addr, &format!("{method} {path}"), "");
                let listed = header(&response, "allow").unwrap_or_default();
                let listed: BTreeSet<_> = listed.split(',').map(str::trim).collect();
                assert_eq!((status(&response), &listed), (405, &allowed), "{method} {path}");
            }
        }
    }

    for line in ["HEAD /add?key=k&val=changed", "HEAD /del?key=k"] {
        assert_eq!(status(&request(node.http, line, "")), 200, "{line}");
        assert_eq!(node.get("/kv/k"), (200, "v".to_owned()), "{line}");
    }
    let watch = format!("/v1/kv/k?wait=10ms&index={}", cell.ask("kv/k")[0]["ModifyIndex"]);
    for addr in [node.http, cell.http] {
        assert_head_matches_get(addr, &watch);
        assert_eq!(header(&request(addr, "HEAD /v1/kv/k?raw", ""), "content-length"), Some("1"));
    }
    // The connection stays usable after a response that `GET` would stream.
    let both = ["HEAD /v1/redis/data", "GET /v1/kv/k?raw"].map(|it| format_request(it, "", ""));
    let responses = read_to_string(send_and_half_close(cell.http, &both.concat())).unwrap();
    let parts: Vec<_> = responses.split("\r\n\r\n").collect();
    assert_eq!((status(parts[0]), status(parts[1]), &parts[2..]), (200, 200, &["v"][..]));
}

#[test]
fn a_client_that_half_closes_gets_its_response_however_long_that_takes() {
    let dir = Dir::new("half-close");
    let (cell, node) = start_cell_and_node(&dir);
    let ports = [(node.http, "/kv/k"), (node.http, "/v1/kv/k"), (cell.http, "/v1/kv/k")];
    for (addr, path) in ports {
        let put = format_request(&format!("PUT {path}"), "", "v");
        let responses = read_to_string(send_and_half_close(addr, &put.repeat(3))).unwrap();
        assert_eq!(responses.matches("HTTP/1.1 200 OK\r\n").count(), 3, "{responses}");
        // A request that lacks its last byte is an error, and does not wait for a timeout.
        let truncated = read_to_string(send_and_half_close(addr, &put[..put.len() - 1])).unwrap();
        assert!(truncated.is_empty() || status(&truncated) != 200, "{truncated}");
    }

    let create = |body| request(cell.http, "PUT /v1/session/create", body);
    let [holder, waiter] = ["{}", "{}"].map(|it| create(it).rsplit('"').nth(1).unwrap().to_owned());
    assert!(request(cell.http, &format!("PUT /v1/kv/l?acquire={holder}"), "").ends_with("true"));
    let watch = format!("GET /v1/kv/k?raw&index={}", cell.ask("kv/k")[0]["ModifyIndex"]);
    let waiting = [
        (node.http, "GET /kv/k?wait_ms=30000".to_owned(), "new"),
        (node.http, watch.clone(), "new"),
        (cell.http, watch, "new"),
        (node.http, format!("PUT /v1/kv/l?acquire={waiter}&wait-in-line=60s"), "true"),
    ];
    let waiting = waiting.map(|(addr, line, body)| {
        (send_and_half_close(addr, &format_request(&line, "", "")), body)
    });
    // The first byte of the response is the server's probe, so each request has waited beyond it.
    for (socket, _) in &waiting {
        assert_eq!(socket.peek(&mut [0]).unwrap(), 1);
    }
    for line in ["PUT /kv/k", "PUT /v1/kv/k", &format!("PUT /v1/kv/l?release={holder}")] {
        assert_eq!(status(&request(node.http, line, "new")), 200, "{line}");
    }
    for (socket, body) in waiting {
        let response = read_to_string(socket).unwrap();
        assert!(status(&response) == 200 && response.ends_with(body), "{response}");
    }
}

/// The test plays the cell, which sees the node cancel a forwarded request.
#[test]
fn the_request_of_a_client_that_has_gone_is_cancelled() {
    let dir = Dir::new("gone");
    let cell = TcpListener::bind("127.0.0.1:0").unwrap();
    let node = Node::start(&dir, "n", &["--cell", &cell.local_addr().unwrap().to_string()]);
    let (watches, forwarded) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for mut socket in cell.incoming().flatten() {
            let mut head = [0; 1_024];
            if socket.read(&mut head).is_ok() && head.starts_with(b"GET /v1/kv/") {
                let _ = watches.send(socket);
            } else {
                // The node checks the health of a server that is slow to respond.
                let _ = socket.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\n\"a\"");
            }
        }
    });
    let watch = format_request("GET /v1/kv/k?index=1&wait=10m", "", "");
    let closed = send(node.http, &watch);
    let mut half_closed = send_and_half_close(node.http, &watch);
    let upstreams = [(); 2].map(|()| forwarded.recv_timeout(TIMEOUT).unwrap());
    drop(closed);
    // This client goes only after it has read the first probe.
    half_closed.read_exact(&mut [0]).unwrap();
    drop(half_closed);
    for mut upstream in upstreams {
        upstream.set_read_timeout(Some(TIMEOUT)).unwrap();
        upstream.read_to_end(&mut Vec::new()).expect("the node closes the connection");
    }
}

#[test]
fn refusals_have_their_code() {
    let dir = Dir::new("refusal-codes");
    let cell = Cell::start(&dir);
    let node = Node::start(&dir, "n", &[]);
    // This seed accepts connections and never answers.
    let seed = TcpListener::bind("127.0.0.1:0").unwrap();
    let lonely = Node::start(&dir, "lonely", &["--join", &seed.local_addr().unwrap().to_string()]);
    for (addr, path, host, reason) in [
        (node.http, "/v1/nothing", "localhost", RefusalCode::NoNodeRoute),
        (cell.http, "/v1/nothing", "localhost", RefusalCode::NoCellRoute),
        (node.http, "/v1/locks", "localhost", RefusalCode::NoCell),
        (lonely.http, "/readyz", "localhost", RefusalCode::NoSeedReached),
        (cell.http, "/v1/locks", RULES_REQUIRED, RefusalCode::UnknownToken),
    ] {
        let text = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
        wait_for(reason.name(), || {
            let response = read_to_string(send(addr, &text)).unwrap();
            (header(&response, RefusalCode::HEADER) == Some(reason.name())).then_some(())
        });
    }
}

#[test]
fn no_route_performs_a_write_whose_condition_it_does_not_support() {
    let dir = Dir::new("conditions");
    let (cell, node) = start_cell_and_node(&dir);
    let writes = [
        (node.http, "PUT /kv/k"),
        (node.http, "DELETE /kv/k"),
        (node.http, "DELETE /kv?prefix=k"),
        (node.http, "GET /add?key=k&val=new"),
        (node.http, "POST /del?key=k"),
        (node.http, "PUT /v1/kv/k"),
        (node.http, "PUT /v1/agent/maintenance?enable=true"),
        (cell.http, "PUT /v1/kv/k"),
        (cell.http, "DELETE /v1/kv/k"),
        (cell.http, "PUT /v1/session/create"),
    ];
    for condition in [
        "if-none-match: *",
        "if-match: \"other\"",
        "if-unmodified-since: Sat, 29 Oct 1994 19:43:31 GMT",
        "content-range: bytes 5-6/7",
    ] {
        let headers = format!("{condition}\r\nconnection: close\r\n");
        let ask =
            |addr, line| read_to_string(send(addr, &format_request(line, &headers, ""))).unwrap();
        for (addr, line) in writes {
            let response = ask(addr, line);
            assert!(
                status(&response) == 400 && response.contains("nothing was changed"),
                "{line}: {response}"
            );
        }
        assert_eq!(status(&ask(node.http, "GET /kv/k")), 200);
    }
    for line in ["PUT /kv/k?cas=0", "DELETE /kv/k?cas=7", "DELETE /kv/k?recurse"] {
        assert_eq!(status(&request(node.http, line, "")), 400, "{line}");
    }
    for line in ["GET /kv/k", "GET /v1/kv/k?raw"] {
        assert!(request(node.http, line, "").ends_with("\r\n\r\nv"), "{line}");
    }
}

#[test]
fn every_own_route_that_writes_refuses_an_unknown_parameter() {
    let dir = Dir::new("unknown-parameter");
    let (node, cell) = (Node::start(&dir, "n", &[]), Cell::start(&dir));
    let writes = |&(method, path): &(&str, &str)| {
        !path.starts_with("/v1/") && (method != "GET" || ["/add", "/del"].contains(&path))
    };
    let at_node = http_routes().filter(writes).map(|route| (node.http, route));
    let at_cell = [
        ("PUT", "/v1/operator/raft/voter"),
        ("PUT", "/v1/redis/data"),
        ("POST", "/keys/install"),
        ("POST", "/keys/use"),
        ("POST", "/keys/remove"),
    ];
    let send = |addr: SocketAddr, method: &str, path: &str| {
        let url = format!("http://{addr}{}?ttl=1", path.replace('*', "k"));
        let request = ureq::http::Request::builder().method(method).uri(url);
        let request = request.header("kv-demo-operator", "1").body("").unwrap();
        let mut response = crate::common::lenient_http().run(request).unwrap();
        (response.status().as_u16(), response.body_mut().read_to_string().unwrap())
    };
    for (addr, (method, path)) in at_node.chain(at_cell.map(|route| (cell.http, route))) {
        let (status, text) = send(addr, method, path);
        assert!(status == 400 && text.contains("`ttl`"), "{method} {path}: {status} {text}");
    }
    assert_eq!(node.get("/kv/k").0, 404);
    wait_for("Consul's route ignores it", || {
        (send(cell.http, "PUT", "/v1/kv/k").0 == 200).then_some(())
    });
}
