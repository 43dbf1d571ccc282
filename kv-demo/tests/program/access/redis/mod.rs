//! Tokens at the Redis ports of nodes and cells.

mod connections;
mod listing;
mod matrix;
mod scripts;

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;

use super::{AccessFiles, secret};
use crate::common::redis::Client;
use crate::common::{Cell, Dir, Node, free_ports, wait_for};

/// The single password of all servers, which allows everything.
const PASSWORD: &str = "single-password";
/// Error of a script that a busy machine has delayed. The script has written nothing, and can be sent again.
const SCRIPT_TIMEOUT: &str = "-ERR the script took too long";

/// A node in cache mode or a cell of one server, with an access file, an audit log and a password.
struct Server {
    addr: SocketAddr,
    files: AccessFiles,
    node: Option<Node>,
    cell: Option<Cell>,
    dir: Dir,
}

impl Server {
    fn node() -> Self {
        let (mut server, flags) = Self::prepare();
        let flags: Vec<&str> = flags.iter().map(String::as_str).chain(["--cache"]).collect();
        server.node = Some(Node::start(&server.dir, "a", &flags));
        wait_until_served(server.addr);
        server
    }

    fn cell() -> Self {
        let (mut server, flags) = Self::prepare();
        let flags = flags.iter().map(String::as_str).chain(["--fsync", "everysec"]);
        server.cell = Some(Cell::start_with(&server.dir, &flags.collect::<Vec<_>>()));
        wait_until_served(server.addr);
        server
    }

    /// Returns a server that has not been started, and its flags.
    fn prepare() -> (Self, Vec<String>) {
        let (dir, addr) = (Dir::new("redis-access"), free_addr());
        let (files, password) = (AccessFiles::new(&dir), dir.file("password", PASSWORD));
        let own = ["--resp", &addr.to_string(), "--resp-password-file", password.to_str().unwrap()];
        let flags = files.flags().into_iter().chain(own).map(str::to_owned).collect();
        (Self { addr, files, node: None, cell: None, dir }, flags)
    }

    fn connect(&self, token: &str) -> Connection {
        Connection::with_token(self.addr, token)
    }
}

fn free_addr() -> SocketAddr {
    ([127, 0, 0, 1], free_ports(1)).into()
}

fn wait_until_served(addr: SocketAddr) {
    let mut admin = Connection::with_token(addr, "admin");
    wait_for("the server accepts writes", || (admin.say("del nothing") == ":0").then_some(()));
}

/// A connection whose keys and replies may be binary.
struct Connection(Client);

impl Connection {
    fn new(addr: SocketAddr) -> Self {
        Self(Client::new(addr))
    }

    fn with_token(addr: SocketAddr, name: &str) -> Self {
        let mut connection = Self::new(addr);
        connection.expect(&format!("auth {name} {}", secret(name)), "+OK");
        connection
    }

    fn send(&mut self, words: &[&[u8]]) {
        let mut request = format!("*{}\r\n", words.len()).into_bytes();
        for word in words {
            request.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
        }
        self.0.0.get_mut().write_all(&request).unwrap();
    }

    /// Reads a reply. Returns its strings and its other lines, without the structure of its arrays.
    fn read(&mut self) -> Vec<Vec<u8>> {
        let head = self.0.line();
        assert!(!head.is_empty(), "the server has closed the connection");
        match (&head[..1], head[1..].parse::<usize>()) {
            ("$", Ok(len)) => {
                let mut bytes = vec![0; len + 2];
                self.0.0.read_exact(&mut bytes).unwrap();
                vec![bytes[..len].to_vec()]
            }
            ("*", Ok(len)) => (0..len).flat_map(|_| self.read()).collect(),
            ("%", Ok(len)) => (0..2 * len).flat_map(|_| self.read()).collect(),
            _ => vec![head.into_bytes()],
        }
    }

    /// Reads a reply as text, with blanks between its parts.
    fn read_text(&mut self) -> String {
        String::from_utf8_lossy(&self.read().join(&b' ')).into_owned()
    }

    fn call(&mut self, words: &[&[u8]]) -> Vec<Vec<u8>> {
        wait_for("no script times out", || {
            self.send(words);
            let is_late = |part: &Vec<u8>| part.starts_with(SCRIPT_TIMEOUT.as_bytes());
            Some(self.read()).filter(|reply| !reply.iter().any(is_late))
        })
    }

    /// Sends an inline command, and returns the reply as text.
    fn say(&mut self, line: &str) -> String {
        wait_for("no script times out", || {
            self.0.send(&format!("{line}\r\n"));
            Some(self.read_text()).filter(|reply| !reply.starts_with(SCRIPT_TIMEOUT))
        })
    }

    #[track_caller]
    fn expect(&mut self, line: &str, expected: &str) {
        assert_eq!(self.say(line), expected, "{line}");
    }

    #[track_caller]
    fn expect_error(&mut self, line: &str, code: &str) {
        let reply = self.say(line);
        assert!(reply.starts_with(&format!("-{code} ")), "{line}: {reply}");
    }
}

/// Waits for a line about `last_key`. Returns outcome, token, operation and key of all lines, with `-` for a missing field.
fn audit_lines(files: &AccessFiles, last_key: &str) -> Vec<String> {
    let lines = files.wait_for_audit(|line| line["key"] == last_key);
    let summaries = lines.iter().map(|line| {
        assert!(line["client"].as_str().unwrap().starts_with("127.0.0.1:"), "{line}");
        let fields = ["outcome", "token", "operation", "key"];
        fields.map(|field| line[field].as_str().unwrap_or("-")).join(" ")
    });
    summaries.collect()
}
