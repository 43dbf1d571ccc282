//! Values of flags that several commands take.

use clap::ValueEnum;

use crate::metrics::Runtime;
use crate::topology::DIM_MAX;

/// Largest number of nodes that can get many runs and broadcasts by default.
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

/// The work that a command may spend on runs in virtual time, if the user names no number of runs.
///
/// Times are skewed, so an interval over few runs is wide and often too low. Cheap runs are therefore repeated often.
/// The budget counts work and not time, so that the same flags give the same results on every machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunBudget {
    /// Number of runs for the command's default network.
    pub(super) runs_max: u32,
    /// Work of one run on that network, in the command's own unit. Twice that work gets half as many runs.
    pub(super) usual_work: u64,
}

impl RunBudget {
    /// Returns the default number of runs, if each run has so many nodes and takes so much work.
    pub(super) fn repeats(self, runtime: Runtime, nodes: usize, work: u64) -> u32 {
        if runtime == Runtime::Udp || nodes > SMALL_NETWORK_MAX {
            return FEW_REPEATS;
        }
        let affordable = u64::from(self.runs_max) * self.usual_work / work.max(1);
        u32::try_from(affordable).unwrap_or(u32::MAX).clamp(FEW_REPEATS, self.runs_max)
    }
}
