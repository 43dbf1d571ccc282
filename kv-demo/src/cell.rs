//! Internal to Rumormill. Cells on the command line: `kv-demo cell` runs a server and operates a cell, `kv-demo lock`
//! runs a command under a lock.

pub mod backup;
pub mod chubbygo;
mod keys;
pub mod lock;
mod members;
pub mod operate;
pub mod recover;
mod redis_data;
mod redis_stats;
mod restore_turn;
pub mod serve;
