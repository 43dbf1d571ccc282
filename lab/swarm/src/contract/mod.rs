//! Checks the contract of the relay route on ordinary networks that are drawn from seeds.
//!
//! A [scenario](crate::scenario) injects severe faults, and checks only that the cluster recovers afterwards. A *trial*
//! of this module has a modest load and everyday conditions, such as jitter and deep buffers. Broadcasts must therefore
//! arrive promptly all the time, and a collapse of the throughput is a failure.
//!
//! | file | contents |
//! |---|---|
//! | `trial` | the network and the load of a seed, and the bound on the delay that follows from them |
//! | `sites` | sites behind shared lines, or zones without lines, for the trials that have them |
//! | `run` | the simulation of a trial |
//! | `judge` | the record of a run, and the rules that it must obey |

mod judge;
mod run;
mod sites;
mod trial;

pub use judge::{Clause, Finding, Report};
pub use trial::Trial;
