//! One program on three runtimes: a member that shares flags, answers questions about them, and votes for a leader.
//!
//! Usage: `mio|smol|std NAME ADDR [SEED]...`. For example, start three processes with `mio ada 127.0.0.1:7001`,
//! `smol bob 127.0.0.1:7002 127.0.0.1:7001` and `std eve 127.0.0.1:7003 127.0.0.1:7001`. Then type `set colour red` into one,
//! or `help`. A member leaves at the end of its input, on Ctrl-C and on SIGTERM.
//!
//! | variable | meaning |
//! |---|---|
//! | `GOSSIP_KEY` | The secret of 16, 24 or 32 bytes that all members need beyond loopback. Rotated keys take its place. |
//! | `VOTERS` | The number of all members, of which a majority elects the leader. Default: 3. |
//! | `SEED_TIMEOUT` | The seconds after which a member whose seeds are absent becomes ready. Default: never. |
//! | `DATA_DIR` | The directory for this member's vote and keys. Default: `NAME.data`. |
//!
//! To start your own program, copy this file, `program.rs`, `system.rs` and one driver. The drivers for smol and for the
//! standard library also need `own_loop.rs`. The crate's README lists the dependencies.

mod on_mio;
mod on_smol;
mod on_std;
mod own_loop;
mod program;
mod system;

use std::{env, mem, num::NonZeroUsize, process::ExitCode, time::Duration};

use rumormill_net::{NodeOptions, resolve_for};

use crate::program::{Result, Settings, load_keyring};
use crate::system::System;

const USAGE: &str = "usage: mio|smol|std NAME ADDR [SEED]...";

fn main() -> ExitCode {
    let result = run().inspect_err(|error| eprintln!("{error}"));
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run() -> Result {
    let args: Vec<_> = env::args().skip(1).collect();
    let [runtime, name, addr, seeds @ ..] = &args[..] else { return Err(USAGE.into()) };
    let drive = match runtime.as_str() {
        "mio" => on_mio::run,
        "smol" => on_smol::run,
        "std" => on_std::run,
        _ => return Err(USAGE.into()),
    };
    let folder = env::var("DATA_DIR").unwrap_or_else(|_| format!("{name}.data"));
    let system = System { folder: folder.into() };
    let mut builder = NodeOptions::builder(name, addr).seeds(seeds);
    if let Some(keyring) = load_keyring(&system)? {
        builder = builder.keyring(keyring);
    } else if let Ok(secret) = env::var("GOSSIP_KEY") {
        builder = builder.key(secret);
    }
    if let Ok(text) = env::var("SEED_TIMEOUT") {
        let seconds: u32 =
            text.parse().map_err(|_| "set SEED_TIMEOUT to whole seconds, such as 30")?;
        builder = builder.seed_timeout(Duration::from_secs(seconds.into()));
    }
    let mut options = builder.build()?;
    if options.bind.ip().is_unspecified() {
        return Err(format!("others cannot send to {addr}: give an address of this host").into());
    }
    let voters = env::var("VOTERS").map_or(NonZeroUsize::new(3), |text| text.parse().ok());
    let voters = voters.ok_or("set VOTERS to the number of members, such as 3")?;
    let mut settings = Settings { seeds: Vec::new(), seed_timeout: options.seed_timeout, voters };
    // Only the mio runtime would join the options' seeds by itself. The program joins them on every driver, after one lookup.
    for seed in mem::take(&mut options.seeds) {
        settings.seeds.extend(resolve_for(options.bind, &seed)?);
    }
    drive(options, system, &settings)
}
