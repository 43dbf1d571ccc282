//! A message to a node's store.
#![no_main]

#[path = "../../protocols/store/tests/it/fuzzed.rs"]
mod fuzzed;

// One state for each input: whole nodes cost far more than decoding does.
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    fuzzed::message(bytes, bytes.len() % (fuzzed::OPENINGS.len() + 1));
});
