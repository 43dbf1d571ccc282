//! Joins a cluster with the tag `role=web`, and prints all members with that tag whenever they change.
//!
//! Usage: `NAME ADDR [SEED]...`. For example, start one process with `ada localhost:7001`, and another with
//! `bob localhost:7002 localhost:7001`. Enter, Ctrl-C or SIGTERM ends one.

use std::{env, error::Error, io, thread};

use rumormill_tokio::rumormill::Channel;
use rumormill_tokio::{JoinError, NodeOptions, blocking::Cluster, resolve};

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (name, addr) = args.next().zip(args.next()).ok_or("usage: NAME ADDR [SEED]...")?;
    let seeds = resolve(args)?;
    let mut options = NodeOptions::builder(name, &addr);
    // Beyond loopback, all members need the same secret of 16, 24 or 32 bytes.
    if let Ok(key) = env::var("GOSSIP_KEY") {
        options = options.key(key);
    }
    let cluster = Cluster::start(options.build()?)?;
    cluster.set_tags([("role", "web")])?;
    let leaver = cluster.clone();
    ctrlc::set_handler(move || leaver.leave())?;
    let leaver = cluster.clone();
    thread::spawn(move || {
        let _ = io::stdin().read_line(&mut String::new());
        leaver.leave();
    });
    loop {
        match cluster.join(&seeds) {
            // A seed may start later than this member.
            Err(error @ JoinError::Unanswered { .. }) => eprintln!("{error}"),
            Err(JoinError::Left) => return Ok(()),
            joined => break joined?,
        }
    }
    let sent = cluster.broadcast(Channel(100), b"hello");
    sent.map_or_else(|error| eprintln!("{error}"), drop);

    for members in cluster.watch("role", "web") {
        let names: Vec<_> = members.iter().map(|member| &member.name).collect();
        println!("web servers: {names:?}");
    }
    Ok(())
}
