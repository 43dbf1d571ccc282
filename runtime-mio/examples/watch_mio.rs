//! Joins a cluster with the tag `role=web`, and prints all members with that tag whenever they change.
//!
//! Usage: `NAME ADDR [SEED]...`. For example, start one process with `ada localhost:7001`, and another with
//! `bob localhost:7002 localhost:7001`. The member leaves on Enter, Ctrl-C and SIGTERM. To catch the signals, the
//! program uses the crate `ctrlc` with its feature `termination`.

use std::{env, error::Error, io, thread};

use rumormill_mio::rumormill::{Channel, Event, EventKind, Watch};
use rumormill_mio::{Ctl, NodeKey, NodeOptions, Runtime};

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (name, addr) = args.next().zip(args.next()).ok_or("usage: NAME ADDR [SEED]...")?;
    let on_event = |ctl: &mut Ctl<'_>, me: NodeKey, event: Event| match event.kind() {
        EventKind::SeedReached { .. } => {
            let sent = ctl.call(me, |node, now| node.broadcast(now, Channel(100), b"hello"));
            sent.map_or_else(|error| eprintln!("{error}"), drop);
        }
        EventKind::SeedFailed { seed, reason, .. } => eprintln!("{seed} will be retried: {reason}"),
        EventKind::NameTaken { by } => {
            eprintln!("the member at {by} has the same name: choose another");
        }
        EventKind::Rumor { payload, .. } => println!("received {payload:?}"),
        _ => {}
    };
    let (mut runtime, handle) = Runtime::new(on_event)?;
    let on_signal = handle.clone();
    ctrlc::set_handler(move || on_signal.leave_and_stop())?;
    let mut options = NodeOptions::builder(name, &addr);
    // Beyond loopback, all members need the same secret of 16, 24 or 32 bytes.
    if let Ok(key) = env::var("GOSSIP_KEY") {
        options = options.key(key);
    }
    let me = runtime.add(options.build()?)?;
    runtime.call(me, |node, now| node.set_tags(now, [("role", "web")]))?;
    runtime.join_hosts(me, args)?;
    thread::spawn(move || {
        let _ = io::stdin().read_line(&mut String::new());
        handle.leave_and_stop();
    });

    let mut watch = Watch::new("role", "web");
    while !runtime.is_stopped() {
        runtime.turn(None)?;
        if let Some(members) = watch.look(runtime.node(me)) {
            let names: Vec<_> = members.iter().map(|member| &member.name).collect();
            println!("web servers: {names:?}");
        }
    }
    Ok(())
}
