//! State of one probe of one member (SWIM §3.1, `docs/reference/protocol.md#probes`).
//!
//! ```text
//! t0                 t0 + timeout            t0 + interval * (score + 1)
//! ping ──────────────► no ack: ask k others ──► nobody got through: suspect
//!        ack: done     and dial it: ack: done   but the stream did: datagrams are lost
//! ```
//!
//! The node first pings the target directly. Without an ack, it asks k other members (the *relays*) to ping the target,
//! and also pings the target over a stream. A relay that gets no ack sends a nack. `score` is Lifeguard's local health
//! score, which gives a slow node more time.
//!
//! When many members have died, the node prefers relays that it knows to be alive, called *responders*. Their nacks
//! *corroborate* a failure: they show that the target is at fault, not this node.
//!
//! A [`Probe`] neither reads a clock nor sends anything. The prober calls [`Probe::due`] to get the next action.

use core::net::SocketAddr;
use core::time::Duration;

use smallvec::SmallVec;

use super::awareness::Awareness;
use crate::identity::{Incarnation, SeqNo, StreamId};
use crate::membership::member::MemberId;
use crate::time::Instant;

/// A probe in progress.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    pub(crate) target: MemberId,
    pub(crate) seq: SeqNo,
    /// The target's incarnation at the start of the probe. If the probe fails, this incarnation is suspected.
    pub(crate) incarnation: Incarnation,
    started_at: Instant,
    direct_until: Instant,
    until: Instant,
    /// The deadline that applies once a failure is corroborated: one interval after the start, ignoring the score.
    unscaled_until: Instant,
    /// Whether the probe was started after a corroborated failure, in addition to the periodic probes.
    pub(super) is_extra: bool,
    /// Number of relays that are [responders](super::responders).
    responders: usize,
    phase: ProbePhase,
    relays: SmallVec<AskedRelay, 4>,
    /// Source addresses of nacks that match no member. They are kept so that each source counts only once.
    unknown_nack_sources: SmallVec<SocketAddr, 4>,
    /// The stream of the fallback ping, if one was opened.
    pub(crate) stream: Option<StreamId>,
    /// Whether the member answered over the stream.
    answered_on_stream: bool,
    /// The local process was paused meanwhile, so an ack's arrival time is unknown.
    interrupted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProbePhase {
    Direct,
    Indirect,
}

/// A member that was asked for an indirect probe.
#[derive(Clone, Copy, Debug)]
struct AskedRelay {
    member: MemberId,
    nack: NackState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NackState {
    /// The relay does not support nacks.
    NotExpected,
    Expected,
    Received,
}

/// Next action of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeStep {
    /// Nothing yet.
    Wait,
    /// The direct ack is late: start indirect probes.
    ProbeIndirectly,
    /// No datagram got through, but the stream did.
    StreamOnly,
    /// Neither the direct nor any indirect probe succeeded.
    Failed,
}

impl Probe {
    pub(crate) fn start(
        now: Instant,
        target: MemberId,
        seq: SeqNo,
        incarnation: Incarnation,
        timeout: Duration,
        interval: Duration,
        awareness: Awareness,
    ) -> Self {
        Self {
            target,
            seq,
            incarnation,
            started_at: now,
            direct_until: now + timeout,
            until: now + awareness.scale(interval),
            unscaled_until: now + interval,
            is_extra: false,
            responders: 0,
            phase: ProbePhase::Direct,
            relays: SmallVec::new(),
            unknown_nack_sources: SmallVec::new(),
            stream: None,
            answered_on_stream: false,
            interrupted: false,
        }
    }

    /// Time at which the probe ends.
    pub(crate) const fn until(&self) -> Instant {
        self.until
    }

    /// Returns whether only the target has been asked so far.
    pub(crate) fn is_direct(&self) -> bool {
        self.phase == ProbePhase::Direct
    }

    /// Returns the round-trip time for an ack that arrives at `now`.
    ///
    /// Returns `None` if the time is unreliable: the ack is late, may come from a relay, or was delayed by a local
    /// pause.
    pub(super) fn round_trip(&self, now: Instant) -> Option<Duration> {
        let in_time = now < self.direct_until && !self.interrupted;
        let direct = self.phase == ProbePhase::Direct && in_time;
        direct.then(|| now.saturating_since(self.started_at))
    }

    /// Records an ack that came over the stream. The probe keeps running, because a datagram ack may still arrive and
    /// show that datagrams get through too.
    pub(crate) fn on_stream_ack(&mut self) {
        self.answered_on_stream = true;
    }

    /// Next time at which [`due`](Self::due) changes.
    pub(crate) fn deadline(&self) -> Instant {
        match self.phase {
            ProbePhase::Direct => self.direct_until.min(self.until),
            ProbePhase::Indirect => self.until,
        }
    }

    pub(crate) fn due(&self, now: Instant) -> ProbeStep {
        match self.phase {
            _ if now >= self.until && self.answered_on_stream => ProbeStep::StreamOnly,
            _ if now >= self.until => ProbeStep::Failed,
            ProbePhase::Direct if now >= self.direct_until => ProbeStep::ProbeIndirectly,
            ProbePhase::Direct | ProbePhase::Indirect => ProbeStep::Wait,
        }
    }

    /// Extends the deadlines after a pause of the local process.
    pub(crate) fn postpone(&mut self, by: Duration) {
        self.interrupted = true;
        self.direct_until += by;
        self.until += by;
        self.unscaled_until += by;
    }

    /// Enters the phase of indirect probes.
    pub(super) fn start_indirect_phase(&mut self) {
        self.phase = ProbePhase::Indirect;
    }

    pub(crate) fn add_relay(&mut self, member: MemberId, sends_nacks: bool) {
        let nack = if sends_nacks { NackState::Expected } else { NackState::NotExpected };
        self.relays.push(AskedRelay { member, nack });
    }

    /// Records how many of the relays are responders. If there are any, the probe lasts at least two intervals, because
    /// on a slow network their nacks arrive after the first interval.
    pub(super) fn expect_responders(&mut self, responders: usize, interval: Duration) {
        self.responders = responders;
        if responders > 0 {
            self.until = self.until.max(self.unscaled_until + interval);
        }
    }

    /// Returns whether enough nacks have arrived to show that the local node is not the cause of a failure.
    ///
    /// That takes at least one nack for every two responders. If all nacks were required, a little packet loss could
    /// hide a mass failure.
    pub(super) fn is_corroborated(&self) -> bool {
        self.responders > 0 && 2 * self.relays_in(NackState::Received).count() >= self.responders
    }

    /// Shortens a corroborated probe to one interval. A node that receives nacks is not slow, and needs no extra time.
    ///
    /// A probe that a local pause has interrupted is not shortened, because its ack may still be in the socket buffer.
    pub(super) fn shorten_if_corroborated(&mut self, now: Instant) {
        if self.is_corroborated() && !self.interrupted {
            self.until = self.until.min(self.unscaled_until.max(now));
        }
    }

    /// Relays whose nack is missing.
    pub(super) fn silent_relays(&self) -> impl Iterator<Item = MemberId> {
        self.relays_in(NackState::Expected)
    }

    /// Returns whether more nacks are missing than have arrived.
    pub(super) fn are_most_relays_silent(&self) -> bool {
        self.silent_relays().count() > self.relays_in(NackState::Received).count()
    }

    fn relays_in(&self, state: NackState) -> impl Iterator<Item = MemberId> {
        self.relays.iter().filter(move |relay| relay.nack == state).map(|relay| relay.member)
    }

    /// Number of members that were asked for an indirect probe.
    #[cfg(feature = "tracing")]
    pub(super) fn relays(&self) -> usize {
        self.relays.len()
    }

    /// Counts a nack, at most once per relay. `from` is the sending member, or the source address if it is unknown.
    ///
    /// Only the relays know the probe's sequence number. A nack from an unknown address must therefore come from a
    /// relay, for example through NAT. We credit it to the first relay whose nack is missing.
    pub(crate) fn on_nack(&mut self, from: Result<MemberId, SocketAddr>) {
        let is_expected = |relay: &&mut AskedRelay| relay.nack == NackState::Expected;
        let mut expected = self.relays.iter_mut().filter(is_expected);
        let relay = match from {
            Ok(member) => expected.find(|relay| relay.member == member),
            Err(addr) if self.unknown_nack_sources.contains(&addr) => None,
            Err(_) => expected.next(),
        };
        let Some(relay) = relay else { return };
        relay.nack = NackState::Received;
        self.unknown_nack_sources.extend(from.err());
    }

    /// Returns the amount to add to the local health score after this probe has failed.
    ///
    /// - A corroborated failure gives -1, like a successful probe.
    /// - If no relay supports nacks, the result is 1.
    /// - Otherwise the result is the number of missing nacks.
    pub(super) fn failure_delta(&self) -> i32 {
        if self.is_corroborated() {
            return -1;
        }
        let count = |state| self.relays_in(state).count();
        let missing = count(NackState::Expected);
        if missing == 0 && count(NackState::Received) == 0 {
            return 1;
        }
        i32::try_from(missing).unwrap_or(i32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::membership::table::Table;

    use alloc::vec::Vec;

    const MILLI: Duration = Duration::from_millis(1);

    fn members(count: u16) -> Vec<MemberId> {
        let (table, _) = Table::sample(count);
        table.iter().map(|(id, _)| id).collect()
    }

    fn probe(target: MemberId) -> Probe {
        let start = Instant::ZERO;
        Probe::start(
            start,
            target,
            SeqNo(1),
            Incarnation(1),
            500 * MILLI,
            1_000 * MILLI,
            Awareness::new(8),
        )
    }

    fn at(millis: u32) -> Instant {
        Instant::ZERO + millis * MILLI
    }

    #[test]
    fn a_probe_asks_others_at_the_timeout_and_fails_at_the_interval() {
        let mut probe = probe(members(1)[0]);
        assert_eq!((probe.due(at(499)), probe.deadline()), (ProbeStep::Wait, at(500)));
        assert_eq!(probe.due(at(500)), ProbeStep::ProbeIndirectly);
        probe.start_indirect_phase();
        assert_eq!((probe.due(at(999)), probe.deadline()), (ProbeStep::Wait, at(1_000)));
        assert_eq!(probe.due(at(1_000)), ProbeStep::Failed);
    }

    #[test]
    fn an_answer_over_the_stream_counts_when_no_datagram_came() {
        let mut probe = probe(members(1)[0]);
        probe.start_indirect_phase();
        probe.on_stream_ack();
        assert_eq!(probe.due(at(999)), ProbeStep::Wait);
        assert_eq!(probe.due(at(1_000)), ProbeStep::StreamOnly);
    }

    #[test]
    fn a_round_trip_is_measured_by_a_direct_ack_in_time() {
        let mut probe = probe(members(1)[0]);
        assert_eq!(probe.round_trip(at(499)), Some(499 * MILLI));
        assert_eq!(probe.round_trip(at(500)), None, "too late");
        let mut interrupted = probe.clone();
        interrupted.postpone(20 * MILLI);
        assert_eq!(interrupted.round_trip(at(510)), None, "it may have waited in the socket");
        assert_eq!(interrupted.deadline(), at(520));
        probe.start_indirect_phase();
        assert_eq!(probe.round_trip(at(499)), None, "somebody else may have brought it");
    }

    #[test]
    fn only_missing_nacks_of_capable_relays_are_held_against_us() {
        let members = members(4);
        let mut probe = probe(members[0]);
        assert_eq!(probe.failure_delta(), 1, "nobody was asked");
        probe.add_relay(members[1], false);
        assert_eq!(probe.failure_delta(), 1, "nobody could have sent a nack");
        probe.add_relay(members[2], true);
        probe.add_relay(members[3], true);
        assert_eq!(probe.failure_delta(), 2);
        probe.on_nack(Ok(members[2]));
        probe.on_nack(Ok(members[2]));
        probe.on_nack(Ok(members[1]));
        probe.on_nack(Ok(members[0]));
        assert_eq!(probe.failure_delta(), 1, "repeated and uninvited nacks do not count");
        probe.on_nack(Ok(members[3]));
        assert_eq!(probe.failure_delta(), 0);
    }

    #[test]
    fn nacks_of_half_the_responders_corroborate_a_failure_and_end_its_extra_time() {
        let members = members(4);
        let mut probe = probe(members[0]);
        probe.start_indirect_phase();
        probe.expect_responders(3, 1_000 * MILLI);
        members[1..].iter().for_each(|&relay| probe.add_relay(relay, true));
        let mut nack = |relay, millis| {
            probe.on_nack(Ok(relay));
            probe.shorten_if_corroborated(at(millis));
            (probe.is_corroborated(), probe.failure_delta(), probe.deadline())
        };
        assert_eq!(nack(members[1], 900), (false, 2, at(2_000)));
        assert_eq!(nack(members[2], 1_100), (true, -1, at(1_100)));
    }

    #[test]
    fn a_nack_that_waited_during_a_pause_does_not_end_the_probe() {
        let members = members(2);
        let mut probe = probe(members[0]);
        probe.start_indirect_phase();
        probe.expect_responders(1, 1_000 * MILLI);
        probe.add_relay(members[1], true);
        probe.postpone(5_000 * MILLI);
        probe.on_nack(Ok(members[1]));
        probe.shorten_if_corroborated(at(6_100));
        assert_eq!((probe.due(at(6_100)), probe.deadline()), (ProbeStep::Wait, at(7_000)));
    }

    #[test]
    fn a_nack_from_an_unknown_address_counts_once_for_one_relay() {
        let members = members(3);
        let mut probe = probe(members[0]);
        probe.add_relay(members[1], true);
        probe.add_relay(members[2], true);
        let strange = |port| Err(SocketAddr::from(([192, 0, 2, 1], port)));
        for (port, missing) in [(1, 1), (1, 1), (2, 0), (3, 0)] {
            probe.on_nack(strange(port));
            assert_eq!(probe.failure_delta(), missing, "after one from port {port}");
        }
        assert_eq!(probe.unknown_nack_sources.len(), 2);
    }
}
