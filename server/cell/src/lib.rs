//! A cell: a few servers that replicate sessions, locks and a small key-value store by Raft.
//!
//! | module | for |
//! |---|---|
//! | [`serve`] | running a server in your own program; it discovers the others by gossip |
//! | [`http`] | the HTTP API |
//! | [`redis`] | the Redis port |
//!
//! `kv-demo cell` is such a program: `kv-demo/src/cell/serve.rs` starts a server.

// Modules whose API changes with the protocol between servers are hidden from the documentation. They are public only
// for this project's simulator, fuzzers and programs. The crate has these layers:
//
// | module | content |
// |---|---|
// | `form` | binary encoding of structs and enums, from one list of their fields |
// | `server_id` | the ID of a server |
// | `command` | commands of the state machine, and their results |
// | `state` | the replicated state machine: the same log makes the same state on every server |
// | `consensus` | Raft, which replicates the log |
// | `parcel` | payloads for disks and peers, which may stream a whole state |
// | `saved` | persistent state of a server |
// | `cell` | one server as a state machine, without sockets, disks and clocks |
// | `disk`, `serve` | the real disk, sockets and clock, which drive `cell` from tokio tasks |
// | `restore` | restoring a backup through any client |
// | `backup` | the file that holds a backup |
// | `http` | the HTTP API |
//
// Each module builds on the modules above it in this table.
#[doc(hidden)]
pub mod backup;
#[doc(hidden)]
pub mod cell;
#[doc(hidden)]
pub mod command;
mod consensus;
#[doc(hidden)]
pub mod disk;
mod form;
pub mod http;
mod parcel;
pub mod redis;
#[doc(hidden)]
pub mod restore;
#[doc(hidden)]
pub mod saved;
pub mod serve;
mod server_id;
#[doc(hidden)]
pub mod state;

#[doc(hidden)]
pub use parcel::{LongReader, Parcel};
pub use server_id::ServerId;

/// Compiles the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// Whether `RUMORMILL_WHOLE=1` asks the tests to run all their cases.
#[cfg(test)]
fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}
