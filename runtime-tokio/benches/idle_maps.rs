//! Processor time of idle maps: three members on loopback, each of which has opened all maps. They run on tokio,
//! and then through `Protocols` on mio.
//!
//! ```sh
//! cargo bench -p rumormill-tokio --bench idle_maps    # 80 seconds
//! ```
//!
//! The maps are opened over several seconds, so that their timers do not all expire in the same turn.

mod on_mio;

use std::error::Error;
use std::time::Duration;

use on_mio::EventLoop;
use rumormill_tokio::{Cluster, NodeOptions};
use tokio::runtime::Builder;
use tokio::time::sleep;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const WARM_UP: Duration = Duration::from_secs(4);
const MEASURED: Duration = Duration::from_secs(12);

fn main() -> Result {
    // `cargo test` runs benches, too, and should not take that long.
    if !std::env::args().any(|arg| arg == "--bench") {
        return Ok(());
    }
    println!("| maps | share of a core for each member | on mio |\n|---|---|---|");
    for count in [30, 300] {
        let share = Builder::new_current_thread().enable_all().build()?.block_on(measure(count))?;
        let share_on_mio = measure_on_mio(count)?;
        println!("| {count} | {:.3} % | {:.3} % |", share * 100.0, share_on_mio * 100.0);
    }
    Ok(())
}

async fn measure(count: u32) -> Result<f64> {
    let mut members = Vec::new();
    for name in ["ada", "bob", "eve"] {
        let member = Cluster::start(NodeOptions::quick(name, "127.0.0.1:0")?).await?;
        member.join(&Vec::from_iter(members.iter().map(Cluster::local_addr))).await?;
        members.push(member);
    }
    for number in 0..count {
        for member in &members {
            member.map(&format!("map-{number}")).await?.set("key", "value")?;
        }
        sleep(WARM_UP / count).await;
    }
    sleep(WARM_UP).await;
    let before = read_processor_time()?;
    sleep(MEASURED).await;
    Ok(read_processor_time()?.saturating_sub(before).div_duration_f64(MEASURED * 3))
}

fn measure_on_mio(count: u32) -> Result<f64> {
    let mut members = EventLoop::new(|_: &mut _, _: &mut _, _, _| {})?;
    let mut seeds = Vec::new();
    for name in ["ada", "bob", "eve"] {
        seeds.push(members.add(name, &seeds)?);
        members.run_for(WARM_UP / 20)?;
    }
    for number in 0..count {
        let name = format!("map-{number}");
        members.call_each(|protocols, node, time| {
            protocols.open_map(node, time, &name, rumormill_mio::entropy()?)?;
            Ok(protocols.set(time, &name, "key", b"value")?)
        })?;
        members.run_for(WARM_UP / count)?;
    }
    members.run_for(WARM_UP)?;
    members.call_each(|protocols, node, _| {
        let is_idle = protocols.is_ready(node) && node.live_members() == seeds.len();
        if is_idle { Ok(()) } else { Err("the members have not loaded their maps".into()) }
    })?;
    let before = read_processor_time()?;
    members.run_for(MEASURED)?;
    Ok(read_processor_time()?.saturating_sub(before).div_duration_f64(MEASURED * 3))
}

#[cfg(unix)]
fn read_processor_time() -> Result<Duration> {
    use nix::sys::resource::{UsageWho, getrusage};
    use nix::sys::time::TimeValLike as _;

    let usage = getrusage(UsageWho::RUSAGE_SELF)?;
    let micros = (usage.user_time() + usage.system_time()).num_microseconds();
    Ok(Duration::from_micros(micros.try_into()?))
}

#[cfg(not(unix))]
fn read_processor_time() -> Result<Duration> {
    Err("this benchmark reads the processor time only on Unix".into())
}
