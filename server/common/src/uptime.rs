//! The message by which a node that has just started tells the servers of a cell for how long it has run.
//!
//! A leader that has restarted waits long for the nodes that own sessions, because they may not have found it yet. The
//! uptime shows whether such a node has kept running in that time, or was down together with the programs beside it.

use core::time::Duration;

use rumormill::Channel;

/// The gossip channel of the message.
pub const CHANNEL: Channel = Channel(10);

/// Time for which a leader waits for the owner of a session that it has not seen since its own start.
///
/// A server that has restarted cannot tell a dead node from a node that has not found the server yet. If all servers
/// return at new addresses, a node finds them only when DNS has the new addresses, which caches can delay.
pub const NODE_UNMET_FOR: Duration = Duration::from_secs(90);

/// The name and the version of the message. A program that embeds a server may use the same channel for other messages.
const HEADER: &[u8] = b"uptime\x01";

/// Encodes an uptime.
#[must_use]
pub fn encode(uptime: Duration) -> Vec<u8> {
    [HEADER, &u32::try_from(uptime.as_millis()).unwrap_or(u32::MAX).to_be_bytes()].concat()
}

/// Decodes an uptime. Returns `None` for any other message.
#[must_use]
pub fn decode(message: &[u8]) -> Option<Duration> {
    let millis = u32::from_be_bytes(*message.strip_prefix(HEADER)?.first_chunk()?);
    Some(Duration::from_millis(millis.into()))
}
