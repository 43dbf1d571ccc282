//! The network coordinates of this node and of other members (`docs/reference/protocol.md#coordinates`).
//!
//! The distance between two coordinates estimates the round-trip time between their members. Each member sends its
//! coordinate as the payload of its acks. The prober stores that coordinate, and adjusts its own by the measured time.

pub(crate) mod vivaldi;

use alloc::collections::BTreeMap;
use core::time::Duration;

use bytes::Bytes;

use super::member::MemberId;
use super::table::Table;
use crate::config::Params;
use crate::context::Context;
use crate::rng::{Rng, RngStream};
use crate::time::Instant;
use crate::wire::SliceWriter;
use crate::wire::serf_coordinate::{COORDINATE_LEN, put_coordinate, read_coordinate};
use vivaldi::{Coordinate, RTT_MAX, RecentRoundTrips, Vivaldi};

/// Maximum number of members with remembered coordinates. A coordinate takes more memory than the rest of a member's
/// record.
const COORDINATES_MAX: usize = 4_096;

/// Own coordinate, and the last known coordinates of other members.
#[derive(Debug)]
pub(crate) struct Coordinates {
    own: Vivaldi,
    /// The encoded coordinate, cached because many acks are sent between two changes.
    payload: [u8; COORDINATE_LEN],
    /// Payload of the application that replaces the coordinate in acks.
    pub(crate) ack_payload: Bytes,
    rng: Rng,
    by_member: BTreeMap<MemberId, PeerCoordinate>,
}

/// A member's coordinate that arrived in a message other than an ack.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CoordinateSample {
    pub(crate) member: MemberId,
    pub(crate) at: Coordinate,
    /// Round trip to the member, if the coordinate came in the answer to a query of this node.
    pub(crate) rtt: Option<Duration>,
}

/// Last known coordinate of a member.
#[derive(Debug)]
struct PeerCoordinate {
    coordinate: Coordinate,
    round_trips: RecentRoundTrips,
    updated_at: Instant,
}

impl Coordinates {
    pub(crate) fn new(rng_seed: [u8; 32]) -> Self {
        let own = Vivaldi::default();
        Self {
            payload: payload_of(own.coordinate()),
            ack_payload: Bytes::new(),
            own,
            rng: Rng::child(rng_seed, RngStream::Coordinates),
            by_member: BTreeMap::new(),
        }
    }

    /// Stores a member's coordinate and updates the local one. Returns `false` if the local coordinate had to be reset.
    pub(crate) fn observe(
        &mut self,
        member: MemberId,
        coordinate: Coordinate,
        rtt: Duration,
        now: Instant,
    ) -> bool {
        let rtt = self.store_coordinate(member, coordinate, now).median_with(rtt);
        let is_valid = self.own.update(&coordinate, rtt, &mut self.rng);
        self.payload = payload_of(self.own.coordinate());
        is_valid
    }

    /// Stores a member's coordinate, and returns the recent round-trip times to that member.
    pub(crate) fn store_coordinate(
        &mut self,
        member: MemberId,
        coordinate: Coordinate,
        now: Instant,
    ) -> &mut RecentRoundTrips {
        if self.by_member.len() >= COORDINATES_MAX && !self.by_member.contains_key(&member) {
            let oldest = self.by_member.iter().min_by_key(|(_, place)| place.updated_at);
            if let Some((&oldest, _)) = oldest {
                self.by_member.remove(&oldest);
            }
        }
        let new = || PeerCoordinate {
            coordinate,
            round_trips: RecentRoundTrips::default(),
            updated_at: now,
        };
        let place = self.by_member.entry(member).or_insert_with(new);
        (place.coordinate, place.updated_at) = (coordinate, now);
        &mut place.round_trips
    }

    pub(crate) const fn own(&self) -> &Coordinate {
        self.own.coordinate()
    }

    /// Last known coordinate of a member.
    pub(crate) fn of(&self, member: MemberId) -> Option<&Coordinate> {
        self.by_member.get(&member).map(|place| &place.coordinate)
    }

    /// Payload of outgoing acks.
    pub(crate) fn payload(&self, params: &Params) -> &[u8] {
        match &self.ack_payload[..] {
            [] if params.coordinates => &self.payload,
            custom => custom,
        }
    }

    /// Handles the payload of an ack. Returns `false` if the payload is not a coordinate, and so belongs to the
    /// application.
    pub(super) fn on_ack(
        &mut self,
        cx: &mut Context,
        member: MemberId,
        payload: &[u8],
        rtt: Duration,
    ) -> bool {
        if !cx.params.coordinates {
            return false;
        }
        match read_coordinate(payload) {
            Ok(Some(coordinate)) if rtt <= RTT_MAX => {
                let is_valid = self.observe(member, coordinate, rtt, cx.now);
                cx.stats.coordinate_resets += u64::from(!is_valid);
                true
            }
            Ok(None) => false,
            refused => {
                cx.stats.coordinates_refused += 1;
                refused.is_ok()
            }
        }
    }

    /// Last known coordinates of all members.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MemberId, &Coordinate)> {
        self.by_member.iter().map(|(&member, place)| (member, &place.coordinate))
    }

    /// Yields the id, minimum round-trip time and coordinate of each member whose round-trip time we have measured.
    pub(crate) fn measured(&self) -> impl Iterator<Item = (MemberId, Duration, &Coordinate)> {
        self.by_member.iter().filter_map(|(&member, place)| {
            let rtt = place.round_trips.least()?;
            Some((member, rtt, &place.coordinate))
        })
    }

    pub(crate) fn has_measured(&self, member: MemberId) -> bool {
        self.by_member.get(&member).is_some_and(|place| place.round_trips.least().is_some())
    }

    /// Forgets a member that is gone, has moved or has restarted.
    pub(crate) fn forget(&mut self, member: MemberId) {
        self.by_member.remove(&member);
    }

    pub(crate) fn check(&self, table: &Table) {
        assert!(self.by_member.len() <= COORDINATES_MAX, "the coordinates stay within their limit");
        let is_known = |&id: &MemberId| table.get(id).is_some();
        assert!(self.by_member.keys().all(is_known), "a forgotten member has no coordinate");
    }
}

fn payload_of(coordinate: &Coordinate) -> [u8; COORDINATE_LEN] {
    let mut payload = [0; COORDINATE_LEN];
    let written = put_coordinate(&mut SliceWriter::new(&mut payload), coordinate);
    debug_assert!(written.is_ok(), "all coordinates are equally long");
    payload
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_was_not_heard_for_longest_makes_room() {
        let (table, _) = Table::sample(5_000);
        let mut coordinates = Coordinates::new([1; 32]);
        let origin = *Vivaldi::default().coordinate();
        for (micros, (id, _)) in (0..).zip(table.iter()) {
            let now = Instant::from_micros(micros);
            assert!(coordinates.observe(id, origin, Duration::from_millis(1), now));
            let first = table.find(b"0").unwrap();
            assert!(coordinates.observe(first, origin, Duration::from_millis(1), now));
        }
        assert_eq!(coordinates.by_member.len(), COORDINATES_MAX);
        let is_known = |name: &[u8]| coordinates.by_member.contains_key(&table.find(name).unwrap());
        assert_eq!(
            [&b"0"[..], b"1", b"904", b"905", b"4999"].map(is_known),
            [true, false, false, true, true]
        );
        coordinates.check(&table);
    }
}
