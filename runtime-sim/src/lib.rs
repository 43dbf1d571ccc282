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
//! # Where to look
//!
//! | task | use |
//! |---|---|
//! | run your code beside each node | [`App`], [`Ctl`], [`Spawn`] |
//! | describe the network | [`Network`], [`Latency`], [`Bandwidth`], and the ready-made [`graphs`] and [`regions`] |
//! | crash, pause or cut off a process | the methods of [`World`], [`Link`], [`Clock`] |
//! | draw your own cases from the seed | [`Chance`] |
//! | observe or record each step | [`Watch`], [`Tracer`] |
//! | decide the fate of single messages | [`intercept`] |

mod chance;
mod clock;
pub mod graphs;
mod network;
pub mod play;
mod process;
pub mod regions;
mod trace;
mod world;

pub use chance::{BadRatio, Chance, Part, Ratio, named_seed};
pub use clock::{Clock, DRIFT_MAX};
pub use network::{Latency, Network, PIECE_LEN, Streams};
pub use process::{App, Ctl, ProcessId, Silent, Spawn};
pub use trace::{Hash, Tracer};
pub use world::{
    Bandwidth, Distortion, Firewall, HEADERS_LEN, LineId, Link, PAUSED_MAX, Unwatched, WAITING_MAX,
    Watch, World, WorldStats, intercept,
};

/// Compiles the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
