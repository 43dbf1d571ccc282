//! Channel numbers of a node's protocols.

use rumormill::{Channel, Node, TrafficClass};

/// Replication of the store.
pub(crate) const STORE: Channel = kv_thesis::CHANNEL;
/// Redis Pub/Sub messages.
pub(crate) const PUBLISHED: Channel = Channel(2);
/// Leader election.
pub(crate) const ELECTION: Channel = Channel(3);
/// Reports of name conflicts. Channel 4 is taken by the chat, 8 by the subscriber counts of cells, and 10 by uptimes.
pub(crate) const NAMES: Channel = Channel(6);
/// Announcements of services.
pub(crate) const SERVICES: Channel = Channel(7);
/// Nodes make the indexes of their catalogs equal.
pub(crate) const INDEXES: Channel = Channel(9);
/// Invitations from a restarted node to the nodes of its last run.
pub(crate) const INVITATIONS: Channel = Channel(11);

/// Lets writes and the node's own protocols pass large Pub/Sub messages. Those messages stay ordinary traffic, because they
/// must not overtake the writes that they announce.
pub(crate) fn assign_classes(node: &mut Node) {
    node.set_traffic_class(STORE, TrafficClass::Writes);
    for channel in [ELECTION, NAMES, SERVICES, INDEXES] {
        node.set_traffic_class(channel, TrafficClass::Coordination);
    }
}
