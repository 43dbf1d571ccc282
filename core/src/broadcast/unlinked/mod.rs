//! Delivers rumours (broadcasts) to members that support only random gossip, and have no links to fixed neighbours.
//!
//! There are two kinds. *Classic* members run Rumormill in mode `classic`. *Plain* members run memberlist or Serf.
//!
//! | module | holds |
//! |---|---|
//! | `classic_members` | the list of classic members, which get rumours at gossip ticks |
//! | `plain_members` | the sending of rumours to plain members |
//! | `proxies` | the choice of the two Rumormill members that forward to each plain member |
//! | `repeats` | the queue of retransmissions to plain members |

pub(crate) mod classic_members;
mod plain_members;
pub(crate) mod proxies;
pub(crate) mod repeats;
