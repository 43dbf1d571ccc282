//! Processes of the binary under test, and waiting with a timeout.

#![allow(clippy::cast_possible_truncation, reason = "this is test code")]

pub(crate) mod dns;
pub(crate) mod redis;

use std::fs::File;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use kv_admin::client::NodeClient;
use kv_status::answers::{Change, ChangeKind, MembersView};
use rumormill_mio::Clock;
use tempfile::TempDir;

/// Maximum wait for a condition. Only a failing test waits this long.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the program, whose nodes keep their stores in memory unless they get a directory.
///
/// Nodes and servers also start without secrets. The tests of those defaults remove the variables again.
pub(crate) fn binary() -> Command {
    restore_interrupts();
    let mut program = Command::new(env!("CARGO_BIN_EXE_kv-demo"));
    program.env("KV_DEMO_IN_MEMORY", "true").env("KV_DEMO_INSECURE", "gossip,http,dns,loopback");
    program
}

/// Gives the children of this process the default action for `SIGINT`.
///
/// A shell starts background jobs with that signal ignored. The program would inherit that and honour it, so no test could
/// interrupt the program. A handler, in contrast, is not inherited. This handler ends the tests as the default action does.
fn restore_interrupts() {
    static RESTORED: Once = Once::new();
    RESTORED.call_once(|| {
        let is_default = Arc::new(AtomicBool::new(true));
        signal_hook::flag::register_conditional_default(signal_hook::consts::SIGINT, is_default)
            .unwrap();
    });
}

/// Returns an HTTP client for which a status of 400 or more is an error. It ignores the environment's proxy.
pub(crate) fn strict_http() -> ureq::Agent {
    ureq::Agent::config_builder().proxy(None).build().into()
}

/// Returns an HTTP client that accepts responses with any status. It ignores the environment's proxy.
pub(crate) fn lenient_http() -> ureq::Agent {
    ureq::Agent::config_builder().proxy(None).http_status_as_error(false).build().into()
}

/// Temporary folder of one test, removed on drop.
pub(crate) struct Dir(TempDir);

impl Dir {
    pub(crate) fn new(test: &str) -> Self {
        Self(TempDir::with_prefix(format!("kv-demo-test-{test}-")).unwrap())
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    }
}

/// Polls `look` until it returns a value. Panics after [`TIMEOUT`].
#[track_caller]
pub(crate) fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let clock = Clock::start();
    loop {
        if let Some(found) = look() {
            return found;
        }
        let waited = Duration::from_micros(clock.now().as_micros());
        assert!(waited < TIMEOUT, "waited in vain: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the first of `count` consecutive ports that are free now, for TCP and UDP. The ports lie below the ephemeral
/// range, so that no other connection takes them meanwhile.
pub(crate) fn free_ports(count: u16) -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let process = (std::process::id() % 1_000) as u16;
    wait_for("a block of free ports", || {
        let base = 10_000 + (process * 20 + NEXT.fetch_add(count, Ordering::Relaxed)) % 22_000;
        let is_free = |port| {
            TcpListener::bind(("127.0.0.1", port)).is_ok()
                && UdpSocket::bind(("127.0.0.1", port)).is_ok()
        };
        (base..base + count).all(is_free).then_some(base)
    })
}

/// A node process, killed on drop.
pub(crate) struct Node {
    process: Child,
    pub(crate) gossip: SocketAddr,
    pub(crate) http: SocketAddr,
    log: PathBuf,
}

impl Node {
    /// Starts a node on free ports, with short gossip intervals. A node without seeds and without a directory is a trial,
    /// which serves at once.
    pub(crate) fn start(dir: &Dir, name: &str, arguments: &[&str]) -> Self {
        let is_trial = !arguments.iter().any(|word| ["--join", "--data-dir"].contains(word));
        let arguments = &[arguments, if is_trial { &["--dev"] } else { &[] }].concat()[..];
        let quick = ["--interval", "50ms", "--preset", "local"];
        let node_args = ["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--name", name];
        Self::start_with(dir, name, &[&["node"], &node_args[..], &quick, arguments].concat())
    }

    /// Starts a node with exactly these arguments.
    pub(crate) fn start_with(dir: &Dir, name: &str, arguments: &[&str]) -> Self {
        Self::start_in(dir, name, &[], arguments)
    }

    /// Starts a node with exactly these arguments and these variables in its environment.
    pub(crate) fn start_in(
        dir: &Dir,
        name: &str,
        environment: &[(&str, &str)],
        arguments: &[&str],
    ) -> Self {
        Self::spawn(dir, name, binary().args(arguments).envs(environment.iter().copied()))
    }

    /// Spawns a command that runs a node in the same process.
    pub(crate) fn spawn(dir: &Dir, name: &str, command: &mut Command) -> Self {
        let out = dir.path().join(format!("{name}.out"));
        let log = dir.path().join(format!("{name}.log"));
        let mut process = command
            .stdin(Stdio::null())
            .stdout(File::create(&out).unwrap())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        let (gossip, http) = wait_for("the node prints its addresses", || {
            let ended = process.try_wait().unwrap();
            assert!(ended.is_none(), "{name}: {}", std::fs::read_to_string(&log).unwrap());
            listening_addresses(&std::fs::read_to_string(&out).unwrap())
        });
        Self { process, gossip, http, log }
    }

    pub(crate) fn join(&self) -> String {
        self.gossip.to_string()
    }

    pub(crate) fn members(&self) -> MembersView {
        NodeClient::new(self.http).members().unwrap()
    }

    #[track_caller]
    pub(crate) fn wait_live(&self, live: usize) {
        wait_for("so many members are live", || (self.members().live == live).then_some(()));
    }

    /// State of a member in this node's view.
    pub(crate) fn state_of(&self, name: &str) -> Option<String> {
        let view = self.members();
        view.members.into_iter().find(|member| member.name == name).map(|member| member.state)
    }

    /// Waits for the first change of a kind about a member.
    #[track_caller]
    pub(crate) fn wait_change(&self, what: ChangeKind, member: &str) -> Change {
        wait_for("the change is told", || {
            let changes: Vec<Change> = serde_json::from_str(&self.get("/events").1).unwrap();
            changes.into_iter().find(|change| change.what == what && change.member == member)
        })
    }

    /// Status and body of a request to the node's HTTP port.
    pub(crate) fn get(&self, path: &str) -> (u16, String) {
        let (status, body) = self.get_bytes(path);
        (status, String::from_utf8(body).unwrap())
    }

    pub(crate) fn get_bytes(&self, path: &str) -> (u16, Vec<u8>) {
        let url = format!("http://{}{path}", self.http);
        let mut answer = lenient_http().get(url).call().unwrap();
        (answer.status().as_u16(), answer.body_mut().read_to_vec().unwrap())
    }

    #[track_caller]
    pub(crate) fn wait_value(&self, key: &str, value: Option<&str>) {
        let expected = value.map_or((404, String::new()), |value| (200, value.to_owned()));
        let path = format!("/get?key={key}");
        wait_for("the key has this value", || (self.get(&path) == expected).then_some(()));
    }

    /// Sends a signal by its name.
    pub(crate) fn signal(&self, signal: &str) {
        signal_process(self.id(), signal);
    }

    /// Process id.
    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }

    #[track_caller]
    pub(crate) fn wait_end(&mut self) -> ExitStatus {
        wait_for("the node ends", || self.process.try_wait().unwrap())
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Parses the gossip and HTTP addresses from a node's startup message.
fn listening_addresses(out: &str) -> Option<(SocketAddr, SocketAddr)> {
    let gossip = out.lines().find_map(|line| line.strip_prefix("gossip on "))?;
    let http = out.lines().find_map(|line| line.strip_prefix("HTTP on "))?;
    let (_, http) = http.split_once("://")?;
    let gossip = gossip.split(' ').next()?.parse().ok()?;
    Some((gossip, http.trim_end_matches('/').parse().ok()?))
}

pub(crate) fn signal_process(pid: u32, signal: &str) {
    let sent = Command::new("kill").args([&format!("-{signal}"), &pid.to_string()]).status();
    assert!(sent.unwrap().success());
}

/// Error message of a command that must fail: one line, without the program's name.
#[track_caller]
pub(crate) fn refusal(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().unwrap();
    assert!(!output.status.success(), "it must fail");
    one_line(&output)
}

/// Error message of a usage error: an invalid command line or value.
#[track_caller]
pub(crate) fn misuse(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{text}");
    text
}

#[track_caller]
fn one_line(output: &Output) -> String {
    let text = String::from_utf8(output.stderr.clone()).unwrap();
    assert_eq!(text.lines().count(), 1, "one line that names the fix: {text}");
    text.trim().strip_prefix("kv-demo: ").expect("the program names itself").to_owned()
}

/// A cell of one server, killed on drop.
pub(crate) struct Cell {
    process: Child,
    pub(crate) http: SocketAddr,
}

impl Cell {
    /// Starts the server, and waits only until it listens. Commands retry until the cell has a leader.
    pub(crate) fn start(dir: &Dir) -> Self {
        Self::start_with(dir, &[])
    }

    /// Starts the server with more flags.
    pub(crate) fn start_with(dir: &Dir, flags: &[&str]) -> Self {
        let port = free_ports(2);
        let [gossip, http] = [port, port + 1].map(|port| format!("127.0.0.1:{port}"));
        Self::start_at(dir, "a", &gossip, &http, &[&["--expect", "1"], flags].concat())
    }

    /// Starts a server at these addresses, which may be one of several. Each server needs its own `dir`.
    pub(crate) fn start_at(
        dir: &Dir,
        name: &str,
        gossip: &str,
        http: &str,
        flags: &[&str],
    ) -> Self {
        let http: SocketAddr = http.parse().unwrap();
        let process = binary()
            .args(["cell", "--name", name, "--bind", gossip])
            .args(["--http", &http.to_string(), "--data-dir"])
            .arg(dir.path().join("cell"))
            .args(flags)
            .stdout(Stdio::null())
            .stderr(File::create(dir.path().join("cell.log")).unwrap())
            .spawn()
            .unwrap();
        let mut cell = Self { process, http };
        wait_for("the server listens or has exited", || {
            let has_exited = cell.process.try_wait().unwrap().is_some();
            (has_exited || TcpStream::connect(http).is_ok()).then_some(())
        });
        cell
    }

    /// Process id.
    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// JSON body of a GET request to a path below `/v1`.
    pub(crate) fn ask(&self, path: &str) -> serde_json::Value {
        let mut answer =
            strict_http().get(format!("http://{}/v1/{path}", self.http)).call().unwrap();
        serde_json::from_str(&answer.body_mut().read_to_string().unwrap()).unwrap()
    }
}

impl Drop for Cell {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
