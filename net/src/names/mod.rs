//! Follows host names for as long as a member runs. Both runtimes, and all programs of this project, use this module.
//!
//! | file | content |
//! |---|---|
//! | `host_name` | one name: its lookups in the background, and its last good answer |
//! | `seed_names` | the seeds of a member: when to look a name up, and which addresses to join or to forget |
//!
//! Suppose that a name lists the servers A, B and C, and that all three restart at new addresses. Our member suspects A,
//! looks the name up at once, and repeats the lookup every two seconds, because DNS servers may still give the old
//! answer. While no server runs, the name may not exist at all. Such a failure says nothing about the addresses, so the
//! member keeps them. When the name lists the new addresses, the member joins them. It also forgets the old addresses,
//! because a member of another cluster may get one of them next, and the two clusters would then merge.
//!
//! The module reads no clock and does not know how a name is resolved. The caller passes in the time, the function that
//! resolves a name, and the function that runs a lookup in the background. So the same code runs in virtual time.

mod host_name;
mod seed_names;

pub use host_name::{Addresses, HostName, LookupJob, spawn_lookup};
pub use seed_names::{SeedChanges, SeedNames};
