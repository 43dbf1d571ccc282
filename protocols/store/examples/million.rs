//! Measures a store with a million keys: its memory compared with Redis, the first synchronization of a new node, and
//! the traffic that repairs a difference of a hundred keys.
//!
//! ```sh
//! cargo run --release -p rumormill-store --example million
//! ```
//!
//! Two replicas run in this process, without a network between them. Redis receives the same keys through a Unix socket
//! in a temporary directory. If `redis-server` is not installed, the comparison is skipped.

#![allow(clippy::disallowed_methods, reason = "a machine is measured here, not a node")]

use std::error::Error;
use std::fs;
use std::io::{BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use kv_store::{Limits, Now, Origin, Replica, SetOptions, Store};

const KEYS: usize = 1_000_000;
const CHANGED: usize = 100;
const VALUE_LEN: usize = 64;
const EPOCH_MS: u64 = 1_700_000_000_000;

fn key(number: usize) -> String {
    format!("key:{number:012}")
}

fn main() -> Result<(), Box<dyn Error>> {
    let own = key(0).len() + VALUE_LEN;
    println!("{KEYS} keys of {} bytes with values of {VALUE_LEN}", key(0).len());
    let before = resident(std::process::id())?;
    let mut pair = Pair::new();
    for number in 0..KEYS {
        pair.write(0, number, b'v');
    }
    let ours = (resident(std::process::id())? - before) / KEYS;
    println!("memory for a key: {ours} bytes, {} beside its own", ours - own);
    match redis() {
        Ok(theirs) => {
            let ratio = ours as f64 / theirs as f64;
            println!(
                "Redis: {theirs} bytes, {} beside its own: ours is {ratio:.2} x that",
                theirs - own
            );
        }
        Err(error) => println!("Redis: not measured ({error})"),
    }

    let began = Instant::now();
    let bytes = pair.meet();
    let took = began.elapsed().as_secs_f64();
    println!("a newcomer has all after {took:.1} s and {} MB", bytes / 1_000_000);

    for number in 0..CHANGED {
        pair.write(number % 2, number * (KEYS / CHANGED), b'w');
    }
    let (bytes, difference) = (pair.meet(), CHANGED * own);
    let ratio = bytes as f64 / difference as f64;
    println!(
        "{CHANGED} keys that differ, {difference} bytes, cost {bytes} bytes: {ratio:.2} x that"
    );
    Ok(())
}

/// Two nodes whose messages arrive at once.
struct Pair {
    nodes: [Replica; 2],
    now: Now,
}

const NAMES: [&[u8]; 2] = [b"node-a", b"node-b"];

impl Pair {
    fn new() -> Self {
        let nodes = NAMES.map(|name| {
            let own = Origin { name: name.into(), generation: EPOCH_MS };
            Replica::new(Store::new(own, Limits::default(), [1; 16]), [1; 16])
        });
        Self { nodes, now: Now { wall_ms: EPOCH_MS, steady_ms: 0 } }
    }

    fn write(&mut self, node: usize, number: usize, byte: u8) {
        let (key, value) = (key(number), [byte; VALUE_LEN]);
        let store = self.nodes[node].store_mut();
        store.set(self.now, key.as_bytes(), &value, SetOptions::default()).expect("there is room");
    }

    /// Exchanges messages until both nodes hold the same data. Returns the number of bytes that they sent.
    fn meet(&mut self) -> usize {
        let mut said = 0;
        for (node, other) in [(0, 1), (1, 0)] {
            self.nodes[node].set_members(self.now, [NAMES[other]]);
        }
        loop {
            let mut is_silent = true;
            for (node, other) in [(0, 1), (1, 0)] {
                while let Some(letter) = self.nodes[node].poll() {
                    is_silent = false;
                    said += letter.message.len();
                    self.nodes[other].receive(self.now, &letter.message).expect("it is ours");
                }
            }
            if is_silent && self.nodes[0].store().digest() == self.nodes[1].store().digest() {
                return said;
            }
            if is_silent {
                (self.now.wall_ms, self.now.steady_ms) =
                    (self.now.wall_ms + 100, self.now.steady_ms + 100);
                self.nodes.iter_mut().for_each(|node| node.tick(self.now));
            }
        }
    }
}

/// Returns the resident memory of a process, in bytes.
fn resident(process: u32) -> Result<usize, Box<dyn Error>> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kilobytes = line.and_then(|line| line.split_whitespace().next()).ok_or("no VmRSS")?;
    Ok(kilobytes.parse::<usize>()? * 1024)
}

/// Measures the memory per key that Redis needs for the same keys, in bytes.
fn redis() -> Result<usize, Box<dyn Error>> {
    let folder = std::env::temp_dir().join(format!("kv-store-million-{}", std::process::id()));
    fs::create_dir(&folder)?;
    let mut command = Command::new("redis-server");
    command.args(["--port", "0", "--save", "", "--unixsocket"]).arg(folder.join("socket"));
    let started = command.current_dir(&folder).stdout(Stdio::null()).spawn();
    let measured = started.map_err(Into::into).and_then(|mut redis| {
        let measured = fill(&folder.join("socket"), redis.id());
        redis.kill()?;
        redis.wait()?;
        measured
    });
    fs::remove_dir_all(&folder)?;
    measured
}

fn fill(socket: &Path, process: u32) -> Result<usize, Box<dyn Error>> {
    let connected = (0..100).find_map(|_| {
        sleep(Duration::from_millis(100));
        UnixStream::connect(socket).ok()
    });
    let mut stream = connected.ok_or("it does not answer")?;
    let mut answers = BufReader::new(stream.try_clone()?);
    let before = resident(process)?;
    let value = "v".repeat(VALUE_LEN);
    for first in (0..KEYS).step_by(1_000) {
        let one = |number| {
            let key = key(number);
            format!("*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${VALUE_LEN}\r\n{value}\r\n", key.len())
        };
        let many: String = (first..first + 1_000).map(one).collect();
        stream.write_all(many.as_bytes())?;
        let mut said = vec![0; 1_000 * "+OK\r\n".len()];
        answers.read_exact(&mut said)?;
        if !said.starts_with(b"+OK") {
            return Err("it refused a key".into());
        }
    }
    Ok((resident(process)? - before) / KEYS)
}
