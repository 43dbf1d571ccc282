//! Clusters in the simulator: what they must do whatever happens to them, and what theory says.
//!
//! Who changes something runs a short form of what takes long; `RUMORMILL_WHOLE=1` runs all of it.

#![allow(clippy::unwrap_used, reason = "this is test code")]

mod cities;
mod hostile;
mod idle;
mod kept;
mod network_corpus;
mod program;
mod replicas;
mod theory;

/// Whether all cases and the larger clusters are to be tried.
fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}
