//! Trees under faults: every failure of links, members and peers that concerns them, each by its name.
//!
//! A tree is warmed up, a fault acts while members talk, the fault ends. Then everybody who was a member
//! throughout has everything that was said, once, within one [`repair interval`](cast::REPAIR), and the
//! trees cost one copy per member again.
//!
//! | file | says |
//! |---|---|
//! | `cast` | members, what they said and heard, what must hold in the end |
//! | `graphs` | the lists of neighbours |
//! | `found/` | links that members find themselves, under the same faults |
//! | `links` | losses, cuts, reordering, aligned ticks |
//! | `load` | datagrams for each message |
//! | `crowds` | many at once, clocks that jump |
//! | `deaths` | crashes, churn, pauses, cut vertices, ghosts |
//! | `delays` | round trips that flap |
//! | `hostile` | forged wishes and payloads, empty caches |
//! | `sizes` | payloads of all sizes, bursts, clusters of one to three |
//! | `plain` | members that speak memberlist only |
//! | `unlinked` | members of mode `classic` |
//! | `zones` | members that name their zone |
//! | `policies` | each policy of repair |

pub(crate) mod cast;
mod crowds;
mod deaths;
mod delays;
mod found;
mod graphs;
mod hostile;
mod links;
mod load;
mod plain;
mod policies;
mod sizes;
mod unlinked;
mod zones;
