//! Imports keys from a `redis-server` under load, whose clients then switch over. `IMPORT_KEYS=1000000` sets
//! the number of keys, `IMPORT_TO=HOST:PORT` another target.

#![allow(clippy::unwrap_used, reason = "this is test code")]

mod client;
#[path = "../../../../server/redis/tests/it/process.rs"]
mod process;
mod sources;
mod switch;
