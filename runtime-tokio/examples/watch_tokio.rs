//! Joins a cluster with the tag `role=web`, and prints all members with that tag whenever they change.
//!
//! Usage: `NAME ADDR [SEED]...`. For example, start one process with `ada localhost:7001`, and another with
//! `bob localhost:7002 localhost:7001`. Enter, Ctrl-C or SIGTERM ends one.

use std::{env, error::Error, io, thread};

use rumormill_tokio::rumormill::Channel;
use rumormill_tokio::{Cluster, JoinError, NodeOptions, resolve};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (name, addr) = args.next().zip(args.next()).ok_or("usage: NAME ADDR [SEED]...")?;
    let seeds = resolve(args)?;
    let mut options = NodeOptions::builder(name, &addr);
    // Beyond loopback, all members need the same secret of 16, 24 or 32 bytes.
    if let Ok(key) = env::var("GOSSIP_KEY") {
        options = options.key(key);
    }
    let cluster = Cluster::start(options.build()?).await?;
    cluster.set_tags([("role", "web")])?;
    let (signals, mut stop) = tokio::sync::mpsc::unbounded_channel();
    let enter = signals.clone();
    ctrlc::set_handler(move || _ = signals.send(()))?;
    thread::spawn(move || {
        let _ = io::stdin().read_line(&mut String::new());
        enter.send(())
    });
    let leaver = cluster.clone();
    tokio::spawn(async move {
        stop.recv().await;
        leaver.leave().await;
    });
    loop {
        match cluster.join(&seeds).await {
            // A seed may start later than this member.
            Err(error @ JoinError::Unanswered { .. }) => eprintln!("{error}"),
            Err(JoinError::Left) => return Ok(()),
            joined => break joined?,
        }
    }
    let sent = cluster.broadcast(Channel(100), b"hello").await;
    sent.map_or_else(|error| eprintln!("{error}"), drop);

    let mut watch = cluster.watch("role", "web");
    while let Some(members) = watch.next().await {
        let names: Vec<_> = members.iter().map(|member| &member.name).collect();
        println!("web servers: {names:?}");
    }
    Ok(())
}
