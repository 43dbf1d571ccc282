//! The *wide* regions, whose members lie in different places, and this node's round trips to those members.
//!
//! A region has a radius of at least 8 ms, so one region can cover half of the cities of a national backbone. Smaller regions are no
//! cure, because heavy traffic needs the regions to be few. With `follow_paths`, each member of a wide region is therefore a *stop* of
//! its own in the [shortest-path tree](super::path_tree). Any other region is one stop, whose members take turns.
//!
//! Suppose that A in Frankfurt is the anchor of a region that includes B in Cologne and C in Hamburg:
//!
//! 1. C measures a round trip of 5 ms to A, and so advertises that it is *remote*.
//! 2. Each member that follows paths sees a remote member in the region, and pings B and C as it pings the anchors.
//! 3. An origin surveys A, B and C, and may find that B lies on its path to C.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use super::anchors::Anchors;
use super::distance_meter::{DistanceMeter, poll_first_pings};
use super::layout::is_peer;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::time::Instant;
use crate::wire::paths::{STOPS_MAX, Stop};

/// Round-trip time to its anchor beyond which a member that follows paths is remote, and so makes its region wide.
///
/// The availability zones of a cloud are nearer to each other than this, and the cities of a backbone are mostly farther apart.
pub(super) const WIDE_BEYOND: Duration = Duration::from_millis(3);

/// A member that represents a stop, and is therefore pinged and surveyed. It is an anchor, or any member of a wide region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Landmark {
    pub(super) member: MemberId,
    /// The member's name in distance vectors. Unlike `stop`, it does not depend on whether a node takes the region for wide.
    pub(super) id: Stop,
    /// The member alone if its region is wide, and otherwise the whole region.
    pub(super) stop: Stop,
    /// The shortest of this node's latest round trips to the member.
    pub(super) rtt: Option<Duration>,
}

/// A member of a wide region, other than the region's anchor and this node.
#[derive(Debug)]
struct WideMember {
    member: MemberId,
    stop: Stop,
    meter: DistanceMeter,
}

/// The wide regions, and those of their members that [`Anchors`] does not measure.
#[derive(Debug, Default)]
pub(super) struct WideRegions {
    regions: BTreeSet<u8>,
    /// Together with the anchors, there are at most `STOPS_MAX` of these members.
    members: Vec<WideMember>,
}

impl WideRegions {
    /// Reads the wide regions from the member table, and keeps known round trips. `anchors` must have read the table already.
    pub(super) fn reconcile(&mut self, table: &Table, me: MemberId, anchors: &Anchors) {
        let remote =
            table.iter().filter(|(_, record)| record.state.is_live() && record.is_remote());
        let regions: BTreeSet<_> = remote.map(|(_, record)| record.place().region).collect();
        let found = table.iter().filter(|&(member, record)| {
            regions.contains(&record.place().region)
                && !record.is_anchor()
                && is_peer(table, me, member)
        });
        let members = found.take(STOPS_MAX + 1).map(|(member, record)| {
            let known = self.members.iter().find(|known| known.member == member);
            let meter = known.map(|known| known.meter).unwrap_or_default();
            WideMember { member, stop: Stop::member(record.place().region, record.name_key), meter }
        });
        let members: Vec<_> = members.collect();
        // A larger tree would take too much of each datagram, and too many pings. Every region then remains one stop.
        let fits = anchors.meters().count() + members.len() <= STOPS_MAX;
        *self = if fits { Self { regions, members } } else { Self::default() };
    }

    pub(super) fn is_empty(&self) -> bool {
        self.regions.is_empty()
    }

    /// Iterates over the anchors, and then over the other members of the wide regions.
    pub(super) fn landmarks<'a>(&'a self, anchors: &'a Anchors) -> impl Iterator<Item = Landmark> {
        let others = self.members.iter().map(|it| (it.member, it.stop, &it.meter));
        anchors.meters().chain(others).map(|(member, id, meter)| {
            let is_wide = self.regions.contains(&id.region);
            let stop = if is_wide { id } else { Stop::whole_region(id.region) };
            Landmark { member, id, stop, rtt: meter.recent() }
        })
    }

    /// Returns whether a region is wide.
    pub(super) fn contains(&self, region: u8) -> bool {
        self.regions.contains(&region)
    }

    /// Returns the new members whose next ping is due.
    pub(super) fn poll_first_pings(&mut self, now: Instant) -> Vec<MemberId> {
        poll_first_pings(now, self.members.iter_mut().map(|it| (it.member, &mut it.meter)))
    }

    /// Records a round-trip time. Returns `true` if `member` is measured here, and the time is its shortest so far.
    pub(super) fn measure(&mut self, member: MemberId, rtt: Duration) -> bool {
        let found = self.members.iter_mut().find(|it| it.member == member);
        found.is_some_and(|it| it.meter.measure(rtt))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::BootEpoch;
    use crate::wire::tags::{
        Advert, CAPABILITY_ENVELOPE, CAPABILITY_LINKS, CAPABILITY_RELAYS, Place,
    };

    /// Returns the stops that member 0 sees. Member 1 is the anchor of region 1, which has all other members.
    fn find_stops(size: u16, has_remote_member: bool) -> Vec<Stop> {
        let (mut table, _) = Table::sample(size);
        let members: Vec<_> = table.iter().map(|(member, _)| member).collect();
        for (index, &member) in members.iter().enumerate() {
            let is_remote = has_remote_member && index == 2;
            let place = Place { region: (index > 0).into(), is_anchor: index == 1, is_remote };
            let capabilities =
                CAPABILITY_ENVELOPE | CAPABILITY_LINKS | CAPABILITY_RELAYS | place.bits();
            let meta = Advert { capabilities, epoch: BootEpoch(1), zone: 0 }.add_to(b"").unwrap();
            table.get_mut(member).unwrap().set_meta(&meta);
        }
        let (mut anchors, mut wide) = (Anchors::default(), WideRegions::default());
        anchors.reconcile(&table, members[0], None);
        wide.reconcile(&table, members[0], &anchors);
        wide.landmarks(&anchors).map(|landmark| landmark.stop).collect()
    }

    #[test]
    fn one_remote_member_splits_its_region_unless_the_tree_would_have_too_many_stops() {
        assert_eq!(find_stops(65, false), [Stop::whole_region(1)]);
        let stops = find_stops(65, true);
        assert!(stops.len() == STOPS_MAX && stops.iter().all(|stop| stop.is_member()));
        assert_eq!(find_stops(66, true), [Stop::whole_region(1)]);
    }
}
