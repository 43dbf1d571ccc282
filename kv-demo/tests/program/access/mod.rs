//! Named tokens, their rules and the audit log, at every entrance of nodes and cells.

mod cell_http;
mod node_keys;
mod node_matrix;
mod node_services;
mod redis;
mod token_file;

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

use kv_config::secret::Password;
use serde_json::Value;

use crate::common::{Dir, TIMEOUT, wait_for};

/// The tokens of all tests, each with its rules. Keys and services under test begin with `a`.
const TOKENS: [(&str, &str); 6] = [
    ("reader", "read_keys = ['a/']\nread_services = ['a-']"),
    ("writer", "write_keys = ['a/']\nwrite_services = ['a-']"),
    ("other", "write_keys = ['b/']\nwrite_services = ['b-']"),
    ("metrics", "metrics = true"),
    ("operate", "operate = true"),
    ("admin", "write_keys = ['']\nwrite_services = ['']\nmetrics = true\noperate = true"),
];

/// Returns the secret of the token with this name.
fn secret(name: &str) -> String {
    format!("secret-of-{name}")
}

/// An access file with [`TOKENS`], and the path of an audit log in JSON.
struct AccessFiles {
    file: PathBuf,
    audit_log: PathBuf,
}

impl AccessFiles {
    fn new(dir: &Dir) -> Self {
        let [file, audit_log] = ["access.toml", "audit.log"].map(|name| dir.path().join(name));
        let files = Self { file, audit_log };
        files.write(&TOKENS);
        files
    }

    /// Writes the access file anew, with these names and rules.
    fn write(&self, tokens: &[(&str, &str)]) {
        let entry = |&(name, rules): &(&str, &str)| {
            let hash = Password::new(secret(name).as_bytes());
            let hash = hash.as_bytes().map(|byte| format!("{byte:02x}")).concat();
            format!("[[token]]\nname = '{name}'\nsha256 = '{hash}'\n{rules}\n")
        };
        fs::write(&self.file, tokens.iter().map(entry).collect::<String>()).unwrap();
    }

    /// Writes the access file anew, without one token.
    fn revoke(&self, name: &str) {
        self.write(&TOKENS.into_iter().filter(|(other, _)| *other != name).collect::<Vec<_>>());
    }

    /// Returns the flags that give a server both files.
    fn flags(&self) -> [&str; 6] {
        let [file, audit_log] = [&self.file, &self.audit_log].map(|path| path.to_str().unwrap());
        ["--access-file", file, "--audit-log", audit_log, "--log-format", "json"]
    }

    /// Waits until the audit log has a line for which `is_wanted` returns true. Returns all lines.
    #[track_caller]
    fn wait_for_audit(&self, is_wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
        wait_for("the audit log has the line", || {
            let text = fs::read_to_string(&self.audit_log).ok().filter(|it| it.ends_with('\n'))?;
            let lines: Vec<Value> = text.lines().map(|line| line.parse().unwrap()).collect();
            lines.iter().any(&is_wanted).then_some(lines)
        })
    }
}

/// Sends a request, such as `GET /v1/kv/a`, exactly as written, with the token of that name. A client library would
/// normalise the path. Returns the status, and the whole response with its headers.
fn request(addr: SocketAddr, token: Option<&str>, line: &str, body: &str) -> (u16, String) {
    let mut socket = wait_for("the port opens", || TcpStream::connect(addr).ok());
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let token = token.map(|name| format!("Authorization: Bearer {}\r\n", secret(name)));
    let text = format!(
        "{line} HTTP/1.1\r\nHost: {addr}\r\nConnection: close\r\nkv-demo-operator: 1\r\n{}Content-Length: {}\r\n\r\n{body}",
        token.unwrap_or_default(),
        body.len()
    );
    socket.write_all(text.as_bytes()).unwrap();
    let mut response = Vec::new();
    socket.read_to_end(&mut response).unwrap();
    let response = String::from_utf8_lossy(&response).into_owned();
    (response.split(' ').nth(1).unwrap().parse().unwrap(), response)
}
