//! What a gossip member knows about its cluster. Nodes and the servers of a cell build their answers to `/members`,
//! `/events`, `/rtt` and `/status` here, so that a client gets the same JSON from both.

pub(crate) mod address_warnings;
mod changes;
pub mod problems;
mod rtt;
mod status;
mod view;

pub use address_warnings::AddressWarnings;
pub use changes::{CHANGES_MAX, ChangeLog, subject};
pub use rtt::{RttError, round_trip};
pub use status::{Caveats, MEMBERS_SHOWN, StatusBody, gossip_status};
pub use view::{CONFLICT_SHOWN_MS, exclusions, members_view};

/// Returns the wall-clock time in milliseconds since the Unix epoch.
#[must_use]
pub fn now_ms() -> u64 {
    u64::try_from(rumormill_net::wall_clock().as_millis()).unwrap_or(u64::MAX)
}
