//! TLS at the HTTP ports of nodes and cells, for the commands, the lock library and forwarded requests.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};

use rumormill_lock::blocking::Client;
use rumormill_lock::{ClientError, Tls};

use crate::common::{Cell, Dir, Node, TIMEOUT, binary, free_ports, wait_for};

const TOKEN: &str = "s3cret";

/// A directory with two authorities, `ca` and `other-ca`, and with a token file as Windows' editors save it.
struct Pki(Dir);

impl Pki {
    fn new(test: &str) -> Self {
        let pki = Self(Dir::new(test));
        for name in ["ca", "other-ca"] {
            pki.openssl(&format!("{} -x509 -days 2 -out {name}.pem", Self::request(name)));
        }
        pki.0.file("token", &format!("\u{feff}{TOKEN}\r\n"));
        pki
    }

    fn request(name: &str) -> String {
        format!(
            "req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -keyout {name}.key"
        )
    }

    fn openssl(&self, line: &str) {
        let mut command = Command::new("openssl");
        let output = command.args(line.split(' ')).current_dir(self.0.path()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Writes NAME.pem and NAME.key, valid for 127.0.0.1 and for NAME.test.
    fn issue(&self, name: &str, authority: &str) {
        self.0.file("extensions", &format!("subjectAltName=IP:127.0.0.1,DNS:{name}.test"));
        self.openssl(&format!("{} -out request", Self::request(name)));
        self.openssl(&format!(
            "x509 -req -in request -CA {authority}.pem -CAkey {authority}.key -set_serial 1 -days 2 \
             -extfile extensions -out {name}.pem"
        ));
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Issues a certificate, and returns the flags of a server with it and with the token. A word in `more` that ends in
    /// `.pem` names a file.
    fn server_flags(&self, name: &str, more: &str) -> Vec<String> {
        self.issue(name, "ca");
        let line = format!(
            "--http-tls-cert {name}.pem --http-tls-key {name}.key --http-token-file token --require-token {more}"
        );
        let is_file = |word: &str| self.0.path().join(word).is_file();
        let word = |word: &str| if is_file(word) { self.path(word) } else { word.to_owned() };
        line.split_whitespace().map(word).collect()
    }

    fn node(&self, name: &str, more: &str) -> Node {
        let flags = self.server_flags(name, more);
        Node::start(&self.0, name, &flags.iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn cell(&self, more: &str) -> Cell {
        let flags = self.server_flags("cell", more);
        let cell = Cell::start_with(&self.0, &flags.iter().map(String::as_str).collect::<Vec<_>>());
        wait_for("the port opens", || TcpStream::connect(cell.http).ok());
        cell
    }

    fn command(&self, line: &str) -> Command {
        let mut command = binary();
        command.args(line.split(' ')).current_dir(self.0.path()).stdin(Stdio::null());
        command
    }

    /// Returns a command that gets the address, the CA file and the token from variables.
    fn client(&self, addr: SocketAddr, line: &str) -> Command {
        let mut command = self.command(line);
        command.env("KV_DEMO_ADDR", format!("https://{addr}/"));
        command.envs([("KV_DEMO_CA_FILE", "ca.pem"), ("KV_DEMO_TOKEN_FILE", "token")]);
        command
    }

    fn tls(&self) -> Tls {
        Tls::default().with_ca_file(self.path("ca.pem")).unwrap()
    }

    fn library(&self, addr: SocketAddr, tls: Tls) -> Client {
        let client = Client::new([format!("https://{addr}")]).with_tls(tls);
        client.with_token_file(self.path("token")).unwrap().on_silence(|_| {})
    }
}

/// Returns the output of a command that must succeed.
#[track_caller]
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the last line of a command that must fail. On a slow machine, a notice about waiting comes first.
#[track_caller]
fn refusal(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(!output.status.success(), "{command:?} must fail");
    String::from_utf8_lossy(&output.stderr).lines().last().unwrap().to_owned()
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text:?}");
}

#[test]
fn the_commands_for_nodes_speak_https() {
    let pki = Pki::new("https-node");
    let mut node = pki.node("n1", "");
    assert_contains(&fs::read_to_string(pki.path("n1.out")).unwrap(), "HTTP on https://127.0.0.1:");
    // A client that never begins its handshake must not delay the others, nor the node's end.
    let _silent = TcpStream::connect(node.http).unwrap();
    for (line, expected) in [
        ("members", "n1"),
        ("leader", "n1"),
        ("top", "n1"),
        ("kv put color green", ""),
        ("kv get color", "green"),
        ("service add web --port 80", ""),
        ("run job -- echo ran", "ran"),
    ] {
        assert_contains(&output(&mut pki.client(node.http, line)), expected);
    }
    wait_for("the service is listed", || {
        output(&mut pki.client(node.http, "services")).contains("web").then_some(())
    });
    // A node without other members is a finding, so the exit code says nothing about TLS.
    let doctor = pki.client(node.http, "doctor").output().unwrap();
    assert_contains(&String::from_utf8_lossy(&doctor.stdout), "n1");
    assert_contains(&refusal(&mut pki.client(node.http, "forget nobody")), "nobody");
    // A CA file implies TLS, and a flag wins over its variable.
    let flags = format!("--http {} --ca-file ca.pem --token-file token", node.http);
    let mut get = pki.command(&format!("kv get color {flags}"));
    assert_eq!(output(get.env("KV_DEMO_CA_FILE", "other-ca.pem")), "green");
    // The node has the only copy of its key.
    assert_contains(&refusal(&mut pki.client(node.http, "leave")), "may be lost");
    assert!(node.wait_end().success());
}

#[test]
fn errors_of_tls_name_the_fix_and_a_renewed_certificate_is_served() {
    let pki = Pki::new("https-errors");
    let (node, plain) = (pki.node("n1", ""), Node::start(&pki.0, "plain", &[]));
    let (addr, port) = (node.http, node.http.port());
    let check = |flags: &str, fix: &str| {
        for command in ["members", "kv get a", "cell status"] {
            assert_contains(&refusal(&mut pki.command(&format!("{command} {flags}"))), fix);
        }
    };
    check(&format!("--http https://{addr}"), "unknown authority");
    check(&format!("--http https://{addr} --ca-file other-ca.pem"), "--ca-file");
    check(&format!("--http https://localhost:{port} --ca-file ca.pem"), "another name");
    check(&format!("--http {addr}"), "write https://");
    check(&format!("--http https://{}", plain.http), "does not speak TLS");
    check(&format!("--http {addr} --ca-file ca.key"), "--ca-file: ca.key has no certificate");
    check(&format!("--http {addr} --client-cert n1.pem"), "--client-key");
    check(&format!("--http {addr} --token-file missing"), "--token-file: no such file");
    let without_token = format!("members https://{addr} --ca-file ca.pem");
    assert_contains(&refusal(&mut pki.command(&without_token)), "requires a token");
    let mixed = format!("cell status https://{addr},http://{addr}");
    assert_contains(&refusal(&mut pki.command(&mixed)), "mix http:// and https://");
    let unfit = "node --check --http-tls-cert n1.pem --http-tls-key ca.key";
    assert_contains(&refusal(&mut pki.command(unfit)), "is not that of the certificate");

    pki.issue("n1", "other-ca");
    output(&mut pki.client(addr, "members --ca-file other-ca.pem"));
    // `openssl ca` is the only command that sets past dates in all versions.
    pki.0.file("index", "");
    let config = "[ca]\ndefault_ca=a\n[a]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\nserial=serial\n\
                  default_md=sha256\npolicy=p\n[p]\nCN=supplied\n";
    pki.0.file("config", config);
    pki.openssl(
        "ca -batch -notext -config config -cert ca.pem -keyfile ca.key -in request -extfile extensions \
         -startdate 200101000000Z -enddate 200102000000Z -out n1.pem",
    );
    check(&format!("--http {addr} --ca-file ca.pem"), "has expired");
}

#[test]
fn a_cell_with_client_certificates_serves_commands_and_the_library() {
    let pki = Pki::new("https-cell");
    fs::copy(pki.path("ca.pem"), pki.path("clients.pem")).unwrap();
    let cell = pki.cell("--http-tls-client-ca clients.pem");
    pki.issue("me", "ca");
    pki.issue("stranger", "other-ca");
    let client = |name: &str, line: &str| {
        let mut command = pki.client(cell.http, line);
        command.env("KV_DEMO_CLIENT_CERT", format!("{name}.pem"));
        command.env("KV_DEMO_CLIENT_KEY", format!("{name}.key"));
        command
    };
    let chat = format!("chat --group g --cell https://{}", cell.http);
    for (line, expected) in [
        ("kv put color green", ""),
        ("lock jobs/a -- echo locked", "locked"),
        ("cell status", "leads"),
        ("top", "leads"),
        ("cell backup backup.json", ""),
        (&chat, ""),
    ] {
        assert_contains(&output(&mut client("me", line)), expected);
    }
    for line in ["kv get color", "cell status", "lock a -- true", "keys list", &chat] {
        let refused = refusal(&mut pki.client(cell.http, line));
        assert_contains(&refused, "requires a client certificate");
    }
    for line in ["kv get color", "cell status"] {
        assert_contains(&refusal(&mut client("stranger", line)), "refuses the client certificate");
    }

    let tls = pki.tls().with_client_certificate(pki.path("me.pem"), pki.path("me.key")).unwrap();
    let library = pki.library(cell.http, tls.with_server_name("cell.test").unwrap());
    let large = "x".repeat(400_000);
    library.put("large", &large).unwrap();
    assert!(library.get("large").unwrap() == Some(large));
    let refused = pki.library(cell.http, Tls::default()).get("color").unwrap_err();
    assert!(
        matches!(&refused, ClientError::Refused { why, .. } if why.contains("unknown authority"))
    );

    // A probe has no certificate.
    let stream = TcpStream::connect(cell.http).unwrap();
    let mut probe = pki.tls().connect_blocking("127.0.0.1", stream).unwrap();
    let request = b"GET /healthz HTTP/1.1\r\nhost: cell.test\r\nconnection: close\r\n\r\n";
    std::io::Write::write_all(&mut probe, request).unwrap();
    assert!(std::io::read_to_string(probe).unwrap().starts_with("HTTP/1.1 200"));

    fs::copy(pki.path("other-ca.pem"), pki.path("clients.pem")).unwrap();
    assert_eq!(output(&mut client("stranger", "kv get color")), "green");
    assert_contains(&refusal(&mut client("me", "kv get color")), "refuses the client certificate");
}

#[test]
fn a_node_forwards_to_its_cell_over_tls() {
    let pki = Pki::new("https-forward");
    let cell = pki.cell("--http-tls-client-ca ca.pem");
    let gossip = SocketAddr::new(cell.http.ip(), cell.http.port() - 1);
    let finding = pki.node("finding", &format!("--ca-file ca.pem --join {gossip}"));
    let named = pki.node("named", &format!("--ca-file ca.pem --cell https://{}", cell.http));
    let wary = pki.node("wary", &format!("--ca-file other-ca.pem --cell https://{}", cell.http));
    let client = |node: &Node| pki.library(node.http, pki.tls());
    wait_for("the cell serves", || client(&named).put("color", "green").ok());
    let value = wait_for("gossip shows the cell", || client(&finding).get("color").ok());
    assert_eq!(value.as_deref(), Some("green"));
    for refused in [client(&wary).get("color").map(drop), client(&wary).put("color", "red")] {
        let Err(ClientError::Refused { status: 502, why }) = refused else { panic!("{refused:?}") };
        assert_contains(&why, "unknown authority");
    }
}

#[test]
fn a_host_name_needs_no_token_over_tls_but_a_client_cannot_claim_tls() {
    use std::io::{Write as _, read_to_string};

    let request = "GET /v1/status/leader HTTP/1.1\r\nhost: cell.test\r\nrumormill-over-tls: 1\r\nconnection: close\r\n\r\n";
    let (pki, plain_dir) = (Pki::new("https-names"), Dir::new("https-names-plain"));
    pki.issue("cell", "ca");
    let (cert, key) = (pki.path("cell.pem"), pki.path("cell.key"));
    let cell = Cell::start_with(&pki.0, &["--http-tls-cert", &cert, "--http-tls-key", &key]);
    let plain = Cell::start(&plain_dir);
    let connect = |addr| wait_for("the port opens", || TcpStream::connect(addr).ok());
    let mut stream = pki.tls().connect_blocking("cell.test", connect(cell.http)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    assert_contains(&read_to_string(stream).unwrap(), "HTTP/1.1 200");
    // A node forwards under such a name what a cell without tokens must refuse.
    let mut stream = pki.tls().connect_blocking("cell.test", connect(cell.http)).unwrap();
    stream.write_all(request.replace("cell.test", "rules-required.invalid").as_bytes()).unwrap();
    assert_contains(&read_to_string(stream).unwrap(), "HTTP/1.1 403");
    let mut stream = connect(plain.http);
    stream.write_all(request.as_bytes()).unwrap();
    assert_contains(&read_to_string(stream).unwrap(), "HTTP/1.1 403");
}

#[test]
fn a_client_may_half_close_with_or_without_close_notify() {
    use std::io::{Read as _, Write as _, read_to_string};

    let pki = Pki::new("https-half-close");
    let node = pki.node("n1", "");
    let send = |line: &str, notifies: bool| {
        let socket = TcpStream::connect(node.http).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut stream = pki.tls().connect_blocking("127.0.0.1", socket).unwrap();
        let headers = format!("host: localhost\r\nauthorization: Bearer {TOKEN}");
        write!(stream, "{line} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        if notifies {
            stream.conn.send_close_notify();
        }
        stream.flush().unwrap();
        stream.sock.shutdown(std::net::Shutdown::Write).unwrap();
        stream
    };
    let mut watches = [true, false].map(|notifies| send("GET /kv/k?wait_ms=30000", notifies));
    // The server probes a request that waits by sending the first byte of the response.
    for watch in &mut watches {
        watch.read_exact(&mut [0]).unwrap();
    }
    for notifies in [true, false] {
        assert_contains(&read_to_string(send("PUT /kv/k", notifies)).unwrap(), "HTTP/1.1 200");
    }
    for watch in watches {
        assert!(read_to_string(watch).unwrap().starts_with("TTP/1.1 200"));
    }
}

#[test]
fn consuls_variables_are_a_fallback() {
    let pki = Pki::new("https-consul");
    let node = pki.node("n1", "--http-tls-client-ca ca.pem");
    let plain =
        Node::start(&pki.0, "plain", &["--http-token-file", &pki.path("token"), "--require-token"]);
    let addr = format!("https://localhost:{}", node.http.port());
    let members = |more: &[(&str, &str)]| {
        let mut command = pki.command("members");
        command.envs([
            ("KV_DEMO_ADDR", &*addr),
            ("CONSUL_CACERT", "ca.pem"),
            ("CONSUL_CLIENT_CERT", "n1.pem"),
            ("CONSUL_CLIENT_KEY", "n1.key"),
            ("CONSUL_TLS_SERVER_NAME", "n1.test"),
            ("CONSUL_HTTP_TOKEN", TOKEN),
        ]);
        command.envs(more.iter().copied());
        command
    };
    assert_contains(&output(&mut members(&[])), "n1");
    output(&mut members(&[("CONSUL_HTTP_TOKEN", "wrong"), ("CONSUL_HTTP_TOKEN_FILE", "token")]));
    output(&mut members(&[("CONSUL_HTTP_TOKEN", "wrong"), ("KV_DEMO_TOKEN_FILE", "token")]));
    output(&mut members(&[("CONSUL_CACERT", "other-ca.pem"), ("KV_DEMO_CA_FILE", "ca.pem")]));

    // Without TLS, Consul's token goes only to Consul's address.
    let (plain_addr, elsewhere) = (plain.http.to_string(), format!("127.0.0.1:{}", free_ports(1)));
    let at_plain = |consul_addr: &str, is_ssl: &str| {
        members(&[
            ("KV_DEMO_ADDR", &plain_addr),
            ("CONSUL_HTTP_ADDR", consul_addr),
            ("CONSUL_HTTP_SSL", is_ssl),
        ])
    };
    assert_contains(&output(&mut at_plain(&plain_addr, "false")), "plain");
    assert_contains(&refusal(&mut at_plain(&plain_addr, "true")), "requires a token");
    assert_contains(&refusal(&mut at_plain(&elsewhere, "false")), "requires a token");
}
