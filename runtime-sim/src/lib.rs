//! A deterministic simulator for Rumormill nodes.
//!
//! The simulator runs real nodes, which exchange real bytes, in virtual time. It uses no threads, system clock or
//! sockets. A single queue holds all future events, ordered by time and then by the order in which they were scheduled.
//! All randomness derives from one seed. The same seed and the same calls therefore give the same run on every platform
//! and in every build, and a run is identified by its [`hash`](World::hash).
//!
//! A [`World`] is one simulation. It contains *processes*, each of which is a node with an [`App`], and a [`Network`]
//! that delays and loses their messages. A test calls the processes, advances time, and inspects the result.
//!
//! # A first world
//!
//! ```
//! use core::time::Duration;
//! use rumormill::{Config, Params};
//! use rumormill_sim::{Latency, Network, Silent, Spawn, World};
//!
//! let network = Network { latency: Latency::Uniform(Duration::from_millis(1)), ..Network::default() };
//! let mut world = World::new(7, network);
//! let params = Params::try_from(Config::lan())?;
//! let a = world.spawn(Spawn::numbered(0, params.clone()), Silent);
//! let b = world.spawn(Spawn::numbered(1, params), Silent);
//! let seed = world.addr(a);
//! world.call(b, |ctl, _| ctl.call(|node, now| node.join(now, &[seed])));
//! let met = world.run_until(Duration::from_secs(5), |world| {
//!     world.node(a).is_some_and(|node| node.live_members() == 2)
//! });
//! assert!(met);
//! # Ok::<(), rumormill::ConfigError>(())
//! ```
//!
//! Where it does not matter how members meet, [`World::spawn_known`] starts processes that know each other already.
//!
//! # Replaying
//!
//! The package includes the program `rumormill-sim`, or `sim` for short. `sim run --seed S` generates a random
//! configuration from the seed, runs it, and prints the configuration and the hash. The same version prints the same
//! hash for the same seed. `--trace FILE` writes one line per step, so that `diff` can show where two versions diverge.
//! `sim swarm --seeds N` runs many seeds and lists those that failed.

// Items marked `#[doc(hidden)]` serve this crate's programs and may change with them. The modules are:
//
// | module | contents |
// |---|---|
// | `world` | the event queue; datagrams and streams in flight |
// | `process` | nodes with their applications |
// | `clock` | clocks with offset and drift |
// | `network`, `regions` | latency and faults of links |
// | `chance` | seeded random number generators |
// | `trace` | the running hash, and a readable trace |
// | `graphs` | regular topologies |
// | `play` | interactive clusters, for the page or a terminal |
//
// The feature `tools` adds what tests Rumormill itself:
//
// | module | contents |
// |---|---|
// | `check` | invariants, checked from outside the nodes |
// | `scenario` | a configuration with faults, drawn from a seed |
// | `contract` | the promises of broadcasts, on ordinary networks drawn from a seed |
// | `mesh`, `crossings` | chains and rings of sites, and the links that broadcasts cross in them |
// | `swarm` | results of many seeds |
// | `fields` | reproductions of failures that users have reported |
// | `crowd` | formation, broadcasts, churn and gray failures of a large cluster |
// | `mutants` | mutation testing |
//
// The feature `program` adds `commands`, the command line, and `explore`, which tries every schedule of a small cluster.
#[doc(hidden)]
pub mod chance;
#[cfg(feature = "tools")]
#[doc(hidden)]
pub mod check;
#[doc(hidden)]
pub mod clock;
#[cfg(feature = "program")]
#[doc(hidden)]
pub mod commands;
#[cfg(feature = "tools")]
#[doc(hidden)]
pub mod contract;
#[cfg(feature = "tools")]
#[doc(hidden)]
pub mod crossings;
#[cfg(feature = "tools")]
#[doc(hidden)]
pub mod crowd;
#[cfg(feature = "program")]
mod explore;
#[cfg(feature = "tools")]
#[doc(hidden)]
pub mod fields;
#[doc(hidden)]
pub mod graphs;
#[cfg(feature = "tools")]
#[doc(hidden)]
pub mod mesh;
#[cfg(feature = "tools")]
#[doc(hidden)]
pub mod mutants;
#[doc(hidden)]
pub mod network;
#[doc(hidden)]
pub mod play;
#[doc(hidden)]
pub mod process;
#[doc(hidden)]
pub mod regions;
#[cfg(feature = "tools")]
#[doc(hidden)]
pub mod scenario;
#[cfg(feature = "tools")]
#[doc(hidden)]
pub mod swarm;
#[doc(hidden)]
pub mod trace;
#[doc(hidden)]
pub mod world;

pub use chance::{Chance, Ratio};
pub use clock::Clock;
pub use network::{Latency, Network, Streams};
pub use process::{App, Ctl, ProcessId, Silent, Spawn};
pub use trace::{Hash, Tracer};
pub use world::{Bandwidth, Distortion, LineId, Link, Unwatched, Watch, World, WorldStats};

/// Compiles the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// Whether `RUMORMILL_WHOLE=1` asks the tests to run all their cases.
#[cfg(test)]
fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}
