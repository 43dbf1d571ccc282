//! Read access to the route of this node's broadcasts, and to the reasons for that route.
//!
//! The routes differ in what they promise, and the settings of a single member can change the route of all members. A
//! program should therefore show the route to its operator.

use core::fmt;
use core::net::SocketAddr;

use super::Node;
use crate::broadcast::strategy::Strategy;
use crate::identity::NodeName;

/// The way in which broadcasts travel from their origin to the other members.
///
/// Only [`Relays`](Self::Relays) gives the [promises of a broadcast](crate#what-a-broadcast-promises).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BroadcastRoute {
    /// Through relays, with congestion control and with acknowledgements from all members.
    Relays,
    /// Along links that are pruned to trees. Only the origin's neighbours confirm a broadcast to the origin.
    Trees,
    /// Along links that are not pruned, as in mode `thesis-matching` or without [`prune`](crate::Config::prune).
    Links,
    /// To random members, as in memberlist.
    Gossip,
}

impl BroadcastRoute {
    /// Returns the name of the route in metrics, such as `relays`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Relays => "relays",
            Self::Trees => "trees",
            Self::Links => "links",
            Self::Gossip => "gossip",
        }
    }
}

impl fmt::Display for BroadcastRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// # Routes and links
impl Node {
    /// Returns the route that the next broadcast of this node would take.
    ///
    /// The route can change whenever a member joins or leaves. [`members_without_relays`](Self::members_without_relays)
    /// names the members that are responsible.
    #[must_use]
    pub fn broadcast_route(&self) -> BroadcastRoute {
        match self.broadcast.origin_strategy(&self.cx, &self.membership) {
            Strategy::Relay => BroadcastRoute::Relays,
            Strategy::Tree => BroadcastRoute::Trees,
            Strategy::Flood | Strategy::Neighbors => BroadcastRoute::Links,
            Strategy::Random => BroadcastRoute::Gossip,
        }
    }

    /// Returns the live Rumormill members that do not relay, each with the route by which relaying members reach it. This
    /// node may be among them.
    ///
    /// - A member with [`Trees`](BroadcastRoute::Trees) makes all relaying members use trees. Usually that member has
    ///   configured [`neighbors`](crate::Config::neighbors).
    /// - A member with [`Gossip`](BroadcastRoute::Gossip) runs in mode `classic`. That member gets separate copies, which
    ///   can be lost without notice, and lowers [`broadcast_len_max`](Self::broadcast_len_max) for all members.
    pub fn members_without_relays(&self) -> impl Iterator<Item = (&NodeName, BroadcastRoute)> {
        // The answer for the usual cluster is cached, so a writer can afford to ask before each broadcast.
        let has_any = !self.broadcast.do_all_relay(&self.cx, &self.membership);
        let records = has_any.then(|| self.membership.table().iter()).into_iter().flatten();
        records
            .map(|(_, record)| record)
            .filter(|record| record.state.is_live() && record.takes_envelopes() && !record.relays())
            .map(|record| match record.follows_links() {
                true => (&record.name, BroadcastRoute::Trees),
                false => (&record.name, BroadcastRoute::Gossip),
            })
    }

    /// Returns the configured [`neighbors`](crate::Config::neighbors) at whose address this node knows no member.
    ///
    /// Such a neighbour has not joined yet, or its address is wrong. A member that has died or left still counts as
    /// known until it is removed from the member list.
    pub fn unknown_neighbors(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        let params = &self.cx.params;
        // The links hold each configured address once, even if the configuration repeats the address.
        self.links().filter(move |addr| {
            params.mode().follows_links
                && params.neighbors.contains(addr)
                && self.membership.table().find_addr(*addr).is_none()
        })
    }

    /// Returns the addresses of this node's links, which are the neighbours to which it forwards broadcasts.
    ///
    /// The links are the configured addresses and, in mode `matching`, ring neighbours and nearby members. A link may
    /// be an address at which there is currently no member.
    #[doc(alias("neighbors", "active_view"))]
    pub fn links(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.broadcast.link_addrs()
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
}
