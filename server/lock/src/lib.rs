//! Locks for programs on several machines. A *cell* of servers (`kv-demo cell`) agrees on who holds each lock, and
//! stores small values.
//!
//! A [`Session`] renews itself for as long as the program lives, and holds [`Lock`]s:
//!
//! ```no_run
#![doc = include_str!("../examples/leader.rs")]
//! ```
//!
//! | task | call |
//! |---|---|
//! | wait for a lock with a timeout | `tokio::time::timeout(time, session.lock(key))`, leaves the queue at the timeout |
//! | take a lock only if it is free | [`Session::try_lock`] |
//! | share a lock with other readers | [`Session::lock_shared`] |
//! | stop when the lock may be lost | [`Lock::lost`] |
//! | reject late writes of former holders | [`Lock::token`] |
//! | store consistent values | [`Client::get`], [`put`](Client::put), [`put_if`](Client::put_if), [`tree`](Client::tree) |
//! | handle outages, which are otherwise named on standard error after 2 s | [`Client::on_silence`] |
//! | use the client without async | [`blocking`] |
//!
//! A lock is named by a key. Taking and releasing the lock keeps that key's value.
//!
//! # Addresses of the servers
//!
//! [`Client::new`] takes their addresses, of which one reachable is enough. [`Client::finding`] takes a function that
//! looks them up. Members of the servers' gossip cluster can do so, since each server announces its address in the tag
//! `coord-http`:
//!
//! ```no_run
//! # fn client(cluster: rumormill_tokio::Cluster) -> rumormill_lock::Client {
//! rumormill_lock::Client::finding(move || cluster.tag_values("coord-http"))
//! # }
//! ```
//!
//! Servers must listen at an address that the clients reach (`--http`), and then require a [token](Client::with_token).
//!
//! # TLS
//!
//! With the feature `tls`, an address may begin with `https://`, as the tag of a server with TLS does. The client then
//! trusts the authorities of the system. `Client::with_tls` takes other authorities and a client certificate.

#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod blocking;
mod client;
mod clock;
mod datacenter;
mod error;
mod http;
mod lease;
mod lock;
mod servers;
mod session;
mod text_file;
mod tickets;
mod tree;

// For our own servers: it changes with them.
#[doc(hidden)]
pub mod connector;
#[doc(hidden)]
pub mod download;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod tls;

pub use client::Client;
pub use datacenter::{Datacenter, NoDatacenter};
pub use error::ClientError;
pub use lease::{GRACE, Standing};
pub use lock::Lock;
pub use session::Session;
#[cfg(feature = "tls")]
#[doc(inline)]
pub use tls::Tls;
pub use tree::{Entry, Tree};

/// Compiles the examples of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
