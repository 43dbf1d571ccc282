//! The line protocol through which the benchmark controls a member. `../README.md` specifies the commands.
//!
//! A driver panics at any error, because the benchmark cannot continue without the member.

use std::io::{self, BufRead, BufWriter, Write};
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The id and the arrival time of each message since the last `dump`.
static ARRIVALS: Mutex<Vec<(u64, u64)>> = Mutex::new(Vec::new());
/// Number of messages that the library has accepted since the last `dump`.
static SENT: AtomicU64 = AtomicU64::new(0);

/// A running member of the library that is measured.
pub trait Library: Clone + Send + Sync + 'static {
    /// Connects to the cluster. All other members are already listening.
    fn join(&self) -> impl Future<Output = ()>;
    /// Broadcasts a payload, and obeys the library's backpressure. Returns whether the payload was accepted.
    fn broadcast(&self, payload: Vec<u8>) -> impl Future<Output = bool> + Send;
    /// Returns the library's own counters in any format.
    fn stats(&self) -> String;
}

/// Returns the index of this member and the number of members.
pub fn args() -> (usize, usize) {
    let arg = |i| {
        std::env::args()
            .nth(i)
            .and_then(|arg| arg.parse().ok())
            .expect("usage: DRIVER INDEX MEMBERS")
    };
    (arg(1), arg(2))
}

/// Returns the address on which a member listens.
pub fn addr(index: usize) -> SocketAddr {
    SocketAddr::from(([10, 77, 0, index as u8 + 1], 7946))
}

#[allow(clippy::disallowed_methods, reason = "all processes must read the same clock")]
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos() as u64
}

/// Records that the library has delivered a message, whose first eight bytes are its id.
pub fn record_arrival(payload: &[u8]) {
    ARRIVALS.lock().unwrap().push((u64::from_le_bytes(payload[..8].try_into().unwrap()), now()));
}

/// Returns pseudo-random bytes from a linear congruential generator.
fn generate_noise(mut state: u64, len: usize) -> Vec<u8> {
    let next = |_| {
        state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (state >> 56) as u8
    };
    (0..len).map(next).collect()
}

async fn send(library: impl Library, [first, count, size, start, interval, until]: [u64; 6]) {
    // Consecutive payloads differ, so that a library cannot compress those that share a datagram.
    let variants = count.min(65_536_u64.div_ceil(size));
    let noise = generate_noise(first, (variants * size) as usize);
    for (number, noise) in (0..count).zip(noise.chunks(size as usize).cycle()) {
        let wait = (start + number * interval).saturating_sub(now());
        if wait > 0 {
            tokio::time::sleep(Duration::from_nanos(wait)).await;
        }
        if now() > until {
            return;
        }
        let mut payload = noise.to_vec();
        payload[..8].copy_from_slice(&(first + number).to_le_bytes());
        SENT.fetch_add(library.broadcast(payload).await.into(), Relaxed);
    }
}

/// Prints and forgets the arrivals. The line is streamed, because holding it would add to the measured memory.
fn dump_arrivals() -> io::Result<()> {
    SENT.store(0, Relaxed);
    let mut output = BufWriter::new(io::stdout().lock());
    for (id, arrival) in std::mem::take(&mut *ARRIVALS.lock().unwrap()) {
        write!(output, "{id} {arrival} ")?;
    }
    writeln!(output)?;
    output.flush()
}

/// Executes commands, and exits the process when the input ends.
pub async fn serve(library: impl Library) {
    let (lines, mut input) = tokio::sync::mpsc::unbounded_channel();
    std::thread::spawn(move || {
        io::stdin().lock().lines().try_for_each(|line| lines.send(line.unwrap()))
    });
    println!("ready");
    while let Some(line) = input.recv().await {
        let mut words = line.split(' ');
        match words.next().unwrap() {
            "join" => {
                library.join().await;
                println!("joined");
            }
            "send" => {
                let numbers: Vec<u64> = words.map(|word| word.parse().unwrap()).collect();
                tokio::spawn(send(library.clone(), numbers.try_into().unwrap()));
            }
            "count" => println!("{} {}", SENT.load(Relaxed), ARRIVALS.lock().unwrap().len()),
            "dump" => dump_arrivals().unwrap(),
            "stats" => println!("{}", library.stats()),
            other => panic!("the command {other:?} is unknown"),
        }
    }
    std::process::exit(0);
}
