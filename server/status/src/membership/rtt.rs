//! Round-trip time between two members, estimated from their network coordinates.

use std::time::Duration;

use kv_config::names;
use rumormill::{Member, Node};
use thiserror::Error;

use crate::answers::RttView;

/// Failure to estimate a round-trip time. Each message is one line that names the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RttError {
    /// No member has this name.
    #[error("no member is called {0}: see kv-demo members")]
    UnknownMember(String),
    /// The member's acks have not carried a coordinate.
    #[error(
        "{0} has no coordinate yet: a node probes the members in turn, so try again in a moment. Plain \
         memberlist sends none"
    )]
    NoCoordinate(String),
}

/// Returns the round-trip time between two members. `from` defaults to this node.
pub fn round_trip(node: &Node, from: Option<&str>, to: &str) -> Result<RttView, RttError> {
    let find = |name: &str| {
        let found = node.members().find(|member| names::is_called(member.name, name));
        found.ok_or_else(|| RttError::UnknownMember(name.to_owned()))
    };
    let (one, other) = (from.map_or_else(|| Ok(node.local()), find)?, find(to)?);
    let coordinate = |member: &Member<'_>| {
        let coordinate = node.coordinate_of(member.name.as_bytes());
        coordinate.ok_or_else(|| RttError::NoCoordinate(names::text(member.name)))
    };
    let estimated = coordinate(&one)?.distance(coordinate(&other)?);
    let own = node.local().name;
    let is_ours = one.name == own || other.name == own;
    // Only one of the two has a measurement: the local node has none for itself.
    let measured = one.rtt.or(other.rtt).filter(|_| is_ours);
    Ok(RttView {
        from: names::text(one.name),
        to: names::text(other.name),
        estimated_us: micros(estimated),
        measured_us: measured.map(micros),
    })
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
