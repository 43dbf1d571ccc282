//! Messages to a server of a cell.
#![no_main]

#[allow(dead_code, reason = "the tests of the crate use the rest")]
#[path = "../../server/cell/tests/state/fuzzed.rs"]
mod fuzzed;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzzed::messages(bytes));
