//! The explorer, which runs a small cluster of real nodes under every schedule within stated bounds.
//!
//! A *schedule* is a list of faults. Everything else is fixed: the random seed, the delay of the links, and the calls of
//! the applications. A delivery in another order counts as a fault too, so the limit on faults also bounds the orders.
//! CHESS bounds the preemptions of threads in the same way (Musuvathi and Qadeer, 2007).
//!
//! A node cannot be copied, so each schedule runs from the start. Suppose that the bounds allow two faults:
//!
//! 1. The empty schedule runs. The run lists every fault that could have happened, in the order of time.
//! 2. One of these faults is the loss of datagram 5. The run with that loss lists every fault that could have happened
//!    after it. The list includes the loss of a retransmission, which did not exist in the first run.
//! 3. Each fault of that list is appended in turn, and the resulting schedule runs.
//!
//! A schedule thus has exactly one parent, which is the schedule without its last fault. No schedule is skipped, and
//! none is counted twice.
//!
//! | file | contents |
//! |---|---|
//! | `fault` | the kinds of faults, and the text form of a schedule |
//! | `search` | the enumeration of the schedules |
//! | `forms` | the searches that CI runs |
//! | `execution` | the bounds, and the run of one schedule until the cluster has recovered |
//! | `cluster` | the members, and the faults that strike them |
//! | `director` | the observer that follows the schedule, lists further faults, and writes the story |
//! | `subject` | the interface of a subject, which is a workload with its checks |
//! | `membership`, `broadcasts`, `direct` | the subjects |

mod broadcasts;
mod cluster;
mod direct;
mod director;
mod execution;
mod fault;
mod forms;
mod membership;
mod search;
mod subject;

pub(crate) use execution::{Bounds, Defect, RunError, SubjectName, narrate};
pub(crate) use fault::{FaultKind, Schedule};
pub(crate) use forms::{SEED, long_form, short_form};
pub(crate) use search::{Counterexample, Search};
