//! Spreads the pieces of a busy origin over the delegates of nearby zones.
//!
//! Suppose that A and B share a zone, and that there are two other zones. As A's only local delegate, B sends each piece twice,
//! so A gets half of an uplink. B does not report that it is busy, because its late acks slow A down first. Each of the
//! other zones has an uplink to spare, unless a narrow line leads out of it.
//!
//! A therefore chooses the zone whose recent delay, multiplied by its unfinished bytes, is lowest. This is the load balancer
//! that Finagle calls *peak EWMA*. It departs from Finagle in that the average moves with each piece and not with time, and
//! in that all zones are compared and not a random two.

use alloc::collections::BTreeMap;
use core::time::Duration;

use super::bbr::smooth;
use crate::time::Instant;

/// Time after which the delay of an idle zone is forgotten, so that a zone that was slow gets another try.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default)]
struct Load {
    unfinished_bytes: usize,
    /// The smoothed time that a piece needs to reach the whole cluster. A longer sample replaces the average at once.
    delay: Option<Duration>,
    finished_at: Instant,
}

/// The pieces that this node has delegated into each region.
#[derive(Debug, Default)]
pub(super) struct ZoneLoads(BTreeMap<u8, Load>);

impl ZoneLoads {
    pub(super) fn on_delegated(&mut self, region: u8, len: usize) {
        self.0.entry(region).or_default().unfinished_bytes += len;
    }

    pub(super) fn on_finished(&mut self, now: Instant, region: u8, len: usize, took: Duration) {
        let load = self.0.entry(region).or_default();
        load.unfinished_bytes -= len;
        load.delay = Some(smooth(load.delay.unwrap_or(took), took, 8).max(took));
        load.finished_at = now;
    }

    /// Returns the region that should finish a further piece of `len` bytes soonest. Among equals, the first one wins.
    pub(super) fn choose(
        &self,
        regions: impl Iterator<Item = u8>,
        len: usize,
        has_late_acks: impl Fn(u8) -> bool,
    ) -> Option<u8> {
        regions.min_by_key(|region| match self.0.get(region) {
            // An unmeasured zone gets one try, and nothing more until that try has finished.
            None => 0,
            Some(Load { delay: None, .. }) => u128::MAX,
            // A full line out of one zone also delays the acks for the pieces of all others, so the delays cannot single it out.
            Some(_) if has_late_acks(*region) => u128::MAX,
            Some(Load { delay: Some(delay), unfinished_bytes, .. }) => {
                delay.as_micros() * (unfinished_bytes + len) as u128
            }
        })
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, it| it.unfinished_bytes > 0 || now < it.finished_at + FORGOTTEN_AFTER);
    }
}
