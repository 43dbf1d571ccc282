//! This node's own probes, of a single member at a time (`docs/protocol.md#probes`).

use core::net::SocketAddr;

use bytes::Bytes;

use super::awareness::Awareness;
use super::probe::{Probe, ProbeStep};
use super::ring::{Next, Round, Sampling, sample};
use crate::config::Params;
use crate::context::Context;
use crate::event::EventKind;
use crate::identity::SeqNo;
use crate::log::debug;
use crate::membership::Membership;
use crate::membership::member::{MemberId, MemberState};
use crate::outbox::Intent;
use crate::streams::Streams;
use crate::time::Instant;
use crate::wire::NACK_SINCE;
use crate::wire::message::{Ack, Nack};

/// The running probe, the order of probes, and the local health derived from both.
#[derive(Debug)]
pub(crate) struct Prober {
    round: Round,
    probe: Option<Probe>,
    pub(crate) awareness: Awareness,
    /// The local process was paused, and no probe begun since has been answered: incoming news may be as old as the
    /// pause.
    pub(crate) is_catching_up: bool,
}

impl Prober {
    pub(crate) fn new(params: &Params) -> Self {
        Self {
            round: Round::default(),
            probe: None,
            awareness: Awareness::new(params.awareness_max),
            is_catching_up: false,
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.probe.as_ref().map(Probe::deadline)
    }

    /// The running probe, if its ping has this number.
    pub(crate) fn find(&mut self, seq: SeqNo) -> Option<&mut Probe> {
        self.probe.as_mut().filter(|probe| probe.seq == seq)
    }

    pub(crate) fn is_probing(&self, member: MemberId) -> bool {
        self.probe.as_ref().is_some_and(|probe| probe.target == member)
    }

    /// Handles a pause of the local process.
    pub(crate) fn postpone(&mut self, by: core::time::Duration) {
        self.awareness.apply(1);
        self.is_catching_up = true;
        if let Some(probe) = &mut self.probe {
            probe.postpone(by);
        }
    }
}

impl Membership {
    /// Begins the next probe. If the last one is still running, because this node is slow, this tick is skipped.
    pub(crate) fn probe_next_member(&mut self, cx: &mut Context, streams: &mut Streams) {
        if self.prober.probe.is_some() {
            return;
        }
        let mut checked = 0;
        let target = loop {
            match self.prober.round.next(&self.table, self.me.id, &mut checked) {
                Next::Target(target) => break target,
                Next::Wrap => self.reap(cx),
                Next::Nobody => return,
            }
        };
        let Some(record) = self.table.get(target) else { return };
        let incarnation = record.incarnation;
        let seq = cx.pings.next();
        let timeout = cx.params.probe_timeout;
        let interval = self.prober.awareness.scale(cx.params.usual_probe_interval());
        let probe = Probe::start(cx.now, target, seq, incarnation, timeout, interval);
        self.prober.probe = Some(probe);
        cx.stats.probes += 1;
        cx.intend(Intent::Ping { target, seq });
        if self.reachability.should_probe_stream(target) {
            self.check_streams(cx, streams, target);
        }
    }

    pub(crate) fn run_probe(&mut self, cx: &mut Context, streams: &mut Streams) {
        let Some(probe) = &self.prober.probe else { return };
        match probe.due(cx.now) {
            ProbeStep::Wait => {}
            ProbeStep::ProbeIndirectly => self.probe_indirectly(cx, streams),
            ProbeStep::StreamOnly => self.end_probe_by_stream(cx, streams),
            ProbeStep::Failed => self.fail_probe(cx, streams),
        }
    }

    fn probe_indirectly(&mut self, cx: &mut Context, streams: &mut Streams) {
        let Some(mut probe) = self.prober.probe.take() else { return };
        let (target, seq, me) = (probe.target, probe.seq, self.me.id);
        probe.start_indirect_phase();
        probe.stream = self.ping_by_stream(cx, streams, target, seq, probe.until());
        let relays = sample(
            cx.params.indirect_checks,
            self.table.order(),
            &self.table,
            Sampling::Exhaustive,
            &mut cx.rngs.membership,
            |id, record| id != me && id != target && record.state == MemberState::Alive,
        );
        for relay in relays {
            let record = self.table.get(relay);
            let nacks = record.is_some_and(|relay| relay.versions.protocol_max() >= NACK_SINCE);
            probe.add_relay(relay, nacks);
            cx.intend(Intent::AskRelay { relay, target, seq });
        }
        self.prober.probe = Some(probe);
    }

    /// Ends the running probe, for any reason.
    pub(in crate::membership) fn end_probe(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
    ) -> Option<Probe> {
        let probe = self.prober.probe.take()?;
        if let Some(stream) = probe.stream {
            streams.close(cx, stream);
        }
        Some(probe)
    }

    fn end_probe_by_stream(&mut self, cx: &mut Context, streams: &mut Streams) {
        let Some(probe) = self.end_probe(cx, streams) else { return };
        cx.stats.probes_by_stream_only += 1;
        self.prober.awareness.apply(-1);
        self.reachability.on_stream_only_ack(cx, &self.table, probe.target);
        if let Some(name) = self.table.name_of(probe.target) {
            cx.emit(EventKind::DatagramsLost { name });
        }
    }

    fn fail_probe(&mut self, cx: &mut Context, streams: &mut Streams) {
        let Some(probe) = self.end_probe(cx, streams) else { return };
        cx.stats.probes_failed += 1;
        self.prober.awareness.apply(probe.failure_delta());
        debug!(
            member = self.table.name_of(probe.target).map(tracing::field::display),
            relays = probe.relays(),
            health = self.prober.awareness.score(),
            "probe failed: no answer from the member, over a stream or through relays"
        );
        self.suspect_member(cx, probe.target, probe.incarnation, self.me.name.clone());
    }

    /// Handles the ack of this node's own probe.
    pub(super) fn on_probe_ack(
        &mut self,
        cx: &mut Context,
        streams: &mut Streams,
        from: SocketAddr,
        ack: &Ack<'_>,
    ) {
        let Some(probe) = self.end_probe(cx, streams) else { return };
        self.prober.awareness.apply(-1);
        self.prober.is_catching_up &= probe.is_interrupted();
        let Some(rtt) = probe.round_trip(cx.now) else { return };
        self.reachability.on_datagram_ack(cx, &self.table, probe.target);
        self.source_addresses.record_source(&self.table, probe.target, from);
        self.table.measure_rtt(probe.target, rtt);
        let Some(record) = self.table.get(probe.target) else { return };
        let name = cx.params.probe_events.then(|| record.name.clone());
        let is_ours = record.takes_envelopes();
        let is_coordinate = self.coordinates.on_ack(cx, probe.target, &ack.payload, rtt);
        if let Some(name) = name {
            // A Rumormill application neither sets nor expects a coordinate as payload.
            let payload: &[u8] = if is_ours && is_coordinate { &[] } else { &ack.payload };
            cx.emit(EventKind::Probed { name, rtt, payload: Bytes::copy_from_slice(payload) });
        }
    }

    pub(crate) fn on_nack(&mut self, cx: &mut Context, from: SocketAddr, nack: Nack) {
        match self.prober.find(nack.seq) {
            Some(probe) => probe.on_nack(self.table.find_addr(from).ok_or(from)),
            None => cx.stats.acks_unmatched += 1,
        }
    }
}
