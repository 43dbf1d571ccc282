//! Values of flags that several commands take.

use clap::ValueEnum;

use crate::metrics::Runtime;
use crate::topology::DIM_MAX;

/// Largest number of nodes that gets the full number of runs and broadcasts by default.
pub(super) const SMALL_NETWORK_MAX: usize = 128;
/// Default number of expensive runs. With three runs, an interval often misses even a difference of a hundred times.
const FEW_REPEATS: u32 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    /// Text for people.
    Table,
    /// JSON for programs: one object.
    Json,
}

/// Returns the given values without duplicates, or the default if there are none.
pub(super) fn given_or<T: Clone + PartialEq>(given: &[T], default: &[T]) -> Vec<T> {
    let mut things = Vec::new();
    for thing in if given.is_empty() { default } else { given } {
        if !things.contains(thing) {
            things.push(thing.clone());
        }
    }
    things
}

/// Returns a parser for dimensions, from two nodes to the largest hypercube that a file can describe.
pub(super) fn dimension() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(DIM_MAX))
}

/// Returns the default number of runs, given the number that a small network gets in virtual time.
///
/// Times are skewed, so an interval over few runs is wide and often too low. Simulated runs are cheap enough for many.
pub(super) const fn default_repeats(runtime: Runtime, nodes: usize, simulated: u32) -> u32 {
    match runtime {
        Runtime::Sim if nodes <= SMALL_NETWORK_MAX => simulated,
        Runtime::Sim | Runtime::Udp => FEW_REPEATS,
    }
}
