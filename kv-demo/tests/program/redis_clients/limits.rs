//! What clients of Redis may take of a server, and who has to go. Each promise is tried at a node and at a server of a cell.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use rumormill_mio::Clock;

use crate::common::redis::Client;
use crate::common::{Cell, Dir, Node, binary, free_ports, wait_for};

/// A process with a port for clients of Redis.
struct Server {
    name: &'static str,
    port: SocketAddr,
    pid: u32,
    _process: Process,
    _dir: Dir,
}

enum Process {
    Node(#[expect(dead_code, reason = "it runs until this is dropped")] Node),
    Cell(#[expect(dead_code, reason = "it runs until this is dropped")] Cell),
}

const PASSWORD: &str = "s3cret";

impl Server {
    /// One of each kind.
    fn both(test: &str, wants_password: bool) -> [Self; 2] {
        [false, true].map(|is_cell| {
            let dir = Dir::new(test);
            let port = SocketAddr::from(([127, 0, 0, 1], free_ports(1)));
            let (addr, file) = (port.to_string(), dir.file("password", PASSWORD));
            let password = ["--resp-password-file", file.to_str().unwrap()];
            let flags = ["--resp", &addr].into_iter();
            let flags = flags.chain(password.into_iter().filter(|_| wants_password));
            let flags: Vec<&str> = flags.collect();
            let (name, pid, process) = if is_cell {
                let cell = Cell::start_with(&dir, &flags);
                ("cell", cell.id(), Process::Cell(cell))
            } else {
                let node = Node::start(&dir, "a", &flags);
                ("node", node.id(), Process::Node(node))
            };
            let server = Self { name, port, pid, _process: process, _dir: dir };
            let mut client = Client::new(port);
            if wants_password {
                assert_eq!(client.ask(&format!("auth {PASSWORD}")), "+OK");
            }
            wait_for("it serves", || (client.say("get nothing") == "$-1").then_some(()));
            server
        })
    }

    fn connect(&self) -> TcpStream {
        let stream = wait_for("the port opens", || TcpStream::connect(self.port).ok());
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        stream.set_write_timeout(Some(Duration::from_secs(2))).unwrap();
        stream
    }

    /// Memory of the process, in MiB.
    fn memory(&self) -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid)).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.trim().trim_end_matches(" kB").parse::<usize>().unwrap() >> 10
    }
}

/// Reads until the server closes.
fn rest(stream: &mut TcpStream) -> String {
    let mut rest = Vec::new();
    match stream.read_to_end(&mut rest) {
        Err(error) if error.kind() != ErrorKind::ConnectionReset => panic!("{error}"),
        _ => String::from_utf8(rest).unwrap(),
    }
}

/// Whether the server has closed a connection, or said something on it.
fn has_word(stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    let word = stream.peek(&mut [0]);
    stream.set_nonblocking(false).unwrap();
    !matches!(word, Err(error) if error.kind() == ErrorKind::WouldBlock)
}

fn command(words: &[&str]) -> String {
    let words = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len()));
    format!("*{}\r\n{}", words.len(), words.collect::<String>())
}

#[test]
#[cfg(target_os = "linux")]
fn a_long_command_leaves_nothing_behind() {
    let long = command(&["echo", &"x".repeat(8 << 20)]);
    for server in Server::both("behind", false) {
        let before = server.memory();
        let clients: Vec<TcpStream> = (0..40)
            .map(|_| {
                let mut client = server.connect();
                client.set_write_timeout(None).unwrap();
                client.write_all(long.as_bytes()).unwrap();
                client.read_exact(&mut vec![0; (8 << 20) + 12]).unwrap();
                client
            })
            .collect();
        wait_for("the memory is free again", || (server.memory() < before + 100).then_some(()));
        drop(clients);
    }
}

/// Subscriptions, too, are kept as long as the client is there.
#[test]
fn subscriptions_of_a_client_have_a_limit() {
    for server in Server::both("subscriptions", false) {
        let mut client = Client::new(server.port);
        let names: Vec<String> = (0..10_001).map(|number| number.to_string()).collect();
        for names in names.chunks(500) {
            client.send(&format!("subscribe {}\r\n", names.join(" ")));
        }
        let mut line = client.line();
        while !line.starts_with('-') {
            line = client.line();
        }
        assert!(line.contains("10000 subscriptions"), "{}: {line}", server.name);
        assert!(client.ask(&format!("subscribe {}", "x".repeat(513))).contains("512 bytes"));
    }
}

/// A length is only a word until the bytes have come.
#[test]
#[cfg(target_os = "linux")]
fn announced_lengths_take_neither_memory_nor_the_room_of_others() {
    for server in Server::both("lengths", false) {
        let before = server.memory();
        let clients: Vec<TcpStream> = (0..100)
            .map(|number| {
                let mut client = server.connect();
                let (words, len) = if number % 2 == 0 { (1, 60_000_000) } else { (2_000_000, 10) };
                write!(client, "*{words}\r\n${len}\r\n").unwrap();
                client
            })
            .collect();
        assert_eq!(Client::new(server.port).ask("set a 1"), "+OK");
        assert!(server.memory() < before + 30, "{}", server.name);
        assert!(!clients.iter().any(has_word), "{}: somebody had to go", server.name);
        let mut liar = server.connect();
        write!(liar, "*1\r\n${}\r\n", i64::MAX).unwrap();
        assert!(rest(&mut liar).starts_with("-ERR Protocol error"), "{}", server.name);
    }
}

#[test]
fn who_lacks_the_password_has_little_room_and_ten_seconds() {
    for server in Server::both("strangers", true) {
        let (clock, name) = (Clock::start(), server.name);
        let (mut silent, mut reset) = (server.connect(), Client::new(server.port));
        let mut long = server.connect();
        write!(long, "*2\r\n$4\r\nauth\r\n${}\r\n", 16 << 10).unwrap();
        assert!(rest(&mut long).contains("has not given the password"), "{name}");
        for line in ["get a", "subscribe a", "info", "multi", "client list", "config get *"] {
            assert!(reset.ask(line).starts_with("-NOAUTH "), "{name}: {line}");
        }
        assert_eq!(reset.ask(&format!("auth {PASSWORD}")), "+OK");

        // It reads none of its refusals.
        let mut flood = server.connect();
        let lines = "get a\r\n".repeat(10_000);
        let refused = (0..1_000).find(|_| flood.write_all(lines.as_bytes()).is_err());
        assert!(refused.is_some(), "{name} takes all that a stranger says");
        drop(flood);

        assert_eq!(rest(&mut silent), "");
        let waited = Duration::from_micros(clock.now().as_micros());
        assert!((9..30).contains(&waited.as_secs()), "{name}: {waited:?}");
        // The time begins again for who has to give it again.
        assert_eq!((reset.ask("reset"), reset.ask("get a").len() > 9), ("+RESET".to_owned(), true));
        assert_eq!(reset.ask(&format!("auth {PASSWORD}")), "+OK", "{name}");
    }
}

#[test]
fn strangers_give_way_when_all_places_are_taken() {
    for server in ["node", "cell"] {
        let dir = Dir::new("places");
        let ports = free_ports(4);
        let at = |port: u16| format!("127.0.0.1:{}", ports + port);
        let program = binary().get_program().to_str().unwrap().to_owned();
        let file = dir.file("password", PASSWORD);
        let (data, file) = (dir.path().join("data"), file.to_str().unwrap());
        let own = match server {
            "node" => "--dev".to_owned(),
            _ => format!("--expect 1 --data-dir {}", data.to_str().unwrap()),
        };
        let node_args = format!(
            "--insecure gossip,loopback --bind {} --http {} --resp {}",
            at(0),
            at(1),
            at(2)
        );
        let start = format!(
            "ulimit -n 260 && exec '{program}' {server} --name a {own} {node_args} --resp-password-file {file}"
        );
        let process = std::process::Command::new("sh").args(["-c", &start]).spawn();
        let _process = Killed(process.unwrap());
        let port: SocketAddr = at(2).parse().unwrap();
        let mut known = Client::new(port);
        assert_eq!(known.ask(&format!("auth {PASSWORD}")), "+OK");
        let strangers: Vec<Client> = (0..120).map(|_| Client::new(port)).collect();
        let mut late = Client::new(port);
        assert_eq!(late.ask(&format!("auth {PASSWORD}")), "+OK", "{server}");
        assert_eq!(known.ask("select 0"), "+OK", "{server}");
        drop(strangers);
    }
}

struct Killed(std::process::Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_form_of_a_web_page_says_no_command() {
    for server in Server::both("forms", false) {
        for head in
            ["POST / HTTP/1.1\r\n", "GET / HTTP/1.1\r\nHost: x\r\n", "get / x\r\nhOST: x\r\n"]
        {
            let mut page = server.connect();
            write!(page, "{head}\r\nset k page\r\n").unwrap();
            assert!(!rest(&mut page).contains("+OK"), "{}: {head}", server.name);
        }
        assert_eq!(Client::new(server.port).ask("get k"), "$-1", "{}", server.name);
    }
}

#[test]
fn answers_and_transactions_have_a_limit() {
    for server in Server::both("answers", false) {
        let (mut client, name) = (Client::new(server.port), server.name);
        let value = "x".repeat(1 << 20);
        client.send(&command(&["set", "a", &value]));
        assert_eq!(client.line(), "+OK");
        assert!(client.ask(&format!("mget{}", " a".repeat(70))).starts_with("-ERR "), "{name}");
        assert_eq!(client.ask("multi"), "+OK");
        (0..70).for_each(|_| client.send(&command(&["set", "a", &value])));
        let queued: Vec<String> = (0..70).map(|_| client.line()).collect();
        let too_long = queued.iter().filter(|line| line.starts_with("-ERR the transaction"));
        assert_eq!(too_long.count(), 1, "{name}: {queued:?}");
        assert!(client.ask("exec").starts_with("-EXECABORT"), "{name}");
        assert_eq!(client.ask("strlen a"), ":1048576", "{name}");
    }
}

/// Programs of a whole site start again after a cut.
#[test]
fn a_thousand_clients_connect_at_once() {
    for server in Server::both("crowd", false) {
        // The server does not take them meanwhile.
        signal(server.pid, "STOP");
        let crowd: Vec<_> = (0..1_000)
            .map(|_| TcpStream::connect_timeout(&server.port, Duration::from_millis(900)))
            .collect();
        signal(server.pid, "CONT");
        let missed = crowd.iter().filter(|client| client.is_err()).count();
        assert_eq!(missed, 0, "{}", server.name);
    }
}

fn signal(pid: u32, signal: &str) {
    crate::common::signal_process(pid, signal);
}

/// The system asks silent clients whether they are there.
#[test]
#[cfg(target_os = "linux")]
fn clients_that_vanish_are_missed() {
    for server in Server::both("vanished", false) {
        let client = Client::new(server.port);
        let theirs = client.0.get_ref().local_addr().unwrap();
        let addr = |port: u16| format!("0100007F:{port:04X}");
        let ends = [addr(server.port.port()), addr(theirs.port())];
        // 02: a timer for signs of life runs.
        wait_for("it is watched", || {
            let all = std::fs::read_to_string("/proc/net/tcp").unwrap();
            let mut lines = all.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            lines.find(|line| line[1..3] == ends)?[5].starts_with("02:").then_some(())
        });
        assert_eq!(Client::new(server.port).say("config get tcp-keepalive"), "tcp-keepalive 60");
        client.0.get_ref().shutdown(Shutdown::Both).unwrap();
    }
}
