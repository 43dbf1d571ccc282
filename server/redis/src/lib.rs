//! Redis' protocol, commands and data types, without sockets, clocks and sources of randomness.
//!
//! | module | contents |
//! |---|---|
//! | [`request`], [`typed`], [`reply`] | the wire protocol, RESP2 and RESP3 |
//! | [`commands`] | specifications of commands, help, and errors about arguments |
//! | [`access`] | the permissions that commands and published messages need |
//! | [`words`], [`float`], [`glob`], [`expiry`] | parsing of words, numbers, patterns and expiry times |
//! | [`session`] | the session of a client as a state machine, for nodes and cells |
//! | [`transaction`], [`topics`], [`clients`] | parts of a session: `MULTI`, subscriptions, and the other clients |
//! | [`introduction`], [`pages`] | names of clients, and pages such as `INFO` |
//! | [`data`] | the data types as a deterministic state machine |
//! | `scripts` | `EVAL` and `FCALL`, with the feature of this name |

#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod access;
pub mod clients;
pub mod commands;
pub mod data;
pub mod expiry;
pub mod float;
pub mod glob;
pub mod introduction;
pub mod pages;
pub mod reply;
pub mod request;
#[cfg(feature = "scripts")]
pub mod scripts;
pub mod session;
pub mod topics;
pub mod transaction;
pub mod typed;
pub mod words;

/// Whether `RUMORMILL_WHOLE=1` asks the tests to run all their cases.
#[cfg(test)]
fn is_whole() -> bool {
    std::env::var_os("RUMORMILL_WHOLE").is_some_and(|value| value != "0")
}
