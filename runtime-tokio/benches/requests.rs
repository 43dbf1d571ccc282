//! Rate of `Cluster::request` beside a plain TCP echo on tokio: 64 callers on loopback, each of which sends 100 bytes and
//! waits for the same bytes.
//!
//! ```sh
//! cargo bench -p rumormill-tokio --bench requests    # 30 seconds
//! ```
//!
//! Each caller of the echo has a connection of its own, without Nagle's delay. Both ends run in this process. The two
//! sides take turns, so that a busy machine slows both.

#![allow(clippy::disallowed_methods, reason = "this is what measures")]

use std::error::Error;
use std::time::{Duration, Instant};

use rumormill_tokio::rumormill::Channel;
use rumormill_tokio::{Cluster, NodeOptions};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Builder;
use tokio::task::JoinSet;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const CHANNEL: Channel = Channel(1);
const PAYLOAD: [u8; 100] = [7; 100];
const TURN: Duration = Duration::from_secs(1);
const TURNS: usize = 5;

fn main() -> Result {
    // `cargo test` runs benches, too, and should not take that long.
    if !std::env::args().any(|arg| arg == "--bench") {
        return Ok(());
    }
    println!("| callers | threads | TCP echo per s | requests per s | ratio: median (range) |");
    println!("|---|---|---|---|---|");
    for (callers, threads) in [(64, 1), (64, 2), (1, 1)] {
        let runtime = match threads {
            1 => Builder::new_current_thread().enable_all().build()?,
            _ => Builder::new_multi_thread().worker_threads(threads).enable_all().build()?,
        };
        let (mut echoes, mut requests, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
        for turn in 0..TURNS {
            echoes.push(runtime.block_on(echo_rate(callers))?);
            requests.push(runtime.block_on(request_rate(callers))?);
            ratios.push(requests[turn] / echoes[turn]);
        }
        let [echo, request, ratio] = [&mut echoes, &mut requests, &mut ratios].map(|values| {
            values.sort_by(f64::total_cmp);
            values[TURNS / 2]
        });
        let range = format!("{:.2} to {:.2}", ratios[0], ratios[TURNS - 1]);
        println!("| {callers} | {threads} | {echo:.0} | {request:.0} | {ratio:.2} ({range}) |");
    }
    Ok(())
}

async fn echo_rate(count: usize) -> Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let mut connections = Vec::new();
    for _ in 0..count {
        let client = TcpStream::connect(listener.local_addr()?).await?;
        let (mut server, _) = listener.accept().await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        tokio::spawn(async move {
            let mut bytes = PAYLOAD;
            while server.read_exact(&mut bytes).await.is_ok()
                && server.write_all(&bytes).await.is_ok()
            {}
        });
        connections.push(client);
    }
    let start = Instant::now();
    let callers = connections.into_iter().map(|mut client| async move {
        let (mut answer, mut answers) = ([0; PAYLOAD.len()], 0);
        while start.elapsed() < TURN {
            client.write_all(&PAYLOAD).await?;
            client.read_exact(&mut answer).await?;
            answers += u32::from(answer == PAYLOAD);
        }
        Ok(answers)
    });
    rate(start, callers.collect()).await
}

async fn request_rate(count: usize) -> Result<f64> {
    let server = Cluster::start(NodeOptions::quick("server", "127.0.0.1:0")?).await?;
    let client = Cluster::start(NodeOptions::quick("client", "127.0.0.1:0")?).await?;
    let mut requests = server.serve(CHANNEL)?;
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let answer = request.payload.clone();
            request.reply(answer);
        }
    });
    client.join(&[server.local_addr()]).await?;
    let start = Instant::now();
    let callers = (0..count).map(|_| {
        let (client, to) = (client.clone(), server.name());
        async move {
            let mut answers = 0;
            while start.elapsed() < TURN {
                let answer = client.request(&to, CHANNEL, &PAYLOAD, 10 * TURN).await?;
                answers += u32::from(answer == PAYLOAD[..]);
            }
            Ok(answers)
        }
    });
    rate(start, callers.collect()).await
}

/// Waits for all callers, and returns their correct answers per second.
async fn rate(start: Instant, callers: JoinSet<Result<u32>>) -> Result<f64> {
    let answers = callers.join_all().await.into_iter().sum::<Result<u32>>()?;
    Ok(f64::from(answers) / start.elapsed().as_secs_f64())
}
