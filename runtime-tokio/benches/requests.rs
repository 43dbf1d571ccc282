//! Rate of `Cluster::request` beside a plain TCP echo on tokio: 64 callers on loopback, each of which sends 100 bytes and
//! waits for the same bytes. The last column has the same requests through `Protocols` on mio.
//!
//! ```sh
//! cargo bench -p rumormill-tokio --bench requests    # 50 seconds
//! ```
//!
//! Each caller of the echo has a connection of its own, without Nagle's delay. Both ends run in this process. The
//! measurements take turns, so that a busy machine slows all.

#![allow(clippy::disallowed_methods, reason = "this is what measures")]

mod on_mio;

use std::cell::Cell;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use on_mio::EventLoop;
use rumormill_cluster::{ProtocolEvent, Protocols, Time};
use rumormill_tokio::rumormill::{Channel, Node, NodeName};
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
    println!(
        "| callers | threads | TCP echo per s | requests per s | ratio: median (range) | on mio per s |"
    );
    println!("|---|---|---|---|---|---|");
    for (callers, threads) in [(64, 1), (64, 2), (1, 1)] {
        let runtime = match threads {
            1 => Builder::new_current_thread().enable_all().build()?,
            _ => Builder::new_multi_thread().worker_threads(threads).enable_all().build()?,
        };
        let (mut echoes, mut requests, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
        let mut on_mio = Vec::new();
        for turn in 0..TURNS {
            echoes.push(runtime.block_on(echo_rate(callers))?);
            requests.push(runtime.block_on(request_rate(callers))?);
            on_mio.push(request_rate_on_mio(callers, threads)?);
            ratios.push(requests[turn] / echoes[turn]);
        }
        let columns = [&mut echoes, &mut requests, &mut ratios, &mut on_mio];
        let [echo, request, ratio, mio] = columns.map(|values| {
            values.sort_by(f64::total_cmp);
            values[TURNS / 2]
        });
        let range = format!("{:.2} to {:.2}", ratios[0], ratios[TURNS - 1]);
        println!(
            "| {callers} | {threads} | {echo:.0} | {request:.0} | {ratio:.2} ({range}) | {mio:.0} |"
        );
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

/// With one thread, both members share an event loop. Otherwise each member has its own.
fn request_rate_on_mio(count: usize, threads: usize) -> Result<f64> {
    if threads == 1 {
        return call_on_mio(count, None);
    }
    let (is_done, (sender, server_addr)) = (&AtomicBool::new(false), mpsc::channel());
    thread::scope(|scope| {
        let serving = scope.spawn(move || -> Result {
            let mut server = EventLoop::new(echo)?;
            sender.send(server.add("server", &[])?)?;
            server.call_each(|protocols, _, _| Ok(protocols.serve(CHANNEL)?))?;
            while !is_done.load(Ordering::Relaxed) {
                server.run_for(TURN / 100)?;
            }
            Ok(())
        });
        let rate = server_addr.recv().map(|addr| call_on_mio(count, Some(addr)));
        is_done.store(true, Ordering::Relaxed);
        serving.join().expect("the server does not panic")?;
        rate?
    })
}

fn echo(protocols: &mut Protocols, node: &mut Node, time: Time, event: ProtocolEvent) {
    if let ProtocolEvent::Request { caller, payload, .. } = event {
        protocols.reply(node, time, caller, &payload);
    }
}

/// Keeps `count` requests in flight. Without the address of a server, starts one on the same event loop.
fn call_on_mio(count: usize, server_addr: Option<SocketAddr>) -> Result<f64> {
    let (to, answers, start) = (NodeName::new("server")?, Cell::new(0_u32), Cell::new(None));
    let ask = |protocols: &mut Protocols, node: &mut Node, time| {
        protocols
            .request(node, time, (&to, CHANNEL), &PAYLOAD, 10 * TURN)
            .expect("the server lives");
    };
    let react = |protocols: &mut Protocols, node: &mut Node, time, event| match event {
        ProtocolEvent::JoinEnded { result, .. } if *node.local().name != to => {
            result.expect("the server lives");
            start.set(Some(Instant::now()));
            (0..count).for_each(|_| ask(protocols, node, time));
        }
        ProtocolEvent::Answered { result, .. } => {
            let answer = result.expect("the server answers");
            answers.set(answers.get() + u32::from(answer == PAYLOAD[..]));
            ask(protocols, node, time);
        }
        event => echo(protocols, node, time, event),
    };
    let mut members = EventLoop::new(react)?;
    let server_addr = server_addr.map_or_else(|| members.add("server", &[]), Ok)?;
    members.call_each(|protocols, _, _| Ok(protocols.serve(CHANNEL)?))?;
    members.add("client", &[server_addr])?;
    members.run_for(TURN)?;
    let start = start.get().ok_or("the client has not joined")?;
    Ok(f64::from(answers.get()) / start.elapsed().as_secs_f64())
}

/// Waits for all callers, and returns their correct answers per second.
async fn rate(start: Instant, callers: JoinSet<Result<u32>>) -> Result<f64> {
    let answers = callers.join_all().await.into_iter().sum::<Result<u32>>()?;
    Ok(f64::from(answers) / start.elapsed().as_secs_f64())
}
