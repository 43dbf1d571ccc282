//! Traffic of joins, restarts and writes in a service whose members each own five entries of a map. It runs in virtual time.
//!
//! ```sh
//! cargo bench -p rumormill-tokio --bench deploys           # 30, 100 and 300 members; about ten minutes
//! cargo bench -p rumormill-tokio --bench deploys -- 100    # one size
//! ```

mod network;

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use network::{Network, Traffic};
use rumormill_tokio::rumormill::Incarnation;
use rumormill_tokio::simulation::simulate;
use rumormill_tokio::{Cluster, Map, NodeOptions};
use tokio::time::{Instant, sleep, sleep_until};

const SECOND: Duration = Duration::from_secs(1);
const ENTRIES: u32 = 5;
const RESTARTS: u32 = 10;
/// The members that serve as seeds. They are not restarted.
const SEEDS: u32 = 3;
/// The size above which the writes of all members take too long to simulate.
const WRITERS_MAX: u32 = 100;
const IDLE_TIME: Duration = Duration::from_secs(20);

fn main() {
    // `cargo test` runs benches, too, and should not take that long.
    if !std::env::args().any(|arg| arg == "--bench") {
        return;
    }
    let chosen = std::env::args().find_map(|arg| arg.parse::<u32>().ok());
    println!("| members | step | MB beyond idle | connections | seconds |\n|---|---|---|---|---|");
    for size in chosen.map_or(vec![30, 100, 300], |size| vec![size.max(SEEDS + RESTARTS)]) {
        simulate([0], async |_| measure(size).await);
    }
}

struct Member {
    cluster: Cluster,
    map: Map,
}

fn addr_of(index: u32) -> SocketAddr {
    (Ipv4Addr::from_bits(Ipv4Addr::new(10, 50, 0, 1).to_bits() + index), 7946).into()
}

async fn start(network: Network, index: u32, zero: Instant) -> Member {
    let (name, addr) = (format!("member-{index:03}"), addr_of(index));
    let mut options = NodeOptions::quick(&name, &addr.to_string()).expect("the options are valid");
    let seconds = u32::try_from(zero.elapsed().as_secs()).expect("a run is short");
    options.incarnation = Some(Incarnation(1_700_000_000 + seconds));
    let cluster = Cluster::with_transport(network.bind(addr), options).expect("the member starts");
    cluster.broadcast_large_values();
    cluster.set_tags([("role", "web")]).expect("the tag is short");
    // The first member finds no seed.
    _ = cluster.join(&(0..SEEDS).map(addr_of).collect::<Vec<_>>()).await;
    let map = cluster.map("s0").await.expect("the name is valid");
    for key in 0..ENTRIES {
        map.set_owned(&format!("{name}/{key}"), [7; 60]).expect("the map has room");
    }
    Member { cluster, map }
}

/// Waits until each member has the last entry of every other one.
async fn settle(members: &[Member]) {
    let deadline = Instant::now() + 120 * SECOND;
    let keys: Vec<_> =
        members.iter().map(|it| format!("{}/{}", it.cluster.name(), ENTRIES - 1)).collect();
    for Member { map, .. } in members {
        while map.is_incomplete() || keys.iter().any(|key| map.get(key).is_none()) {
            assert!(Instant::now() < deadline, "the maps do not converge");
            sleep(SECOND / 100).await;
        }
    }
}

async fn measure(size: u32) -> Result<(), Box<dyn Error>> {
    let (network, zero) = (Network::default(), Instant::now());
    let (mut starts, mut members) = (Vec::new(), Vec::new());
    for index in 0..size {
        starts.push(tokio::spawn(start(network.clone(), index, zero)));
        sleep(3 * SECOND / size).await;
    }
    for start in starts {
        members.push(start.await?);
    }
    settle(&members).await;
    sleep(IDLE_TIME).await;
    network.take_traffic();
    sleep(IDLE_TIME).await;
    let idle = network.take_traffic();
    #[allow(clippy::cast_precision_loss, reason = "the counts are far below 2^52")]
    let report = |step: &str, began: Instant, took: Duration, count: u32| {
        let Traffic { bytes, connections } = network.take_traffic();
        let idle_bytes = idle.bytes as f64 * began.elapsed().div_duration_f64(IDLE_TIME);
        let megabytes = (bytes as f64 - idle_bytes) / 1e6 / f64::from(count);
        let (connections, seconds) = (connections / count as usize, (took / count).as_secs_f64());
        println!("| {size} | {step} | {megabytes:.2} | {connections} | {seconds:.2} |");
    };

    let began = Instant::now();
    members.push(start(network.clone(), size, zero).await);
    settle(&members).await;
    let took = began.elapsed();
    sleep_until(began + 5 * SECOND).await;
    report("one join", began, took, 1);

    let began = Instant::now();
    for index in SEEDS..SEEDS + RESTARTS {
        members[index as usize].cluster.leave_within(25 * SECOND).await?;
        sleep(SECOND).await;
        members[index as usize] = start(network.clone(), index, zero).await;
    }
    settle(&members).await;
    let took = began.elapsed();
    sleep(5 * SECOND).await;
    report("one restart", began, took, RESTARTS);

    if size > WRITERS_MAX {
        return Ok(());
    }
    for len in [60, 2_000] {
        let began = Instant::now();
        for (round, member) in
            [0, 1].into_iter().flat_map(|round| members.iter().map(move |it| (round, it)))
        {
            member.map.set_owned(&format!("{}/0", member.cluster.name()), vec![round; len])?;
            sleep(5 * SECOND / (size + 1)).await;
        }
        report(&format!("each writes {len} bytes twice"), began, began.elapsed(), 1);
    }
    Ok(())
}
