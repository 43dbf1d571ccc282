//! Per-peer state of the relay route: round-trip times, retransmission timeouts, and each peer's fitness as a relay.
//!
//! All of this is learned from acks. A peer's *base* round-trip time is the shortest one measured recently. The
//! *excess* of a measurement is the amount by which it exceeds the base, and estimates the queueing delay.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::time::Duration;

use crate::membership::member::{MemberId, MemberState};
use crate::membership::table::Table;
use crate::time::Instant;

/// Margin added to every retransmission timeout, to allow for scheduling delays on a busy host.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(40);

/// The assumed round trip while no peer at all has been measured.
const RTT_UNKNOWN: Duration = Duration::from_millis(250);

/// Cap on an excess sample, so that a pause of either process does not inflate the timeouts.
const EXCESS_MAX: Duration = Duration::from_secs(1);

/// Time for which a busy or lossy peer is avoided as a relay.
const AVOID_FOR: Duration = Duration::from_secs(2);

/// Time after which a silent peer counts as unreachable. The copies that are queued for it then fail.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(2);

/// Interval at which unused peers are forgotten. Base round-trip times are renewed too, because network paths change.
const PERIOD: Duration = Duration::from_secs(30);

/// A member's suitability as a relay, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fitness {
    /// The member has no known problem.
    Good,
    /// The member has recently reported that it is busy, or a datagram to it was lost.
    Strained,
    /// The member has acknowledged neither a datagram nor its retransmission.
    Silent,
    /// The member has been silent for `UNREACHABLE_AFTER`, although the cluster considers it alive.
    Unreachable,
    /// The member is suspected, dead or gone.
    Down,
}

/// The state of the transport towards one member.
#[derive(Debug, Default)]
pub(super) struct Peer {
    /// The ids (tickets) of the copies that wait to be sent to this peer. Stale ids are skipped when the queue is read.
    pub(super) queue: VecDeque<u32>,
    /// Whether the peer is in the transport's list of peers to serve.
    pub(super) is_ready: bool,
    /// Estimated bytes that our unacknowledged datagrams occupy in the peer's receive buffer.
    pub(super) in_flight: usize,
    pub(super) answered_at: Option<Instant>,
    silent_since: Option<Instant>,
    strained_until: Instant,
    /// The shortest round trip in this period and the one before.
    base_rtt: Option<Duration>,
    /// The shortest round trip in this period.
    recent_rtt: Option<Duration>,
    last_excess: Duration,
    was_used: bool,
}

impl Peer {
    pub(super) const fn is_silent(&self) -> bool {
        self.silent_since.is_some()
    }

    pub(super) const fn base_rtt(&self) -> Option<Duration> {
        self.base_rtt
    }

    /// Avoids the peer as a relay for `AVOID_FOR`.
    pub(super) fn mark_strained(&mut self, now: Instant) {
        self.strained_until = now + AVOID_FOR;
    }
}

/// The state of all members to which this node has recently sent broadcast data.
#[derive(Debug, Default)]
pub(super) struct Peers {
    by_member: BTreeMap<MemberId, Peer>,
    silent: BTreeSet<MemberId>,
    /// The excess of all peers, smoothed as in RFC 6298. One estimate is shared, because in a large cluster each peer
    /// is measured too rarely to track changing queues.
    excess: Duration,
    excess_deviation: Duration,
    /// The highest base round-trip time of any peer. It is assumed for peers that have not been measured.
    farthest: Option<Duration>,
    period_began_at: Instant,
    /// One bit for each of the last 32 acks. A bit is set if the ack's sender reported that it was busy.
    busy_acks: u32,
}

impl Peers {
    pub(super) fn get(&self, member: MemberId) -> Option<&Peer> {
        self.by_member.get(&member)
    }

    pub(super) fn entry(&mut self, member: MemberId) -> &mut Peer {
        let peer = self.by_member.entry(member).or_default();
        peer.was_used = true;
        peer
    }

    /// Empties a peer's queue, and returns its contents. Unlike `entry`, this does not protect the peer from expiry.
    pub(super) fn take_queue(&mut self, member: MemberId) -> Option<VecDeque<u32>> {
        self.by_member.get_mut(&member).map(|peer| core::mem::take(&mut peer.queue))
    }

    pub(super) fn fitness(&self, now: Instant, table: &Table, member: MemberId) -> Fitness {
        if table.get(member).is_none_or(|record| record.state != MemberState::Alive) {
            return Fitness::Down;
        }
        let Some(peer) = self.get(member) else { return Fitness::Good };
        match peer.silent_since {
            Some(since) if now >= since + UNREACHABLE_AFTER => Fitness::Unreachable,
            Some(_) => Fitness::Silent,
            None if now < peer.strained_until => Fitness::Strained,
            None => Fitness::Good,
        }
    }

    /// The peers that have not answered since they fell silent.
    pub(super) fn silent(&self) -> impl Iterator<Item = MemberId> {
        self.silent.iter().copied()
    }

    /// Marks a peer as silent. Returns `false` if it was silent already.
    pub(super) fn mark_silent(&mut self, now: Instant, member: MemberId) -> bool {
        self.entry(member).silent_since.get_or_insert(now);
        self.silent.insert(member)
    }

    /// Records the busy flag of an ack. A busy member is avoided as a relay.
    pub(super) fn note_busy(&mut self, now: Instant, member: MemberId, is_busy: bool) {
        self.busy_acks = self.busy_acks << 1 | u32::from(is_busy);
        if is_busy {
            self.entry(member).mark_strained(now);
        }
    }

    /// Returns whether at least half of the last acks came from busy members.
    pub(super) const fn are_mostly_busy(&self) -> bool {
        self.busy_acks.count_ones() >= u32::BITS / 2
    }

    /// Records an ack or a pong.
    pub(super) fn on_answer(&mut self, now: Instant, member: MemberId) {
        let peer = self.by_member.entry(member).or_default();
        peer.answered_at = Some(now);
        if peer.silent_since.take().is_some() {
            self.silent.remove(&member);
        }
    }

    /// Records a round-trip time. Returns its excess, or `None` if this is the first measurement of the peer.
    pub(super) fn measure(
        &mut self,
        table: &Table,
        member: MemberId,
        rtt: Duration,
    ) -> Option<Duration> {
        let peer = self.by_member.entry(member).or_default();
        // The failure detector's probes give a good base. They are small, and often predate any load.
        let known = [peer.base_rtt, table.rtt(member)].into_iter().flatten().min();
        let base = known.map_or(rtt, |known| known.min(rtt));
        peer.base_rtt = Some(base);
        peer.recent_rtt = Some(peer.recent_rtt.map_or(rtt, |recent| recent.min(rtt)));
        self.farthest = self.farthest.max(Some(base));
        known?;
        let excess = rtt - base;
        let capped = excess.min(EXCESS_MAX);
        peer.last_excess = capped;
        self.excess_deviation = (self.excess_deviation * 3 + self.excess.abs_diff(capped)) / 4;
        self.excess = (self.excess * 7 + capped) / 8;
        Some(excess)
    }

    /// Returns the retransmission timeout for a peer. The timeout grows with the queueing delay, so that a delayed
    /// datagram is not mistaken for a lost one.
    pub(super) fn timeout(&self, table: &Table, member: MemberId) -> Duration {
        let peer = self.get(member);
        let base = peer.and_then(Peer::base_rtt).or_else(|| table.rtt(member));
        let base = base.or(self.farthest).unwrap_or(RTT_UNKNOWN);
        let own_excess = peer.map_or(Duration::ZERO, |peer| peer.last_excess * 2);
        base + base / 8 + own_excess.max(self.excess + self.excess_deviation * 4) + TIMEOUT_MARGIN
    }

    /// Forgets unused peers and renews the base round-trip times, once per `PERIOD`.
    pub(super) fn expire(&mut self, now: Instant) {
        if now < self.period_began_at + PERIOD {
            return;
        }
        self.period_began_at = now;
        self.by_member.retain(|_, peer| {
            peer.base_rtt = peer.recent_rtt.take().or(peer.base_rtt);
            let has_copies = peer.is_ready || peer.in_flight > 0 || !peer.queue.is_empty();
            core::mem::take(&mut peer.was_used) || has_copies
        });
        self.silent.retain(|member| self.by_member.contains_key(member));
        self.farthest = self.by_member.values().filter_map(Peer::base_rtt).max().or(self.farthest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::ZERO;
    const MS: Duration = Duration::from_millis(1);

    fn members() -> (Table, [MemberId; 3]) {
        let (table, _) = Table::sample(3);
        let ids = [b"0", b"1", b"2"].map(|name| table.find(name).unwrap());
        (table, ids)
    }

    #[test]
    fn fitness_follows_strain_silence_and_membership() {
        let ((mut table, [a, ..]), mut peers) = (members(), Peers::default());
        peers.note_busy(NOW, a, true);
        assert_eq!(peers.fitness(NOW + (AVOID_FOR - MS), &table, a), Fitness::Strained);
        assert_eq!(peers.fitness(NOW + AVOID_FOR, &table, a), Fitness::Good);
        assert_eq!([peers.mark_silent(NOW, a), peers.mark_silent(NOW + MS, a)], [true, false]);
        assert!(peers.silent().eq([a]) && peers.get(a).unwrap().is_silent());
        assert_eq!(peers.fitness(NOW + (UNREACHABLE_AFTER - MS), &table, a), Fitness::Silent);
        assert_eq!(peers.fitness(NOW + UNREACHABLE_AFTER, &table, a), Fitness::Unreachable);
        peers.on_answer(NOW, a);
        assert_eq!(
            (peers.fitness(NOW + PERIOD, &table, a), peers.silent().count()),
            (Fitness::Good, 0)
        );
        table.set_state(a, MemberState::Dead, NOW);
        assert_eq!(peers.fitness(NOW, &table, a), Fitness::Down);
    }

    #[test]
    fn peers_are_mostly_busy_while_half_of_the_last_acks_say_so() {
        let ((_, [a, ..]), mut peers) = (members(), Peers::default());
        let mut is_busy_after = |(acks, is_busy)| {
            (0..acks).for_each(|_| peers.note_busy(NOW, a, is_busy));
            peers.are_mostly_busy()
        };
        let verdicts = [(15, true), (1, true), (16, false), (1, false)].map(&mut is_busy_after);
        assert_eq!(verdicts, [false, true, true, false]);
    }

    #[test]
    fn a_timeout_covers_the_round_trip_and_the_smoothed_excess() {
        let ((table, [a, b, unmeasured]), mut peers) = (members(), Peers::default());
        assert!(peers.timeout(&table, a) > RTT_UNKNOWN);
        assert_eq!(
            [peers.measure(&table, a, 80 * MS), peers.measure(&table, b, 8 * MS)],
            [None; 2]
        );
        assert_eq!(peers.timeout(&table, unmeasured), 90 * MS + TIMEOUT_MARGIN);
        assert_eq!(peers.measure(&table, a, 144 * MS), Some(64 * MS));
        assert_eq!((peers.excess, peers.excess_deviation), (8 * MS, 16 * MS));
        assert_eq!(peers.timeout(&table, a), (90 + 2 * 64) * MS + TIMEOUT_MARGIN);
        assert_eq!(peers.timeout(&table, b), (9 + 8 + 4 * 16) * MS + TIMEOUT_MARGIN);
        peers.measure(&table, a, 80 * MS);
        assert_eq!((peers.excess, peers.excess_deviation), (7 * MS, 14 * MS));
    }

    #[test]
    fn a_new_period_forgets_unused_peers_and_old_round_trips() {
        let ((table, [a, b, c]), mut peers) = (members(), Peers::default());
        peers.measure(&table, a, 10 * MS);
        peers.entry(a).in_flight = 1;
        peers.entry(b).queue.push_back(1);
        peers.mark_silent(NOW, c);
        peers.expire(NOW + PERIOD);
        peers.measure(&table, a, 30 * MS);
        peers.expire(NOW + (PERIOD * 2 - MS));
        assert!(peers.get(c).is_some() && peers.get(a).unwrap().base_rtt() == Some(10 * MS));
        peers.expire(NOW + PERIOD * 2);
        assert_eq!([a, b, c].map(|member| peers.get(member).is_some()), [true, true, false]);
        assert_eq!((peers.get(a).unwrap().base_rtt(), peers.silent().count()), (Some(30 * MS), 0));
    }
}
