//! Integration tests of cells in a single binary, to link the dependencies once.

#![allow(
    clippy::cast_possible_truncation,
    clippy::unwrap_used,
    reason = "tests cast numbers that they chose, and fail by panics"
)]

mod client;
mod consul;
mod datacenters;
mod lock;
mod redis;
mod redis_waiting;
mod serve;
mod sim;
mod state;

/// Whether `RUMORMILL_WHOLE=1` asks the tests to run all their cases.
fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}
