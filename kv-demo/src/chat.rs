//! `kv-demo chat`, which sends lines of standard input to all members of a group, with a choice of
//! delivery orders.
//!
//! | module | contents |
//! |---|---|
//! | `run` | starts a member and runs it until the end |
//! | `error` | errors of a member |
//! | `member` | the member on its event loop: sends, receives and prints lines |
//! | `tags` | group, order and progress of each member, as gossip tags |
//! | `quorum_loss` | reports a total order without a majority |
//! | `completion` | decides when members with `--stay` may leave |
//! | `history` | the last lines, and deduplication |
//! | `lines` | threads for standard input and output |
//! | `prompt` | the line being typed, kept apart from the output |
//! | [`cell`] | the chat through a cell, without gossip |
//! | [`link_faults`] | simulated delay and loss of messages |

pub(crate) mod cell;
mod completion;
mod error;
mod history;
mod lines;
pub(crate) mod link_faults;
mod member;
mod prompt;
mod quorum_loss;
pub(crate) mod run;
mod tags;

pub(crate) use run::{ChatError, ChatSetup, run};
