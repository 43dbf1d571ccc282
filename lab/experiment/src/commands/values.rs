//! Values of flags that several commands take.

use clap::ValueEnum;

use crate::topology::DIM_MAX;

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
