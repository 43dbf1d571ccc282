//! A service of three processes with replicated flags, and a leader that runs a job every second.
//!
//! Usage: `NAME ADDR [SEED]...`. For example, start the processes with `ada localhost:7001`,
//! `bob localhost:7002 localhost:7001` and `eve localhost:7003 localhost:7001`. Ctrl-C or SIGTERM ends one.

use std::{env, error::Error, time::Duration};

use rumormill_tokio::{Cluster, ElectionMethod, NodeOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (name, addr) = args.next().zip(args.next()).ok_or("usage: NAME ADDR [SEED]...")?;
    let mut options = NodeOptions::builder(&name, &addr);
    // Beyond loopback, all members need the same secret of 16, 24 or 32 bytes.
    if let Ok(key) = env::var("GOSSIP_KEY") {
        options = options.key(key);
    }
    // The handler catches Ctrl-C, and the SIGTERM with which supervisors stop a process.
    let (signals, mut stop) = tokio::sync::mpsc::unbounded_channel();
    ctrlc::set_handler(move || _ = signals.send(()))?;
    let cluster = Cluster::start(options.build()?).await?;
    println!("{name} listens at {}", cluster.local_addr());
    let result = tokio::select! {
        biased;
        _ = stop.recv() => Ok(()),
        served = serve(&cluster, &name, args.collect()) => served,
    };
    // Leaving hands our last writes to another member, and tells the cluster at once that we are gone.
    cluster.leave().await;
    result
}

async fn serve(cluster: &Cluster, name: &str, seeds: Vec<String>) -> Result<(), Box<dyn Error>> {
    let flags = cluster.map("flags").await?;
    // Two of the three must agree. The file stores this member's vote.
    let election = cluster.elect("job", ElectionMethod::majority_of(3, format!("{name}.vote")))?;
    match cluster.join_hosts(seeds).await {
        // A seed may start later than this member.
        Err(error) if error.is_retried() => eprintln!("{error}"),
        joined => joined?,
    }
    flags.set(&format!("started/{name}"), "yes")?;

    let mut changes = flags.watch();
    let mut every_second = tokio::time::interval(Duration::from_secs(1));
    loop {
        tokio::select! {
            Some((key, value)) = changes.next() => println!("{key} = {value:?}"),
            _ = every_second.tick() => {
                let is_paused = flags.get("paused").is_some_and(|value| value == "yes");
                if election.leads() && !is_paused {
                    println!("{name} runs the job");
                    flags.set("last-job-by", name)?;
                }
            }
        }
    }
}
