//! A notice board without a server: each member writes notes, and all members see them. [The
//! tutorial](rumormill_tokio::tutorial) explains the program.
//!
//! ```text
//! cargo run --example notices -- ada 127.0.0.1:7001
//! cargo run --example notices -- bob 127.0.0.1:7002 127.0.0.1:7001
//! ```

mod board;

use std::env;
use std::error::Error;

use board::Board;
use rumormill_tokio::{Cluster, NodeOptions};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (Some(name), Some(own)) = (args.next(), args.next()) else {
        return Err(
            "usage: notices NAME ADDR [SEED]..., such as: notices ada 127.0.0.1:7001".into()
        );
    };
    let mut options = NodeOptions::builder(name, &own);
    // Beyond loopback, all members need the same secret of 16, 24 or 32 bytes.
    if let Ok(key) = env::var("NOTICES_KEY") {
        options = options.key(key);
    }
    // The handler catches Ctrl-C, and the SIGTERM with which supervisors stop a process.
    let (signals, mut stop) = tokio::sync::mpsc::unbounded_channel();
    ctrlc::set_handler(move || _ = signals.send(()))?;
    let cluster = Cluster::start(options.build()?).await?;
    cluster.set_tags([("app", "notices")])?;

    let mut board = Board::default();
    let (mut events, mut lines) = (cluster.events(), BufReader::new(stdin()).lines());
    match cluster.join_hosts(args).await {
        // The member keeps trying seeds that have not started yet.
        Err(error) if error.is_retried() => println!("{error}"),
        joined => joined?,
    }
    loop {
        tokio::select! {
            _ = stop.recv() => break,
            Some(event) = events.next() => {
                cluster.call(|node, _| board.on_event(node, &event));
            }
            line = lines.next_line() => match line? {
                Some(text) => {
                    if let Err(error) = cluster.call(|node, now| board.post(node, now, &text)) {
                        eprintln!("{error}");
                    }
                }
                None => break,
            },
        }
        for member in cluster.members_with("app", "notices") {
            let name = member.name.to_string();
            println!("{name}: {}", board.note_of(&name).unwrap_or("nothing yet"));
        }
    }
    cluster.leave().await;
    // If `main` returned, tokio would wait for the pending read of standard input.
    std::process::exit(0)
}
