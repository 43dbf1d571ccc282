//! Messages of Serf's agents in user messages (`docs/how-to/interop.md#with-serf`): joining and leaving in [`intents`], and
//! [`queries`], including those that change keys. Their encoding is in [`wire`](crate::wire).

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
