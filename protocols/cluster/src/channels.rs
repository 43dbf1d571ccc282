//! The channels on which the protocols talk. An application must not send on them.

use rumormill::{Channel, EventKind};

/// Channel of all elections and groups. The name in each message tells them apart.
pub(crate) const MACHINES: Channel = Channel(0xfff0);
/// Channel of the messages about key rotation.
pub(crate) const KEYS: Channel = Channel(0xfff1);
/// Channel of the messages of all maps.
pub(crate) const MAPS: Channel = Channel(0xfff2);
/// Channel of the messages that carry all requests and answers. The application's channel is inside the request.
pub(crate) const REQUESTS: Channel = Channel(0xfff3);

/// Returns whether an event reports a failed message of a map, a group, an election or a rotation. Such events are hidden
/// from the application, because these protocols retransmit by themselves.
pub(crate) const fn is_internal_failure(fact: &EventKind) -> bool {
    matches!(fact, EventKind::MessageFailed { channel: MACHINES | KEYS | MAPS, .. })
}
