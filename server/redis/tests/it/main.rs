//! Tests of the crate, some of them beside a real `redis-server`.

#![allow(clippy::unwrap_used, reason = "this is test code")]

mod beside_redis;
mod draw;
mod dumps;
mod full;
#[cfg(feature = "scripts")]
mod functions;
mod keys;
#[cfg(feature = "scripts")]
mod limits;
mod memory;
mod process;
#[cfg(feature = "scripts")]
mod scripts;
mod server;
mod session;
mod times;
mod writes;
