//! A member on tokio that takes part in the clusters of the example `flags` of `rumormill-cluster`, and prints the same lines.
//!
//! `tests/mixed_runtimes.py` also builds this file against the latest release, so it may use only what that release has.

use std::path::PathBuf;
use std::time::Duration;
use std::{env, error::Error, fs};

use rumormill_tokio::rumormill::{Channel, Key, NodeName};
use rumormill_tokio::{Cluster, ElectionMethod, Map, NodeOptions, Query};
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

const GET: Channel = Channel(100);
const TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (name, addr) = args.next().zip(args.next()).ok_or("usage: NAME ADDR [SEED]...")?;
    let folder = PathBuf::from(env::var("DATA_DIR")?);
    let key_file = folder.join("primary-key");
    let key = if key_file.exists() { fs::read(&key_file)? } else { env::var("GOSSIP_KEY")?.into() };
    let cluster = Cluster::start(NodeOptions::builder(&name, &addr).key(key).build()?).await?;
    let _keys = cluster.keys(move |keyring| {
        fs::write(&key_file, keyring.primary().map_or(&[][..], Key::as_bytes))?;
        println!("keys stored: {}", keyring.keys().count());
        Ok(())
    })?;
    let method = ElectionMethod::majority_of(env::var("VOTERS")?.parse()?, folder.join("vote"));
    let election = cluster.elect("job", method)?;
    let flags = cluster.map("flags").await?;
    let (mut changes, mut requests) = (flags.watch(), cluster.serve(GET)?);
    let served_flags = flags.clone();
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let value = served_flags.get(&String::from_utf8_lossy(&request.payload));
            request.reply(value.unwrap_or_default());
        }
    });
    cluster.join_hosts(args).await?;
    println!("joined");

    let mut lines = BufReader::new(stdin()).lines();
    loop {
        tokio::select! {
            Some((key, value)) = changes.next() => {
                println!("{key} = {}", value.unwrap_or_default().escape_ascii());
            }
            Some(leadership) = election.changed() => match leadership {
                Some(it) => println!("leader: {}", it.leader.name),
                None => println!("leader: none"),
            },
            line = lines.next_line() => match line? {
                Some(line) if line != "leave" => execute(&cluster, &flags, &line).await?,
                _ => return Ok(cluster.leave_within(2 * TIMEOUT).await?),
            },
        }
    }
}

async fn execute(cluster: &Cluster, flags: &Map, line: &str) -> Result<(), Box<dyn Error>> {
    match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["set", key, value] => flags.set(key, value)?,
        ["ask", name, key] => {
            let answer =
                cluster.request(&NodeName::new(name)?, GET, key.as_bytes(), TIMEOUT).await?;
            println!("answer: {}", answer.escape_ascii());
        }
        ["ask-all", key] => {
            let mut answers = cluster.query(Query::new(GET, key.as_bytes(), TIMEOUT));
            while let Some((member, answer)) = answers.next().await {
                println!("answer of {member}: {}", answer?.escape_ascii());
            }
        }
        _ => return Err(format!("unknown command: {line}").into()),
    }
    Ok(())
}
