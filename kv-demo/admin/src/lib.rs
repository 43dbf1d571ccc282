//! Internal to Rumormill: commands that query or control a running node through its HTTP API.
//!
//! | module | commands |
//! |---|---|
//! | [`client`] | none: the HTTP client of all others |
//! | [`members`] | `members`, `rtt` |
//! | [`kv`] | `kv`, also at a cell |
//! | [`routing`] | none: explains why a command cannot work at an address |
//! | [`leader`] | `leader` |
//! | [`operate`] | `join`, `forget`, `leave`, `keys` |
//! | [`services`] | `service`, `services` |
//! | [`doctor`] | `doctor` |
//! | [`top`] | `top` |
//! | [`watch`] | `members --watch`, and handlers that run for each change |

pub mod client;
pub mod connection;
pub mod doctor;
pub mod kv;
pub mod leader;
pub mod members;
pub mod operate;
pub mod routing;
pub mod services;
pub mod top;
pub mod watch;
