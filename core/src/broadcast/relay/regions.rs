//! The choice of this node's region, which it states in its tag.
//!
//! All members begin in region 0, and a cluster in one place stays there. Where members are far apart or name
//! different zones, some become *anchors*. An anchor is only a landmark, and relays no more than any other member.
//! Every member measures its round trips to the anchors, and takes the region's number from the nearest one.
//!
//! Suppose that A and B are in Frankfurt, and C and D in Tokyo. After a random wait, A becomes an anchor, and keeps
//! number 0. B finds A near and stays. C and D find A far, so their waits go on. C's ends first, and C draws the free
//! number 7. D finds C near, and states region 7, too. If C dies, D becomes an anchor and keeps the number.

use core::time::Duration;

use super::anchors::{Anchors, RADIUS};
use super::forwarder::FLAT_MAX;
use crate::context::Context;
use crate::membership::member::MemberId;
use crate::membership::table::{Record, Table};
use crate::rng::Rng;
use crate::wire::tags::Place;

/// Gossip ticks in a round of the election: about the time in which all members learn of a new anchor.
const TICKS_PER_ROUND: u32 = 5;

/// Ticks between two measurements by an anchor of the other anchors.
const TICKS_PER_MEASUREMENT: u32 = 10;

/// Time after congestion during which this node does not stand for election. Queues make near members look far.
pub(super) const CALM_FOR: Duration = Duration::from_secs(10);

/// The anchors, and this node's part in their election.
#[derive(Debug, Default)]
pub(super) struct Regions {
    pub(super) anchors: Anchors,
    /// Ticks until this node becomes an anchor, while no anchor is near.
    election_in: Option<u32>,
    /// Ticks since the anchors last changed.
    quiet_ticks: u32,
    /// Whether a member was far away or in another zone, when this node last looked.
    has_distant_member: bool,
}

impl Regions {
    /// Reads the anchors after a change of membership.
    pub(super) fn reconcile(&mut self, cx: &Context, table: &Table, me: MemberId) {
        if self.anchors.reconcile(table, me, cx.params.zone) {
            self.quiet_ticks = 0;
        }
    }

    /// Returns whether measured anchors should be measured again at this tick.
    pub(super) const fn wants_measurement(&self, place: Place) -> bool {
        self.election_in.is_some()
            || place.is_anchor && self.quiet_ticks.is_multiple_of(TICKS_PER_MEASUREMENT)
    }

    /// Takes one step of the election, and returns this node's place after it.
    pub(super) fn on_tick(
        &mut self,
        cx: &Context,
        table: &Table,
        rng: &mut Rng,
        place: Place,
        is_calm: bool,
    ) -> Place {
        self.quiet_ticks = self.quiet_ticks.wrapping_add(1);
        if place.is_anchor {
            self.election_in = None;
            return match self.anchors.supersede_me() {
                true => Place { is_anchor: false, ..place },
                false if self.anchors.is_taken_with_precedence(place.region) => {
                    self.found_region(rng, place)
                }
                false => place,
            };
        }
        let is_candidate =
            is_calm && !self.anchors.has_near_anchor() && self.needs_regions(cx, table);
        self.election_in = is_candidate.then(|| match self.election_in {
            Some(ticks) => ticks.saturating_sub(1),
            // Twice as many members try in each round, so a region of any size elects only a few anchors before it
            // learns of the first.
            None => {
                (1 + rng.below(table.live())).ilog2() * TICKS_PER_ROUND
                    + rng.next_u32() % TICKS_PER_ROUND
            }
        });
        if self.election_in == Some(0) && self.anchors.has_vacancy(cx.now) {
            return self.found_region(rng, place);
        }
        // Each change of a tag is gossiped to all, so members wait until the anchors have settled.
        let chosen = self.anchors.choose_place(place.region);
        chosen.filter(|_| self.quiet_ticks >= TICKS_PER_ROUND).unwrap_or(place)
    }

    /// Returns whether the cluster is too large for direct copies to all, and not all in one place.
    fn needs_regions(&mut self, cx: &Context, table: &Table) -> bool {
        if table.live() <= FLAT_MAX + 1 {
            return false;
        }
        if !self.anchors.is_empty() {
            return true;
        }
        if self.quiet_ticks.is_multiple_of(TICKS_PER_ROUND) {
            let is_distant = |(id, record): (MemberId, &Record)| {
                let is_far = table.rtt(id).is_some_and(|rtt| rtt > RADIUS);
                record.state.is_live() && (is_far || record.is_outside(cx.params.zone))
            };
            self.has_distant_member = table.iter().any(is_distant);
        }
        self.has_distant_member
    }

    /// Returns the place of a new anchor. It keeps its region's number if that is free, so that the other members of a
    /// region need not change their tags when their anchor is replaced.
    fn found_region(&mut self, rng: &mut Rng, place: Place) -> Place {
        self.quiet_ticks = 0;
        let [start] = rng.bytes();
        let mut numbers = core::iter::once(place.region)
            .chain((0..=u8::MAX).map(|step| step.wrapping_add(start)));
        let region = numbers.find(|&region| !self.anchors.is_taken(region)).unwrap_or(place.region);
        Place { region, is_anchor: true, is_remote: false }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_candidates_among_twenty_members_spread_over_all_ticks_of_five_rounds() {
        let ((table, mut rng), cx) = (Table::sample(20), Context::sample());
        let draw_wait = |_| {
            let mut regions = Regions { has_distant_member: true, ..Regions::default() };
            let place = regions.on_tick(&cx, &table, &mut rng, Place::default(), true);
            assert_eq!(place.is_anchor, regions.election_in == Some(0));
            regions.election_in.unwrap()
        };
        let waits: BTreeSet<_> = (0..2_000).map(draw_wait).collect();
        assert!(waits.into_iter().eq(0..5 * TICKS_PER_ROUND));
    }
}
