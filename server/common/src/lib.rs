//! Internal to Rumormill: parts that nodes and cells share to serve clients and to store data.
//!
//! | module | content |
//! |---|---|
//! | [`http_server`], `connection_limit`, `measured_io`, `error_texts` | HTTP server with limits on time, memory and connections |
//! | [`blocking`] | blocking queries |
//! | [`access`] | named tokens with rules, and the audit log |
//! | [`guard`] | passwords, tokens, and protection from foreign web pages |
//! | [`local_user`] | the users of this machine who may use a port without a secret |
//! | [`socket`] | options of TCP sockets: backlog, keepalive, timeouts; lingering close |
//! | [`client_memory`] | limit of the memory for all clients |
//! | [`page`], [`metrics`] | the status page; metrics for Prometheus |
//! | [`address_hints`] | metrics about a guessed address |
//! | [`query`] | query parameters |
//! | [`precondition`] | refusal of writes with conditional headers |
//! | [`script_timer`] | time limit of Lua scripts |
//! | [`http_error`] | error responses |
//! | [`consul`] | responses and headers of Consul's API |
//! | [`forward`] | forwarding of requests to another server |
//! | [`noise`] | encryption of connections with the gossip key |
//! | [`tickets`] | request IDs, by which a cell deduplicates retries |
//! | [`uptime`] | a new node's report to the servers of a cell |
//! | [`throttle`], [`log_output`] | rate limit of log messages; output that a stalled reader cannot block |
//! | [`strangers`] | the budget of a port for connections that have not authenticated |
//! | [`tls`] | certificates, reloaded when they are renewed |
//! | [`storage`] | databases, a thread that writes them, and private files |
//! | [`watermark`] | detection of writes that a disk has lost |

pub mod access;
pub mod address_hints;
pub mod blocking;
pub mod client_memory;
mod connection_limit;
pub mod consul;
mod error_texts;
pub mod forward;
pub mod guard;
pub mod http_error;
pub mod http_server;
pub mod local_user;
pub mod log_output;
mod measured_io;
pub mod metrics;
pub mod noise;
pub mod page;
pub mod precondition;
pub mod query;
pub mod script_timer;
pub mod socket;
pub mod storage;
pub mod strangers;
pub mod throttle;
pub mod tickets;
pub mod tls;
pub mod uptime;
pub mod watermark;

pub use kv_basics::{cell_tags, duration, escape, file_limit, refusal_code};
