//! HTTP: cross-site requests, DNS rebinding, idle and slow clients, many watchers.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use crate::common::{Cell, Dir, Node, TIMEOUT, binary, free_ports, refusal, wait_for};

fn connect(addr: SocketAddr) -> TcpStream {
    let socket = TcpStream::connect(addr).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.set_write_timeout(Some(TIMEOUT)).unwrap();
    socket
}

/// Sends a request with exactly these headers, and reads the answer to its end.
fn ask(addr: SocketAddr, line: &str, headers: &str, body: &str) -> String {
    ask_by_name(addr, &addr.to_string(), line, headers, body)
}

/// Like [`ask`], with `name` as the `Host` header.
fn ask_by_name(addr: SocketAddr, name: &str, line: &str, headers: &str, body: &str) -> String {
    let mut socket = connect(addr);
    let head = format!("{line} HTTP/1.1\r\nhost: {name}\r\nconnection: close\r\n{headers}");
    write!(socket, "{head}content-length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer
}

const TOKEN: &str = "authorization: Bearer s3cret\r\n";

/// Returns the status codes of a read, a write, the member list and a probe with these headers.
fn statuses(node: &Node, headers: &str) -> [u16; 4] {
    ["GET /kv", "PUT /kv/k", "GET /members", "GET /healthz"]
        .map(|line| ask(node.http, line, headers, "")[9..12].parse().unwrap())
}

#[test]
fn a_request_that_a_proxy_has_forwarded_needs_the_token() {
    let dir = Dir::new("proxied");
    let token = dir.file("token", "s3cret");
    let node = Node::start(&dir, "a", &["--http-token-file", token.to_str().unwrap()]);
    let open = Node::start(&dir, "b", &[]);
    assert_eq!(statuses(&node, ""), [200; 4]);
    for proxy in ["x-forwarded-for: 192.0.2.7\r\n", "Forwarded: for=127.0.0.1\r\n"] {
        assert_eq!(statuses(&node, proxy), [401, 401, 401, 200], "{proxy}");
        assert_eq!(statuses(&node, &format!("{proxy}{TOKEN}")), [200; 4], "{proxy}");
        assert_eq!(statuses(&open, proxy), [200; 4], "a node without a token admits proxies");
    }
}

#[test]
fn a_node_can_require_the_token_from_its_own_machine() {
    let dir = Dir::new("required");
    let token = dir.file("token", "s3cret");
    let flags = ["--require-token", "--http-token-file", token.to_str().unwrap()];
    let node = Node::start(&dir, "a", &flags);
    assert_eq!(statuses(&node, ""), [401, 401, 401, 200]);
    assert_eq!(statuses(&node, TOKEN), [200; 4]);
    for server in ["node", "cell"] {
        let text =
            refusal(binary().args([server, "--require-token", "--data-dir"]).arg(dir.path()));
        assert!(text.contains("--require-token needs a token"), "{text}");
    }
}

const FORM: &str = "content-type: application/x-www-form-urlencoded\r\n";

#[test]
fn a_cross_site_request_stores_nothing_and_a_typed_url_needs_confirmation() {
    let dir = Dir::new("pages");
    let node = Node::start(&dir, "a", &[]);
    let ask = |line, headers: &str, body| ask(node.http, line, headers, body);
    let form = format!("{FORM}origin: http://evil.example\r\n");
    let image = "referer: http://evil.example/\r\n";
    let browser = "user-agent: Mozilla/5.0\r\naccept-language: en\r\n";
    assert!(ask("POST /add", &form, "key=k&val=page").starts_with("HTTP/1.1 403"));
    assert!(ask("GET /add?key=k&val=page", image, "").starts_with("HTTP/1.1 403"));
    for line in ["PUT /kv/k", "PUT /v1/agent/service/register"] {
        assert!(ask(line, image, "{}").starts_with("HTTP/1.1 403"), "{line}");
        assert!(
            ask(line, browser, "{}").starts_with("HTTP/1.1 403"),
            "{line} from a page that hides"
        );
    }
    let asked_back = ask("GET /add?key=k&val=me", browser, "");
    assert!(
        asked_back.starts_with("HTTP/1.1 403") && asked_back.contains("<form method=\"post\">")
    );
    assert_eq!(node.get("/get?key=k").0, 404);
    let button = format!("{FORM}{browser}origin: http://{}\r\n", node.http);
    assert!(ask("POST /add?key=k&val=me", &button, "").starts_with("HTTP/1.1 200"));
    assert_eq!(node.get("/get?key=k"), (200, "me".to_owned()));
    // A request of a program: the longest value, with each byte percent-encoded.
    let long = format!("key=k&val={}", "%ff".repeat(1 << 20));
    assert!(ask("POST /add", FORM, &long).starts_with("HTTP/1.1 200"));
}

/// After DNS rebinding, the browser takes the page's requests for same-origin.
#[test]
fn a_page_neither_stores_nor_reads_by_dns_rebinding() {
    let dir = Dir::new("rebound");
    let node = Node::start(&dir, "a", &[]);
    let ask = |line: &str, headers, body| {
        ask_by_name(node.http, "evil.example:30500", line, headers, body)[9..12].to_owned()
    };
    let program = "user-agent: curl/8.5.0\r\naccept: */*\r\n";
    assert_eq!(ask("GET /add?key=k&val=v", program, ""), "200");
    assert_eq!(ask("PUT /v1/agent/service/register", program, r#"{"Name": "web"}"#), "200");
    // A page may set the values of these headers, but cannot omit them.
    let page = "user-agent: curl/8.5.0\r\naccept: */*\r\naccept-language: *\r\n";
    for line in [
        "GET /add?key=k&val=page",
        "POST /add?key=k&val=page",
        "GET /del?key=k",
        "PUT /kv/k",
        "DELETE /kv/k",
        "GET /get?key=k",
        "GET /kv/k",
        "GET /kv",
        "GET /v1/agent/services",
        "PUT /v1/agent/service/deregister/web",
        "PUT /v1/kv/k",
        "POST /leave",
        "GET /status",
    ] {
        assert_eq!(ask(line, page, ""), "403", "{line}");
    }
    assert_eq!(node.get("/get?key=k"), (200, "v".to_owned()));
}

#[test]
fn a_node_on_loopback_shows_other_names_and_sites_only_its_probes() {
    let dir = Dir::new("other-sites");
    let node = Node::start(&dir, "a", &["--insecure", "loopback"]);
    let script = "sec-fetch-site: cross-site\r\n";
    for (method, path) in kv_node::node::http_routes() {
        let line = format!("{} {}", method.replace('*', "GET"), path.replace('*', "k"));
        let is_probe = ["/healthz", "/readyz"].contains(&path);
        let by_name = ask_by_name(node.http, "evil.example", &line, "", "");
        assert_eq!(by_name.starts_with("HTTP/1.1 403"), !is_probe, "{line}: {by_name}");
        let by_script = ask(node.http, &line, script, "");
        assert_eq!(by_script.starts_with("HTTP/1.1 403"), !is_probe && path != "/", "{line}");
        assert!(by_script.contains("cross-origin-resource-policy: same-origin"), "{by_script}");
    }
}

#[test]
fn a_request_that_is_too_long_is_told_what_to_shorten() {
    let dir = Dir::new("long-heads");
    let (node, cell) = (Node::start(&dir, "a", &[]), Cell::start(&dir));
    wait_for("the cell's port opens", || TcpStream::connect(cell.http).ok());
    for (addr, path) in [(node.http, "/healthz"), (cell.http, "/v1/status/leader")] {
        let ask = |path: &str, headers: &str| ask(addr, &format!("GET {path}"), headers, "");
        let long = |len| format!("x: {}\r\n", "a".repeat(len));
        assert!(ask(path, &long(127 << 10)).starts_with("HTTP/1.1 200"));
        assert!(ask(path, &"x: y\r\n".repeat(90)).starts_with("HTTP/1.1 200"));
        for headers in [long(128 << 10), "x: y\r\n".repeat(100)] {
            let refused = ask(path, &headers);
            assert!(
                refused.starts_with("HTTP/1.1 431") && refused.contains("at most 100"),
                "{refused}"
            );
        }
        let refused = ask(&format!("{path}?{}", "a".repeat(65 << 10)), "");
        assert!(refused.starts_with("HTTP/1.1 414") && refused.contains("64 KiB"), "{refused}");
    }
}

/// Most clients send their whole request before they read. These requests exceed the buffers of both sockets, so the
/// client is still sending when the server refuses them.
#[test]
fn a_client_that_is_still_sending_gets_the_refusal_and_no_reset() {
    let dir = Dir::new("early-refusals");
    let (node, cell) = (Node::start(&dir, "a", &[]), Cell::start(&dir));
    wait_for("the cell's port opens", || TcpStream::connect(cell.http).ok());
    let long = "a".repeat(16 << 20);
    for (addr, put) in [(node.http, "PUT /kv/k"), (cell.http, "PUT /v1/kv/k")] {
        for (status, line, headers, body) in [
            ("431", "GET /", format!("x: {long}\r\n"), ""),
            ("400", "PUT /a space", String::new(), &long),
            ("413", put, String::new(), &long),
        ] {
            let refused = ask(addr, line, &headers, body);
            assert!(refused.starts_with(&format!("HTTP/1.1 {status}")), "{line}: {refused}");
        }
    }
}

#[test]
fn a_client_beyond_the_limit_of_connections_can_send_its_body_and_read_the_refusal() {
    let dir = Dir::new("full");
    let program = binary().get_program().to_str().unwrap().to_owned();
    let node_args = "--bind 127.0.0.1:0 --http 127.0.0.1:0 --name a";
    let start = format!("ulimit -n 260 && exec '{program}' node --dev {node_args}");
    let node = Node::spawn(&dir, "a", Command::new("sh").args(["-c", &start]));
    // A client that waits for a change is not idle, so the node does not evict it.
    let mut watchers = Vec::new();
    let mut add_watcher = || {
        let mut watcher = connect(node.http);
        let request = "GET /events?after=999&wait_ms=60000 HTTP/1.1\r\nhost: localhost\r\n\r\n";
        watcher.write_all(request.as_bytes()).unwrap();
        watchers.push(watcher);
    };
    wait_for("all connections are taken", || {
        add_watcher();
        ask(node.http, "GET /healthz", "", "").starts_with("HTTP/1.1 503").then_some(())
    });
    let body = "v".repeat(16 << 20);
    let head =
        format!("PUT /kv/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n", body.len());
    // A refused client has only two seconds, which a busy machine may exceed.
    let refused = wait_for("the whole request is sent and refused", || {
        // The last place may have been taken by a probe that the node had not closed yet.
        add_watcher();
        let (mut client, mut answer) = (connect(node.http), String::new());
        write!(client, "{head}\r\n{body}")
            .and_then(|()| client.read_to_string(&mut answer))
            .ok()?;
        answer.starts_with("HTTP/1.1 503").then_some(answer)
    });
    assert!(refused.contains("too many"), "{refused}");
}

/// Memory of a process in KiB.
#[cfg(target_os = "linux")]
fn memory(process: u32) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

#[cfg(target_os = "linux")]
#[test]
fn clients_of_long_answers_take_no_memory_after_that_and_unread_ones_have_a_limit() {
    const LEN: usize = 1 << 20;
    let dir = Dir::new("long-answers");
    let node = Node::start(&dir, "a", &[]);
    assert!(ask(node.http, "PUT /kv/k", "", &"v".repeat(LEN)).starts_with("HTTP/1.1 200"));
    let begin = || {
        let mut client = connect(node.http);
        write!(client, "GET /kv/k HTTP/1.1\r\nhost: {}\r\n\r\n", node.http).unwrap();
        let mut status = [0; 12];
        client.read_exact(&mut status).unwrap();
        (client, status[9..] == *b"200")
    };
    let before = memory(node.id());
    let idle = [(); 64].map(|()| {
        let (mut client, _) = begin();
        client.read_exact(&mut vec![0; LEN]).unwrap();
        client
    });
    let kept = memory(node.id()).saturating_sub(before);
    assert!(kept < 16 << 10, "{kept} KiB for {} clients", idle.len());
    // The limit for clients at one address is 192 MiB.
    let unread: Vec<_> = (0..400).map(|_| begin()).collect();
    let served = unread.iter().filter(|(_, is_served)| *is_served).count();
    assert!((150..=192).contains(&served), "{served}");
    assert!(node.get("/healthz").0 == 200 && memory(node.id()).saturating_sub(before) < 300 << 10);
}

#[test]
fn idle_clients_do_not_lock_others_out() {
    let dir = Dir::new("idle");
    let resp = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
    let node_args = "--bind 127.0.0.1:0 --http 127.0.0.1:0 --name a --resp";
    let program = binary().get_program().to_str().unwrap().to_owned();
    let start = format!("ulimit -n 260 && exec '{program}' node --dev {node_args} {resp}");
    let node = Node::spawn(&dir, "a", Command::new("sh").args(["-c", &start]));
    // Without limits, these connections would exhaust the node's file descriptors.
    let idle: Vec<TcpStream> = (0..300).map(|_| connect(node.http)).collect();
    assert_eq!(node.get("/healthz").0, 200);
    let mut redis = connect(resp);
    redis.write_all(b"SELECT 0\r\n").unwrap();
    let mut reply = [0; 5];
    redis.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+OK\r\n");
    drop(idle);
    let mut others: Vec<TcpStream> = (0..100).map(|_| connect(resp)).collect();
    let mut refused = String::new();
    others.pop().unwrap().read_to_string(&mut refused).unwrap();
    assert_eq!(refused, "-ERR max number of clients reached\r\n");
}

#[test]
fn any_number_of_clients_can_wait_for_changes() {
    let dir = Dir::new("watchers");
    let node = Node::start(&dir, "a", &[]);
    let mut watchers: Vec<TcpStream> = (0..80).map(|_| connect(node.http)).collect();
    for watcher in &mut watchers {
        let line = "GET /events?after=999&wait_ms=30000 HTTP/1.1";
        write!(watcher, "{line}\r\nhost: {}\r\nconnection: close\r\n\r\n", node.http).unwrap();
    }
    // The node reads each of those requests before this one.
    node.get("/healthz");
    let _other = Node::start(&dir, "b", &["--join", &node.join()]);
    for mut watcher in watchers {
        let mut answer = String::new();
        watcher.read_to_string(&mut answer).unwrap();
        assert!(answer.contains("\"b\""), "told too early: {answer}");
    }
}
