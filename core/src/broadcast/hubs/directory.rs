//! The hubs of the cluster with their round trips, and the rules by which this node becomes a hub or resigns.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use super::{ANSWER_TIMEOUT, TRIES};
use crate::identity::{SeqNo, Zone};
use crate::membership::member::MemberId;
use crate::membership::table::{Record, Table};
use crate::rng::Rng;
use crate::time::Instant;

/// Maximum number of hubs, and so of an origin's copies for other regions. The first in the order of names count.
pub(super) const HUBS_MAX: usize = 64;

/// Round trip within which a hub serves a member: the data centres of a city, but not the next city.
const RADIUS: Duration = Duration::from_millis(8);

/// Round trip within which one of two hubs resigns. Below [`RADIUS`], so that it does not stand for election again.
const RESIGN_WITHIN: Duration = Duration::from_millis(6);

/// Number of hubs from which the radius grows, and the number of further hubs for each doubling. Otherwise every member
/// of a scattered cluster would be a hub. The first hub of each named zone does not count.
const RADIUS_GROWS_FROM: usize = 24;
const HUBS_PER_DOUBLING: usize = 4;

/// Number of hubs from which a zone elects none if another zone has one nearby. The rest is left for regions.
const ZONE_HUBS_MAX: usize = 40;

/// Minimum gain for which a member changes its hub, besides half of the round trip.
const NEARER_BY: Duration = Duration::from_millis(2);

/// Maximum number of first pings per tick.
const PINGS_PER_TICK: usize = 4;

/// Another member that advertises itself as a hub.
#[derive(Clone, Copy, Debug)]
struct Hub {
    member: MemberId,
    /// Whether its name sorts before this node's.
    has_precedence: bool,
    /// Whether it names another zone than this node does.
    is_in_other_zone: bool,
    /// Random number that spreads members over equally near hubs.
    tie_breaker: u32,
    /// Shortest measured round trip.
    rtt: Option<Duration>,
    /// The outstanding ping.
    ping: Option<(SeqNo, Instant)>,
    /// Number of pings since the last answer.
    unanswered: u8,
}

impl Hub {
    /// Returns whether the hub has neither answered nor missed all its tries.
    const fn is_unmeasured(&self) -> bool {
        self.rtt.is_none()
            && (self.unanswered < TRIES || self.unanswered == TRIES && self.ping.is_some())
    }
}

/// The live hubs other than this node, in the order of names.
#[derive(Debug, Default)]
pub(super) struct Directory {
    hubs: Vec<Hub>,
    /// Position of the hub that was measured again last.
    turn: usize,
    /// Number of different zones that the hubs name.
    zones: usize,
}

impl Directory {
    /// Reads the hubs from the member table, and keeps known round trips. Returns whether the set has changed.
    pub(super) fn reconcile(
        &mut self,
        table: &Table,
        me: MemberId,
        zone: Option<Zone>,
        rng: &mut Rng,
    ) -> bool {
        let has_changed = self.read_hubs(table, me, rng);
        let mut zones = BTreeSet::new();
        for hub in &mut self.hubs {
            let record = table.get(hub.member);
            hub.is_in_other_zone = record.is_some_and(|record| record.is_outside(zone));
            zones.extend(record.and_then(Record::zone));
        }
        self.zones = zones.len();
        has_changed
    }

    fn read_hubs(&mut self, table: &Table, me: MemberId, rng: &mut Rng) -> bool {
        let hubs = table
            .iter()
            .filter(|&(id, record)| id != me && record.is_hub() && record.state.is_live());
        let mut hubs: Vec<_> = hubs.map(|(id, record)| (&record.name, id)).collect();
        hubs.sort_unstable();
        hubs.truncate(HUBS_MAX);
        if hubs.iter().map(|&(_, id)| id).eq(self.members()) {
            return false;
        }
        let my_name = table.get(me).map(|record| &record.name);
        let hubs = hubs.into_iter().map(|(name, member)| {
            self.find(member).copied().unwrap_or_else(|| Hub {
                member,
                has_precedence: Some(name) < my_name,
                is_in_other_zone: false,
                tie_breaker: rng.next_u32(),
                rtt: None,
                ping: None,
                unanswered: 0,
            })
        });
        self.hubs = hubs.collect();
        true
    }

    pub(super) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.hubs.iter().map(|hub| hub.member)
    }

    fn find(&self, member: MemberId) -> Option<&Hub> {
        self.hubs.iter().find(|hub| hub.member == member)
    }

    fn find_mut(&mut self, member: MemberId) -> Option<&mut Hub> {
        self.hubs.iter_mut().find(|hub| hub.member == member)
    }

    /// Pings unmeasured hubs. With `repeats` also one other, because a first measurement may be lost or too long.
    /// `send` sends a ping and returns its number.
    pub(super) fn ping(
        &mut self,
        now: Instant,
        repeats: bool,
        mut send: impl FnMut(MemberId) -> SeqNo,
    ) {
        self.turn = (self.turn + usize::from(repeats)) % self.hubs.len().max(1);
        let mut first_pings = 0;
        for (index, hub) in self.hubs.iter_mut().enumerate() {
            hub.ping = hub.ping.filter(|&(_, at)| now.saturating_since(at) < ANSWER_TIMEOUT);
            let is_first = hub.is_unmeasured() && first_pings < PINGS_PER_TICK;
            if hub.ping.is_none() && (is_first || repeats && index == self.turn) {
                first_pings += usize::from(is_first);
                hub.unanswered = hub.unanswered.saturating_add(1);
                hub.ping = Some((send(hub.member), now));
            }
        }
    }

    pub(super) fn on_pong(&mut self, now: Instant, from: MemberId, number: SeqNo) {
        let Some(hub) = self.find_mut(from) else { return };
        let Some((_, sent_at)) = hub.ping.take_if(|(sent, _)| *sent == number) else { return };
        let sample = now.saturating_since(sent_at);
        (hub.rtt, hub.unanswered) = (Some(hub.rtt.map_or(sample, |rtt| rtt.min(sample))), 0);
    }

    /// Drops the round trip of a hub that has stopped answering.
    pub(super) fn mark_unreachable(&mut self, member: MemberId) {
        if let Some(hub) = self.find_mut(member) {
            (hub.rtt, hub.unanswered) = (None, TRIES);
        }
    }

    fn radius(&self) -> Duration {
        let doublings = (self.hubs.len() - self.zones + HUBS_PER_DOUBLING)
            .saturating_sub(RADIUS_GROWS_FROM)
            / HUBS_PER_DOUBLING;
        RADIUS * (1 << doublings)
    }

    /// Returns the nearest hub within the radius, and its round trip. Hubs of other zones come last.
    fn nearest(&self) -> Option<(&Hub, Duration)> {
        let radius = self.radius();
        let measured = self.hubs.iter().filter_map(|hub| Some((hub, hub.rtt?)));
        measured
            .filter(|&(_, rtt)| rtt <= radius)
            .min_by_key(|&(hub, rtt)| (hub.is_in_other_zone, rtt, hub.tie_breaker, hub.member))
    }

    /// Returns whether a hub is near enough to serve this node for good.
    pub(super) fn has_near_hub(&self) -> bool {
        let is_crowded = self.hubs.len() >= ZONE_HUBS_MAX;
        self.nearest().is_some_and(|(hub, _)| !hub.is_in_other_zone || is_crowded)
    }

    /// Returns the hub to attach to. The `current` one stays unless it is gone, or another is clearly nearer, or only
    /// another is in this node's zone.
    pub(super) fn choose(&self, current: Option<MemberId>) -> Option<MemberId> {
        let current = current.and_then(|member| self.find(member));
        let current = current.and_then(|hub| Some((hub, hub.rtt?)));
        let is_better = |&(hub, rtt): &(&Hub, Duration)| {
            current.is_none_or(|(current, current_rtt)| {
                if hub.is_in_other_zone == current.is_in_other_zone {
                    rtt * 2 + NEARER_BY < current_rtt
                } else {
                    current.is_in_other_zone
                }
            })
        };
        self.nearest().filter(is_better).or(current).map(|(hub, _)| hub.member)
    }

    /// Returns whether another hub may be elected: there is room, and no hub may still turn out to be near.
    pub(super) fn has_vacancy(&self) -> bool {
        self.hubs.len() < HUBS_MAX && !self.hubs.iter().any(Hub::is_unmeasured)
    }

    /// Returns whether hubs with precedence make this node superfluous as a hub.
    pub(super) fn supersedes_me(&self) -> bool {
        let earlier = || self.hubs.iter().filter(|hub| hub.has_precedence);
        let in_zone = || earlier().filter(|hub| !hub.is_in_other_zone);
        earlier().count() >= HUBS_MAX
            || in_zone().any(|hub| hub.rtt.is_some_and(|rtt| rtt <= RESIGN_WITHIN))
    }
}
