//! The comparison: what matching the physical network, forwarding at once and pruning each gain.
//!
//! Take the bus A – B – C – D. If A sends a copy to the random member D, the copy crosses three links and takes three
//! times a link's delay. If A sends the copy to its neighbour B, it crosses one link, but B and C must pass it on, and
//! each may wait for its tick first. The comparison measures both sides of this trade, in [rows](Row) that differ in one
//! thing at a time. Two more rows measure the relays that members use if nobody configures their neighbours, without and
//! with `follow_paths`.
//!
//! | file | contents |
//! |---|---|
//! | `row`, `plan` | what is compared; the overlay, origins and settings of each run |
//! | `network` | the physical links and the shortest paths |
//! | `runs`, `script` | all runs; the sequence of one run |
//! | `processes` | nodes as processes |
//! | `simulation`, `wires` | nodes and links in virtual time |
//! | `log`, `figures` | what a run did; link loads, means and differences |
//! | `result`, `stored`, `text` | the result, its file and its words |
//! | `brief` | the result on one screen |

mod brief;
mod error;
mod figures;
mod log;
mod network;
mod plan;
mod processes;
mod result;
mod row;
mod runs;
mod script;
mod simulation;
mod stored;
#[cfg(test)]
mod tests;
mod text;
mod wires;

pub use error::ReadError;
pub(crate) use error::{CompareError, PlanError};
pub(crate) use plan::copies_per_broadcast;
pub(crate) use plan::{Plan, Testbed};
pub use result::Effect;
pub use result::FORMAT_VERSION;
pub use result::NetworkMap;
pub use result::{Comparison, FILE_NAME, Link, RowFigures};
pub(crate) use result::{Failure, Gain, Setup};
pub use row::{Row, Targets};

pub use crate::summary::estimate::Estimate;
pub(crate) use crate::summary::estimate::{Difference, Verdict};
