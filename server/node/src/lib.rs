//! Internal to Rumormill: a node of the gossip key-value store.
//!
//! | module | contents |
//! |---|---|
//! | [`disk`] | persistence of the store |
//! | [`resp`] | the Redis port |
//! | [`node`] | a running node: event loop, HTTP API, signals |
//! | [`services`] | services registered at the node, and their health checks |

mod channels;
pub mod disk;
pub mod node;
mod permit;
pub mod resp;
pub mod services;
