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
