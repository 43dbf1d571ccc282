//! Cells on the command line: `kv-demo cell` runs a server and operates a cell, `kv-demo lock`
//! runs a command under a lock.

pub(crate) mod backup;
pub(crate) mod chubbygo;
mod keys;
pub(crate) mod lock;
mod members;
pub(crate) mod operate;
pub(crate) mod recover;
mod redis_data;
mod redis_stats;
mod restore_turn;
pub(crate) mod serve;
