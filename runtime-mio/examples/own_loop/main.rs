//! Runs a member and a replicated store inside the program's own `poll` loop.
//!
//! Usage: `NAME ADDR [SEED]...`. For example, start one process with `ada localhost:7001`, and another with
//! `bob localhost:7002 localhost:7001`. Type `KEY=VALUE` to write a key, which every member then prints. Type `wakeups`
//! to see why the loop has woken, and press Ctrl-D to leave. The member also leaves on Ctrl-C and SIGTERM.
//!
//! Besides `rumormill-mio`, the program needs `rumormill-store`, `nix` for the system call `poll`, and `ctrlc` with its
//! feature `termination` for the signals.

#[cfg(unix)]
mod event_loop;
#[cfg(unix)]
mod store;

#[cfg(unix)]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    use rumormill_mio::{NodeOptions, Runtime};

    let mut args = std::env::args().skip(1);
    let (name, addr) = args.next().zip(args.next()).ok_or("usage: NAME ADDR [SEED]...")?;
    let replica = store::new_replica(&name)?;
    let mut options = NodeOptions::builder(name, &addr);
    // Beyond loopback, all members need the same secret of 16, 24 or 32 bytes.
    if let Ok(key) = std::env::var("GOSSIP_KEY") {
        options = options.key(key);
    }
    let options = options.build()?;
    let (mut runtime, handle) =
        Runtime::with_node(options, |me| store::StoreApp::new(me, replica))?;
    // The command wakes the loop, and lets the application hand its writes over before the member leaves.
    ctrlc::set_handler(move || _ = handle.send(store::Leave))?;
    // The names are resolved on other threads, so a slow DNS server never blocks the loop.
    runtime.join_hosts(runtime.app().me, args)?;
    event_loop::run(&mut runtime)
}

#[cfg(not(unix))]
fn main() -> Result<(), &'static str> {
    Err("this example needs the system call `poll` of Unix: try the example `watch_mio`")
}
