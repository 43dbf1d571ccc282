//! The state that only a node with `follow_paths` has.

use alloc::vec::Vec;

use super::anchors::Anchors;
use super::path_tree::PathTree;
use super::transit_relays::TransitRelays;
use super::wide_regions::WideRegions;
use crate::membership::member::MemberId;
use crate::membership::table::Table;
use crate::time::Instant;
use crate::wire::paths::{Stop, Subtree};
use crate::wire::tags::Place;

/// Interval in gossip ticks at which a landmark pings one of the other landmarks again, if there is a wide region.
const TICKS_PER_MEASUREMENT: usize = 10;

/// The stops, this node's own tree among them, and the members that accept subtrees.
#[derive(Debug, Default)]
pub(super) struct PathState {
    pub(super) wide_regions: WideRegions,
    pub(super) tree: PathTree,
    pub(super) transit_relays: TransitRelays,
    /// The landmarks with their stops, as they were at the last change of the member table.
    stops: Vec<(MemberId, Stop)>,
    /// Number of gossip ticks. It selects the landmark that is pinged again.
    ticks: usize,
}

impl PathState {
    /// Reads the member table after a change. `anchors` must have read the table already.
    pub(super) fn reconcile(&mut self, table: &Table, me: MemberId, anchors: &Anchors) {
        self.wide_regions.reconcile(table, me, anchors);
        let restarted = self.transit_relays.retain_members(table);
        let landmarks = self.wide_regions.landmarks(anchors);
        let stops: Vec<_> = landmarks.map(|landmark| (landmark.member, landmark.stop)).collect();
        let is_landmark = |member| stops.iter().any(|&(landmark, _)| landmark == member);
        // A landmark may have restarted without the setting, so it must answer another survey before it becomes a parent.
        if stops != self.stops || restarted.iter().copied().any(is_landmark) {
            self.tree
                .on_stops_changed(|member| is_landmark(member) && !restarted.contains(&member));
        }
        // This node's own region may have changed too.
        self.tree.invalidate();
        self.stops = stops;
    }

    /// Returns the tree for the next own piece, which is empty if that piece should take the ordinary relays.
    pub(super) fn current_tree(&mut self, anchors: &Anchors, my_region: u8) -> Subtree<'_> {
        self.tree.current(self.wide_regions.landmarks(anchors), my_region)
    }

    /// Returns the landmarks to ping at this gossip tick, besides those that the election of anchors needs.
    pub(super) fn poll_pings(&mut self, now: Instant, place: Place) -> Vec<MemberId> {
        let mut targets = self.wide_regions.poll_first_pings(now);
        self.ticks = self.ticks.wrapping_add(1);
        // Origins plan with this node's distance vector if this node is a landmark. Unless the node writes, and so surveys the
        // others, nothing else would renew the vector's entries for a wide region after a route has changed.
        let is_landmark = place.is_anchor || self.wide_regions.contains(place.region);
        if is_landmark
            && !self.wide_regions.is_empty()
            && self.ticks.is_multiple_of(TICKS_PER_MEASUREMENT)
            && let Some(turn) = (self.ticks / TICKS_PER_MEASUREMENT).checked_rem(self.stops.len())
        {
            targets.push(self.stops[turn].0);
        }
        targets
    }
}
