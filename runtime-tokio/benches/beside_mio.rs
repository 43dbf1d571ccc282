//! Cost of members on tokio compared with the event loop of `rumormill-mio`: three members, one of which broadcasts
//! 1000 messages of 64 bytes per second.
//!
//! ```sh
//! cargo bench -p rumormill-tokio --bench beside_mio    # 45 seconds
//! ```
//!
//! Each measurement runs in a process of its own and counts its CPU time only, as the machine may be busy.

#![allow(clippy::disallowed_methods, reason = "this is what measures")]

use std::error::Error;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use rumormill_mio::{Ctl, NodeKey, Runtime};
use rumormill_tokio::rumormill::{Channel, Config, Event, EventKind, Mode, NodeName, Params};
use rumormill_tokio::{Cluster, NodeOptions};
use tokio::runtime::Builder;
use tokio::time::{interval, sleep};

type Result<T = (), E = Box<dyn Error>> = std::result::Result<T, E>;

const MEMBERS: usize = 3;
const CHANNEL: Channel = Channel(1);
const MESSAGE: [u8; 64] = [7; 64];
const PAUSE: Duration = Duration::from_millis(1);
/// Messages per measurement.
const MESSAGES: usize = 5_000;
const RECEIVED: usize = MESSAGES * (MEMBERS - 1);
const TURNS: usize = 3;

const SIDES: [(&str, &str); 3] =
    [("mio", "rumormill-mio"), ("tokio-1", "tokio, one thread"), ("tokio-2", "tokio, two threads")];

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let done = match args.first().map(String::as_str) {
        Some("mio") => on_mio(),
        Some("tokio-1") => on_tokio(&mut Builder::new_current_thread()),
        Some("tokio-2") => on_tokio(Builder::new_multi_thread().worker_threads(2)),
        Some("--bench") => measure(),
        // `cargo test` runs benches, too, and should not take that long.
        _ => Ok(()),
    };
    done.map_or_else(
        |error| {
            eprintln!("{error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn measure() -> Result {
    let mut times = SIDES.map(|_| Vec::new());
    for _ in 0..TURNS {
        for ((side, _), times) in SIDES.iter().zip(&mut times) {
            let output = Command::new(std::env::current_exe()?).arg(side).output()?;
            let said = String::from_utf8(output.stdout)?;
            let micros: f64 = said.trim().parse().map_err(|_| format!("{side} failed: {said}"))?;
            times.push(micros);
        }
    }
    let medians = times.map(|mut times| {
        times.sort_by(f64::total_cmp);
        times[TURNS / 2]
    });
    println!("| three members | CPU time per message (µs) | × rumormill-mio |\n|---|---|---|");
    for ((_, name), micros) in SIDES.iter().zip(medians) {
        println!("| {name} | {:.0} | {:.2} |", micros / MESSAGES as f64, micros / medians[0]);
    }
    Ok(())
}

fn options(number: usize) -> Result<NodeOptions> {
    let config = Config { rumor_mode: Mode::Matching, ..Config::memberlist() };
    let name = NodeName::new(format!("member-{number}"))?;
    Ok(NodeOptions::new(name, "127.0.0.1:0".parse()?, Params::try_from(config)?))
}

const fn is_message(event: &Event) -> bool {
    matches!(event.fact, EventKind::Rumor { .. })
}

fn on_mio() -> Result {
    let received = std::cell::Cell::new(0);
    let hear = |_: &mut Ctl<'_>, _: NodeKey, event: Event| {
        received.set(received.get() + usize::from(is_message(&event)));
    };
    let (mut runtime, _handle) = Runtime::new(hear)?;
    let members = (0..MEMBERS).map(|number| Ok(runtime.add(options(number)?)?));
    let members = members.collect::<Result<Vec<_>>>()?;
    let seed = runtime.local_addr(members[0]);
    for &member in &members[1..] {
        runtime.call(member, |node, now| node.join(now, &[seed]));
    }
    while members.iter().any(|&member| runtime.node(member).live_members() < MEMBERS) {
        runtime.turn(Some(PAUSE))?;
    }
    let (start, before) = (Instant::now(), cpu());
    for number in 1..=MESSAGES {
        runtime.call(members[0], |node, now| node.broadcast(now, CHANNEL, &MESSAGE))?;
        let next = start + PAUSE * u32::try_from(number)?;
        while let Some(wait) = next.checked_duration_since(Instant::now()) {
            runtime.turn(Some(wait))?;
        }
    }
    while received.get() < RECEIVED {
        runtime.turn(Some(PAUSE))?;
    }
    println!("{}", (cpu() - before).as_micros());
    Ok(())
}

fn on_tokio(builder: &mut Builder) -> Result {
    builder.enable_all().build()?.block_on(async {
        let mut members: Vec<Cluster> = Vec::new();
        for number in 0..MEMBERS {
            let member = Cluster::start(options(number)?).await?;
            if let Some(seed) = members.first() {
                member.join(&[seed.local_addr()]).await?;
            }
            members.push(member);
        }
        while members.iter().any(|member| member.call(|node, _| node.live_members()) < MEMBERS) {
            sleep(PAUSE).await;
        }
        let listeners = members[1..].iter().map(|member| {
            let mut events = member.events();
            tokio::spawn(async move {
                let mut received = 0;
                while received < MESSAGES {
                    let event = events.next().await.expect("the member lives");
                    received += usize::from(is_message(&event));
                }
            })
        });
        let (listeners, before) = (listeners.collect::<Vec<_>>(), cpu());
        let mut ticks = interval(PAUSE);
        for _ in 0..MESSAGES {
            ticks.tick().await;
            members[0].broadcast(CHANNEL, &MESSAGE).await?;
        }
        for listener in listeners {
            listener.await?;
        }
        println!("{}", (cpu() - before).as_micros());
        Ok(())
    })
}

/// The time that this process has had a processor.
#[cfg(unix)]
fn cpu() -> Duration {
    use nix::sys::resource::{UsageWho, getrusage};
    use nix::sys::time::TimeValLike as _;
    let usage = getrusage(UsageWho::RUSAGE_SELF).expect("every process may ask this of itself");
    let micros = (usage.user_time() + usage.system_time()).num_microseconds();
    Duration::from_micros(micros.unsigned_abs())
}

#[cfg(not(unix))]
fn cpu() -> Duration {
    panic!("this bench needs Unix")
}
