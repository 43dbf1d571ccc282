//! Interoperation with Serf agents (`docs/how-to/interop.md#with-serf`).
//!
//! Serf runs its own protocol inside memberlist's user messages. [`intents`] announces this node's joining and leaving
//! in that protocol. [`queries`] answers Serf's queries, including those that manage encryption keys. The message
//! formats are in [`wire`](crate::wire).

mod intents;
mod queries;

use intents::Intents;
use queries::Queries;

/// This node's part in Serf's protocol. The node passes user messages in, and broadcasts the intents that come out.
#[derive(Debug, Default)]
pub(crate) struct Serf {
    intents: Intents,
    queries: Queries,
}
