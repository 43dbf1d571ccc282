//! What the disk of a cell's server holds, in parts and whole.
#![no_main]

#[allow(dead_code, reason = "the tests of the crate use the rest")]
#[path = "../../server/cell/tests/state/fuzzed.rs"]
mod fuzzed;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzzed::disk(bytes));
