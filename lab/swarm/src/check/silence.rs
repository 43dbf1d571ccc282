//! Detects gossip sent to a member that has left. Such gossip is wasted, because the member does not forward it.

use core::net::SocketAddr;

use rumormill::{Cause, MemberState, Node, NodeName};

/// Returns the recipient's name if the node's last datagram was gossip to a member that has left.
pub(super) fn gossip_recipient_that_left(node: &Node, to: SocketAddr) -> Option<NodeName> {
    if !matches!(node.last_datagram().cause, Cause::Tick | Cause::Forward) {
        return None;
    }
    // Another member may have its address now.
    let mut there = node.members_at(to);
    let one = there.next()?;
    let is_alone = there.next().is_none();
    (is_alone && one.state == MemberState::Left).then(|| one.name.clone())
}
