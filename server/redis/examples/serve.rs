//! Serves a dataset to Redis clients on this machine, for test suites of Redis servers.
//!
//! ```sh
//! cargo run -p rumormill-redis --features scripts --example serve -- 127.0.0.1:7777
//! ```
#![allow(clippy::disallowed_methods, reason = "a program reads the clock")]

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
#[cfg(feature = "scripts")]
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::SystemTime;

use bytes::Bytes;
use rumormill_redis::data::{Connection, Context, Dataset, ServerCommands};
use rumormill_redis::reply::{OK, Protocol, Reply};
use rumormill_redis::request::Requests;
#[cfg(feature = "scripts")]
use rumormill_redis::scripts::Scripts;

/// State that all clients share.
struct Server {
    dataset: Dataset,
    own: OwnCommands,
}

/// Further commands of the server.
struct OwnCommands {
    #[cfg(feature = "scripts")]
    scripts: Scripts,
}

fn main() -> io::Result<()> {
    let addr = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7777".to_owned());
    let listener = TcpListener::bind(&addr)?;
    println!("Redis clients on {}", listener.local_addr()?);
    let own = OwnCommands {
        #[cfg(feature = "scripts")]
        scripts: Scripts::new(may_go_on()).map_err(io::Error::other)?,
    };
    let server = Arc::new(Mutex::new(Server { dataset: Dataset::upgraded(), own }));
    for socket in listener.incoming() {
        let (server, socket) = (Arc::clone(&server), socket?);
        thread::spawn(move || {
            if let Err(error) = serve(socket, &server) {
                eprintln!("a client has disconnected: {error}");
            }
        });
    }
    Ok(())
}

/// Time limit of scripts: five seconds each.
#[cfg(feature = "scripts")]
fn may_go_on() -> impl Fn(u32) -> bool + Send + Sync + 'static {
    let until_ms = AtomicU64::new(0);
    move |times| {
        if times == 0 {
            until_ms.store(now_ms() + 5_000, Ordering::Relaxed);
        }
        now_ms() < until_ms.load(Ordering::Relaxed)
    }
}

fn serve(mut socket: TcpStream, server: &Mutex<Server>) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let (mut requests, mut connection) = (Requests::default(), Connection::default());
    let (mut buffer, mut out) = (vec![0; 64 << 10], Vec::new());
    let mut chance = now_ms();
    loop {
        let len = socket.read(&mut buffer)?;
        if len == 0 {
            return Ok(());
        }
        requests.extend(&buffer[..len]);
        loop {
            let words = match requests.next(true) {
                Ok(Some(words)) => words,
                Ok(None) => break,
                Err(malformed) => {
                    Reply::Fault(malformed.into()).encode(connection.protocol, &mut out);
                    return socket.write_all(&out);
                }
            };
            let mut server = server.lock().unwrap_or_else(PoisonError::into_inner);
            let Server { dataset, own } = &mut *server;
            let mut ctx = Context { now_ms: now_ms(), chance, ..Context::default() };
            let reply = execute_client_command(&mut connection, &words)
                .unwrap_or_else(|| connection.run(own, dataset, &mut ctx, &words));
            chance = ctx.chance;
            reply.encode(connection.protocol, &mut out);
            if words[0].eq_ignore_ascii_case(b"quit") {
                return socket.write_all(&out);
            }
        }
        socket.write_all(&out)?;
        out.clear();
    }
}

fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(0)
}

fn word(words: &[Bytes], index: usize) -> String {
    let word = words.get(index).map(|word| String::from_utf8_lossy(word).to_lowercase());
    word.unwrap_or_default()
}

fn execute_client_command(connection: &mut Connection, words: &[Bytes]) -> Option<Reply> {
    match word(words, 0).as_str() {
        "hello" => {
            let version = word(words, 1);
            connection.protocol = if version == "3" { Protocol::Resp3 } else { Protocol::Resp2 };
            Some(Reply::map(vec![
                ("server", Reply::word("redis")),
                ("proto", Reply::text(version)),
            ]))
        }
        "reset" => {
            *connection = Connection::default();
            Some(Reply::Word("RESET"))
        }
        "quit" => Some(OK),
        _ => None,
    }
}

/// Commands about the server that test suites call first. Most replies are made up.
const SERVER_COMMANDS: &[&str] =
    &["client", "config", "debug", "function", "info", "latency", "save", "shutdown", "slowlog"];

impl ServerCommands for OwnCommands {
    fn knows(&self, words: &[Bytes]) -> bool {
        #[cfg(feature = "scripts")]
        if Scripts::has(words) {
            return true;
        }
        SERVER_COMMANDS.contains(&word(words, 0).as_str())
    }

    fn run(&mut self, _dataset: &mut Dataset, _ctx: &mut Context, words: &[Bytes]) -> Reply {
        #[cfg(feature = "scripts")]
        if Scripts::has(words) {
            return self.scripts.run(_dataset, _ctx, words);
        }
        match (word(words, 0).as_str(), word(words, 1).as_str()) {
            ("config", "get") => Reply::Map(vec![(Reply::text(word(words, 2)), Reply::word("0"))]),
            ("info", _) => Reply::text("redis_version:7.0.15\r\n"),
            ("shutdown", _) => Reply::Fault("Errors trying to SHUTDOWN. Check logs.".into()),
            _ => OK,
        }
    }
}
