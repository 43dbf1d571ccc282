//! Every command that changes or saves something, against a member whose connection breaks at each stage of the exchange.
//!
//! The exit code may be 0 only if the whole effect is there. Nobody reads the output of the commands, so a command that stops
//! at its first line fails the test too. The requests that precede a command's first change break only with
//! `RUMORMILL_WHOLE=1`.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Output, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::Value;

use crate::common::redis::Client;
use crate::common::{Cell, Dir, Node, binary, free_ports, lenient_http, strict_http, wait_for};
use crate::imports::process::Process;

/// Number of pieces of one long request or response at which the connection breaks.
const PIECES_MAX: usize = 2;

/// The part of a piece that still arrives when the connection breaks.
#[derive(Clone, Copy, Debug)]
enum Remnant {
    Nothing,
    AllButLastByte,
}

/// The fate of the connections after a break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aftermath {
    /// The next connection works.
    Recovery,
    /// Every connection breaks. A client of a cell would retry for 15 s, so only nodes get this.
    Outage,
}

/// One run of a command through a proxy, which breaks the connection at one piece of the exchange.
#[derive(Debug)]
struct Attempt {
    /// Number of the piece, counted over both directions and all connections.
    stage: usize,
    remnant: Remnant,
    aftermath: Aftermath,
    /// Number of pieces so far.
    pieces: Mutex<usize>,
    output: Option<Output>,
}

impl Attempt {
    fn has_broken(&self) -> bool {
        *self.pieces.lock().unwrap() > self.stage
    }

    /// Runs a command in `dir`. The word `@` stands for the address of the member.
    fn run(&mut self, dir: &Dir, member: SocketAddr, line: &str) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (addr, is_over) = (listener.local_addr().unwrap(), AtomicBool::new(false));
        let this = &*self;
        let output = thread::scope(|scope| {
            scope.spawn(|| {
                for client in listener.incoming().take_while(|_| !is_over.load(Ordering::SeqCst)) {
                    if let Ok(server) = TcpStream::connect(member) {
                        scope.spawn(move || this.relay(&client.unwrap(), &server));
                    }
                }
            });
            let (_, unread) = io::pipe().unwrap();
            let mut command = binary();
            command.args(line.replace('@', &addr.to_string()).split(' ')).current_dir(dir.path());
            let output = command.stdin(Stdio::null()).stdout(unread).output();
            is_over.store(true, Ordering::SeqCst);
            drop(TcpStream::connect(addr));
            output.unwrap()
        });
        self.output = Some(output);
    }

    fn relay(&self, client: &TcpStream, server: &TcpStream) {
        // The numbers of pieces of the current response and request.
        let counts = Mutex::new([0, 0]);
        let copy = |mut from: &TcpStream, mut to: &TcpStream, is_request: bool| {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(len @ 1..) = from.read(&mut buffer) {
                let mut counts = counts.lock().unwrap();
                if is_request && request_line(&buffer[..len]).is_some() {
                    *counts = [0, 0];
                }
                counts[usize::from(is_request)] += 1;
                let is_stage = counts[usize::from(is_request)] <= PIECES_MAX;
                drop(counts);
                let remnant = is_stage.then(|| self.break_at(&buffer[..len])).flatten();
                if to.write_all(&buffer[..remnant.unwrap_or(len)]).is_err() || remnant.is_some() {
                    break;
                }
            }
            for end in [from, to] {
                let _ = end.shutdown(Shutdown::Both);
            }
        };
        thread::scope(|scope| {
            scope.spawn(|| copy(client, server, true));
            copy(server, client, false);
        });
    }

    /// Counts a piece. If the connection breaks there, returns the number of bytes that still arrive.
    fn break_at(&self, piece: &[u8]) -> Option<usize> {
        let mut pieces = self.pieces.lock().unwrap();
        if *pieces == 0 && !crate::is_whole() && !begins_change(piece) {
            return None;
        }
        let stage = *pieces;
        *pieces += 1;
        if stage != self.stage {
            return (stage > self.stage && self.aftermath == Aftermath::Outage).then_some(0);
        }
        Some(match self.remnant {
            Remnant::Nothing => 0,
            Remnant::AllButLastByte => piece.len() - 1,
        })
    }
}

/// Returns the first line of a piece that begins a request of HTTP or of Redis' protocol.
fn request_line(piece: &[u8]) -> Option<&str> {
    let line = str::from_utf8(piece.split(|&byte| byte == b'\r').next()?).ok()?;
    (line.starts_with('*') || line.ends_with(" HTTP/1.1")).then_some(line)
}

/// Returns whether a piece begins a request that changes or saves something.
fn begins_change(piece: &[u8]) -> bool {
    match request_line(piece) {
        Some(line) if line.starts_with("GET ") => line.contains("backup"),
        Some(line) if line.starts_with('*') => piece.windows(5).any(|word| word == b"\nSET\r"),
        // A restore that misses this answer waits until the session that it does not know has expired.
        Some(line) => !line.contains("/session/create"),
        None => false,
    }
}

/// Tries all stages. `trial` prepares the member, runs the command, and returns whether its whole effect is there.
fn try_stages(name: &str, aftermath: Aftermath, mut trial: impl FnMut(&mut Attempt) -> bool) {
    for stage in 0.. {
        for remnant in [Remnant::Nothing, Remnant::AllButLastByte] {
            let mut attempt =
                Attempt { stage, remnant, aftermath, pieces: Mutex::new(0), output: None };
            let has_effect = trial(&mut attempt);
            let is_success = attempt.output.as_ref().unwrap().status.success();
            assert!(
                has_effect || !is_success,
                "`{name}` has no effect, but the code 0: {attempt:?}"
            );
            if !attempt.has_broken() {
                println!("`{name}` has {stage} stages");
                assert!(stage > 0 && is_success, "`{name}` fails without a break: {attempt:?}");
                return;
            }
        }
    }
}

/// Tries all stages at a node, which is new for each attempt.
fn at_node(name: &str, flags: &[&str], trial: impl Fn(&mut Attempt, &Dir, &mut Node) -> bool) {
    let aftermaths = [Aftermath::Outage, Aftermath::Recovery];
    for aftermath in aftermaths.into_iter().take(if crate::is_whole() { 2 } else { 1 }) {
        try_stages(name, aftermath, |attempt| {
            let dir = Dir::new("broken");
            for (file, keys) in [("keys", &KEYS[..2]), ("first", &KEYS[..1]), ("new", &KEYS[2..])] {
                dir.file(file, &keys.join("\n"));
            }
            let mut command = binary();
            command.args(["node", "--dev", "--name", "a", "--preset", "local"]).args(flags);
            command
                .args(["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"])
                .current_dir(dir.path());
            trial(attempt, &dir, &mut Node::spawn(&dir, "a", &mut command))
        });
    }
}

const KEYS: [&str; 4] = [
    "MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1ub3BxcnN0dXY=",
    "MTIzNDU2Nzg5YWJjZGVmZ2hpamtsbW5vcHFyc3R1dnc=",
    "MjM0NTY3ODlhYmNkZWZnaGlqa2xtbm9wcXJzdHV2d3g=",
    "MzQ1Njc4OWFiY2RlZmdoaWprbG1ub3BxcnN0dXZ3eHk=",
];

/// Runs a command over a sound connection, and returns its output.
#[track_caller]
fn direct(member: SocketAddr, line: &str) -> String {
    let mut command = binary();
    let output =
        command.args(line.split(' ')).args(["--http", &member.to_string()]).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The changes of a store, each with the values of `k/1` and `k/2` afterwards. Both are `old` before.
const STORE_CHANGES: [(&str, [&str; 2]); 3] = [
    ("kv put k/1 new", ["new", "old"]),
    ("kv delete k/1", ["", "old"]),
    ("kv delete --recurse k/", ["", ""]),
];

/// Tries all stages of the changes of a store. `url` is the address of a key's value, with `@` for the key.
fn change_store(dir: &Dir, member: SocketAddr, url: &str, aftermath: Aftermath) {
    let urls = ["k/1", "k/2"].map(|key| format!("http://{member}{}", url.replace('@', key)));
    let read = |url| lenient_http().get(url).call().unwrap().body_mut().read_to_string().unwrap();
    for (line, values) in STORE_CHANGES {
        try_stages(line, aftermath, |attempt| {
            for url in &urls {
                wait_for("the key is stored", || strict_http().put(url).send("old").ok());
            }
            attempt.run(dir, member, &format!("{line} --format json --http @"));
            urls.each_ref().map(read) == values
        });
    }
}

fn store_of_nodes() {
    let dir = Dir::new("broken-node");
    let node = Node::start(&dir, "a", &[]);
    change_store(&dir, node.http, "/kv/@", Aftermath::Outage);
}

fn backup_of_nodes() {
    let dir = Dir::new("broken-backup");
    let seed = Node::start(&dir, "seed", &[]);
    let data = dir.path().join("data");
    let node =
        Node::start(&dir, "a", &["--join", &seed.join(), "--data-dir", data.to_str().unwrap()]);
    direct(node.http, "kv put k v");
    wait_for("the node is ready", || (node.get("/readyz").0 == 200).then_some(()));
    let (file, len) = (dir.path().join("saved"), node.get_bytes("/backup").1.len());
    try_stages("backup", Aftermath::Outage, |attempt| {
        let _ = fs::remove_file(&file);
        attempt.run(&dir, node.http, "backup saved --http @");
        fs::read(&file).is_ok_and(|saved| saved.len() == len)
    });
}

fn membership() {
    at_node("join", &[], |attempt, dir, node| {
        let other = Node::start(dir, "b", &[]);
        attempt.run(dir, node.http, &format!("join {} --http @", other.join()));
        node.state_of("b").is_some()
    });
    at_node("forget", &[], |attempt, dir, node| {
        let other = Node::start(dir, "b", &["--join", &node.join()]);
        node.wait_live(2);
        other.signal("TERM");
        wait_for("b has left", || (node.state_of("b")? == "left").then_some(()));
        attempt.run(dir, node.http, "forget b --http @");
        node.state_of("b").is_none()
    });
}

fn leaving() {
    for line in ["leave --http @", "leave --decommission --http @"] {
        at_node(line, &[], |attempt, dir, node| {
            let heir = Node::start(dir, "b", &["--join", &node.join()]);
            node.get("/add?key=k&val=v");
            heir.wait_value("k", Some("v"));
            attempt.run(dir, node.http, line);
            node.log().contains("the node has left the cluster")
        });
    }
}

fn encryption_keys() {
    let list = |node: &Node| -> Vec<String> {
        let request =
            strict_http().get(format!("http://{}/keys", node.http)).header("kv-demo-operator", "1");
        let view: Value =
            serde_json::from_reader(request.call().unwrap().into_body().into_reader()).unwrap();
        serde_json::from_value(view["keys"].clone()).unwrap()
    };
    for step in ["install", "use", "remove"] {
        at_node(step, &["--encrypt-key-file", "keys"], |attempt, dir, node| {
            let before = list(node);
            let argument = if step == "install" { "new" } else { &before[1] };
            let line = format!("keys {step} {argument} --encrypt-key-file first --http @");
            attempt.run(dir, node.http, &line);
            match step {
                "install" => list(node).len() == KEYS.len(),
                "use" => list(node)[0] == before[1],
                _ => list(node) == before[..1],
            }
        });
    }
}

fn services() {
    let has_service = |node: &Node| node.get("/v1/agent/services").1.contains("web");
    at_node("service add", &[], |attempt, dir, node| {
        attempt.run(dir, node.http, "service add web --format json --http @");
        has_service(node)
    });
    at_node("service remove", &[], |attempt, dir, node| {
        direct(node.http, "service add web");
        attempt.run(dir, node.http, "service remove web --format json --http @");
        !has_service(node)
    });
    at_node("run", &[], |attempt, dir, node| {
        let program = binary().get_program().to_str().unwrap().to_owned();
        dir.file("job", &format!("'{program}' services web --http {} >seen", node.http));
        attempt.run(dir, node.http, "run web --http @ -- sh job");
        fs::read_to_string(dir.path().join("seen")).is_ok_and(|seen| seen.contains("web"))
    });
}

fn store_of_cell() {
    let dir = Dir::new("broken-cell");
    let cell = Cell::start(&dir);
    change_store(&dir, cell.http, "/v1/kv/@?raw", Aftermath::Recovery);
    let mut jobs = 0;
    try_stages("lock", Aftermath::Recovery, |attempt| {
        jobs += 1;
        attempt.run(&dir, cell.http, &format!("lock job{jobs} --http @ -- touch ran{jobs}"));
        dir.path().join(format!("ran{jobs}")).exists()
    });
}

fn backup_of_cell() {
    let (dir, resp) =
        (Dir::new("broken-restore"), SocketAddr::from(([127, 0, 0, 1], free_ports(1))));
    let cell = Cell::start_with(&dir, &["--resp", &resp.to_string()]);
    let mut redis = Client::served(resp);
    assert_eq!(redis.say("set color green"), "+OK");
    direct(cell.http, "kv put k/1 v");
    let file = dir.path().join("saved");
    try_stages("cell backup", Aftermath::Recovery, |attempt| {
        let _ = fs::remove_file(&file);
        attempt.run(&dir, cell.http, "cell backup saved --http @");
        let saved = fs::read(&file).ok().and_then(|it| serde_json::from_slice::<Value>(&it).ok());
        saved.is_some_and(|saved| saved["keys"][0]["key"] == "k/1" && saved["redis"].is_object())
    });
    let key = format!("http://{}/v1/kv/k/1", cell.http);
    try_stages("cell restore", Aftermath::Recovery, |attempt| {
        strict_http().delete(&key).call().unwrap();
        redis.say("del color");
        // The next restore would wait for a session that an earlier one has left behind.
        for session in cell.ask("session/list").as_array().unwrap() {
            let id = session["ID"].as_str().unwrap();
            let url = format!("http://{}/v1/session/destroy/{id}", cell.http);
            lenient_http().put(url).send_empty().unwrap();
        }
        attempt.run(&dir, cell.http, "cell restore saved --http @");
        strict_http().get(&key).call().is_ok() && redis.say("get color") == "green"
    });
}

/// Tries all stages of a command about a second server, which joins anew for each attempt.
fn change_servers(step: &str, has_effect: impl Fn(Option<&Value>) -> bool) {
    let trial = |attempt: &mut Attempt| {
        let (dir, other_dir, port) = (Dir::new("broken-a"), Dir::new("broken-b"), free_ports(4));
        let [gossip, http, other_gossip, other_http] =
            [0, 1, 2, 3].map(|offset| format!("127.0.0.1:{}", port + offset));
        let cell = Cell::start_at(&dir, "a", &gossip, &http, &["--expect", "1"]);
        direct(cell.http, "kv put k v");
        let _other =
            Cell::start_at(&other_dir, "b", &other_gossip, &other_http, &["--join", &gossip]);
        let find = || {
            let servers = cell.ask("operator/raft/configuration?stale")["Servers"].clone();
            servers.as_array().unwrap().iter().find(|server| server["Node"] == "b").cloned()
        };
        wait_for("b has joined", || find().filter(|server| server["Health"] == "healthy"));
        if step == "transfer" {
            // This only saves time, because the cell promotes a server by itself too.
            binary().args(["cell", "add", "b", "--http", &http]).output().unwrap();
            wait_for("b votes", || find().filter(|server| server["Voter"] == true));
        }
        attempt.run(&dir, cell.http, &format!("cell {step} b --http @"));
        has_effect(find().as_ref())
    };
    try_stages(step, Aftermath::Recovery, |attempt| {
        wait_for("the command comes before the cell's own promotion", || {
            attempt.pieces = Mutex::new(0);
            let has_effect = trial(attempt);
            let error = String::from_utf8_lossy(&attempt.output.as_ref()?.stderr);
            (attempt.has_broken() || !error.contains("only a learner")).then_some(has_effect)
        })
    });
}

#[test]
fn the_exit_code_is_zero_only_if_the_whole_effect_is_there() {
    let groups: [fn(); 11] = [
        store_of_nodes,
        backup_of_nodes,
        membership,
        leaving,
        encryption_keys,
        services,
        store_of_cell,
        backup_of_cell,
        || change_servers("add", |server| server.is_some_and(|it| it["Voter"] == true)),
        || change_servers("transfer", |server| server.is_some_and(|it| it["Leader"] == true)),
        || change_servers("remove", |server| server.is_none()),
    ];
    // Most of the time is spent waiting.
    thread::scope(|scope| {
        for group in groups {
            scope.spawn(group);
        }
    });
}

#[test]
#[ignore = "needs redis-server"]
fn the_same_holds_for_an_import() {
    // These values exceed the buffers of a connection, so the import is still writing when the connection breaks.
    const COUNT: usize = 6;
    const LEN: usize = 900_000;
    let to = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
    at_node("import", &["--resp", &to.to_string()], |attempt, dir, _| {
        let server = Process::start(&["--repl-diskless-sync-delay", "0"]);
        let (mut source, mut target) =
            (Client::served(server.addr.parse().unwrap()), Client::served(to));
        for key in 0..COUNT {
            assert_eq!(source.say(&format!("setrange {key} {} x", LEN - 1)), format!(":{LEN}"));
        }
        attempt.run(dir, to, &format!("import redis://{} --to @ --switch", server.addr));
        (0..COUNT).all(|key| target.say(&format!("strlen {key}")) == format!(":{LEN}"))
            && source.say("set late write") != "+OK"
    });
}
