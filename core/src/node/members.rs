//! The methods that read the member list, and that change this node's own entry in the list.

use core::net::SocketAddr;
use core::time::Duration;

use bytes::Bytes;

use super::Node;
use crate::errors::{ACK_PAYLOAD_MAX, AckPayloadTooLong, MetaError};
use crate::identity::{Channel, NodeName};
use crate::log::warn_if_unspecified;
use crate::membership::coordinates::vivaldi::Coordinate;
use crate::membership::member::{Member, Members};
use crate::time::Instant;
use crate::wire::tags::write_tags;

/// # Members
impl Node {
    /// Returns all known members, including dead ones and this node.
    ///
    /// The result can be filtered. For example, `members().live().with("role", "web")` yields the live members whose
    /// [tag](Member::tag) `role` is `web`. Members appear roughly in the order of their discovery.
    #[doc(alias("peers", "nodes"))]
    pub fn members(&self) -> Members<impl Iterator<Item = Member<'_>> + '_> {
        Members(self.membership.table().iter().map(|(id, record)| self.membership.view(id, record)))
    }

    /// A member by name.
    #[must_use]
    pub fn member(&self, name: &[u8]) -> Option<Member<'_>> {
        let id = self.membership.table().find(name)?;
        self.membership.table().get(id).map(|record| self.membership.view(id, record))
    }

    /// Returns the members at an address, using an index. There is rarely more than one.
    pub fn members_at(&self, addr: SocketAddr) -> Members<impl Iterator<Item = Member<'_>> + '_> {
        Members(
            self.membership.table().at(addr).map(|(id, record)| self.membership.view(id, record)),
        )
    }

    /// This node as seen by other members.
    #[must_use]
    #[doc(alias("local_node"))]
    pub fn local(&self) -> Member<'_> {
        self.membership.my_record().view()
    }

    /// Number of members that are alive or suspect, including this node.
    #[must_use]
    #[doc(alias("num_members", "cluster_size"))]
    pub fn live_members(&self) -> usize {
        self.membership.table().live()
    }

    /// Returns a number that changes whenever the member list does.
    ///
    /// The number changes when any member, including this node, joins, goes away, moves or changes its metadata. It
    /// also changes with the [steady view](Self::steady_members). While the number stays the same, you need not read
    /// the list again.
    #[must_use]
    pub fn members_version(&self) -> u64 {
        // Both terms only grow. Every change of our own record raises our incarnation, and so changes the sum.
        self.membership.table().version() + u64::from(self.membership.my_record().incarnation.0)
    }

    /// Removes a dead or departed member now, instead of waiting for its record to expire.
    ///
    /// The member's name becomes free here, and this node stops trying to reach the member's old address. Other members
    /// keep their records. Returns `false` if the member is unknown or still live.
    #[doc(alias("remove_member", "evict"))]
    pub fn forget(&mut self, now: Instant, name: &NodeName) -> bool {
        self.enter(now);
        self.membership.forget_member(&mut self.cx, name)
    }
}

/// # Tags and local state
impl Node {
    /// Replaces the tags that other members see for this node, for example to announce the services on its host.
    ///
    /// The tags use Serf's format. Serf agents can read this node's tags, and [`Member::tag`](crate::Member::tag) can
    /// read the tags of Serf agents.
    ///
    /// ```
    /// # use rumormill::{BootEpoch, Config, Identity, Incarnation, Instant, Node, NodeName, Params};
    /// # let name = NodeName::new("a")?;
    /// # let addr = "127.0.0.1:7946".parse()?;
    /// # let identity = Identity { name, addr, incarnation: Incarnation(1), boot_epoch: BootEpoch(1) };
    /// # let (now, params) = (Instant::ZERO, Params::try_from(Config::lan())?);
    /// # let mut node = Node::new(now, identity, params, [0; 32]);
    /// node.set_tags(now, [("role", "web"), ("port", "8080")])?;
    /// let web: Vec<_> = node.members().live().with("role", "web").map(|member| member.addr).collect();
    /// # assert_eq!(web, [addr]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// The tags replace all earlier tags and any metadata from [`set_meta`](Self::set_meta), because both use the same
    /// 512 bytes. A tag takes the length of its key and value plus two bytes. If the key or the value has 32 bytes or
    /// more, the overhead is up to six bytes.
    ///
    /// # Errors
    ///
    /// Returns a [`MetaError`] if the tags are too long, a key is reserved, or the node is leaving. The old tags then
    /// stay.
    #[doc(alias("labels"))]
    pub fn set_tags<K: AsRef<str>, V: AsRef<str>>(
        &mut self,
        now: Instant,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), MetaError> {
        let meta = write_tags(tags).ok_or(MetaError::OwnTag)?;
        self.set_meta(now, &meta)
    }

    /// Replaces the metadata that other members see for this node, with up to 512 bytes in any format.
    ///
    /// If the metadata is empty or in Serf's tag format, the node adds a tag of its own, provided that there is room.
    /// Other metadata is sent unchanged. To write Serf's tag format, use [`set_tags`](Self::set_tags).
    ///
    /// Elections, groups and key rotation discard metadata that is not encoded as tags, because they publish tags of their
    /// own. `rumormill-tokio` logs an error then. With these features, use `set_tags` instead.
    ///
    /// # Errors
    ///
    /// Returns a [`MetaError`] if the metadata is too long or the node is leaving. The old metadata then stays.
    #[doc(alias("metadata", "node_meta"))]
    pub fn set_meta(&mut self, now: Instant, meta: &[u8]) -> Result<(), MetaError> {
        self.enter(now);
        if self.is_leaving() {
            return Err(MetaError::Left);
        }
        self.membership.set_meta(&mut self.cx, meta)
    }

    /// Changes the advertised address of this node, and announces the change. Members that know the node as alive
    /// accept the new address only after finding the old one dead, which a gossip key
    /// [speeds up](crate::Config::reclaim_after).
    ///
    /// A runtime may notice the change from the local address of a new stream. In that case, call this method before
    /// you pass [`StreamInput::Connected`](crate::StreamInput::Connected) to the node, so that the request on that
    /// stream has the new address.
    pub fn set_addr(&mut self, now: Instant, addr: SocketAddr) {
        self.enter(now);
        warn_if_unspecified(addr);
        self.membership.set_addr(&mut self.cx, addr);
    }

    /// Sets the application state that push/pulls carry for a channel. An empty `state` removes it.
    ///
    /// Rumormill peers receive the states of all channels. Plain memberlist peers receive only that of channel 0.
    ///
    /// The states and the member list together must fit into one message that peers accept. The limit is 20 MiB, or
    /// less if [`stream_message_max`](crate::Config::stream_message_max) or
    /// [`stream_buffers_max`](crate::Config::stream_buffers_max) is lower. If they do not fit, the node sends only the
    /// member list, and emits [`EventKind::StateTooLong`](crate::EventKind::StateTooLong).
    #[doc(alias("local_state", "push_pull", "anti_entropy"))]
    pub fn set_channel_state(&mut self, channel: Channel, state: Bytes) {
        self.membership.set_channel_state(channel, state);
    }

    /// Sets the payload that this node adds to its acks for direct probes. An empty `payload` removes it.
    ///
    /// The probing member receives the payload in [`EventKind::Probed`](crate::EventKind::Probed). As with memberlist's
    /// `PingDelegate`, relayed acks and acks over streams carry no payload.
    ///
    /// The payload takes the place of this node's [`coordinate`](Self::coordinate), so other members no longer learn
    /// the coordinate. Do not set a payload in a cluster with Serf agents, which expect the coordinate.
    ///
    /// # Errors
    ///
    /// Returns [`AckPayloadTooLong`] if the payload exceeds [`ACK_PAYLOAD_MAX`]. The old payload then stays.
    pub fn set_ack_payload(&mut self, payload: Bytes) -> Result<(), AckPayloadTooLong> {
        if payload.len() > ACK_PAYLOAD_MAX {
            return Err(AckPayloadTooLong { len: payload.len() });
        }
        self.membership.set_ack_payload(payload);
        Ok(())
    }
}

/// # Network coordinates
impl Node {
    /// Returns this node's network coordinate; `None` if [`Config::coordinates`](crate::Config::coordinates) is off.
    #[must_use]
    #[doc(alias("vivaldi"))]
    pub fn coordinate(&self) -> Option<&Coordinate> {
        self.cx.params.coordinates.then(|| self.membership.coordinates().own())
    }

    /// Returns the last known network coordinate of a member; `None` if the member's acks carry no coordinate.
    ///
    /// The node keeps coordinates for the 4 096 members that answered most recently. To estimate the round-trip time
    /// between two members, take the [`distance`](Coordinate::distance) between their coordinates.
    #[must_use]
    pub fn coordinate_of(&self, name: &[u8]) -> Option<&Coordinate> {
        let own = self.coordinate()?;
        let member = self.membership.table().find(name)?;
        if member == self.membership.me().id {
            return Some(own);
        }
        self.membership.coordinates().of(member)
    }

    /// Estimates the round-trip time to a member from network coordinates; `None` if a coordinate is missing.
    ///
    /// For the measured time, see [`Member::rtt`](crate::Member::rtt).
    #[must_use]
    #[doc(alias("latency"))]
    pub fn rtt(&self, name: &[u8]) -> Option<Duration> {
        Some(self.coordinate()?.distance(self.coordinate_of(name)?))
    }
}
