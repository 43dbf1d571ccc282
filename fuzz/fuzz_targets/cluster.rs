//! Runs of three members with maps, requests, an election, a group and key rotation.
#![no_main]

#[path = "../../protocols/cluster/tests/it/fuzzed/runs.rs"]
mod runs;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| runs::run(bytes));
