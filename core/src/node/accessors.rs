//! The read-only methods of [`Node`]: members, coordinates, counters and queue sizes.

use core::net::SocketAddr;
use core::time::Duration;

use super::Node;
use crate::broadcast::rumor::RumorId;
use crate::config::Params;
use crate::datagram::Datagram;
use crate::identity::NodeName;
use crate::membership::coordinates::vivaldi::Coordinate;
use crate::membership::member::{Member, Members};
use crate::stats::Stats;

impl Node {
    /// Returns all known members, including dead ones and this node.
    ///
    /// The result can be filtered. For example, `members().live().with("role", "web")` yields the live members whose
    /// [tag](Member::tag) `role` is `web`. Members appear roughly in the order of their discovery.
    pub fn members(&self) -> Members<impl Iterator<Item = Member<'_>> + '_> {
        Members(self.membership.table().iter().map(|(id, record)| self.membership.view(id, record)))
    }

    /// Returns the members at an address, using an index. There is rarely more than one.
    pub fn members_at(&self, addr: SocketAddr) -> Members<impl Iterator<Item = Member<'_>> + '_> {
        Members(
            self.membership.table().at(addr).map(|(id, record)| self.membership.view(id, record)),
        )
    }

    /// Number of members that are alive or suspect, including this node.
    #[must_use]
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

    /// A member by name.
    #[must_use]
    pub fn member(&self, name: &[u8]) -> Option<Member<'_>> {
        let id = self.membership.table().find(name)?;
        self.membership.table().get(id).map(|record| self.membership.view(id, record))
    }

    /// This node as seen by other members.
    #[must_use]
    pub fn local(&self) -> Member<'_> {
        self.membership.my_record().view()
    }

    /// Returns this node's network coordinate; `None` if [`Config::coordinates`](crate::Config::coordinates) is off.
    #[must_use]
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
    pub fn rtt(&self, name: &[u8]) -> Option<Duration> {
        Some(self.coordinate()?.distance(self.coordinate_of(name)?))
    }

    /// Returns Lifeguard's local health score, from 0 (healthy) to `awareness_max - 1`.
    ///
    /// A probe may take `score + 1` probe intervals, so a slow node waits longer before it suspects a member.
    #[must_use]
    pub fn health(&self) -> u32 {
        self.membership.health()
    }

    /// Counters of the node.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.cx.stats
    }

    /// The parameters in force.
    #[must_use]
    pub fn params(&self) -> &Params {
        &self.cx.params
    }

    /// Returns whether a received broadcast is a replay, meaning that it was started before this node joined.
    ///
    /// This node may already have received such a broadcast before a restart. Skip replays if the payload is a command
    /// that must not run twice.
    ///
    /// ```
    /// use rumormill::{Event, EventKind, Node};
    ///
    /// fn on_event(node: &Node, event: &Event) {
    ///     if let EventKind::Rumor { id, payload, .. } = &event.fact
    ///         && !node.is_replayed(id)
    ///     {
    ///         println!("running {}", payload.escape_ascii());
    ///     }
    /// }
    /// ```
    ///
    /// The time of the join is the first call of [`join`](Self::join), or the moment when the node first learns of
    /// another member, whichever comes first. A broadcast that merely arrives late because of a partition is not a
    /// replay. You can call this method at any time after the event.
    ///
    /// Each broadcast carries its age, so the hosts' clocks need not agree. A result of `true` is always right, unless
    /// a member lies about the age. The method wrongly returns `false` for these replays:
    ///
    /// - A broadcast that was started just before the join. Its age is underestimated, because the age excludes time on
    ///   the network, in socket buffers and in the origin's [backlog](Self::is_backlogged). Each hop also loses up to a
    ///   millisecond.
    /// - A plain memberlist message, which carries no age: see [`RumorId::Content`].
    /// - A broadcast that arrives more than 65 s after the join, because the age field cannot hold more. By default, no
    ///   payload is kept for that long.
    /// - A broadcast from a new origin, once the node has recorded replays from
    ///   [`members_max`](crate::Config::members_max) origins. Each restart of an origin counts separately.
    ///
    /// This method therefore does not give you exactly-once delivery. For that, store the [`RumorId`] together with the
    /// effect of the command.
    #[must_use]
    pub fn is_replayed(&self, id: &RumorId) -> bool {
        self.broadcast.is_replayed(id)
    }

    /// Number of rumours that wait to be sent again.
    #[must_use]
    pub fn rumors_waiting(&self) -> usize {
        self.broadcast.rumors_waiting()
    }

    /// Number of membership updates that wait to be sent.
    #[must_use]
    pub fn updates_waiting(&self) -> usize {
        self.membership.updates_waiting()
    }

    /// Returns the total size in bytes of the three queues of rumours.
    ///
    /// One queue holds rumours that are ready to be sent. The second holds rumours whose retransmission is delayed, and
    /// the third holds rumours for plain memberlist members. Each queue is limited to
    /// [`Config::rumor_queue_bytes_max`](crate::Config::rumor_queue_bytes_max).
    #[must_use]
    pub fn rumor_bytes_waiting(&self) -> usize {
        self.broadcast.bytes_waiting()
    }

    /// Returns the total size in bytes of the payloads that are cached so that other members can request them.
    #[must_use]
    pub fn payload_bytes_kept(&self) -> usize {
        self.broadcast.bytes_kept()
    }

    /// Number of remembered rumours, which prevent duplicates: at most twice
    /// [`Config::seen_max`](crate::Config::seen_max).
    #[must_use]
    pub fn rumors_remembered(&self) -> usize {
        self.broadcast.seen_count()
    }

    /// Bytes in the buffers of all streams.
    #[must_use]
    pub fn stream_bytes(&self) -> usize {
        self.streams.buffered()
    }

    /// Number of events that wait to be polled, not counting [`EventKind::Resync`](crate::EventKind::Resync).
    #[must_use]
    pub fn events_waiting(&self) -> usize {
        self.cx.events.len()
    }

    /// Number of seeds that have not answered yet.
    #[must_use]
    pub fn seeds_waiting(&self) -> usize {
        self.membership.seeds_waiting()
    }

    /// Number of open streams, in both directions.
    #[must_use]
    pub fn streams_open(&self) -> usize {
        self.streams.len()
    }

    /// Returns whether this node is broadcasting faster than the cluster can receive. If so, wait before you call
    /// [`broadcast`](Self::broadcast) again.
    ///
    /// The result changes only during calls to this node, so check again each time you have polled its output.
    ///
    /// `broadcast` does not fail while the node is backlogged. It queues up to
    /// [`ExtraConfig::relay_bytes_max`](crate::ExtraConfig::relay_bytes_max) bytes, and drops further payloads. The
    /// other members report the dropped payloads as [missed](crate::EventKind::RumorsMissed).
    ///
    /// That describes the relay route. Elsewhere the backpressure is weaker, and losses are not reported:
    ///
    /// - On trees, the result is `true` while the neighbours have yet to confirm broadcasts that fill an eighth of
    ///   [`payload_cache_bytes_max`](crate::Config::payload_cache_bytes_max).
    /// - In mode `classic`, it is `true` while this node's queued broadcasts would fill 20 gossip ticks.
    /// - It is always `false` in the thesis modes, when flooding, and without gossip ticks.
    #[must_use]
    pub fn is_backlogged(&self) -> bool {
        self.broadcast.is_backlogged()
    }

    /// Returns whether this node is [backlogged](Self::is_backlogged) because the network itself is the limit.
    ///
    /// Use this method for writes that have a repair of their own, such as those to a replicated store. Gossip carries
    /// only kilobytes per second, so such writes should not wait for it. Nor should they wait for members that do not
    /// answer. Only the relay route detects congestion.
    #[must_use]
    pub fn is_congested(&self) -> bool {
        self.broadcast.is_congested()
    }

    /// Returns whether this node is [backlogged](Self::is_backlogged) because members do not answer.
    ///
    /// Such a wait exceeds a second only if the node has no room for more broadcasts. It then lasts until the members
    /// return or are left behind, or until the oldest broadcasts [expire](crate::EventKind::RumorsExpired).
    #[must_use]
    pub fn awaits_unreachable_members(&self) -> bool {
        self.broadcast.awaits_unreachable()
    }

    /// Returns whether this node lists other members, but its broadcasts on the relay route reach none of them.
    ///
    /// The node still accepts broadcasts while it has room, and sends them as soon as a member answers. Writes that have a
    /// repair of their own need not be broadcast meanwhile.
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        self.broadcast.is_cut_off()
    }

    /// Returns the live members that lack broadcasts of this node, and are too slow for this node to wait for them.
    ///
    /// Such a member fetches the broadcasts at its own speed, and [misses](crate::EventKind::RumorsMissed) those that
    /// expire first. It leaves this list when it has caught up. Only the relay route leaves members behind, and
    /// [`ExtraConfig::wait_for_all_members`](crate::ExtraConfig::wait_for_all_members) turns that off.
    pub fn members_left_behind(&self) -> impl Iterator<Item = &NodeName> {
        let records = self.broadcast.left_behind().filter_map(|id| self.membership.table().get(id));
        records.filter(|record| record.state.is_live()).map(|record| &record.name)
    }

    /// Bytes of the payloads that the relay route holds; see
    /// [`ExtraConfig::relay_bytes_max`](crate::ExtraConfig::relay_bytes_max).
    #[must_use]
    pub fn relay_bytes(&self) -> usize {
        self.broadcast.relay_figures().bytes
    }

    /// Returns the maximum payload size in bytes that [`broadcast`](Self::broadcast) currently accepts.
    ///
    /// With [`Config::quick`](crate::Config::quick), the maximum is 5 MiB. It drops to 256 KiB while any Rumormill
    /// member does not relay broadcasts. A member does not relay if it runs an earlier release, is in mode `classic`,
    /// or uses only a configured list of links.
    #[must_use]
    pub fn broadcast_len_max(&self) -> usize {
        self.broadcast.rumor_payload_max(&self.cx, &self.membership)
    }

    /// Returns the plain memberlist members for which this node acts as a proxy, as of its last gossip tick.
    ///
    /// In mode `matching`, each plain member receives the rumours of channel 0 through two Rumormill members, its
    /// proxies. It has a single proxy if the cluster has only one Rumormill member.
    pub fn stands_in_for(&self) -> impl Iterator<Item = &NodeName> {
        let records = self
            .broadcast
            .clients()
            .iter()
            .filter_map(|&client| self.membership.table().get(client));
        records.map(|record| &record.name)
    }

    /// Returns the addresses of this node's links, which are the neighbours to which it forwards broadcasts.
    ///
    /// The links are the configured addresses and, in mode `matching`, ring neighbours and nearby members. A link may
    /// be an address at which there is currently no member.
    pub fn links(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.broadcast.link_addrs()
    }

    /// Content and cause of the last [`Output::Send`](crate::output::Output::Send), for traces.
    #[must_use]
    pub fn last_datagram(&self) -> &Datagram {
        &self.cx.datagram
    }
}
