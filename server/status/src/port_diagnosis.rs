//! Diagnosis of connections to a wrong port: recognises the service there and names the port to use instead.

use std::io::{self, Read, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::OnceLock;
use std::time::Duration;

use kv_basics::refusal_code::RefusalCode;
use kv_config::SeedAddr;
use rumormill::wire::DecodeError;
use rumormill::{Node, StreamError, StreamFailure};

use crate::member_role::is_server_of_cell;

/// Beginning of the message about a gossip address where another service answers.
pub(crate) const NO_GOSSIP: &str = "not a gossip port";
/// Message about a seed where only a server of a cell was joined.
pub const CELL_JOINED: &str =
    "a server of a cell answers there, which does not store the keys of nodes: join a node, too";

/// Timeout for connecting to a port and for reading its answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which a process that was shutting down no longer accepts connections.
const ENDED_WITHIN: Duration = Duration::from_millis(300);
/// Maximum number of bytes read of an answer.
const ANSWER_LEN_MAX: u64 = 4 << 10;
/// First byte of an alert, the answer of TLS to anything unexpected.
const TLS_ALERT: u8 = 21;

/// Guesses the service by the first byte of its answer to an unknown request.
const fn guess_service(first: u8) -> &'static str {
    match first {
        b'H' | b'<' => "HTTP",
        b'-' | b'+' => "Redis",
        b'S' => "SSH",
        b'2' | b'5' => "mail or FTP",
        TLS_ALERT => "TLS",
        _ => "something else",
    }
}

// ── Ports of gossip ─────────────────────────────────────────────────────────────────────────────────

/// Explains why a seed could not be joined.
#[must_use]
pub fn why_not_joined(failure: &StreamFailure) -> String {
    match failure {
        // Gossip messages begin with smaller numbers.
        StreamFailure::Answer(StreamError::Message(DecodeError::UnexpectedType(first)))
            if *first >= TLS_ALERT =>
        {
            let service = guess_service(*first);
            format!("{NO_GOSSIP}, {service} answers there: give its gossip port, such as 7946")
        }
        failure => failure.to_string(),
    }
}

/// Whether a server of a cell, not a node, listens at an address.
#[must_use]
pub fn is_cell_at(node: &Node, addr: std::net::SocketAddr) -> bool {
    node.members().any(|member| member.addr == addr && is_server_of_cell(&member))
}

// ── Ports of HTTP ───────────────────────────────────────────────────────────────────────────────────

/// Kind of server behind an HTTP address.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ServerKind {
    Node,
    Cell,
    /// A web server of another kind.
    Other,
    /// A server that answers, but not by HTTP.
    Speaks(&'static str),
    /// A server that closes the connection without an answer.
    Silent,
    /// A server with which the command does not agree on TLS, and a message that names the fix.
    TlsMismatch(String),
}

/// Sends a request over TLS to a host, through a connected socket, and returns what [`read_answer`] reads. The error
/// explains a failure of TLS, and is `None` for other failures.
pub type TlsExchange = fn(&str, TcpStream, &[u8]) -> Result<Vec<u8>, Option<String>>;

static TLS_EXCHANGE: OnceLock<TlsExchange> = OnceLock::new();

/// Makes this process diagnose HTTP ports over TLS. The caller supplies TLS, on which this crate does not depend.
pub fn use_tls(exchange: TlsExchange) {
    TLS_EXCHANGE.get_or_init(|| exchange);
}

/// Reads as much of an answer as a diagnosis needs.
///
/// # Errors
///
/// I/O errors of the stream. `answer` then has the bytes before the error.
pub fn read_answer(stream: &mut dyn Read, answer: &mut Vec<u8>) -> io::Result<usize> {
    stream.take(ANSWER_LEN_MAX).read_to_end(answer)
}

/// Explains why a command for nodes failed, if a server of another kind answers at the address.
#[must_use]
pub fn diagnose_node_port(addr: &SeedAddr) -> Option<String> {
    let name = "name the HTTP port of a node, such as 30500";
    let scheme = if TLS_EXCHANGE.get().is_some() { "https://" } else { "" };
    match identify(addr)? {
        ServerKind::Node | ServerKind::Other => None,
        ServerKind::Cell => Some(format!(
            "a server of a cell answers at {addr}, not a node: {name}; `kv-demo cell status --http {scheme}{addr}` asks the cell"
        )),
        ServerKind::TlsMismatch(why) => Some(format!("{addr}: {why}")),
        stranger => Some(format!("{}: {name}", no_http(addr, &stranger))),
    }
}

/// Whether a server of a cell answers at the address.
#[must_use]
pub fn is_cell(addr: &SeedAddr) -> bool {
    identify(addr) == Some(ServerKind::Cell)
}

/// Returns whether a node answers at the address.
#[must_use]
pub fn is_node(addr: &SeedAddr) -> bool {
    identify(addr) == Some(ServerKind::Node)
}

/// Returns whether any server accepts connections at the address.
#[must_use]
pub fn is_listening(addr: &SeedAddr) -> bool {
    connect(addr).is_some()
}

/// Finds the server that runs on this machine in place of the expected one. If `addr` is the default address of a node
/// and nothing listens there, returns the default address of a cell's server, provided that such a server answers. The
/// same holds the other way round.
#[must_use]
pub fn other_default(addr: &SeedAddr) -> Option<SeedAddr> {
    // The exact text is required, because a real Consul on port 8500 must not pass for a cell.
    let (port, text) = match (addr.host.as_str(), addr.port) {
        ("127.0.0.1", 30_500) => (8_500, "\r\nthe server runs\n"),
        ("127.0.0.1", 8_500) => (30_500, "\r\nthe node runs\n"),
        _ => return None,
    };
    let other = SeedAddr { host: addr.host.clone(), port };
    let answers = || http_get(&other, "/healthz").is_ok_and(|it| it.ends_with(text.as_bytes()));
    (!is_listening(addr) && answers()).then_some(other)
}

/// Explains why a command for cells failed, if a server of another kind answers at the address.
#[must_use]
pub fn diagnose_cell_port(addr: &SeedAddr) -> Option<String> {
    let name = "name the HTTP port of a cell's server, such as 8500";
    match identify(addr)? {
        ServerKind::Cell | ServerKind::Other => None,
        ServerKind::Node => {
            Some(format!("a node of the gossip store answers at {addr}, not a cell: {name}"))
        }
        ServerKind::TlsMismatch(why) => Some(format!("{addr}: {why}")),
        stranger => Some(format!("{}: {name}", no_http(addr, &stranger))),
    }
}

fn no_http(addr: &SeedAddr, who: &ServerKind) -> String {
    match who {
        ServerKind::Speaks(service) => format!("{service} answers at {addr}, not HTTP"),
        _ => format!("no HTTP server answers at {addr}, which may be a gossip port"),
    }
}

/// Identifies the server at an address. `None` if no answer arrives in time.
fn identify(addr: &SeedAddr) -> Option<ServerKind> {
    probe(addr).map_or_else(|why| why.map(ServerKind::TlsMismatch), Some)
}

/// Asks the server what it is. The error explains a failure of TLS, and is `None` if no answer arrives in time.
fn probe(addr: &SeedAddr) -> Result<ServerKind, Option<String>> {
    let mut answer = http_get(addr, "/healthz")?;
    if answer.is_empty() {
        std::thread::sleep(ENDED_WITHIN);
        answer = http_get(addr, "/healthz")?;
    }
    let Some(&first) = answer.first() else { return Ok(ServerKind::Silent) };
    if !answer.starts_with(b"HTTP/") {
        return Ok(ServerKind::Speaks(guess_service(first)));
    }
    check_tls_refusal(&answer)?;
    if String::from_utf8_lossy(&answer).contains("the node runs") {
        return Ok(ServerKind::Node);
    }
    // The next request has no token, and a cell would record its refusal in the audit log.
    if answer.ends_with(b"\r\nthe server runs\n") {
        return Ok(ServerKind::Cell);
    }
    // Consul has this route, too, but cells imitate Consul.
    let leader = http_get(addr, "/v1/status/leader")?;
    check_tls_refusal(&leader)?;
    let is_cell = leader.starts_with(b"HTTP/1.1 200") && leader.ends_with(b"\"");
    // If a token is required, the error names the header, and the client will report that itself.
    let is_closed = leader.starts_with(b"HTTP/1.1 403")
        && String::from_utf8_lossy(&leader).contains("X-Consul-Token");
    Ok(if is_cell || is_closed { ServerKind::Cell } else { ServerKind::Other })
}

/// Returns the server's message as an error if the server asks for TLS or for a client certificate.
fn check_tls_refusal(answer: &[u8]) -> Result<(), String> {
    let answer = String::from_utf8_lossy(answer);
    let text = answer.lines().last().unwrap_or_default();
    let code =
        answer.lines().find_map(|line| line.strip_prefix(RefusalCode::HEADER)?.strip_prefix(": "));
    let is_refusal = [RefusalCode::TlsRequired, RefusalCode::CertificateRequired]
        .iter()
        .any(|reason| reason.matches(code.map(str::as_bytes)));
    if is_refusal { Err(text.to_owned()) } else { Ok(()) }
}

fn connect(addr: &SeedAddr) -> Option<TcpStream> {
    let mut addrs = addr.to_string().to_socket_addrs().ok()?;
    let socket = addrs.find_map(|addr| TcpStream::connect_timeout(&addr, TIMEOUT).ok())?;
    socket.set_read_timeout(Some(TIMEOUT)).ok()?;
    // A request follows the last message of a TLS handshake, and must not wait for its acknowledgement.
    socket.set_nodelay(true).ok()?;
    Some(socket)
}

fn http_get(addr: &SeedAddr, path: &str) -> Result<Vec<u8>, Option<String>> {
    let mut socket = connect(addr).ok_or(None)?;
    let request = format!("GET {path} HTTP/1.1\r\nhost: {addr}\r\nconnection: close\r\n\r\n");
    if let Some(exchange) = TLS_EXCHANGE.get() {
        return exchange(&addr.host, socket, request.as_bytes());
    }
    // A server that stops reading early may still have answered.
    let _ = socket.write_all(request.as_bytes());
    let mut answer = Vec::new();
    match read_answer(&mut socket, &mut answer) {
        // No answer: the server waits for more input in another protocol.
        Err(error) if answer.is_empty() && error.kind() != io::ErrorKind::ConnectionReset => {
            Err(None)
        }
        _ => Ok(answer),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// Address of a server that sends the same answer to each client.
    fn addr(words: &'static [u8]) -> SeedAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for socket in listener.incoming().take(2) {
                let mut socket = socket.unwrap();
                let _ = socket.read(&mut [0; 512]);
                socket.write_all(words).unwrap();
            }
        });
        SeedAddr::from(addr)
    }

    #[test]
    fn the_service_at_a_wrong_http_port_is_named_with_the_right_port() {
        let node = b"HTTP/1.1 200 OK\r\n\r\nthe node runs\n";
        let cell = b"HTTP/1.1 200 OK\r\n\r\n\"127.0.0.1:8300\"";
        for (words, for_node, for_cell) in [
            (&node[..], None, Some("a node of the gossip store answers")),
            (cell, Some("a server of a cell answers"), None),
            (
                b"HTTP/1.1 403 Forbidden\r\n\r\nsend the token as X-Consul-Token",
                Some("a server of a cell answers"),
                None,
            ),
            (b"HTTP/1.1 404 Not Found\r\n\r\n", None, None),
            (b"-ERR unknown command\r\n", Some("Redis answers"), Some("Redis answers")),
            (b"SSH-2.0-OpenSSH_9.2\r\n", Some("SSH answers"), Some("SSH answers")),
            (b"\x15\x03\x01\x00\x02\x02\x46", Some("TLS answers"), Some("TLS answers")),
            (b"", Some("gossip port"), Some("gossip port")),
        ] {
            let told = [diagnose_node_port(&addr(words)), diagnose_cell_port(&addr(words))];
            let fixes = ["such as 30500", "such as 8500"];
            for ((told, expected), fix) in told.iter().zip([for_node, for_cell]).zip(fixes) {
                let is_right = match (told, expected) {
                    (Some(told), Some(expected)) => told.contains(expected) && told.contains(fix),
                    (told, expected) => told.is_none() && expected.is_none(),
                };
                assert!(is_right, "{told:?} for {:?}", String::from_utf8_lossy(words));
            }
        }
    }

    #[test]
    fn the_service_at_a_wrong_gossip_port_is_named() {
        for (first, service) in [
            (b'H', "HTTP"),
            (b'<', "HTTP"),
            (b'-', "Redis"),
            (b'S', "SSH"),
            (b'2', "mail"),
            (21, "TLS"),
            (b'[', "something else"),
        ] {
            let answer = StreamError::Message(DecodeError::UnexpectedType(first));
            let why = why_not_joined(&StreamFailure::Answer(answer));
            assert!(why.starts_with(NO_GOSSIP) && why.contains(service), "{why}");
        }
        let answer = StreamError::Message(DecodeError::UnexpectedType(3));
        assert!(!why_not_joined(&StreamFailure::Answer(answer)).contains(NO_GOSSIP));
    }
}
