//! Replicated maps: eventually consistent key-value stores, of which each member keeps a full copy.
//!
//! | module | contents |
//! |---|---|
//! | `reader` | the public readers of a map, which work on any thread |
//! | `registry` | the set of a member's maps: opens and loads them, and hands them off before the member leaves |
//! | `agenda` | the maps that need a turn |
//! | `state` | the state of one map, which its readers share with the registry |
//! | `changes` | the queue of changed keys behind a watch |
//! | `discovery` | the protocol that finds out which members have which maps |
//! | `completeness` | the decision whether a copy has loaded all values |
//! | `seed_wait` | the decision whether a member waits for a seed |
//! | `replication` | one copy of a map, and the messages that keep it in sync |
//! | `large_writes` | the decision whether a write that exceeds a datagram is broadcast |
//! | `owned` | the entries that this member owns |
//! | `limits`, `error` | the limit of a map's memory, and the errors of writes and of a handoff |

mod agenda;
mod changes;
mod completeness;
mod discovery;
mod error;
mod large_writes;
mod limits;
mod owned;
mod reader;
mod registry;
mod replication;
mod seed_wait;
mod state;
#[cfg(test)]
mod tests;

pub use error::{HandoffError, MapError};
pub use limits::MAP_BYTES_MAX;
pub use reader::{MapChanges, MapReader};
pub(crate) use registry::Registry;
pub(crate) use replication::{Lifetime, Replication};
pub use replication::{RestoredMap, TombstoneLimits};
