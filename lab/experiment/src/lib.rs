//! Internal to Rumormill: the laboratory, which builds clusters of nodes, applies load and faults, and measures the
//! spread of messages.
//!
//! | module | contents |
//! |---|---|
//! | [`topology`] | links between nodes, and their placement on hosts |
//! | `conditions`, `quantities`, `world` | load and faults; payload sizes and bandwidths; the runtime of a cluster |
//! | [`replica`], [`peer`] | a measured member: its store, and its trace |
//! | `node_params` | parameters of a measured member in each phase of a run |
//! | [`trace`] | events recorded by members |
//! | `child`, `subject`, `control` | a member as a process, and its protocol with the coordinator |
//! | [`sim_node`], `trace_file` | a member in the simulator, and its trace file |
//! | [`metrics`], [`summary`] | evaluation of traces |
//! | [`report`], `plot`, `page`, `columns`, `markup`, `csv` | presentation of results |
//! | `agent` | processes of an experiment on another host |
//! | [`experiment`] | sequences of runs with clusters of processes |
//! | [`compare`] | gains of matching, immediate forwarding and pruning on a physical network |
//! | `election` | comparison of leader elections in virtual time |
//! | `multicast` | comparison of delivery orders in virtual time |
//! | `plumtree` | reproduction of published curves of broadcast trees in virtual time |
//! | [`commands`] | the command line of all these experiments |

mod agent;
mod child;
mod columns;
pub mod commands;
pub mod compare;
mod conditions;
mod control;
mod csv;
mod election;
pub mod experiment;
mod markup;
pub mod metrics;
mod multicast;
mod node_params;
mod page;
pub mod peer;
mod plot;
mod plumtree;
mod prose;
mod quantities;
pub mod replica;
pub mod report;
pub mod sim_node;
mod subject;
pub mod summary;
pub mod topology;
pub mod trace;
mod trace_file;
mod world;

/// Whether `RUMORMILL_WHOLE=1` asks the tests to run all their cases.
#[cfg(test)]
fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}
