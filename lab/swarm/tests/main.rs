//! What the core promises in the simulator, and what the tools do, in one program, which is built much sooner than one for each file.
//!
//! Who changes something runs a short form of what searches long; `RUMORMILL_WHOLE=1` runs all of it.

#![allow(clippy::unwrap_used, clippy::cast_possible_truncation, reason = "this is test code")]

mod bursts;
mod check;
mod contract;
mod delivery;
mod direct;
mod explore;
mod fields;
mod leaving;
mod mutants;
mod pipes;
mod properties;
mod relays;
mod replay;
mod steady;
mod swarm;
mod trees;

/// Whether all is to be tried, and not only what shows most faults. `SIM_WHOLE=1` asks for it in this crate alone.
fn is_whole() -> bool {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| value != "0");
    is_set("RUMORMILL_WHOLE") || is_set("SIM_WHOLE")
}
