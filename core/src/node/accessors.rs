//! Read access for programs.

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
    /// All known members, including dead ones and this node, in the order of their discovery.
    /// `members().live().with("role", "web")` are the live members with this [tag](Member::tag).
    pub fn members(&self) -> Members<impl Iterator<Item = Member<'_>> + '_> {
        Members(self.membership.table().iter().map(|(id, record)| self.membership.view(id, record)))
    }

    /// All members at an address, seldom more than one, without a search through all members.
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

    /// Version of the member list. It changes whenever a member comes, goes, moves, or changes its statements about
    /// itself, including this node. While it is the same, the list need not be read again.
    #[must_use]
    pub fn members_version(&self) -> u64 {
        // Both numbers only grow. A changed statement of this node gets a new incarnation.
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

    /// Own coordinate of this node; `None` without [`Config::coordinates`](crate::Config::coordinates).
    #[must_use]
    pub fn coordinate(&self) -> Option<&Coordinate> {
        self.cx.params.coordinates.then(|| self.membership.coordinates().own())
    }

    /// Last known coordinate of a member; `None` if its acks carry none. Of more than 4 096 members, the last ones that
    /// answered are known. The round trip between any two is the [`distance`](Coordinate::distance) between their
    /// coordinates.
    #[must_use]
    pub fn coordinate_of(&self, name: &[u8]) -> Option<&Coordinate> {
        let own = self.coordinate()?;
        let member = self.membership.table().find(name)?;
        if member == self.membership.me().id {
            return Some(own);
        }
        self.membership.coordinates().of(member)
    }

    /// Expected round trip to a member, by the coordinates of both; `None` without coordinates. The measured value is
    /// [`Member::rtt`](crate::Member::rtt).
    #[must_use]
    pub fn rtt(&self, name: &[u8]) -> Option<Duration> {
        Some(self.coordinate()?.distance(self.coordinate_of(name)?))
    }

    /// The local health score: 0 is healthy, up to `awareness_max - 1`. It stretches the probe
    /// interval.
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

    /// Returns whether a received broadcast is a replay: it was started before this node joined. An earlier boot of
    /// this node may have received the same broadcast, so skip a replay if its command must not run twice.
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
    /// A node joins with its first call of [`join`](Self::join), or when it first learns of another member, whichever
    /// comes first. A broadcast that arrives late because of a partition is no replay. Ask at any time after the event.
    ///
    /// The answer rests on the age that each copy states, so the clocks of the hosts need not agree. `true` is certain,
    /// unless a member lies. These replays get `false`:
    ///
    /// - A broadcast that was started just before the join. The age leaves out the time on links, in socket buffers and
    ///   in the origin's [backlog](Self::is_backlogged), and up to a millisecond for each hop.
    /// - A bare message, which states no age: see [`RumorId::Content`].
    /// - A broadcast that arrives more than 65 s after the join, because ages end there. By default, no payload is kept
    ///   for that long.
    /// - Broadcasts of further origins, once [`members_max`](crate::Config::members_max) boots of origins have had a
    ///   replay.
    ///
    /// So this is no exactly-once delivery. For that, store the [`RumorId`] together with the effect of the command.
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

    /// Bytes of the rumours that wait to be sent, rest before they are repeated, or are repeated to plain
    /// members: each at most [`Config::rumor_queue_bytes_max`](crate::Config::rumor_queue_bytes_max).
    #[must_use]
    pub fn rumor_bytes_waiting(&self) -> usize {
        self.broadcast.bytes_waiting()
    }

    /// Bytes of the payloads that are kept for members that ask for them.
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

    /// Number of events that wait to be polled, without [`EventKind::Resync`](crate::EventKind::Resync).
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

    /// Returns whether writers should wait before they [`broadcast`](Self::broadcast) more, because the cluster does not
    /// take this node's broadcasts as fast as they come.
    ///
    /// The answer changes only within calls of this node, so ask again after each time that you have polled its output.
    /// `broadcast` accepts payloads all the same, and queues up to
    /// [`ExtraConfig::relay_bytes_max`](crate::ExtraConfig::relay_bytes_max) of them. It drops any further ones, and the
    /// other members report those as [missed](crate::EventKind::RumorsMissed).
    ///
    /// Only the relay route has acknowledgements from which it could tell. So the answer is `false` in the modes that
    /// gossip at ticks, with listed links, and while a member of an earlier release is present.
    #[must_use]
    pub fn is_backlogged(&self) -> bool {
        self.broadcast.is_backlogged()
    }

    /// Bytes of the payloads that the relay route holds; see
    /// [`ExtraConfig::relay_bytes_max`](crate::ExtraConfig::relay_bytes_max).
    #[must_use]
    pub fn relay_bytes(&self) -> usize {
        self.broadcast.relay_figures().bytes
    }

    /// Bytes of the largest payload that [`broadcast`](Self::broadcast) takes now. With
    /// [`Config::quick`](crate::Config::quick) that is 5 MiB, but 256 KiB while a member of ours does not relay: one of
    /// an earlier release, in mode `classic`, or with listed links only.
    #[must_use]
    pub fn broadcast_len_max(&self) -> usize {
        self.broadcast.rumor_payload_max(&self.cx, &self.membership)
    }

    /// The plain memberlist members that this node brings rumours of channel 0 to, in the mode
    /// `matching`, as of its last gossip tick: each has two such proxies, where there are two of ours.
    pub fn stands_in_for(&self) -> impl Iterator<Item = &NodeName> {
        let records = self
            .broadcast
            .clients()
            .iter()
            .filter_map(|&client| self.membership.table().get(client));
        records.map(|record| &record.name)
    }

    /// Addresses of this node's links in the modes that have links: those of its list, and in the mode `matching` also
    /// ring neighbours and near members. Some may have no member at present.
    pub fn links(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.broadcast.link_addrs()
    }

    /// Content and cause of the last [`Output::Send`](crate::output::Output::Send), for traces.
    #[must_use]
    pub fn last_datagram(&self) -> &Datagram {
        &self.cx.datagram
    }
}
