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

/// Whether `RUMORMILL_WHOLE=1` asks the tests to run all their cases.
fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}
