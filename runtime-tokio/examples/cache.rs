//! A cache whose keys are sharded over its members.
//!
//! Run `cargo run --example cache -- ada localhost:7001`. Start more members with arguments such as
//! `bob localhost:7002 localhost:7001`. Type `KEY=VALUE` to write, `KEY` to read, or an empty line to see the number of
//! keys per member.
//!
//! On Ctrl-C or SIGTERM, a member hands its keys over to the others. A crash loses the keys, and a partition may revive old
//! values.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::{collections::BTreeMap, env, error::Error, process, time::Duration};

use rumormill_tokio::rumormill::{Channel, NodeName};
use rumormill_tokio::{Bytes, Cluster, NodeOptions};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

type Result<T> = std::result::Result<T, Box<dyn Error>>;
const COMMANDS: Channel = Channel(100);

/// Finds a key's owner by rendezvous hashing, so only the keys of a lost member move.
fn find_owner(cluster: &Cluster, key: &str) -> Option<NodeName> {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let names = cluster.members_with("role", "cache").into_iter().map(|member| member.name);
    names.max_by_key(|name| hasher.hash_one((name, key)))
}

/// Forwards `KEY=VALUE` or `KEY` to the key's owner. Returns the value, which is empty on a miss.
pub(crate) async fn execute(cluster: &Cluster, command: &str) -> Result<Bytes> {
    let key = command.split_once('=').map_or(command, |(key, _)| key);
    let owner = find_owner(cluster, key).ok_or("no member serves the cache")?;
    Ok(cluster.request(&owner, COMMANDS, command.as_bytes(), Duration::from_secs(2)).await?)
}

/// Serves this member's shard until `stop` completes, and then hands it over and leaves.
pub(crate) async fn serve(cluster: &Cluster, stop: impl Future) -> Result<()> {
    let (mut requests, loads) = (cluster.serve(COMMANDS)?, cluster.map("loads").await?);
    cluster.set_tags([("role", "cache")])?;
    let (mut owners, mut shard) = (cluster.watch("role", "cache"), BTreeMap::new());
    let is_ours = |key: &String| find_owner(cluster, key) == Some(cluster.name());
    tokio::pin!(stop);
    loop {
        tokio::select! {
            biased;
            _ = &mut stop => break,
            // Drop keys that now belong to another member. Their values would be stale if ownership came back to us.
            Some(_) = owners.next() => shard.retain(|key, _| is_ours(key)),
            Some(request) = requests.next() => {
                let command = String::from_utf8_lossy(&request.payload).into_owned();
                let (key, value) = command.split_once('=').unwrap_or((&command, ""));
                if command.contains('=') {
                    shard.insert(key.to_owned(), value.to_owned());
                }
                request.reply(shard.get(key).map_or("", String::as_str));
            }
        }
        loads.set_owned(&cluster.name().to_string(), shard.len().to_string())?;
    }
    // A member with an outdated member list may have sent us keys that we do not own. Do not hand those over.
    shard.retain(|key, _| is_ours(key));
    cluster.set_tags([("role", "draining")])?;
    drop(requests);
    for (key, value) in shard {
        // If no member accepts a key, the only consequence is a cache miss.
        execute(cluster, &format!("{key}={value}")).await.ok();
    }
    cluster.leave().await;
    Ok(())
}

async fn run_console(cluster: &Cluster, seeds: Vec<String>) -> Result<()> {
    cluster.join_hosts(seeds).await?;
    let (loads, mut lines) = (cluster.map("loads").await?, BufReader::new(stdin()).lines());
    while let Some(line) = lines.next_line().await? {
        match line.as_str() {
            "" => println!("{:?}", loads.iter().collect::<BTreeMap<_, _>>()),
            command => println!("{:?}", execute(cluster, command).await),
        }
    }
    std::future::pending().await
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = env::args().skip(1);
    let (name, addr) = args.next().zip(args.next()).ok_or("usage: NAME ADDR [SEED]...")?;
    let mut options = NodeOptions::builder(&name, &addr);
    // Beyond loopback, all members need the same secret of 16, 24 or 32 bytes.
    if let Ok(key) = env::var("GOSSIP_KEY") {
        options = options.key(key);
    }
    let (signals, mut stop) = tokio::sync::mpsc::unbounded_channel();
    ctrlc::set_handler(move || _ = signals.send(()))?;
    let cluster = Cluster::start(options.build()?).await?;
    tokio::select! {
        result = serve(&cluster, stop.recv()) => result?,
        result = run_console(&cluster, args.collect()) => result?,
    }
    // Exit directly. If `main` returned, tokio would block until the pending read of standard input completes.
    process::exit(0)
}
