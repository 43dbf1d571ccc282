//! Groups of members in virtual time.
//!
//! `GROUP_SEEDS=1000 cargo test --release -p rumormill-group --test main` draws that many random worlds for each
//! test, and `GROUP_SEED=42` one of them. `RUMORMILL_WHOLE=1` draws three times as many as are drawn otherwise.

#![allow(clippy::unwrap_used, reason = "this is test code")]
#![allow(clippy::cast_possible_truncation, reason = "tests cast numbers that they chose")]

mod driver;
mod election;
mod fuzzed;
mod multicast;
mod order;
mod partitions;

/// The seeds to try: so many in the whole form, a third of them otherwise, unless the environment names how many, or a
/// certain one.
fn seeds(whole: u64) -> std::ops::Range<u64> {
    let is_whole = std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0");
    let count = if is_whole { whole } else { whole.div_ceil(3) };
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    match number("GROUP_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("GROUP_SEEDS").unwrap_or(count),
    }
}
