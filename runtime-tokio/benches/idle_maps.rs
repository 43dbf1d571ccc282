//! Processor time of idle maps: three members on loopback, each of which has opened all maps.
//!
//! ```sh
//! cargo bench -p rumormill-tokio --bench idle_maps    # 45 seconds
//! ```
//!
//! The maps are opened over several seconds, so that their timers do not all expire in the same turn.

use std::error::Error;
use std::time::Duration;

use rumormill_tokio::{Cluster, NodeOptions};
use tokio::runtime::Builder;
use tokio::time::sleep;

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const WARM_UP: Duration = Duration::from_secs(4);
const MEASURED: Duration = Duration::from_secs(12);

fn main() -> Result {
    // `cargo test` runs benches, too, and should not take that long.
    if !std::env::args().any(|arg| arg == "--bench") {
        return Ok(());
    }
    println!("| maps | share of a core for each member |\n|---|---|");
    for count in [30, 300] {
        let share = Builder::new_current_thread().enable_all().build()?.block_on(measure(count))?;
        println!("| {count} | {:.2} % |", share * 100.0);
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
