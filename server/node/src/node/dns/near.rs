//! `--dns-near`: round-trip times from the client's node to other nodes, estimated from network coordinates.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use kv_catalog::dns::Distances;
use kv_config::names;
use rumormill::{Coordinate, Node};

/// Interval at which the coordinates are copied from the event loop.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Copy of the live members' addresses and coordinates.
#[derive(Debug, Default)]
pub(super) struct Coordinates {
    by_name: BTreeMap<String, Coordinate>,
    /// Name of the member at each address. For a shared address: the local node, or else the last member.
    names: BTreeMap<IpAddr, String>,
    own_name: String,
}

impl Coordinates {
    pub(super) fn of(node: &Node) -> Self {
        let mut copy = Self { own_name: names::text(node.local().name), ..Self::default() };
        for member in node.members().live().chain([node.local()]) {
            let name = names::text(member.name);
            copy.by_name
                .extend(node.coordinate_of(member.name.as_bytes()).map(|it| (name.clone(), *it)));
            copy.names.insert(member.addr.ip().to_canonical(), name);
        }
        copy
    }

    /// Distances from the node on which a client runs. `None` if no member has the client's address.
    pub(super) fn seen_from(&self, client: IpAddr) -> Option<RoundTrips<'_>> {
        let client = client.to_canonical();
        let from =
            self.names.get(&client).or_else(|| client.is_loopback().then_some(&self.own_name))?;
        Some(RoundTrips { coordinates: self, from })
    }
}

/// Round trips from one member.
#[derive(Clone, Copy, Debug)]
pub(super) struct RoundTrips<'a> {
    coordinates: &'a Coordinates,
    from: &'a str,
}

impl Distances for RoundTrips<'_> {
    /// Round-trip time in whole milliseconds, plus 1; 0 for the client's own node.
    fn to(&self, node: &str) -> Option<u32> {
        if node == self.from {
            return Some(0);
        }
        let all = &self.coordinates.by_name;
        u32::try_from(all.get(self.from)?.distance(all.get(node)?).as_millis() + 1).ok()
    }
}
