//! Broadcasts: how a rumour that one node starts reaches all members.
//!
//! [`gossip`] receives each rumour, hands it to the application once, and sends it on as the [`Mode`](crate::Mode)
//! says. In `classic`, rumours go to random members at every tick. In `matching`, they go along [`links`] at once: the
//! [`overlay`] makes trees of links and repairs losses, and [`unlinked`] serves members without links. In large
//! clusters, [`hubs`] replace the trees.
//!
//! | module | holds |
//! |---|---|
//! | `rumor`, `rumors` | a rumour and its id; all rumours of a node |
//! | `seen`, `payload_cache` | known ids; recent payloads |
//! | `transmit_queue` | the retransmit queue of ticks and probes, for rumours and for membership news |
//! | `gossip`, `classic` | receiving, forwarding, ticks; the targets of a tick |
//! | `epidemic` | stopping rules of rumour mongering |

pub(crate) mod classic;
pub(crate) mod epidemic;
pub(crate) mod gossip;
pub(crate) mod hubs;
pub(crate) mod links;
pub(crate) mod overlay;
mod payload_cache;
pub(crate) mod rumor;
pub(crate) mod rumors;
mod seen;
pub(crate) mod transmit_queue;
pub(crate) mod unlinked;
