//! Runs of three members that send each other messages, or elect a leader.
#![no_main]

#[path = "../../protocols/group/tests/fuzzed/runs.rs"]
mod runs;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| match bytes.split_first() {
    Some((0..128, course)) => runs::multicast(course),
    Some((_, course)) => runs::election(course),
    None => {}
});
