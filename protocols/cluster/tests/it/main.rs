//! The protocols among members in the simulator, without any other runtime.

#![allow(clippy::unwrap_used, reason = "this is test code")]

mod example;
mod fuzzed;
mod machines;
mod maps;
mod members;
mod quota;
mod requests;
mod seeds;
