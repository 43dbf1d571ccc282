//! Internal to Rumormill: imports all keys from a running Redis, Valkey or KeyDB, and follows its changes until clients
//! switch over.
//!
//! | module | purpose |
//! |---|---|
//! | `connection` | client connection to a server |
//! | `source` | role, version and databases of the source; keyspace events |
//! | `databases` | maps databases of the source to the target's |
//! | `survey` | finds keys that the target cannot hold, before anything is copied |
//! | `target` | writes and compares values |
//! | `copy` | copies keys until source and target agree |
//! | `libraries` | copies libraries of functions |
//! | `changes`, `feed` | learn which keys change meanwhile |
//! | `write_block` | makes the source refuse writes |
//! | `follow` | the whole import |
//!
//! The source's writes only provide the names of changed keys. Values are always read from the source and
//! verified at the target, so commands need not have the same effect on both.

mod changes;
mod connection;
mod copy;
mod databases;
mod feed;
mod follow;
mod libraries;
mod source;
mod survey;
mod target;
mod write_block;

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::time::{Duration, Instant};

use thiserror::Error;

pub use connection::Endpoint;
pub use databases::DatabaseChoice;
pub use follow::{Import, Intent, MissingKey, Outcome};

/// Interval of progress reports, to the user and to the source.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Pause when there is nothing to do.
const PAUSE: Duration = Duration::from_millis(20);

/// Reason why an import failed: one line that names the fix.
#[derive(Debug, Error)]
pub enum ImportError {
    /// The connection cannot be established.
    #[error(
        "{addr} cannot be reached ({source}): check that it runs and serves Redis on this port"
    )]
    Unreachable {
        /// Address of the server.
        addr: String,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The connection was lost.
    #[error(
        "lost the connection to {addr}: {source}. The source still has all keys; start again with --replace"
    )]
    Lost {
        /// Address of the server.
        addr: String,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The user or the password is missing or wrong.
    #[error(
        "{addr} requires a password, or a different one ({fault}): name its file with --password-file, or with --to-password-file for the target. Another user than the default one goes before the address: redis://USER@HOST"
    )]
    Password {
        /// Address of the server.
        addr: String,
        /// The server's error.
        fault: String,
    },
    /// The server does not speak Redis' protocol.
    #[error("{0} does not speak Redis' protocol: name its Redis port")]
    NoRedis(String),
    /// The server requires TLS.
    #[error(
        "{0} requires TLS, which is not supported here: name a port without it, or the end of a tunnel"
    )]
    Tls(String),
    /// The server refused a command.
    #[error("{addr} refused: {fault}")]
    Refused {
        /// Address of the server.
        addr: String,
        /// The server's error.
        fault: String,
    },
    /// The target evicted keys, because it has no room for all.
    #[error(
        "{0} evicts keys when it is full, and has no room for all: start it, and all other servers of its cell, with a greater --maxmemory"
    )]
    Evicts(String),
    /// The source is a replica.
    #[error(
        "{addr} is a replica, and clients write to {master}: name that server, redis://{master}"
    )]
    Replica {
        /// Address of the source.
        addr: String,
        /// Address of the source's master.
        master: String,
    },
    /// The source has only a part of a cluster's keys.
    #[error(
        "{addr} is one of several masters of a cluster, and has a part of the keys: import each with --add ({masters})"
    )]
    Cluster {
        /// Address of the source.
        addr: String,
        /// Addresses of all masters.
        masters: String,
    },
    /// The target lacks some of the databases.
    #[error(
        "{to} has {count} database(s), and no place for the keys of these: {databases}. Import one with --database N, or --database N:M into M{}",
        if *.count == 1 { "; a cell has 16 databases" } else { "" }
    )]
    Databases {
        /// Address of the target.
        to: String,
        /// Numbers of the source's databases.
        databases: String,
        /// Number of databases that the target has.
        count: u64,
    },
    /// The chosen database has no keys, while others have.
    #[error(
        "database {database} of the source has no keys: name one of these with --database: {used}"
    )]
    EmptyDatabase {
        /// Number of the chosen database.
        database: u64,
        /// Numbers of the databases with keys.
        used: String,
    },
    /// The target cannot hold some keys or parts of them, which were listed before.
    #[error(
        "{addr} cannot hold {keys} keys or parts of them, as listed above, and nothing was copied: accept that with --partial{}",
        ", or take them to a server that can hold them"
    )]
    Unheld {
        /// Address of the target.
        addr: String,
        /// Number of keys.
        keys: u64,
    },
    /// Libraries of functions cannot be copied. The text names them, with the causes.
    #[error(
        "functions cannot be imported, so the source stays open: {0}. Remove the cause, or leave them behind with --partial"
    )]
    Functions(String),
    /// The source still changes after it was closed.
    #[error(
        "{addr} is still written to (by {by}), and cannot be closed from here: stop its clients, then begin again with --replace --stopped"
    )]
    StillWritten {
        /// Address of the source.
        addr: String,
        /// Last command or event of a client, or `clients`.
        by: String,
    },
    /// The target has no room for all keys.
    #[error(
        "{addr} is full ({fault}): start it, and all other servers of its cell, with a greater --maxmemory"
    )]
    Full {
        /// Address of the target.
        addr: String,
        /// The server's error.
        fault: String,
    },
    /// The target already has keys.
    #[error("{addr} has {keys} keys already: --replace deletes them first, --add keeps them")]
    Taken {
        /// Address of the target.
        addr: String,
        /// Number of keys.
        keys: u64,
    },
    /// Source and target have the same keys, as servers of one cell do.
    #[error(
        "{0} is the source itself, or a server of the same cell: to replace its keys would delete all. Name another --to"
    )]
    Same(String),
}

/// Returns a key name that no client uses.
fn unique_name() -> String {
    format!("kv-demo-import-{:016x}", RandomState::new().hash_one(std::process::id()))
}

/// Returns the current time, of which only differences are used.
#[allow(
    clippy::disallowed_methods,
    reason = "how long things take is shown and allowed for, and decides nothing else"
)]
fn now() -> Instant {
    Instant::now()
}
